package audit

import (
	"bytes"
	"reflect"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// since3 checks that the log was in a format that has the member or event.
func (a *Audit) since3(what string) {
	a.check(ruleLedger, a.head.Format >= 3, UnknownVersion, what+" in a log before format 3")
}

// firstID returns the id of the first attempt of the effect's step.
func (e *life) firstID() events.EffectID {
	if r := e.Prepared.Binding.Retry; r != nil {
		return r.FirstEffectID
	}
	return e.ID
}

// endedRetryably reports whether the way in which the effect ended allows another attempt.
func (e *life) endedRetryably() bool {
	if e.Stage == refused {
		return e.Refused == events.ReasonExpired && e.Permit != nil
	}
	d := e.Settled
	if d == nil || d.Outcome != events.OutcomeNoEffect || e.Resubmitted && d.AttemptID == "" {
		return false
	}
	switch d.Reason {
	case events.ReasonNotSent, events.ReasonUnsendable, events.ReasonExpired, events.ReasonCredentialChanged:
		return true
	}
	return d.Retry
}

// isStepContradicted reports whether any attempt of the effect's step was contradicted.
func (a *Audit) isStepContradicted(e *life) bool {
	r := a.runOf(e)
	return r != nil && r.Contradicted[e.firstID()]
}

// retried checks that a new attempt follows the latest attempt of its step, that this attempt
// provably had no effect, and that the service receives the same request.
func (a *Audit) retried(e *life) {
	b, link := &e.Prepared.Binding, e.Prepared.Binding.Retry
	if link == nil {
		return
	}
	a.since3("a retry")
	previous := a.lives.get(string(link.Previous))
	if !a.check(ruleTransitions, previous != nil, RetryUnfounded, "the previous attempt does not exist, or was collected") {
		return
	}
	require := func(ok bool, message string) { a.check(ruleTransitions, ok, RetryUnfounded, message) }
	require(previous.Format >= 3 && previous.endedRetryably(), "the previous attempt did not end in a way that allows a retry")
	require(!previous.Retried, "the previous attempt has a retry already")
	require(!a.isStepContradicted(previous), "an attempt of the step was contradicted")
	require(previous.Gaps == a.head.Gaps, "the step began before history that is missing")
	previous.Retried = true

	before := &previous.Prepared
	want := events.Retry{FirstEffectID: previous.ID, FirstCausalID: before.Context.CausalID, Number: 1}
	if r := before.Binding.Retry; r != nil {
		want = *r
	}
	want.Previous, want.Number = previous.ID, want.Number+1
	if want.FirstClaimAt == 0 {
		want.FirstClaimAt = previous.Claimed
	}
	require(*link == want && link.Number <= events.MaxStepAttempts, "the link does not continue the previous attempt's, or the step has too many attempts")
	require(e.actor() == previous.actor() && e.Owner == previous.Owner && e.Prepared.Context.RunID == before.Context.RunID &&
		e.Prepared.Context.CausalID == aggregate.AttemptName(link.FirstCausalID, link.Number), "the attempt has the wrong producer, run or name")
	require(b.OperationDigest == before.Binding.OperationDigest && b.PayloadSHA256 == before.Binding.PayloadSHA256 &&
		b.IdempotencyKey == before.Binding.IdempotencyKey && bytes.Equal(b.Precondition, before.Binding.Precondition) &&
		reflect.DeepEqual(b.References, before.Binding.References), "the attempt requests something else than the previous one")
}
