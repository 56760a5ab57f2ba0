package audit

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// This file checks the rules under "Retries by an operator" in section 5 of the specification.

// checkOperatorRetry checks that an operator may request the attempt e, and completes the link that e
// must have.
func (a *Audit) checkOperatorRetry(e, previous *effectRecord, want *events.Retry) {
	want.By = e.link().By
	want.ByUserID = a.checkContinuation(want.By, previous).Identity()
	b := &e.Prepared.Binding
	for _, c := range []*contract{a.rules.lookupContract(&previous.Prepared.Binding), a.rules.lookupContract(b)} {
		if c != nil && b.Precondition != nil && c.Precondition != nil && c.Precondition.Validity > 0 {
			a.requireOfAttempt(b.ExpiresAt <= previous.Prepared.Binding.ExpiresAt, "the operator's retry extends the validity of a precondition")
		}
	}
}

// checkAdmitter checks that an effect was admitted by its producer or, since log format 6, by an operator.
func (a *Audit) checkAdmitter(ev *events.Event, e *effectRecord) {
	if a.head.Format < 6 || a.rules.users[ev.Actor].Role != events.RoleOperator {
		a.check(ruleAuthority, ev.Actor == e.actor(), Unauthorized, "the effect was admitted by an actor other than its producer")
		return
	}
	// The operator's right to reissue, and a pause, were checked when the attempt was prepared.
	if link := e.link(); link.Reissues && link.By == ev.Actor && e.At.Seq == a.at.Seq {
		return
	}
	a.checkContinuation(ev.Actor, e)
	a.checkNotPaused(e, "admitted by an operator")
}

// checkContinuation checks that the actor may retry or admit e in place of its producer.
func (a *Audit) checkContinuation(actor events.Actor, e *effectRecord) events.User {
	u := a.checkOverseer(actor, e, policy.ActionRetry)
	a.requireOfAttempt(!a.isGuarded(e), "an operator continued a guarded call")
	a.requireOfAttempt(e.Prepared.OnPermit == events.OnPermitAdmit || e.Admitted || e.Refusals > 0,
		"an operator continued an effect that its producer had only prepared")
	return u
}

// checkOverseer checks that the actor is an operator who may observe e, and that no policy forbids the action.
func (a *Audit) checkOverseer(actor events.Actor, e *effectRecord, action string) events.User {
	u, isOperator := a.checkRole(actor, e.Tenant, events.RoleOperator)
	if c := a.rules.lookupContract(&e.Prepared.Binding); isOperator && c != nil {
		a.check(ruleAuthority, a.rules.allows(policy.ActionObserve, actor, e), Unauthorized,
			"the policy recorded in the log does not allow the operator to observe the effect")
		a.check(ruleAuthority, !a.rules.forbids(a.rules.buildPolicyRequest(action, actor, e, c)), Unauthorized,
			"the policy recorded in the log forbids the "+action+" action")
	}
	return u
}

// wasRequestedBy reports whether u is e's producer or the operator who requested it, under any name.
func (e *effectRecord) wasRequestedBy(u events.User) bool {
	link := e.link()
	if link.ByUserID == "" {
		return e.isOwnedBy(u)
	}
	return e.isOwnedBy(u) || link.ByUserID == u.Identity() || link.By == events.ActorOf(u.Tenant, u.Principal)
}
