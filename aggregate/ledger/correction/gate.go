// Package correction keeps a request from being sent while its producer's correction is still in the
// request queue. The writer decides from the log alone, which has neither queued nor denied requests,
// so these rules run just before it.
//
// Invariants:
//
//	C1  A new leader grants no claim that a correction could stop, until the corrections that are
//	    already queued have stopped their old requests, or a hold has taken over ([Gate], [Reader]).
//	C2  While the leader cannot read a correction, it holds the sends that the correction could stop.
//	C3  A retry, a resubmission, a resume and a direct correction follow the corrections that were
//	    queued before them ([Guard]).
package correction

import (
	"context"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Ledger routes a node's commands to its own writer or to the leader's.
type Ledger interface {
	Writer() *ledger.Ledger // nil on a standby
	RoleChanged() <-chan struct{}
	State() *aggregate.State
	Instant() events.Instant
	Distrusted() string
}

// A Gate holds back the leader's sends until the queued corrections have stopped their old requests
// (invariant C1). It closes with each new writer, and is open on a standby, whose claims pass the
// leader's gate. Once it has opened, a hold can still keep single effects back (invariant C2).
type Gate struct {
	Ledger Ledger

	mu     sync.Mutex
	writer *ledger.Ledger
	opened chan struct{} // closed once the queue has been read for that writer, or has a hold
	hold   *unreadQueue  // nil while that writer can read every correction
}

// current returns the channel and the hold of the current writer, or nil on a standby.
func (g *Gate) current() (chan struct{}, *unreadQueue) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch writer := g.Ledger.Writer(); {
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
func (g *Gate) open(opened chan struct{}, hold *unreadQueue) bool {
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

// Await returns when the gate is open, or ctx is canceled.
func (g *Gate) Await(ctx context.Context) {
	for ctx.Err() == nil {
		roleChanged := g.Ledger.RoleChanged()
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

// Holds reports whether the admitted effect e must wait for corrections that cannot be read.
func (g *Gate) Holds(s *aggregate.State, e *aggregate.Effect) bool {
	_, hold := g.current()
	if hold == nil || !isCorrectable(s, e) || !hold.covers(e, g.Ledger.Instant()) {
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

// Check refuses the claim of an effect that an unread correction could stop.
func (g *Gate) Check(c aggregate.Command) error {
	claim, isClaim := c.(aggregate.ClaimEffect)
	if !isClaim {
		return nil
	}
	opened, _ := g.current()
	isOpen := isGateOpen(opened)
	if _, hold := g.current(); isOpen && hold == nil { // the gate may have opened with a hold in the meantime
		return nil
	}
	s := g.Ledger.State().Reading()
	if e := s.Effect(claim.EffectID); e != nil && (!isCorrectable(s, e) || isOpen && !g.Holds(s, e)) {
		return nil
	}
	return wire.NewError(wire.LedgerUnavailable, "the leader has not read the queued corrections; nothing was claimed")
}

// HeldSends describes a hold that has kept an effect back. The cause is empty if there is none.
func (g *Gate) HeldSends() (since events.Instant, cause string) {
	if _, h := g.current(); h != nil && h.hasHeld.Load() {
		return h.since, h.describe()
	}
	return 0, ""
}
