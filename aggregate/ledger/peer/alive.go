package peer

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ErrNobody is returned when no leader responds to a probe.
var ErrNobody = errors.New("no response from the ledger's leader")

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
