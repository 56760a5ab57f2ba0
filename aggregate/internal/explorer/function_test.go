package explorer

import (
	"cmp"

	"github.com/effectd/effectd/events"
)

// This file judges calls. Their bank ignores idempotency keys, so each attempt has its own transfer.

// A function is the producer's code for one attempt.
type function struct {
	isOther     bool // the attempt is the second producer's
	secret      int
	hasStarted  bool
	isRunning   bool
	hasReported bool
	isInTransit bool // its request can reach the bank, until the settling window has passed
	hasWorkLeft bool // something that it started can pay at any time
	hasWaited   bool // the settling window has passed since its last event
	isCleared   bool // the last word that the ledger got about it is that no payment stands
}

var callSituations = []string{
	"a query proves nothing about a call",
	"finding nothing proves nothing",
	"a function starts after its key was collected",
	"a function starts again after a return",
	"a call is claimed in its admission's entry",
	"a function starts again for another producer",
}

func (w *world) truth(i int) events.Outcome {
	return cmp.Or(w.transfers[i].outcome, events.OutcomeNoEffect)
}

// noteOutcome records that the ledger has been told an outcome of attempt i.
func (w *world) noteOutcome(i int, outcome events.Outcome) {
	if outcome != events.OutcomeUnknown {
		w.functions[i].isCleared, w.transfers[i].isReported = outcome != paid, outcome == w.transfers[i].outcome
	}
}

// noteGrant judges the reply that lets r perform attempt i, and starts the function.
func (w *world) noteGrant(i int, r call) {
	a, f := &w.attempts[i], &w.functions[i]
	switch {
	case f.hasStarted && f.secret == r.secret: // a repeated reply
		return
	case r.secret < w.secrets:
		w.fail("one secret wins two attempts")
	case a.isSuperseded, a.amount != r.amount, f.isOther != r.isOther:
		w.fail("a call is granted an attempt that is not its own")
	case a.amount == large && !a.isApproved:
		w.fail("a function starts without its approval")
	}
	if why := w.startObstacle(a.step, w.unique != ""); why != "" {
		w.fail("a function starts, although " + why)
	}
	for earlier := range i {
		switch {
		case w.attempts[earlier].step != a.step:
		case w.effect(earlier) == nil:
			w.count("a function starts after its key was collected")
		case w.transfers[earlier].isReturned:
			w.count("a function starts again after a return")
		case w.functions[earlier].isOther != f.isOther:
			w.count("a function starts again for another producer")
		}
	}
	a.isSent, f.hasStarted, f.isRunning, f.secret = true, true, true, r.secret
	w.secrets++
}

// startObstacle explains why no function may start for a step, or returns "". The ledger has to
// believe a program ("Calls" in specification section 5), and an operator ("Operator settlement" in
// specification section 9).
func (w *world) startObstacle(step int, countsOtherSteps bool) string {
	if w.hasLostCall {
		return "one has started in the lost history"
	}
	for i, a := range w.attempts[:w.used.attempts] {
		switch f := w.functions[i]; {
		case a.step != step && !countsOtherSteps:
		case a.step == step && a.isRefused:
			return "a person has refused the key"
		case f.isRunning:
			return "one is still running"
		case f.isInTransit, f.hasWorkLeft:
			return "an earlier one can still pay"
		case f.hasStarted && !f.isCleared:
			return "an earlier one may have paid"
		}
	}
	return ""
}

// judgeFreeKeys checks the keys that are offered for another attempt, which the bounds may not allow.
func (w *world) judgeFreeKeys() {
	for i, a := range w.attempts[:w.used.attempts] {
		why := w.startObstacle(a.step, false)
		var isFree bool
		if e := w.effect(i); e != nil {
			isFree = w.State.View(e, w.At).Replaceable
		} else {
			isFree = w.State.CollectedView(w.State.CausalOf(w.ids[i])).Replaceable
		}
		if isFree && why != "" {
			w.fail("the key is free for another function, although " + why)
		}
	}
}
