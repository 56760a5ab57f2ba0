package aggregate

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Bounds of reconciliation (SPEC 9).
const (
	MaxAttempts            = 8
	DefaultAttemptDeadline = 30 * time.Second
	MaxAttemptDeadline     = 10 * time.Minute
	resubmitMargin         = time.Minute
)

// MaxEvidence bounds the document that is the evidence of an operator, and what a rule names in
// the answer of a service, in bytes.
const MaxEvidence = 8 << 10

// decide authorizes one bounded attempt on an unknown effect.
func (c StartAttempt) decide(t *draft) *wire.Error {
	user, refusal := t.user(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := t.overseen(c.Caller, user, c.EffectID, policy.ActionReconcile)
	if refusal != nil {
		return refusal
	}
	completes := t.asksForEnd(e, c.Method)
	switch {
	case e.State == wire.StateSettled && !completes:
		t.d.Repeat = true
		return nil
	case e.State != wire.StateUnknown && !completes:
		return wire.NewError(wire.IllegalTransition, "only an unknown effect is reconciled")
	case e.Running() != nil:
		return wire.NewError(wire.AttemptInProgress, "an attempt is running")
	case e.tried() >= MaxAttempts:
		return wire.NewError(wire.ReconciliationUnsupported, "the effect has had its maximum of attempts")
	}
	deadline := DefaultAttemptDeadline
	if c.DeadlineMS > 0 {
		deadline = time.Duration(c.DeadlineMS) * time.Millisecond
	}
	if deadline > MaxAttemptDeadline {
		return wire.FieldError(wire.InvalidRequest, "deadline_ms", "it is longer than ten minutes")
	}
	method := c.Method
	method = cmp.Or(method, events.MethodQuery)
	contract := t.s.contract(&e.Prepared.Binding)
	if contract == nil {
		return wire.NewError(wire.ReconciliationUnsupported, "the contract is not registered")
	}
	end := t.in.At.Add(deadline)
	if user.ExpiresAt != 0 && t.s.Format() >= 3 {
		end = min(end, user.ExpiresAt)
	}
	switch method {
	case events.MethodQuery:
		if !contract.Contract.Supports()["query"] {
			return wire.FieldError(wire.ReconciliationUnsupported, "method", "the operation declares no query")
		}
	case events.MethodResubmitSameKey:
		if refusal := t.resubmittable(e, contract.Contract, end, c.CredentialSHA256); refusal != nil {
			return refusal
		}
		if refusal := t.s.mayResubmit(e, user, t.in.At); refusal != nil {
			return refusal
		}
		for _, task := range t.s.ancestry(e.Tenant, e.TaskID()) {
			end = min(end, task.ExpiresAt)
		}
	default:
		return wire.FieldError(wire.InvalidRequest, "method", "want query or resubmit_same_key")
	}
	t.attempt(e, c.Actor(), method, c.Dispatcher, end)
	return nil
}

// asksForEnd reports whether an attempt asks what became of an accepted job. Only a
// query does: nothing is sent again that the service took.
func (t *draft) asksForEnd(e *Effect, m events.Method) bool {
	op := t.s.contract(&e.Prepared.Binding)
	return t.s.completable(e) && m != events.MethodResubmitSameKey && op != nil && op.Contract.Supports()["query"]
}

// attempt starts what was found to be allowed.
func (t *draft) attempt(e *Effect, by events.Actor, m events.Method, d events.Dispatcher, deadline events.Instant) {
	t.d.AttemptID = events.AttemptID(t.id())
	t.about(e, by, events.ReconcileStarted{AttemptID: t.d.AttemptID, Method: m, AuthorizedBy: by, Dispatcher: d, Deadline: deadline})
}

// overseen is an effect of the tenant on which policy lets the caller act, and
// which is not the caller's own.
func (t *draft) overseen(c Caller, user events.User, id events.EffectID, action string) (*Effect, *wire.Error) {
	e, refusal := t.inTenant(c, id)
	if refusal != nil {
		return nil, refusal
	}
	if e.ownedBy(user) {
		return nil, wire.NewError(wire.Forbidden, "nobody does this on an effect of their own")
	}
	if op := t.s.contract(&e.Prepared.Binding); op != nil {
		if allowed, _ := t.s.ask(action, user, op.Contract, t.s.policyContext(e, op.Contract)); allowed.Allow {
			return e, nil
		}
	}
	return nil, wire.NewError(wire.PolicyDenied, "the owner's policy does not allow "+action)
}

// decide records what an attempt proved; only a conclusive one settles.
func (c EndAttempt) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil {
		return wire.NoSuchEffect()
	}
	t.d.EffectID, t.d.AttemptID, t.d.Repeat = e.ID, c.AttemptID, true
	c.Result = t.founded(e, t.s.bounded(e, c.Result))
	running := e.Running()
	if running == nil || running.AttemptID != c.AttemptID {
		t.afterAttempt(e, c)
		return nil
	}
	actor, result, settled := running.AuthorizedBy, c.Result, e.State == wire.StateSettled
	if c.NotFound && !settled && t.notFoundProves(e) {
		result.Outcome, result.Reason = events.OutcomeNoEffect, events.ReasonReconciled
	}
	evidence := t.s.passing(result).Evidence
	evidence.Result, evidence.ResultSealed = nil, "" // a result belongs to the outcome
	if result.Outcome == events.OutcomeUnknown || settled && !result.completes() {
		t.about(e, actor, events.ReconcileEnded{AttemptID: c.AttemptID, Result: events.AttemptInconclusive, Evidence: &evidence,
			Unanswered: c.Unanswered && t.s.Format() >= 2})
		t.d.Repeat = false
		return nil
	}
	e = t.about(e, actor, events.ReconcileEnded{AttemptID: c.AttemptID, Result: events.AttemptConclusive, Evidence: &evidence})
	if settled {
		t.complete(e, actor, result, settleAs{attempt: c.AttemptID})
		return nil
	}
	t.prove(e, actor, result, settleAs{attempt: c.AttemptID})
	return nil
}

// afterAttempt takes what an attempt proved that was superseded or interrupted: the
// attempt is over, but that is never dropped.
func (t *draft) afterAttempt(e *Effect, c EndAttempt) {
	actor, completing := events.SystemActor, false
	for _, a := range e.Attempts {
		if a.AttemptID == c.AttemptID {
			actor, completing = a.AuthorizedBy, a.Completing
		}
	}
	e = t.s.evidenceOwner(e, c.Result)
	switch {
	case c.Result.Outcome == events.OutcomeUnknown:
	case completing && t.s.completable(e) && c.Result.completes():
		t.complete(e, actor, c.Result, settleAs{})
	case e.State == wire.StateSettled:
		t.contradict(e, actor, c.Result)
	case e.State == wire.StateUnknown:
		t.prove(e, actor, c.Result, settleAs{late: true})
	case e.State == wire.StateDispatched && e.ID != c.EffectID:
		t.prove(e, actor, c.Result, settleAs{})
	}
}

// notFoundProves holds the three conditions under which "not found" proves that
// nothing happened.
func (t *draft) notFoundProves(e *Effect) bool {
	op := t.s.contract(&e.Prepared.Binding)
	if op == nil || op.Contract.Reconcile == nil || !op.Contract.Reconcile.NotFoundIsConclusive {
		return false
	}
	over, known := t.s.sendsOver(e)
	return known && t.in.At >= over.Add(op.Contract.Reconcile.SettlingWindow)
}

// sendsOver is since when nothing of the claim, or of a resubmission, can reach
// the service any more; false while that is not known.
func (s *State) sendsOver(e *Effect) (over events.Instant, known bool) {
	if e.Unknown.Reason == events.ReasonHistoryMissing {
		return s.elsewhereOver(e)
	}
	if e.Prepared.Binding.Adapter.Kind == operation.KindExec && !programOver(e) {
		return 0, false
	}
	if e.Unknown.SendEnded {
		over = e.Unknown.Since
	} else if over, known = s.endedAt(e.Claim.Dispatcher); !known {
		return 0, false
	}
	for _, a := range e.Attempts {
		if a.Method != events.MethodResubmitSameKey {
			continue
		}
		ended, known := s.endedAt(a.Dispatcher)
		if !known {
			return 0, false
		}
		over = max(over, ended)
	}
	return over, true
}

// elsewhereOver is since when no other copy of the ledger can send an effect any more: its
// authority has ended there too.
func (s *State) elsewhereOver(e *Effect) (over events.Instant, known bool) {
	op := s.contract(&e.Prepared.Binding)
	if op == nil || op.Contract.Kind == operation.KindExec || op.Contract.Supports()["resubmit_same_key"] {
		return 0, false
	}
	return e.Prepared.Binding.ExpiresAt.Add(op.Contract.Timeout + time.Minute), true // clocks differ
}

// programOver reports whether the program of a send is known to have ended: it may
// outlive who started it, so only the report of its end says so.
func programOver(e *Effect) bool {
	return e.Unknown.SendEnded && e.Unknown.Reason != events.ReasonDispatcherLost &&
		!slices.ContainsFunc(e.Attempts, func(a Attempt) bool { return a.Method == events.MethodResubmitSameKey })
}
