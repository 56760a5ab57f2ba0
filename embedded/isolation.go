package embedded

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// lateReplyDelay ends after a leader's default wait, and before a standard NATS client times out.
const lateReplyDelay = wire.DefaultWait + 500*time.Millisecond

// A lateRouter holds back the replies that report a silent or missing leader while this node may be
// cut off. A client takes the first reply, and a leader that this node cannot hear may be serving
// the same request. Only the reply is delayed, never the execution of a command.
//
// The doubt lasts while a check of the server fails, and for 3 s after that or a reconnect.
type lateRouter struct {
	endpoint.Shared
	isInDoubt func() bool
}

// Hear implements [endpoint.Shared].
func (r lateRouter) Hear(reply string, verb wire.Verb, act func(*wire.Error)) {
	heard := time.Now()
	r.Shared.Hear(reply, verb, func(refusal *wire.Error) {
		if refusal == nil || !r.isInDoubt() {
			act(refusal)
			return
		}
		time.AfterFunc(lateReplyDelay-time.Since(heard), func() {
			act(wire.NewError(wire.CommitUnknown, "this node's NATS server may be cut off from the others, and another node may have "+
				"committed the request; retry the same request"))
		})
	})
}

// newPeers returns the message bus between the nodes.
func newPeers(c *site.Connections) leadership.Peers {
	return cautiousPeers{leadership.NATS(c.Ledger), func(ctx context.Context) bool { return c.Pool.Reaches(ctx, c.Replies) }}
}

// cautiousPeers accepts "no responders" only from the side of a partition on which this node
// receives its requests. On the other side, it does not prove that no leader has received them.
type cautiousPeers struct {
	leadership.Peers
	reachesUsers func(context.Context) bool
}

// RequestWithContext implements [leadership.Peers].
func (p cautiousPeers) RequestWithContext(ctx context.Context, subject string, body []byte) (*nats.Msg, error) {
	reply, err := p.Peers.RequestWithContext(ctx, subject, body)
	if errors.Is(err, nats.ErrNoResponders) && !p.reachesUsers(ctx) {
		return nil, nats.ErrTimeout
	}
	return reply, err
}
