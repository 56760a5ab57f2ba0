package embedded

import (
	"context"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// queuePatience is how long a new leader retries an unreadable queue before it sends anyway.
const queuePatience = 10 * time.Second

// A correctionGate holds back a new leader's sends until the corrections that were already queued
// have stopped their old requests (invariant M5). It closes with each new writer, and is open on a
// standby, whose claims pass the leader's gate.
type correctionGate struct {
	*leadership.Authority

	mu     sync.Mutex
	writer *ledger.Ledger
	opened chan struct{} // closed once the queue has been read for that writer
}

// current returns the channel of the current writer, or nil on a standby.
func (g *correctionGate) current() chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch writer := g.Writer(); {
	case writer == nil:
		g.writer, g.opened = nil, nil
	case writer != g.writer:
		g.writer, g.opened = writer, make(chan struct{})
	}
	return g.opened
}

func (g *correctionGate) isOpen() bool {
	opened := g.current()
	select {
	case <-opened:
		return true
	default:
		return opened == nil
	}
}

// openAfter runs `read`, and then opens the gate for the writer with which it began.
func (g *correctionGate) openAfter(ctx context.Context, read func(context.Context)) {
	opened := g.current()
	if g.isOpen() {
		return
	}
	read(ctx)
	if ctx.Err() == nil {
		close(opened)
	}
}

// await returns when the gate is open, or ctx is canceled.
func (g *correctionGate) await(ctx context.Context) {
	for ctx.Err() == nil {
		roleChanged, opened := g.RoleChanged(), g.current()
		if opened == nil {
			return
		}
		select {
		case <-opened:
			return
		case <-roleChanged:
		case <-ctx.Done():
		}
	}
}

// check refuses a claim while the gate is closed. It lets calls pass, which cannot be corrected.
func (g *correctionGate) check(c aggregate.Command) error {
	claim, isClaim := c.(aggregate.ClaimEffect)
	if !isClaim || g.isOpen() {
		return nil
	}
	if e := g.State().Reading().Effect(claim.EffectID); e != nil && e.IsCall() {
		return nil
	}
	return wire.NewError(wire.LedgerUnavailable, "the leader is reading the queued corrections; nothing was claimed")
}

// Do submits a command of this node's dispatcher, which may have begun a send as a standby.
func (g *correctionGate) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if err := g.check(c); err != nil {
		return ledger.Outcome{}, err
	}
	return g.Authority.Do(ctx, who, c)
}

// readQueuedCorrections is the leader's task that opens the gate.
func (n *Node) readQueuedCorrections(ctx context.Context) {
	n.sending.gate.openAfter(ctx, func(ctx context.Context) {
		var restored []archive.Message
		// [requestQueue.run] reports a damaged file.
		_, _ = archive.ReadMessages(site.RestoredRequestsFile(n.queue.dir), func(m archive.Message) error {
			restored = append(restored, m)
			return nil
		})
		if err := n.queue.intake.LogAllStops(ctx, restored, queuePatience); err != nil && ctx.Err() == nil {
			n.logger.Warn("cannot apply the corrections that the request queue may have; sending anyway, so they can come too late", "error", err)
		}
	})
}
