package aggregate

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Completion is the final result of a job that the service had accepted, with the time at which it
// was logged.
type Completion struct {
	events.Completed
	At events.Instant `json:"at"`
}

// Accepted reports whether the service accepted a job whose final result is not known yet.
func (e *Effect) Accepted() bool {
	return e != nil && e.State == wire.StateSettled && e.Settled.Means == events.MeansAccepted && e.Completion == nil
}

// isCompletable reports whether the final result of an accepted job can still be recorded for the
// effect. Log format 1 has no completion event.
func (s *State) isCompletable(e *Effect) bool { return e.Accepted() && s.Format() >= 2 }

// isFinal reports whether r contains the final outcome of an accepted job, rather than only
// confirming that the job was accepted.
func (r Result) isFinal() bool {
	return r.Outcome != events.OutcomeUnknown && r.Means != events.MeansAccepted
}

// isConsistentWith reports whether r agrees with what has been recorded for a settled effect. If r
// is the final result of a job that has already completed, it is compared with the job's
// completion. Any other result is compared with the settled outcome.
func (e *Effect) isConsistentWith(r Result) bool {
	if e.Completion != nil && r.isFinal() {
		return r.Outcome == e.Completion.Outcome
	}
	return r.Outcome == e.Settled.Outcome || e.isLateAcceptance(r)
}

// complete records the final result of an accepted job, unless one is already recorded. The
// effect's outcome does not change.
func (t *draft) complete(e *Effect, actor events.Actor, r Result, as settleOptions) {
	if a := e.Running(); a != nil && a.AttemptID != as.attempt {
		e = t.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptSuperseded})
	}
	if _, _, invalid := chargedCost(e, r); invalid {
		r.CostInvalid = true
	}
	completed := events.Completed{AttemptID: as.attempt, Cost: additionalCost(e, r), CostInvalid: r.CostInvalid, Evidence: r.Evidence, Outcome: r.Outcome,
		ProviderRef: r.ProviderRef, Reason: r.Reason, ZeroCost: e.failedAtZeroCost(r)}
	if completed.StatedCost = t.s.statedCost(r); t.s.Format() >= 4 && !e.keepsCostAfter(r) {
		completed.Released = releasedCost(e, r.Outcome, completed.StatedCost)
	}
	if as.signed != nil {
		completed.Statement, completed.Signature, completed.PublicKey = as.signed.Statement, as.signed.Signature, as.signed.PublicKey
		completed.WebAuthn = as.signed.WebAuthn
	}
	t.emitEffectEvent(e, actor, completed)
	t.d.Repeat = false
}

// additionalCost returns how much more a completed job costs than has already been charged for it.
// Units that were not measured add nothing. If the measurement is invalid, the effect's maximum
// cost is used instead.
func additionalCost(e *Effect, r Result) events.Amounts {
	cost := r.Cost
	if r.CostInvalid {
		cost, _, _ = chargedCost(e, r)
	}
	// A job that an operator had written off has succeeded after all.
	if r.Outcome == events.OutcomeSucceeded && r.Reason != events.ReasonOperatorEstablished && !r.CostInvalid && len(e.Corrections) > 0 && isZeroCost(e.currentCost()) {
		cost = events.Amounts{}
		maps.Copy(cost, e.Settled.Cost)
		maps.Copy(cost, r.Cost)
	}
	out, charged := events.Amounts{}, e.totalSpent()
	if r.Outcome == events.OutcomeNoEffect {
		return out
	}
	for u, amount := range cost {
		if more := amount - charged[u]; u != UnitEffects && amount <= events.MaxAmount && more > 0 {
			out[u] = more
		}
	}
	return out
}

// keepsCostAfter reports whether the service's result r returns none of the job's cost, because the
// cost may belong to another job of the same step.
func (e *Effect) keepsCostAfter(r Result) bool {
	return r.Outcome != events.OutcomeSucceeded && r.Reason != events.ReasonOperatorEstablished && e.hasOtherSuccess()
}

// releasedCost returns how much less a completed job costs than has been charged for it. A job that
// had no effect costs nothing.
func releasedCost(e *Effect, o events.Outcome, stated events.Amounts) events.Amounts {
	charged := e.currentCost()
	if o == events.OutcomeNoEffect {
		maps.DeleteFunc(charged, func(_ events.Unit, amount int64) bool { return amount == 0 })
		return nilIfEmpty(charged)
	}
	_, less := costChange(charged, stated)
	return less
}

// finalOutcome returns the outcome of the effect's completion or, if there is none, of its
// settlement.
func (e *Effect) finalOutcome() events.Outcome {
	switch {
	case e.Completion != nil:
		return e.Completion.Outcome
	case e.Settled != nil:
		return e.Settled.Outcome
	}
	return events.OutcomeUnknown
}

// countedAttempts returns the number of attempts that count toward [MaxAttempts]. Polls and
// unanswered attempts do not count, and the count restarts when a job is accepted.
func (e *Effect) countedAttempts() (n int) {
	for i := range e.Attempts {
		if a := &e.Attempts[i]; !a.Unanswered && !a.isPoll() && a.Completing == (e.State == wire.StateSettled) {
			n++
		}
	}
	return n
}

// maxUnansweredAttempts limits how many polls and unanswered operator queries are kept in an
// effect's record. The log still contains all of them.
const maxUnansweredAttempts = 8

// endAttempt applies a ReconcileEnded event to the effect.
func (s *State) endAttempt(e *Effect, d events.ReconcileEnded) {
	e.Attempts = slices.Clone(e.Attempts)
	i := slices.IndexFunc(e.Attempts, func(a Attempt) bool { return a.AttemptID == d.AttemptID })
	if i < 0 {
		return
	}
	a := &e.Attempts[i]
	a.Result, a.Unanswered = d.Result, d.Unanswered
	if s.Format() >= 2 && d.Result == events.AttemptInconclusive {
		a.Evidence = d.Evidence
	}
	idle := func(a Attempt) bool { return a.isPoll() || a.Unanswered && a.AuthorizedBy != events.SystemActor }
	kept := 0
	for _, a := range e.Attempts {
		if idle(a) {
			kept++
		}
	}
	if kept > maxUnansweredAttempts {
		oldest := slices.IndexFunc(e.Attempts, idle)
		e.Attempts = slices.Delete(e.Attempts, oldest, oldest+1)
	}
}
