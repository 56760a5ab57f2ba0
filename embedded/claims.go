package embedded

import (
	"context"
	"math"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/correction"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file puts the gate of package correction in front of the writer, for this node's dispatcher and for the others.

// A gatedLedger decides the commands of this node's dispatcher, which may have begun a send as a standby.
type gatedLedger struct {
	*leadership.Authority
	gate *correction.Gate
}

func (l gatedLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if err := l.gate.Check(c); err != nil {
		return ledger.Outcome{}, err
	}
	return l.Authority.Do(ctx, who, c)
}

// A peerWriter decides the commands of other nodes. It grants no claim once `working` is canceled.
type peerWriter struct {
	*ledger.Ledger
	working context.Context
	check   func(aggregate.Command) error // see [correction.Gate.Check]
}

func (w peerWriter) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if _, isClaim := c.(aggregate.ClaimEffect); isClaim && w.working.Err() != nil {
		return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "the leader is stopping; nothing was claimed")
	}
	if err := w.check(c); err != nil {
		return ledger.Outcome{}, err
	}
	return w.Ledger.Do(ctx, who, c)
}

// newCorrectionReader returns the leader's task that opens the gate.
func (n *Node) newCorrectionReader() *correction.Reader {
	return &correction.Reader{Gate: n.sending.gate, Queue: n.queue.Intake, Restored: site.RestoredRequestsFile(n.dir.Home.Dir()), Now: time.Now,
		Release: func() { n.sending.effects.LookAfter(math.MaxInt64) },
		Report: func(trouble string) {
			n.monitor.Update(monitor.Problem{Check: "queue_corrections", After: correction.Patience, Message: trouble})
		}}
}
