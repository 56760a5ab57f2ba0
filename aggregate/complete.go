package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Completion is what became of a job that the service had accepted, and when the log
// learned of it.
type Completion struct {
	events.Completed
	At events.Instant `json:"at"`
}

// Accepted reports whether the service took a job of which it is not known that it is
// over: what settled the effect says nothing about its end.
func (e *Effect) Accepted() bool {
	return e != nil && e.State == wire.StateSettled && e.Settled.Means == events.MeansAccepted && e.Completion == nil
}

// completable reports whether evidence may still complete an effect. A log of the first
// format has no record for it.
func (s *State) completable(e *Effect) bool { return e.Accepted() && s.Format() >= 2 }

// completes reports whether a result says what became of an accepted job: that it is
// still accepted does not.
func (r Result) completes() bool {
	return r.Outcome != events.OutcomeUnknown && r.Means != events.MeansAccepted
}

// agrees reports whether a result says of a settled effect what the log has. That the
// job was accepted is compared with the settled outcome, its end with the completion.
func (e *Effect) agrees(r Result) bool {
	if e.Completion != nil && r.completes() {
		return r.Outcome == e.Completion.Outcome
	}
	return r.Outcome == e.Settled.Outcome
}

// complete records what became of an accepted job, once. The outcome of the effect
// stays; nothing that was charged is given back.
func (t *draft) complete(e *Effect, actor events.Actor, r Result, as settleAs) {
	if a := e.Running(); a != nil && a.AttemptID != as.attempt {
		e = t.about(e, actor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptSuperseded})
	}
	completed := events.Completed{AttemptID: as.attempt, Cost: further(e, r), CostInvalid: r.CostInvalid, Evidence: r.Evidence, Outcome: r.Outcome,
		ProviderRef: r.ProviderRef, Reason: r.Reason}
	if as.signed != nil {
		completed.Statement, completed.Signature, completed.PublicKey = as.signed.Statement, as.signed.Signature, as.signed.PublicKey
		completed.WebAuthn = as.signed.WebAuthn
	}
	t.about(e, actor, completed)
	t.d.Repeat = false
}

// further is what a completion costs beyond what was charged. A unit that it does not
// measure costs what it did when the job was accepted; an invalid measure, the maximum.
func further(e *Effect, r Result) events.Amounts {
	cost := r.Cost
	if r.CostInvalid {
		cost, _, _ = charge(e, r)
	}
	out, charged := events.Amounts{}, e.spent()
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

// tried is how many of its maximum of attempts an effect has had: those that the service
// answered, to learn its outcome or, once it is accepted, its end.
func (e *Effect) tried() (n int) {
	for i := range e.Attempts {
		if a := &e.Attempts[i]; !a.Unanswered && !a.isPoll() && a.Completing == (e.State == wire.StateSettled) {
			n++
		}
	}
	return n
}

// maxUnanswered is how many polls and unanswered queries of operators a record keeps, because
// their number is unbounded. The log contains all of them.
const maxUnanswered = 8

// endAttempt folds the end of an attempt.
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
	if kept > maxUnanswered {
		oldest := slices.IndexFunc(e.Attempts, idle)
		e.Attempts = slices.Delete(e.Attempts, oldest, oldest+1)
	}
}
