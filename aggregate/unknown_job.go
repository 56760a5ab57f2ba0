package aggregate

import (
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file completes and polls the jobs that a service has accepted, and records the results that
// webhooks report.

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
func (tx *draft) complete(e *Effect, actor events.Actor, r Result, as settleOptions) {
	if a := e.Running(); a != nil && a.AttemptID != as.attempt {
		e = tx.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptSuperseded})
	}
	if _, _, invalid := chargedCost(e, r); invalid {
		r.CostInvalid = true
	}
	completed := events.Completed{AttemptID: as.attempt, Cost: additionalCost(e, r), CostInvalid: r.CostInvalid, Evidence: r.Evidence, Outcome: r.Outcome,
		ProviderRef: r.ProviderRef, Reason: r.Reason, ZeroCost: e.failedAtZeroCost(r)}
	completed.StatedCost = statedCost(r)
	if !e.keepsCostAfter(r) {
		completed.Released = releasedCost(e, r.Outcome, completed.StatedCost)
	}
	if as.signed != nil {
		completed.Statement, completed.Signature, completed.PublicKey = as.signed.Statement, as.signed.Signature, as.signed.PublicKey
		completed.WebAuthn = as.signed.WebAuthn
	}
	e = tx.emitEffectEvent(e, actor, completed)
	tx.hasAdvanced = true
	isSuccessByService := r.Outcome == events.OutcomeSucceeded && r.Reason != events.ReasonOperatorEstablished
	if isSuccessByService && len(completed.StatedCost) > 0 {
		tx.restateOtherPayment(e)
	}
}

// restateOtherPayment follows a success that states its job's cost. That cost replaces e's whole charge,
// also what was charged for a payment under another reference. So the latest report of such a payment is
// recorded again, as if it had arrived after the completion, and reopens the alarm.
func (tx *draft) restateOtherPayment(e *Effect) {
	if e.hasLateJob() && !e.hasEarlierRequest() {
		return // any report could be taken for that job's result, which is still to raise the alarm
	}
	isSeen := map[string]bool{e.Completion.ProviderRef: true} // only the latest report of a reference counts
	for _, c := range slices.Backward(e.Contradicted) {
		if c.Evidence.Source == sourceOperator || !slices.Contains(c.Differs, events.DiffersInProviderRef) || isSeen[c.ProviderRef] {
			continue
		}
		r := Result{Outcome: c.Outcome, Means: c.Means, ProviderRef: c.ProviderRef, Cost: c.StatedCost, Evidence: c.Evidence}
		if !r.isFinal() && e.hasReport(c.ProviderRef, false) {
			continue // the acceptance has arrived after its result
		}
		isSeen[c.ProviderRef] = true
		if cost, _, _ := chargedCost(e, r); !r.isFreeFailure(cost) {
			tx.contradict(e, events.SystemActor, r, tx.s.differencesFromOutcome(e, r))
			return
		}
	}
}

// recordOvertakenResult records the result of a send or an attempt, which other evidence has overtaken
// by settling e. A success that agrees with an accepted job completes it, because the service may
// never report that again. Any other result is only compared, because it may be older than the
// acceptance.
func (tx *draft) recordOvertakenResult(e *Effect, actor events.Actor, r Result) {
	isSettledBySend := e.Settled.Reason == events.ReasonClassified && !e.Settled.Late // r is then about an earlier attempt, or a repeat
	if isSettledBySend || !tx.s.isSuccessOfJob(e, r) {
		tx.recordContradiction(e, actor, r)
		return
	}
	r.Reason = events.ReasonReconciled // the only reason that a completion by the service can have
	tx.complete(e, actor, r, settleOptions{})
}

// isSuccessOfJob reports whether r is a final success that agrees with e's accepted job. If the step
// may have started several jobs, r must have a reference that only this job can have.
func (s *State) isSuccessOfJob(e *Effect, r Result) bool {
	if !e.Accepted() || !r.isFinal() || r.Outcome != events.OutcomeSucceeded {
		return false
	}
	if e.hasEarlierRequest() && !isSameReference(r.ProviderRef, e.ProviderRef()) {
		return false
	}
	if len(e.Contradicted) > 0 {
		return false
	}
	if s.mayBeAboutEarlierKey(e, r) {
		return false
	}
	return len(s.differencesFromOutcome(e, r)) == 0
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
	if s.Format() >= formatWithAttemptEvidence && d.Result == events.AttemptInconclusive {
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

// Polling is the schedule on which the ledger polls an accepted job whose contract sets
// reconcile.auto_for. An effect with a polling schedule stays in memory and is not collected.
//
// Most polls are not logged, so Next is only the earliest time at which another one may be.
type Polling struct {
	Next  events.Instant `json:"next"`
	Until events.Instant `json:"until"`
	Polls int            `json:"polls,omitzero"` // number of polls logged so far
}

// maxPollDelay is the longest time between two polls.
const maxPollDelay = time.Hour

// PollDelay returns the delay between poll n and poll n+1. PollDelay(0) is the delay between the
// job's acceptance and the first poll.
func PollDelay(n int) time.Duration { return min(time.Second<<min(n, 12), maxPollDelay) }

// newPollingSchedule returns the initial polling schedule for an effect that was settled at the
// given time, or nil if the effect does not need to be polled.
func (s *State) newPollingSchedule(e *Effect, at events.Instant) *Polling {
	if !e.Accepted() {
		return nil
	}
	op := s.contract(&e.Prepared.Binding)
	if op == nil || op.Contract.Reconcile == nil || op.Contract.Reconcile.AutoFor <= 0 {
		return nil
	}
	until := at.Add(op.Contract.Reconcile.AutoFor)
	return &Polling{Next: min(at.Add(PollDelay(0)), until), Until: until}
}

// advance returns the schedule that remains after a poll has started at the given time, or nil if
// that poll is the last one. The last poll is the first one that starts at or after `Until`, so a
// node that was down at the deadline still polls one more time.
func (p *Polling) advance(at events.Instant) *Polling {
	if p == nil || at >= p.Until {
		return nil
	}
	return &Polling{Next: min(at.Add(PollDelay(p.Polls+1)), p.Until), Until: p.Until, Polls: p.Polls + 1}
}

// After returns the time of the poll that follows one at the given time, for a job that is polled
// for the given total time. The delay follows from the job's age, so it needs no count of polls.
func (p *Polling) After(at events.Instant, total time.Duration) events.Instant {
	age := total - p.Until.Sub(at)
	return min(at.Add(min(age+PollDelay(0), maxPollDelay)), p.Until)
}

// ChangesPollAnswer reports whether a poll of e must be logged, because it is the first that the service
// has left unanswered, or the first that it has answered again.
func (s *State) ChangesPollAnswer(e *Effect, isUnanswered bool) bool {
	return s.Format() >= formatWithUnansweredPolls && e.Accepted() && isUnanswered != (e.UnansweredSince != 0)
}

// trackPollAnswer updates [Effect.UnansweredSince] with the end of the attempt a. Any answered query
// clears it, but only a poll sets it, because an operator's query can fail from a short deadline.
func (s *State) trackPollAnswer(e *Effect, a *Attempt, d events.ReconcileEnded, at events.Instant) {
	isInterrupted := d.Evidence != nil && d.Evidence.Source == "ledger"
	switch {
	case a == nil, d.Result == events.AttemptSuperseded, isInterrupted: // no information about the service
	case !s.ChangesPollAnswer(e, d.Unanswered):
	case !d.Unanswered:
		e.UnansweredSince = 0
	case a.isPoll():
		e.UnansweredSince = at
	}
}

// isPoll reports whether the attempt is an automatic query for the result of an accepted job.
func (a Attempt) isPoll() bool { return a.Completing && a.AuthorizedBy == events.SystemActor }

// SourceWebhook is the source that is recorded for evidence received from a service's webhook.
const SourceWebhook = "webhook"

// ReportWebhook is a command that records the result that a verified webhook reports for an effect.
// Services can deliver webhooks more than once or out of order, so a result that adds no new
// information is treated as a repeat and does not emit an event.
type ReportWebhook struct {
	EffectID events.EffectID
	Result   Result
}

func (c ReportWebhook) decide(tx *draft) *wire.Error {
	e := tx.s.Effect(c.EffectID)
	if e == nil || !e.MayHaveBeenSent() {
		return wire.NoSuchEffect()
	}
	if op := tx.s.contract(&e.Prepared.Binding); op == nil || !op.Contract.Webhook.Proves(c.Result.Outcome) {
		return wire.NewError(wire.InvalidRequest, "the effect's contract does not define a webhook rule for this outcome")
	}
	tx.d.EffectID, tx.mayRepeat = e.ID, true
	c.Result.Reason, c.Result.Evidence.Source, c.Result.Retry = events.ReasonReconciled, SourceWebhook, false
	r := tx.enforceRequiredEvidence(e, tx.s.sanitizeResult(e, c.Result))
	isAmbiguous := tx.s.mayBeEarlierFailure(e, r) || e.cannotEndCall(r)
	switch {
	case r.Outcome == events.OutcomeUnknown:
	case r.isReturn() && e.State == wire.StateDispatched && tx.s.returnObstacle(e, r) != "":
		return wire.NewError(wire.LedgerUnavailable, "the effect is still being sent; deliver the webhook again")
	case r.isReturn():
		tx.recordReturn(e, events.SystemActor, r, "")
	case tx.s.deferralCause(e, r) != "":
		tx.settleWithEvidence(e, events.SystemActor, r, settleOptions{})
	case e.State == wire.StateUnknown && isAmbiguous && !r.isFinal(): // the effect stays unknown
	case e.State == wire.StateUnknown && isAmbiguous:
		// No event can hold this failure yet. If it were dropped, a delayed report of the success that it
		// has reversed would settle the effect without an alarm.
		return wire.NewError(wire.LedgerUnavailable, "the effect's outcome is unknown, and this failure cannot settle it; deliver the webhook again")
	case e.State == wire.StateDispatched && isAmbiguous, e.State == wire.StateDispatched && !r.isFinal():
		// Have the service retry after the send has finished. The response to the send may also
		// report the job's status, and recording the webhook first could make that response look
		// like a contradiction.
		return wire.NewError(wire.LedgerUnavailable, "the effect is still being sent; deliver the webhook again")
	case e.State != wire.StateSettled:
		tx.settleWithEvidence(e, events.SystemActor, r, settleOptions{})
	case e.Accepted() && r.isFinal() && !tx.s.concernsOtherJob(e, r) && !isAmbiguous:
		tx.complete(e, events.SystemActor, r, settleOptions{})
	default:
		tx.recordContradiction(e, events.SystemActor, r)
	}
	return nil
}

// concernsOtherJob reports whether r may be the result of a job that an earlier request of e's step
// started, before a retry or a resubmission. Such a result must not complete e's job, because a
// failure would release the business key while that job is still running.
func (s *State) concernsOtherJob(e *Effect, r Result) bool {
	return e.hasEarlierRequest() && r.ProviderRef != "" && e.ProviderRef() != "" && r.ProviderRef != e.ProviderRef()
}

// MayHaveBeenSent reports whether the effect has been claimed for sending, or might have been
// claimed in a part of the history that is missing from this log.
func (e *Effect) MayHaveBeenSent() bool { return e.Claim != nil || e.Unknown != nil }

// isLateAcceptance reports whether r announces that a job was accepted even though the job's final
// result has already been recorded. It applies only if at least one of the two reports came from a
// webhook. Webhooks can arrive out of order, so such an acceptance is not a contradiction.
func (e *Effect) isLateAcceptance(r Result) bool {
	return r.Means == events.MeansAccepted && e.Settled.Outcome != events.OutcomeNoEffect &&
		(r.Evidence.Source == SourceWebhook || e.Settled.Evidence.Source == SourceWebhook)
}
