package audit

import (
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// checkCorrected checks an operator's correction, and applies the change in cost.
func (a *Audit) checkCorrected(ev *events.Event, e *effectRecord, d events.Corrected) {
	if e.Settled == nil {
		return // already reported as an illegal transition
	}
	u, _ := a.checkOperator(ev, e, policy.ActionCorrect)
	a.checkCorrectionStatement(ev, e, d, ruleAuthority, a.signingKeys(u, d.PublicKey))
	e.ZeroedEarlier = e.ZeroedEarlier || a.head.Format < 7 && isFree(d.Cost)
	valid := true
	for unit, amount := range d.Cost {
		_, bounded := e.Prepared.Binding.MaxCost[unit]
		_, charged := e.Charged[unit]
		valid = valid && isAmount(amount) && unit != aggregate.UnitEffects && (bounded || charged)
	}
	a.check(ruleBudget, valid, CostMismatch, "the corrected cost has an invalid amount, or a unit that the effect does not use")
	a.check(ruleBudget, isFree(d.Cost) || e.Claim != nil || e.Lost, CostMismatch, "the correction charges an effect that was never sent")
	total := overlay(e.Charged, d.Cost)
	if d.JobFinished {
		a.check(ruleTransitions, e.hasRunningJob(), IllegalTransition, "the correction states that a job has finished, but no job was waiting for a result")
		e.RunningJobs, e.LateJobFinished = nil, e.HasLateJob
	}
	a.checkFee(e, d, total)
	if d.ReleaseKey {
		a.noteRelease(e)
		a.check(ruleUnique, !e.isAccepted() && !e.hasRunningJob(), DuplicateBusinessKey, "the correction releases the business key of a job that has not finished")
	}
	a.adjustCost(e, d.Charged, d.Released, total)
	e.CorrectedCost = overlay(e.CorrectedCost, d.Cost)
	e.Alarm, e.Raised = false, e.Raised || len(d.Charged) > 0
}

// checkFee checks that a release leaves no more than a stated fee, and that only a release changes a fee.
func (a *Audit) checkFee(e *effectRecord, d events.Corrected, total events.Amounts) {
	canBeFee := a.head.Format >= 9 && isFee(total, e.returnableCharge())
	if d.ReleaseKey {
		isStated := isFree(overlay(total, zeroAmounts(d.Cost)))
		isAllowed := canBeFee && isStated
		a.check(ruleUnique, isFree(total) || isAllowed, DuplicateBusinessKey, "the correction releases the business key, but the effect "+
			"still has a cost that is unstated or too high for a fee")
		return
	}
	cameBack := e.ReturnedRef != "" || !isFree(e.Charged)
	if e.KeyOverride == overrideUndone && cameBack && !isFree(total) {
		a.check(ruleBudget, !canBeFee, CostMismatch, "the correction changes the fee of an undone effect, but does not release its key")
	}
}

// checkCorrectionStatement checks that a correction is the effect's next one, and that one of the
// given keys signed exactly that correction.
func (a *Audit) checkCorrectionStatement(ev *events.Event, e *effectRecord, d events.Corrected, r ruleID, keys policy.Keys) {
	e.Corrections++
	a.check(ruleTransitions, d.Number == e.Corrections, RevisionGap,
		fmt.Sprintf("correction %d is out of sequence: the effect's next correction is number %d", d.Number, e.Corrections))
	a.check(ruleDigests, d.Evidence.Source == sourceOperator && d.Evidence.SHA256 == events.DigestBytes(d.Evidence.Named), DigestMismatch,
		"the correction's evidence is not an operator's document with a matching digest")
	a.checkCitedReference(&d.Evidence)
	_, err := policy.VerifyCorrection(extractCorrection(d), keys, policy.Correction{V: events.Format, LedgerID: a.head.Ledger, EffectID: e.ID,
		BindingDigest: e.Prepared.BindingDigest, Cost: d.Cost, EvidenceSHA256: d.Evidence.SHA256, Number: e.Corrections, ReleaseKey: d.ReleaseKey,
		JobFinished: d.JobFinished, Operator: ev.Actor, IssuedAt: a.now})
	a.check(r, err == nil, SignatureInvalid, "the statement is not signed by the operator, or does not match this correction")
}

func extractCorrection(d events.Corrected) policy.Signed {
	return policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn}
}
