package audit

import "github.com/effectd/effectd/events"

// checkAttribution checks the form of what a change's author stated. Nothing can check its truth.
func (a *Audit) checkAttribution(d events.Data) {
	if stated := events.AttributionOf(d); stated != (events.Attribution{}) {
		isWellFormed := stated.By != "" && len(stated.By) <= 256 && len(stated.Reason) <= 1024
		a.check(ruleChanges, isWellFormed, RulesInvalid, `"by" is missing, or "by" or "reason" is too long`)
	}
}

// checkNodeStopped checks that the ledger recorded the stop of a node's latest incarnation.
func (a *Audit) checkNodeStopped(ev *events.Event, d events.NodeStopped) {
	a.check(ruleAuthority, ev.Tenant == events.SystemTenant && ev.Actor == events.SystemActor, Unauthorized,
		"a node's stop was recorded by an actor other than the ledger")
	a.check(ruleTransitions, d.Writer != "" && a.head.Nodes[d.Node] == d.Writer, IllegalTransition,
		"the incarnation that stopped is not the latest one of its node")
}

// checkPayloadShredded checks that an operator of the effect's tenant erased its data.
func (a *Audit) checkPayloadShredded(ev *events.Event, d events.PayloadShredded) {
	a.check(ruleLedger, !d.AlreadyDeleted || a.head.Format >= 9, UnknownVersion, `"already_deleted" is not allowed before log format 9`)
	a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
	e := a.effects.get(string(ev.EffectID))
	if a.check(ruleTransitions, e != nil, IllegalTransition, "the event refers to an effect that does not exist") {
		a.checkShreddedEffect(ev, e, d)
	}
}

// checkShreddedEffect has the checks that need only the effect, and therefore apply to a passport too.
func (a *Audit) checkShreddedEffect(ev *events.Event, e *effectRecord, d events.PayloadShredded) {
	a.checkCommonFields(ev, e)
	a.check(ruleAuthority, d.By == ev.Actor, Unauthorized, `"by" is not the event's actor`)
	a.check(rulePairs, d.ResponsesOnly == (e.Prepared.PayloadRef == ""), EnvelopeMismatch, `"responses_only" does not match the effect's payload`)
	a.check(rulePairs, !d.AlreadyDeleted || !d.ResponsesOnly, EnvelopeMismatch, `"already_deleted" is set for a payload that is in the log`)
}
