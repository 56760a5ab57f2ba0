package worldsim

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// observe learns from the log what any user could: the IDs of effects, the order of admissions and
// the amounts in the books.
func (w *world) observe(ev *events.Event) {
	w.count(logged(ev.Type))
	if w.history != nil {
		w.observeAttempts(ev)
		return
	}
	switch d := ev.Data.(type) {
	case events.Prepared:
		w.addEffect(ev, &d)
	case events.Resumed: // also by a retry with a new credential
		if ev.Operation == payOperation {
			w.pacing.endHold()
		}
	case events.Collected:
		for _, id := range d.Effects {
			e := w.byID[id]
			isOtherCharged := slices.ContainsFunc(e.step.attempts, func(a *effect) bool { return a != e && a.isBookedAsPaid() })
			e.wasCollectedInDoubt = isOtherCharged || e.needsRelease || e.waitsForRelease()
			w.checkCollection(e)
		}
	}
	e := w.byID[ev.EffectID]
	if e == nil {
		w.tell("  log: %s %s", ev.Type, ev.TaskID)
		return
	}
	e.changedAt = ev.Time.Time()
	w.observeReturn(e, ev.Data, ev.Time.Time())
	w.observeProgress(e, ev.Data, ev.Time.Time())
	w.observeRevision(e, ev.Data)
	w.observeToken(e, ev.Data, ev.Time.Time())
	w.observeLoss(e, ev.Data, ev.Time.Time())
	if record := w.node.ledger.State().Effect(e.id); record != nil {
		e.booked = 0
		if record.Admission != nil {
			e.receipt = &record.Admission.Receipt
		}
		for _, s := range record.Spending() {
			if s.Unit == cents {
				e.booked += s.Spent
			}
		}
	}
	w.tell("  log: %v %s%s, booked %d", e, ev.Type, summarize(ev.Data), e.booked)
}

// observeProgress follows an effect from its permit to its end.
func (w *world) observeProgress(e *effect, data events.Data, at time.Time) {
	switch d := data.(type) {
	case events.Permitted:
		e.wasPermitted = true
		if w.rules.permitTTL > 0 {
			e.expireBy(at.Add(w.rules.permitTTL))
		}
		if c := w.traits.contract; c.keyRetention > 0 && !c.isByCaller { // it limits a permit too
			e.expireBy(at.Add(c.keyRetention))
		}
	case events.Admitted:
		e.admitted, e.admittedAt, e.terms = w.nextMoment(), at, w.termsOf(e)
		w.noteKeyTaken(e)
	case events.Dispatched:
		e.isResourceTest, e.authorizedAt = d.ResourceTest, w.now()
		e.wasClaimed, e.isInFlight, e.wasTaskOpenAtClaim = true, true, w.isOpen(e.step.task)
		e.wasPausedAtClaim = w.hasPauseFor(e.step)
		e.wasTaskHeldAtClaim = e.step.hasHolder()
		e.policyAtClaim = w.rules.policy
		w.checkHold(e, at)
		w.checkRefundAgainstReturn(e)
		if e.isCorrected {
			w.violate("X23", "%v is claimed, want it stopped by its correction", e)
		}
		if w.hasLostToken(e) {
			w.violate("X6", "the ledger's own attempt %v is claimed although its token was removed", e)
		}
		if w.traits.contract.isByCaller { // the controls apply at the claim, however slow the function is
			e.call.claim = w.depart(e, e.key, false)
		}
	case events.Unknown:
		if e.isInFlight && !slices.Contains(nodeFaults, d.Reason) {
			w.noteResult(e, true)
		}
		e.wasClaimed, e.isInFlight = true, false // after a gap, another copy may have claimed it
		w.noteKeyTaken(e)
	case events.ReconcileStarted:
		if d.Method == events.MethodResubmitSameKey {
			e.wasResubmitted, e.authorizedAt = true, w.now()
			w.checkRefundAgainstReturn(e)
		}
	case events.Refused:
		w.noteEnd(e, d.Reason, at)
		w.countIf(d.Reason == events.ReasonExpired && !e.wasPermitted, approvalExpired)
		w.countIf(d.Reason == events.ReasonDuplicate && len(w.waitingTwins(e)) > 0, twinRefused)
	case events.Settled:
		w.noteEnd(e, d.Reason, at)
		e.outcome, e.isUnfinishedJob, e.isInterrupted = d.Outcome, d.Means == events.MeansAccepted, e.isInterrupted || d.Retry
		e.isProvenUnsent = d.Outcome == events.OutcomeNoEffect && d.Reason != events.ReasonOperatorEstablished
		e.isSettledInDoubt = e.wasResubmitted && d.Late && d.AttemptID == ""
		w.checkOutcome(e)
		if e.hadWrongClock && needsProof(d) {
			w.violate("X17", "%v was concluded to be absent, want it to stay unknown", e)
		}
		if e.isInFlight && d.Evidence.Status == http.StatusTooManyRequests {
			w.noteThrottled(e)
		}
		isCounted := e.isInterrupted && e.retriedBy == events.SystemActor // a hold counts a step once
		if e.isInFlight && !isCounted {
			w.noteResult(e, e.isInterrupted)
		}
		e.isInFlight = false
		if !e.wasClaimed {
			// The world records a person's action only after the ledger has accepted it.
			w.after(0, func() { w.checkUnsent(e, at) })
		}
	case events.StepEnded:
		e.isCorrected = d.Reason == events.ReasonSuperseded
		e.wasCorrected = e.wasCorrected || e.isCorrected
		e.isDismissed = e.isDismissed && !e.isCorrected
		if e.isCorrected {
			e.stops++
		} else { // even if the reply was too_late
			e.step.isStopped, e.isStoppedInFlight = true, e.ended == 0
		}
	case events.Completed:
		e.outcome, e.isUnfinishedJob, e.ended = d.Outcome, false, w.nextMoment()
		if _, isStated := d.StatedCost[cents]; isStated || d.Cost[cents] > 0 || d.Outcome == events.OutcomeNoEffect {
			e.corrected = 0 // the completion has replaced the charge
		}
	}
}

// nodeFaults are the reasons for an unknown outcome that say nothing about the service.
var nodeFaults = []events.Reason{events.ReasonDispatcherLost, events.ReasonShutdown, events.ReasonHistoryMissing}

// interruptions are the reasons for an end that say nothing about the request.
var interruptions = []events.Reason{events.ReasonExpired, events.ReasonNotSent, events.ReasonUnsendable, events.ReasonCredentialChanged,
	events.ReasonTokenRemoved}

func (w *world) noteEnd(e *effect, reason events.Reason, at time.Time) {
	e.reason, e.ended, e.endedAt, e.isInterrupted = reason, w.nextMoment(), at, slices.Contains(interruptions, reason)
	if reason == events.ReasonLimitExceeded && e.admitted != 0 { // a corrected clock has stopped it
		e.isInterrupted = true
	}
	w.countIf(reason == events.ReasonDuplicate && e.step.wasSentElsewhere(), alreadySentRefused)
	w.countIf(reason == events.ReasonConditionUnmet, refundStopped)
	w.countIf(reason == events.ReasonTokenRemoved, tokenStoppedRetry)
}

func (w *world) noteKeyTaken(e *effect) {
	if e.hasKey && e.keyTaken == 0 {
		e.keyTaken = w.nextMoment()
	}
}

// observeRevision follows the corrections and the evidence that arrive after an effect's end.
func (w *world) observeRevision(e *effect, data events.Data) {
	switch d := data.(type) {
	case events.Corrected:
		e.corrected += d.Charged[cents] - d.Released[cents]
		e.isKeyReleased, e.isRevised, e.isAcknowledged = d.ReleaseKey, true, false
		e.isJobDeclaredOver = e.isJobDeclaredOver || d.JobFinished
		hasChangedCost := d.Charged[cents] > 0 || d.Released[cents] > 0
		e.needsRelease = (e.needsRelease || hasChangedCost) && !d.ReleaseKey
		if d.ReleaseKey {
			e.released = w.nextMoment()
		} else if d.Cost[cents] > 0 {
			e.released = 0
		}
	case events.Returned:
		e.isKeyReleased, e.isRevised, e.needsRelease, e.corrected = true, true, false, 0
		if e.released == 0 {
			e.released, e.isAcknowledged = w.nextMoment(), false
		}
	case events.Contradicted:
		w.checkContradiction(e, d)
		e.isKeyReleased, e.isRevised, e.needsRelease, e.released = false, true, true, 0
	case events.Acknowledged:
		e.isAcknowledged = true
	case events.Corroborated:
		e.isKeyReleased = false
		isLateJob := d.Means == events.MeansAccepted && e.reason == events.ReasonOperatorEstablished
		// The ledger cannot tell a delayed report of that job's success from a new one, so a second release is
		// needed ("Corrections" in specification section 9).
		isLateSuccess := e.isJobDeclaredOver && d.Means != events.MeansAccepted && e.outcome == events.OutcomeSucceeded
		if (isLateJob || isLateSuccess) && e.released != 0 { // it takes the key back
			e.released, e.needsRelease = 0, true
		}
	case events.EvidenceUnapplied:
		e.hasUnapplied = true
		if d.Cause != events.UnappliedNoReturnRule { // a return agrees with a release
			e.released = 0
		}
	}
	isQuestioned := e.isRevised || e.hasUnapplied
	if isQuestioned && !e.hasKey && w.rules.newest().unique.isDeclared {
		e.mayHaveAdoptedKey = true
	}
}

func (w *world) addEffect(ev *events.Event, d *events.Prepared) {
	name, b := ev.CausalID, &d.Binding
	if b.Retry != nil {
		name = b.Retry.FirstCausalID
	}
	e := &effect{id: ev.EffectID, name: ev.CausalID, version: b.OperationVersion, hasKey: b.BusinessKey != "",
		key: b.IdempotencyKey, amount: b.MaxCost[cents], token: d.Context.Auth.TokenID,
		prepared: w.nextMoment(), expires: ev.Time.Time().Add(w.traits.contract.lifetime())}
	if w.traits.contract.isByCaller {
		e.step = w.addCall(e, ev)
	} else {
		e.step = filter(w.steps, func(s *step) bool { return *s.request.CausalID == name })[0]
	}
	s := e.step
	e.noteTaskExpiry()
	if b.Retry != nil {
		previous := w.byID[b.Retry.Previous]
		e.retriedBy, e.isReissue = b.Retry.By, b.Retry.Reissues
		previous.isSuperseded, previous.wasReissued = b.Retry.Replaces, b.Retry.Reissues
		w.checkNextAttempt(e, previous, b.Retry)
	}
	if b.Retry != nil && !w.traits.contract.isByCaller {
		w.checkRepayment(e, w.byID[b.Retry.Previous], b.Retry)
	}
	if e.retriedBy == events.SystemActor {
		e.expireBy(s.latest().expires)
		w.checkRetryAfterAbsence(e, s.latest())
		w.leakToken(s.producer, e.token)
	}
	w.checkTwins(e)
	w.effects, w.byID[e.id], s.attempts = append(w.effects, e), e, append(s.attempts, e)
	if s.invoice.isRefund() {
		w.checkPreparedRefund(e)
	}
	if b.Retry != nil && !b.Retry.Replaces && !b.Retry.Reissues && e.key != w.byID[b.Retry.Previous].key {
		w.violate("X1", "the retry %v has a new key, want that of the previous attempt", e)
	}
	w.site.firstEffects.LoadOrStore(e.key, ev)
}

func summarize(data events.Data) string {
	switch d := data.(type) {
	case events.Refused:
		return " " + string(d.Reason)
	case events.Settled:
		return fmt.Sprint(" ", d.Outcome, " ", d.Means, " ", d.Reason, " from ", d.Evidence.Source)
	case events.Completed:
		return fmt.Sprint(" ", d.Outcome, " from ", d.Evidence.Source)
	case events.Contradicted:
		return fmt.Sprint(" ", d.Outcome, " from ", d.Evidence.Source, " in ", d.Differs)
	case events.EvidenceDeferred:
		return fmt.Sprint(" ", d.Outcome, " from ", d.Evidence.Source, ": ", d.Why)
	case events.Returned:
		return fmt.Sprint(" ", d.ProviderRef, " from ", d.Evidence.Source)
	case events.StepEnded:
		return " " + string(d.Reason)
	case events.ReconcileStarted:
		return fmt.Sprint(" ", d.Method, " by ", d.AuthorizedBy)
	case events.ReconcileEnded:
		if d.Evidence != nil && d.Evidence.Detail != "" {
			return " (" + d.Evidence.Detail + ")"
		}
	}
	return ""
}
