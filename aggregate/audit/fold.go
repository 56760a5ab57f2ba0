package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// priorState is the ledger's state before the current event.
type priorState struct {
	state *aggregate.State // the state before the current entry or before the current event
	// causal ids used earlier in the entry; nil unless `state` predates the entry
	usedInEntry map[causalName]bool
}

type causalName struct {
	tenant events.Tenant
	run    events.RunID
	causal events.CausalID
}

// useName marks a causal id as used, and reports whether an earlier effect had already used it.
func (p *priorState) useName(t events.Tenant, r events.RunID, c events.CausalID) bool {
	if p.usedInEntry == nil {
		return p.state.Causal(t, r, c) != nil
	}
	n := causalName{t, r, c}
	known := p.usedInEntry[n] || p.state.Causal(t, r, c) != nil
	p.usedInEntry[n] = true
	return known
}

// minConcurrentEvents is the minimum number of events for an entry to be folded on a separate
// goroutine.
const minConcurrentEvents = 16

// fold applies an entry to the state while the entry is being checked. The caller must call `apply`
// after checking each event, and `folded` after the last event.
func (a *Audit) fold(e *events.Stored) (apply func(int), folded func()) {
	concurrent := len(e.Events) >= minConcurrentEvents
	for i := range e.Events {
		// Later events are checked against the state that this event produces.
		if _, recovered := e.Events[i].Data.(events.LedgerRecovered); recovered {
			concurrent = false
		}
	}
	if !concurrent {
		a.before = priorState{state: a.state}
		return func(i int) { a.state.ApplyEvent(e, i) }, func() {}
	}
	a.before = priorState{state: a.state.Branch(), usedInEntry: map[causalName]bool{}}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range e.Events {
			a.state.ApplyEvent(e, i)
		}
	}()
	return func(int) {}, func() {
		<-done
		if a.store.err == nil {
			// Save the error, because the state after the entry does not inherit it.
			a.store.err = a.before.state.Unread()
		}
	}
}
