package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ErrNobody is returned when no leader responds to a probe.
var ErrNobody = errors.New("no response from the ledger's leader")

// Alive runs on the leader and replies to liveness probes until ctx is canceled.
func Alive(ctx context.Context, conn *nats.Conn, of events.LedgerID, self wire.AliveReply) error {
	answer := events.CanonicalOf(self)
	sub, err := conn.QueueSubscribe(wire.NodeSubject(of, wire.NodeAlive), wire.ServiceName, func(m *nats.Msg) {
		// reply only to inbox subjects (invariant R2)
		if ctx.Err() == nil && strings.HasPrefix(m.Reply, wire.InboxPrefix) {
			_ = m.Respond(answer) // the caller retries if the reply is lost
		}
	})
	if err != nil {
		return fmt.Errorf("serve peers: %s: %w", wire.NodeAlive, err)
	}
	<-ctx.Done()
	_ = sub.Unsubscribe() // fails only if the connection is already closed
	return nil
}

// Writer sends a liveness probe to the leader and returns the leader's reply. It returns
// [ErrNobody] if no reply arrives before ctx is done.
func Writer(ctx context.Context, conn requester, of events.LedgerID) (wire.AliveReply, error) {
	m, err := conn.RequestWithContext(ctx, wire.NodeSubject(of, wire.NodeAlive), nil)
	if err != nil {
		return wire.AliveReply{}, fmt.Errorf("%w: %w", ErrNobody, err)
	}
	reply, refusal := wire.Decode[wire.AliveReply](m.Data)
	if refusal != nil {
		return reply, fmt.Errorf("%w: invalid reply: %w", ErrNobody, refusal)
	}
	return reply, nil
}
