package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file checks the event types that were introduced in log format 2 for effects that have not
// been sent or have already been settled.

// isAccepted reports whether the service accepted a job whose final result is not known yet.
func (e *effectRecord) isAccepted() bool {
	return e.Settled != nil && e.Settled.Means == events.MeansAccepted && e.Completed == nil
}

// requireFormat2 records a finding if the named feature is used before log format 2.
func (a *Audit) requireFormat2(what string) {
	a.check(ruleLedger, a.head.Format >= 2, UnknownVersion, what+" is not allowed in log format 1")
}

// checkCompleted checks that an accepted job is completed only once, and that its result was
// established by a reconciliation attempt or by an operator. It also charges any additional cost to
// the effect's task.
func (a *Audit) checkCompleted(ev *events.Event, e *effectRecord, d events.Completed) {
	a.requireFormat2("a completion")
	if !a.check(ruleTransitions, e.isAccepted(), IllegalTransition, "the effect is not an accepted job, or has already been completed") {
		return
	}
	a.check(ruleTransitions, d.Outcome != events.OutcomeUnknown && e.Running == "" && d.AttemptID == e.Conclusive, IllegalTransition,
		"the job was completed without a proven outcome, or while another attempt was running")
	if d.Reason == events.ReasonOperatorEstablished {
		a.checkOperatorSettlement(ev, e, events.Settled{Outcome: d.Outcome, Evidence: d.Evidence, Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn})
	} else {
		a.check(ruleTransitions, d.Reason == events.ReasonReconciled && d.Evidence.Source != "operator", IllegalTransition, "the job's result came from neither a "+
			"reconciliation attempt nor an operator")
	}
	a.checkRequiredEvidence(e, d.Outcome, "", d.Evidence.Named)
	a.checkWebhook(e, d.Outcome, &d.Evidence)
	ok := d.Outcome != events.OutcomeNoEffect || len(d.Cost) == 0
	for u, amount := range d.Cost {
		ok = ok && amount > 0 && amount <= events.MaxAmount && u != aggregate.UnitEffects
		e.Charged[u] += max(amount, 0)
		ok = ok && e.Charged[u] <= events.MaxAmount
	}
	a.check(ruleBudget, ok, CostMismatch, "the additional cost is not a valid amount")
	a.charge(e, d.Cost, d.Cost)
	e.Completed, e.Conclusive = &d, ""
}

// checkAdmissionRefused checks that the log does not record more admission refusals for an effect
// than are allowed, and that each refusal differs from the previous one.
func (a *Audit) checkAdmissionRefused(e *effectRecord, d events.AdmissionRefused) {
	a.requireFormat2("a refused admission")
	e.Refusals++
	a.check(ruleTransitions, e.Refusals <= aggregate.MaxAdmissionRefusals && (d.Code != e.Refusal.Code || d.Field != e.Refusal.Field), IllegalTransition,
		"the effect's admission was refused twice in a row for the same reason, or was refused too many times")
	e.Refusal = d
}

// checkCleanupEvidence checks that evidence about leftover processes does not appear in a format 1
// log, which does not support it.
func (a *Audit) checkCleanupEvidence(e *events.Evidence) {
	if e != nil && e.Cleanup != nil {
		a.requireFormat2("evidence about a program's leftover processes")
	}
}
