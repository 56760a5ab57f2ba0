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

// resumeHolds is middleware that ends the holds of resources and tasks, which the log does not have.
func (n *Node) resumeHolds(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		var request wire.PauseRequest
		v, ok := reply.(*wire.PauseReply)
		if !ok || v == nil || json.Unmarshal(r.Body, &request) != nil {
			return reply, refusal
		}
		switch {
		case request.TaskID != "":
			v.Repeat = !n.sending.effects.ResumeTask(r.Tenant, request.TaskID) && v.Repeat
		case request.Operation != "" && v.Repeat: // the dispatcher finds a logged resume by itself
			v.Repeat = !n.sending.effects.ResumeResources(request.Operation)
		}
		return reply, refusal
	}
}
