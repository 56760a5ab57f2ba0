package embedded

import (
	"context"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A correctionGate holds back the leader's sends until the queued corrections have stopped their old
// requests (invariant M5). It closes with each new writer, and is open on a standby, whose claims pass
// the leader's gate. Once it has opened, a [correctionHold] can still keep single effects back.
type correctionGate struct {
	*leadership.Authority

	mu     sync.Mutex
	writer *ledger.Ledger
	opened chan struct{}   // closed once the queue has been read for that writer, or has a hold
	hold   *correctionHold // nil while that writer can read every correction
}

// current returns the channel and the hold of the current writer, or nil on a standby.
func (g *correctionGate) current() (chan struct{}, *correctionHold) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch writer := g.Writer(); {
	case writer == nil:
		g.writer, g.opened, g.hold = nil, nil, nil
	case writer != g.writer:
		g.writer, g.opened, g.hold = writer, make(chan struct{}), nil
	}
	return g.opened, g.hold
}

func isGateOpen(opened chan struct{}) bool {
	select {
	case <-opened:
		return true
	default:
		return opened == nil
	}
}

// open opens the gate with a hold, which may be nil. It reports whether `opened` still belongs to the
// current writer, and otherwise does nothing.
func (g *correctionGate) open(opened chan struct{}, hold *correctionHold) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if opened != g.opened {
		return false
	}
	g.hold = hold
	if !isGateOpen(opened) {
		close(opened)
	}
	return true
}

// await returns when the gate is open, or ctx is canceled.
func (g *correctionGate) await(ctx context.Context) {
	for ctx.Err() == nil {
		roleChanged := g.RoleChanged()
		opened, _ := g.current()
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

// holds reports whether the admitted effect e must wait for corrections that cannot be read.
func (g *correctionGate) holds(s *aggregate.State, e *aggregate.Effect) bool {
	_, hold := g.current()
	if hold == nil || !isCorrectable(s, e) || !hold.covers(e, g.Instant()) {
		return false
	}
	hold.hasHeld.Store(true)
	return true
}

// isCorrectable reports whether a correction can stop e.
func isCorrectable(s *aggregate.State, e *aggregate.Effect) bool {
	o := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	return !e.IsCall() && (o == nil || !o.Contract.Guarded && !o.Contract.ReadOnly)
}

// check refuses the claim of an effect that an unread correction could stop.
func (g *correctionGate) check(c aggregate.Command) error {
	claim, isClaim := c.(aggregate.ClaimEffect)
	if !isClaim {
		return nil
	}
	opened, _ := g.current()
	isOpen := isGateOpen(opened)
	if _, hold := g.current(); isOpen && hold == nil { // the gate may have opened with a hold in the meantime
		return nil
	}
	s := g.State().Reading()
	if e := s.Effect(claim.EffectID); e != nil && (!isCorrectable(s, e) || isOpen && !g.holds(s, e)) {
		return nil
	}
	return wire.NewError(wire.LedgerUnavailable, "the leader has not read the queued corrections; nothing was claimed")
}

// Do submits a command of this node's dispatcher, which may have begun a send as a standby.
func (g *correctionGate) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if err := g.check(c); err != nil {
		return ledger.Outcome{}, err
	}
	return g.Authority.Do(ctx, who, c)
}
