package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// priorState is the ledger's state before the current event.
type priorState struct {
	// state is the state before the current event or, if the entry is being applied concurrently,
	// the state before the whole entry.
	state *aggregate.State
	// usedInEntry contains the causal IDs that earlier events in the current entry have used. It is
	// nil unless the entry is being applied concurrently.
	usedInEntry map[causalKey]bool
}

type causalKey struct {
	tenant events.Tenant
	run    events.RunID
	causal events.CausalID
}

// markCausalIDUsed marks a causal ID as used, and reports whether an earlier effect had already
// used it.
func (p *priorState) markCausalIDUsed(t events.Tenant, r events.RunID, c events.CausalID) bool {
	if p.usedInEntry == nil {
		return p.state.Causal(t, r, c) != nil
	}
	n := causalKey{t, r, c}
	known := p.usedInEntry[n] || p.state.Causal(t, r, c) != nil
	p.usedInEntry[n] = true
	return known
}

// minConcurrentEvents is the minimum number of events that an entry must contain for the audit to
// apply it to the state on a separate goroutine.
const minConcurrentEvents = 16

// startFold arranges for an entry to be applied to the state while the entry is being checked. The
// caller must call the returned `apply` function after checking each event, and the `folded`
// function after checking the last one.
func (a *Audit) startFold(e *events.Stored) (apply func(int), folded func()) {
	concurrent := len(e.Events) >= minConcurrentEvents
	for i := range e.Events {
		// An entry that contains a recovery event must be applied sequentially, because the events
		// after the recovery are checked against the state that it produces.
		if _, recovered := e.Events[i].Data.(events.LedgerRecovered); recovered {
			concurrent = false
		}
	}
	if !concurrent {
		a.before = priorState{state: a.state}
		return func(i int) { a.state.ApplyEvent(e, i) }, func() {}
	}
	a.before = priorState{state: a.state.Branch(), usedInEntry: map[causalKey]bool{}}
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
			// Save any read error now, because it was recorded only on the branch and not on the
			// main state.
			a.store.err = a.before.state.Unread()
		}
	}
}
