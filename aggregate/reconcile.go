package aggregate

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Limits on reconciliation (specification section 9).
const (
	MaxAttempts            = 8
	DefaultAttemptDeadline = 30 * time.Second
	MaxAttemptDeadline     = 10 * time.Minute
	resubmitMargin         = time.Minute
)

// MaxEvidence is the maximum size in bytes of an operator's evidence document, and of the evidence
// that a rule extracts from a response.
const MaxEvidence = 8 << 10

// decide authorizes a single, time-limited reconciliation attempt for an effect whose outcome is
// unknown.
func (c StartAttempt) decide(t *draft) *wire.Error {
	user, refusal := t.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := t.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionReconcile)
	if refusal != nil {
		return refusal
	}
	completes := t.isCompletionQuery(e, c.Method)
	switch {
	case e.State == wire.StateSettled && !completes:
		t.d.Repeat = true
		return nil
	case e.State != wire.StateUnknown && !completes:
		return wire.NewError(wire.IllegalTransition, "an effect can be reconciled only if its outcome is unknown")
	case e.Running() != nil:
		return wire.NewError(wire.AttemptInProgress, "a reconciliation attempt is already running")
	case e.countedAttempts() >= MaxAttempts:
		return wire.NewError(wire.ReconciliationUnsupported, "the effect has reached the maximum number of reconciliation attempts")
	}
	deadline := DefaultAttemptDeadline
	if c.DeadlineMS > 0 {
		deadline = time.Duration(c.DeadlineMS) * time.Millisecond
	}
	if deadline > MaxAttemptDeadline {
		return wire.FieldError(wire.InvalidRequest, "deadline_ms", "must not be longer than ten minutes")
	}
	method := c.Method
	method = cmp.Or(method, events.MethodQuery)
	contract := t.s.contract(&e.Prepared.Binding)
	if contract == nil {
		return wire.NewError(wire.ReconciliationUnsupported, "the effect's contract is not registered")
	}
	end := t.in.At.Add(deadline)
	if user.ExpiresAt != 0 && t.s.Format() >= 3 {
		end = min(end, user.ExpiresAt)
	}
	switch method {
	case events.MethodQuery:
		if !contract.Contract.Supports()["query"] {
			return wire.FieldError(wire.ReconciliationUnsupported, "method", "the operation does not declare a query")
		}
	case events.MethodResubmitSameKey:
		if refusal := checkResubmittable(e, contract.Contract, end, c.CredentialSHA256); refusal != nil {
			return refusal
		}
		if refusal := t.s.checkResubmitAuthority(e, user, t.in.At); refusal != nil {
			return refusal
		}
		for _, task := range t.s.taskWithAncestors(e.Tenant, e.TaskID()) {
			end = min(end, task.ExpiresAt)
		}
	default:
		return wire.FieldError(wire.InvalidRequest, "method", "must be \"query\" or \"resubmit_same_key\"")
	}
	t.emitAttemptStart(e, c.Actor(), method, c.Dispatcher, end)
	return nil
}

// isCompletionQuery reports whether a reconciliation attempt with method m is a query for the final
// result of an accepted job. It returns false for a resubmission, because an accepted job is never
// resubmitted.
func (t *draft) isCompletionQuery(e *Effect, m events.Method) bool {
	op := t.s.contract(&e.Prepared.Binding)
	return t.s.isCompletable(e) && m != events.MethodResubmitSameKey && op != nil && op.Contract.Supports()["query"]
}

// emitAttemptStart emits the event that starts a reconciliation attempt. The attempt must already
// have been authorized.
func (t *draft) emitAttemptStart(e *Effect, by events.Actor, m events.Method, d events.Dispatcher, deadline events.Instant) {
	t.d.AttemptID = events.AttemptID(t.nextID())
	t.emitEffectEvent(e, by, events.ReconcileStarted{AttemptID: t.d.AttemptID, Method: m, AuthorizedBy: by, Dispatcher: d, Deadline: deadline})
}

// lookupEffectForOperator looks up the effect that an operator wants to act on, within the
// operator's tenant. It returns an error if the policy does not allow the action, or if the
// operator is the user who requested the effect.
func (t *draft) lookupEffectForOperator(c Caller, user events.User, id events.EffectID, action string) (*Effect, *wire.Error) {
	e, refusal := t.findTenantEffect(c, id)
	if refusal != nil {
		return nil, refusal
	}
	if e.isOwnedBy(user) {
		return nil, wire.NewError(wire.Forbidden, "you cannot perform this action on your own effect")
	}
	if op := t.s.contract(&e.Prepared.Binding); op != nil {
		if allowed, _ := t.s.authorize(action, user, op.Contract, t.s.policyContext(e, op.Contract)); allowed.Allow {
			return e, nil
		}
	}
	return nil, wire.NewError(wire.PolicyDenied, "the owner's policy does not allow "+action)
}

// decide records the result of an attempt. Only a conclusive result settles the effect.
func (c EndAttempt) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil {
		return wire.NoSuchEffect()
	}
	t.d.EffectID, t.d.AttemptID, t.d.Repeat = e.ID, c.AttemptID, true
	c.Result = t.enforceRequiredEvidence(e, t.s.sanitizeResult(e, c.Result))
	c.Result = t.s.withoutEarlierResult(e, c)
	if e.cannotEndCall(c.Result) {
		c.Result = c.Result.withoutProof("the result proves nothing, because the producer may still perform the action, or the result may be an earlier attempt's")
	}
	running := e.Running()
	if running == nil || running.AttemptID != c.AttemptID {
		t.recordLateResult(e, c)
		return nil
	}
	if c.NotFound || running.Method == events.MethodQuery {
		c = t.judgeAbsence(e, c)
	}
	actor, result, settled := running.AuthorizedBy, c.Result, e.State == wire.StateSettled
	evidence := t.s.trimInconclusive(result).Evidence
	// The service's result is stored with the settlement or completion, not with the attempt.
	evidence.Result, evidence.ResultSealed = nil, ""
	lacksFinalOutcome := settled && !result.isFinal()
	if result.Outcome == events.OutcomeUnknown || lacksFinalOutcome {
		e = t.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: c.AttemptID, Result: events.AttemptInconclusive, Evidence: &evidence,
			Unanswered: c.Unanswered && t.s.Format() >= 2})
		t.d.Repeat = false
		if t.s.ReportsOtherJob(e, result) {
			t.recordContradiction(e, actor, result)
		}
		return nil
	}
	e = t.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: c.AttemptID, Result: events.AttemptConclusive, Evidence: &evidence})
	if settled {
		t.complete(e, actor, result, settleOptions{attempt: c.AttemptID})
		return nil
	}
	t.settleWithEvidence(e, actor, result, settleOptions{attempt: c.AttemptID})
	return nil
}

// recordLateResult records the result of an attempt that was superseded or interrupted. Conclusive
// evidence is never dropped, even if it arrives after the attempt has ended. An absence is, because
// only a running query can meet its conditions.
func (t *draft) recordLateResult(e *Effect, c EndAttempt) {
	actor, completing := events.SystemActor, c.AttemptID == "" && e.Polling != nil // only a poll can lack an attempt
	for _, a := range e.Attempts {
		if a.AttemptID == c.AttemptID {
			actor, completing = a.AuthorizedBy, a.Completing
		}
	}
	isQuery, isAboutJob := !c.endsResubmission(e), completing || c.AttemptID == ""
	e = t.s.evidenceOwner(e, c.Result)
	switch {
	case c.Result.Outcome == events.OutcomeUnknown:
	case isQuery && t.s.isLateAbsence(e, c.Result, isAboutJob):
	case completing && t.s.isCompletable(e) && c.Result.isFinal():
		t.complete(e, actor, c.Result, settleOptions{})
	case e.State == wire.StateSettled:
		t.recordContradiction(e, actor, c.Result)
	case e.State == wire.StateUnknown:
		t.settleWithEvidence(e, actor, c.Result, settleOptions{late: true})
	case e.State == wire.StateDispatched && e.ID != c.EffectID:
		t.settleWithEvidence(e, actor, c.Result, settleOptions{})
	}
}

// endsResubmission reports whether c is the end of a resubmission of e, and not of a query or a poll.
func (c EndAttempt) endsResubmission(e *Effect) bool {
	return slices.ContainsFunc(e.Attempts, func(a Attempt) bool {
		return a.AttemptID == c.AttemptID && a.Method == events.MethodResubmitSameKey
	})
}
