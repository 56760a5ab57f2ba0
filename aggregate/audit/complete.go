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
// established by a reconciliation attempt or by an operator. It also applies the change in cost to
// the effect's task.
func (a *Audit) checkCompleted(ev *events.Event, e *effectRecord, d events.Completed) {
	a.requireFormat2("a completion")
	if !a.check(ruleTransitions, e.isAccepted(), IllegalTransition, "the effect is not an accepted job, or has already been completed") {
		return
	}
	a.check(ruleTransitions, d.Outcome != events.OutcomeUnknown && d.Outcome != events.OutcomeReturned && e.Running == "" && d.AttemptID == e.Conclusive, IllegalTransition,
		"the job was completed without a proven outcome, or while another attempt was running")
	if d.Reason == events.ReasonOperatorEstablished {
		a.checkOperatorSettlement(ev, e, events.Settled{Outcome: d.Outcome, Evidence: d.Evidence, Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn,
			StatedCost: d.StatedCost, ProviderRef: d.ProviderRef})
		a.check(ruleTransitions, d.Evidence.Source == sourceOperator && !d.CostInvalid && (d.ProviderRef == "" || a.head.Format >= 4), OutcomeUnfounded,
			"the completion's reason does not fit its evidence")
	} else {
		a.check(ruleTransitions, d.Reason == events.ReasonReconciled && d.Evidence.Source != sourceOperator, IllegalTransition, "the job's result came from neither a "+
			"reconciliation attempt nor an operator")
	}
	a.checkCompletionCost(e, d, a.checkCompletionEvidence(e, d))
	e.Completed, e.Conclusive = &d, ""
}

// checkCompletionEvidence checks that the evidence can give a job's result, and returns the costs that it can state.
func (a *Audit) checkCompletionEvidence(e *effectRecord, d events.Completed) costTerms {
	if r := a.followingReturn(e, &d.Evidence); r != nil {
		a.checkImpliedSuccess(e, events.Settled{Outcome: d.Outcome, Means: events.MeansCompleted, Reason: d.Reason, ProviderRef: d.ProviderRef,
			StatedCost: d.StatedCost, CostInvalid: d.CostInvalid}, r)
		return costTerms{}
	}
	a.checkRequiredEvidence(e, d.Outcome, "", d.Evidence.Named)
	a.checkWebhook(e, d.Outcome, &d.Evidence)
	rule, terms, _ := a.checkVerdict(e, verdict{&d.Evidence, d.Outcome, nil, &d.ProviderRef})
	a.check(ruleContracts, rule.Means != events.MeansAccepted, OutcomeUnfounded, "the job was completed by a rule that proves only its acceptance")
	return terms
}

// checkCompletionCost checks what a completion charges and releases. Nothing is released before log
// format 4.
func (a *Audit) checkCompletionCost(e *effectRecord, d events.Completed, terms costTerms) {
	stated := d.StatedCost
	if a.head.Format < 4 {
		total := sumAmounts(e.Charged, d.Cost)
		if d.ZeroCost {
			total = zeroAmounts(e.Charged)
		}
		stated = inferStatedCost(terms, total)
	}
	if d.Outcome == events.OutcomeNoEffect {
		stated = zeroAmounts(e.Charged)
	} else {
		a.checkStatedCost(stated, &d.CostInvalid, terms)
	}
	total := overlay(e.Charged, stated)
	succeeded, byService := d.Outcome == events.OutcomeSucceeded, d.Reason != events.ReasonOperatorEstablished
	if succeeded && byService && e.Corrections > 0 && isFree(e.Charged) { // the job had been written off
		total = overlay(overlay(e.Charged, e.Settled.Cost), stated)
	}
	var released events.Amounts
	if a.head.Format >= 4 && (succeeded || !byService || !e.OtherSuccess) {
		released = excess(e.Charged, total)
	}
	if d.CostInvalid && d.Outcome != events.OutcomeNoEffect {
		total = overlay(e.Prepared.Binding.MaxCost, stated)
	}
	isFreeFailure := e.Prepared.Binding.BusinessKey != "" && d.Outcome == events.OutcomeFailed && !d.CostInvalid && isFree(total)
	a.check(ruleBudget, d.ZeroCost == isFreeFailure, CostMismatch, "\"zero_cost\" must be set if and only if a job that has a "+
		"business key failed at no cost")
	a.changeCost(e, d.Cost, d.Released, excess(total, e.Charged), released)
}

// checkAdmissionRefused checks that the log does not record more admission refusals for an effect
// than are allowed, and that each refusal differs from the previous one.
func (a *Audit) checkAdmissionRefused(e *effectRecord, d events.AdmissionRefused) {
	a.requireFormat2("a refused admission")
	a.check(ruleLedger, d.Shortfall == nil || a.head.Format >= 5, UnknownVersion, "a shortfall is not allowed before log format 5")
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
