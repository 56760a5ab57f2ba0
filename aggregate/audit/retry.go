package audit

import (
	"bytes"
	"maps"
	"reflect"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// requireFormat3 records a finding if the named feature is used before log format 3.
func (a *Audit) requireFormat3(what string) {
	a.check(ruleLedger, a.head.Format >= 3, UnknownVersion, what+" is not allowed before log format 3")
}

// link returns e's place in its step. A first attempt has the number 1.
func (e *effectRecord) link() events.Retry {
	if r := e.Prepared.Binding.Retry; r != nil {
		return *r
	}
	first := events.Retry{FirstEffectID: e.ID, FirstCausalID: e.Prepared.Context.CausalID, Number: 1}
	if from := e.Prepared.Binding.FromGap; from != nil && from.KeyChanges > 0 {
		first.KeyChanges, first.KeyEffectID = from.KeyChanges, e.ID
	}
	return first
}

// isRetryable reports whether the effect ended in a way that allows another attempt.
func (e *effectRecord) isRetryable() bool {
	if e.Stage == stageRefused {
		// Since log format 5, the effect may also have been waiting for approval.
		isEligible := e.Permit != nil || e.Format >= 5
		return e.Refused == events.ReasonExpired && isEligible
	}
	d := e.Settled
	if d == nil || d.Outcome != events.OutcomeNoEffect || e.Resubmitted != 0 && d.AttemptID == "" {
		return false
	}
	switch d.Reason {
	case events.ReasonNotSent, events.ReasonUnsendable, events.ReasonExpired, events.ReasonCredentialChanged, events.ReasonLimitExceeded,
		events.ReasonReported, events.ReasonTokenRemoved:
		return true
	}
	return d.Retry
}

// isSettledLateAfterResubmission reports whether the effect was resubmitted, and then settled with a
// final outcome by the late response to its original send.
func (e *effectRecord) isSettledLateAfterResubmission() bool {
	d := e.Settled
	return d != nil && d.Means != events.MeansAccepted && d.Late && d.AttemptID == "" && e.Resubmitted != 0
}

func (a *Audit) requireOfAttempt(ok bool, message string) bool {
	return a.check(ruleTransitions, ok, RetryUnfounded, message)
}

// checkLaterAttempt checks that a retry, a replacement or a reissue follows the latest attempt of a step
// that is not in doubt.
func (a *Audit) checkLaterAttempt(e *effectRecord) {
	link, require := e.Prepared.Binding.Retry, a.requireOfAttempt
	if link == nil {
		a.checkOpenVersion(e, nil)
		return
	}
	a.requireFormat3("a retry")
	previous := a.effects.get(string(link.Previous))
	if previous == nil {
		previous = a.freeCalls.get(string(link.Previous))
		a.freeCalls.drop(string(link.Previous))
	}
	if !require(previous != nil, "the previous attempt does not exist, or has been garbage-collected") {
		return
	}
	a.checkOpenVersion(e, previous)
	require(!previous.Retried, "the previous attempt has already been retried or replaced")
	want := previous.link()
	want.Previous, want.Number, want.Replaces, want.Reissues = previous.ID, want.Number+1, false, false
	want.By, want.ByUserID, want.DelayMS = "", "", 0
	if want.FirstClaimAt == 0 {
		want.FirstClaimAt = previous.Claimed
	}
	switch {
	case e.isFromGap():
		a.checkSuccessorFromGap(e, previous, &want)
	case link.Replaces:
		a.checkReplacement(e, previous, &want)
	case link.Reissues:
		a.checkReissue(e, previous, &want)
		a.checkRetryForProducer(e, previous, &want)
	default:
		a.checkRetry(e, previous)
		a.checkRetryForProducer(e, previous, &want)
	}
	if e.isCall() {
		a.followCall(e, previous, &want)
	}
	previous.Retried = true
	require(*link == want, "the link to the previous attempt is incorrect")
	require(!a.isStepContradicted(e), "new evidence contradicts the recorded outcome of an earlier attempt of this step")
	isClearedForProducer := link.By == "" && a.isClearedByLists(previous)
	mayCrossGap := link.Reissues || e.isFromGap() || isClearedForProducer
	require(!a.precedesGap(previous) || mayCrossGap, "the step cannot have another attempt, because it began before a gap in the ledger's history")
	hasRetriesLeft := e.Retries < events.MaxStepAttempts || a.keepsTrying(e) || link.Reissues
	require(hasRetriesLeft && link.Number <= events.MaxAttemptNumber, "the step has too many attempts")
	hasSameProducer := e.actor() == previous.actor() && a.isOwnedByCurrentUser(previous)
	mayContinue := hasSameProducer || e.isCall()
	require(mayContinue && e.Prepared.Context.RunID == previous.Prepared.Context.RunID &&
		e.Prepared.Context.CausalID == aggregate.AttemptName(link.FirstCausalID, link.Number), "the attempt has the wrong producer, run or "+
		"causal ID for its step")
}

// checkRetry checks that the previous attempt provably had no effect, and that both attempts send the
// same request.
func (a *Audit) checkRetry(e, previous *effectRecord) {
	b, before, require := &e.Prepared.Binding, &previous.Prepared.Binding, a.requireOfAttempt
	require(previous.Format >= 3 && previous.isRetryable() && !a.isReadOnly(previous), "the previous attempt did not end with a "+
		"retryable outcome")
	require(previous.StepEnded == "", "the step was revoked, withdrawn or superseded")
	require(b.OperationDigest == before.OperationDigest && b.IdempotencyKey == before.IdempotencyKey, otherRequest)
	a.checkSameRequest(e, previous)
}

const otherRequest = "the retry's request differs from the previous attempt's request"

// checkSameRequest checks what neither a retry nor a reissue can change.
func (a *Audit) checkSameRequest(e, previous *effectRecord) {
	b, before := &e.Prepared.Binding, &previous.Prepared.Binding
	a.requireOfAttempt(b.PayloadSHA256 == before.PayloadSHA256 && bytes.Equal(b.Precondition, before.Precondition) &&
		reflect.DeepEqual(b.References, before.References), otherRequest)
	e.ReliesOn, e.Retries = previous.ReliesOn, previous.Retries+1
}

// checkRetryForProducer checks a retry by the ledger or an operator, who can change nothing that the
// producer chose, apart from the task and the version of a reissue.
func (a *Audit) checkRetryForProducer(e, previous *effectRecord, want *events.Retry) {
	switch e.link().By {
	case "":
		return
	case events.SystemActor:
		a.checkLedgerRetry(e, previous, want)
	default:
		a.checkOperatorRetry(e, previous, want)
	}
	p, before, require := &e.Prepared, &previous.Prepared, a.requireOfAttempt
	context := before.Context
	context.CausalID = p.Context.CausalID
	require(p.Binding.ContextSHA256 == events.DigestOf(&context), "the retry's context differs from the previous attempt's")
	require(maps.Equal(p.Binding.MaxCost, before.Binding.MaxCost), "the retry's maximum cost differs from the previous attempt's")
	if !e.link().Reissues {
		require(p.Binding.TaskID == before.Binding.TaskID && bytes.Equal(p.Exposed, before.Exposed),
			"the retry's task or exposed fields differ from the previous attempt's")
		require(p.RequestSHA256 == before.RequestSHA256 && slices.Equal(p.Require, before.Require), otherRequest)
	}
	require(p.Previewed == nil, "only a producer's attempt can have a preview")
	// Earlier log formats do not record the producer's expiry, so the binding's can stand in.
	standsIn := previous.Format < 6 && p.RequestedExpiry == before.Binding.ExpiresAt
	require(p.RequestedExpiry == before.RequestedExpiry || standsIn, "the retry changes the expiry that the producer set")
}
