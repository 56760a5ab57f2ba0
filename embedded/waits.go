package embedded

import (
	"context"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// waits returns what holds each admitted effect of s. On a standby, it asks the leader once.
func (n *Node) waits(s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	return n.held.Waits(context.Background(), s, now)
}

// resumeResources is middleware that ends the holds of an operation's resources after a resume for which the
// ledger had nothing to record.
func (n *Node) resumeResources(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		var request wire.PauseRequest
		if v, ok := reply.(*wire.PauseReply); ok && v.Repeat && json.Unmarshal(r.Body, &request) == nil && request.Operation != "" {
			v.Repeat = !n.sending.effects.ResumeResources(request.Operation)
		}
		return reply, refusal
	}
}
