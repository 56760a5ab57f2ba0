package audit

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// checkDismissed checks that an operator gave up an effect that is not on its way, and has no open
// alarm. It does not check the cause, on which no other event depends.
func (a *Audit) checkDismissed(ev *events.Event) {
	e, w := a.effects.get(string(ev.EffectID)), a.warnings.get(string(ev.EffectID))
	if !a.checkStep(ev, e) {
		return
	}
	a.check(ruleTransitions, w == nil || !w.Open, IllegalTransition, "the effect was dismissed with an open warning")
	if e == nil {
		a.checkBlindDismissal(ev)
		return
	}
	a.checkCommonFields(ev, e)
	a.checkTransition(ev, e)
	isCorrectionLeft := e.Acked && e.isStopped()
	a.check(ruleTransitions, e.Stage != stageUnknown || isCorrectionLeft, IllegalTransition,
		"an unknown effect can be dismissed only if it is acknowledged and superseded")
	a.check(ruleTransitions, !e.Alarm, IllegalTransition, "the effect was dismissed with an open contradiction")
	a.check(ruleTransitions, !e.Retried || e.Corrections > 0, IllegalTransition, "the dismissed effect is not the latest attempt of its step")
	a.checkOverseer(ev.Actor, e, policy.ActionDismiss)
}

// checkDenialsDismissed checks that an operator gave up no denial that was still to come.
func (a *Audit) checkDenialsDismissed(ev *events.Event, d events.DenialsDismissed) {
	a.check(rulePairs, ev.EffectID == "", EnvelopeMismatch, "a dismissal of denials cannot specify an effect")
	a.check(ruleTransitions, d.Through <= a.now, IllegalTransition, "the event dismisses future denials")
	a.checkBlindDismissal(ev)
}

// checkBlindDismissal checks the actor of a dismissal whose request is not available. Neither is its
// version, so the policy must allow the dismissal for one of the operation's versions.
func (a *Audit) checkBlindDismissal(ev *events.Event) {
	u, isOperator := a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
	versions := a.rules.versions[ev.Operation]
	candidates := versions
	if ev.Operation == "" {
		candidates = operation.Versions{{}}
	}
	if !isOperator || !a.check(rulePairs, len(candidates) > 0, OperationMismatch, "the event's operation is not registered") {
		return
	}
	a.check(ruleAuthority, slices.ContainsFunc(candidates, func(c *operation.Contract) bool {
		return !a.rules.forbids(policy.Request{Action: policy.ActionDismiss, Tenant: u.Tenant, Principal: u.Principal, Role: u.Role,
			Operation: ev.Operation, Context: policy.Context{Version: c.Version, Lacks: versions.Lack, Free: versions.Free}})
	}), Unauthorized, "the policy recorded in the log forbids the dismiss action")
}
