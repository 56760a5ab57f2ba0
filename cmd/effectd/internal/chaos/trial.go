package chaos

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// A Fault is a kind of injected failure.
type Fault string

// Supported faults.
const (
	Kill Fault = "kill -9"        // kill and restart the node
	Cut  Fault = "connection cut" // close the blocked connection; the node keeps running
)

// A phase is the part of an effect's lifecycle in which a fault is injected.
type phase int

const (
	phaseSend         phase = iota // the effect is submitted and sent
	phaseLostResponse              // like phaseSend, but the service's response is dropped
	phaseReconcile                 // the operator reconciles after a dropped response
)

// A trial is a single test case, in which one fault is injected at one boundary while one effect is
// being processed.
type trial struct {
	at     Boundary
	fault  Fault
	during phase
}

func (t trial) String() string { return string(t.fault) + " at " + string(t.at) }

// planTrials returns all the trials to run for a contract, in the order in which their boundaries
// occur in an effect's lifecycle.
func planTrials(c *operation.Contract) []trial {
	var all []trial
	add := func(during phase, at ...Boundary) {
		for _, b := range at {
			all = append(all, trial{b, Kill, during}, trial{b, Cut, during})
		}
	}
	entry := func(during phase, t events.Type) { add(during, Offered(t), Stored(t)) }
	entry(phaseSend, events.TypePrepared)
	entry(phaseSend, events.TypeAdmitted)
	entry(phaseSend, events.TypeDispatched)
	add(phaseSend, Connected, Asked, Received, Done, Half)
	entry(phaseSend, events.TypeSettled)
	entry(phaseLostResponse, events.TypeUnknown)
	if c.Reconcile != nil && c.Reconcile.Query {
		entry(phaseReconcile, events.TypeReconcileStarted)
		add(phaseReconcile, Questioned, Found)
		entry(phaseReconcile, events.TypeReconcileEnded)
	}
	return all
}
