package aggregate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets an operator correct the cost of a settled effect, release its business key, or
// state that its late jobs have finished (invariant A17).

// Correct is the command with which an operator changes the cost of a settled effect, for example
// after a payment was returned. With ReleaseKey, it first settles an unknown effect as succeeded.
// Evidence is as in [SettleByOperator].
type Correct struct {
	Caller
	EffectID   events.EffectID
	Cost       events.Amounts // the new total in the units that it lists
	ReleaseKey bool
	// JobFinished states that every job that was reported after the settlement has finished.
	JobFinished bool
	Evidence    events.Evidence
	Signed      *policy.Signed
	// UnchangedSince is the position at which the operator reviewed the effect, or zero.
	UnchangedSince events.Position
}

// A Correction is one correction of an effect's cost, with the time at which it was logged.
type Correction struct {
	events.Corrected
	At events.Instant `json:"at"`
}

func (c Correct) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := tx.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionCorrect)
	if refusal != nil {
		return refusal
	}
	isUndoing := e.State == wire.StateUnknown && c.ReleaseKey && tx.s.canUndoUnknown(e)
	if isUndoing {
		if _, refusal := tx.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionSettle); refusal != nil {
			return refusal
		}
	} else if e.hasSeveralDeferredActions() {
		return wire.NewError(wire.IllegalTransition, "the service has reported several actions for this effect, and one return does not undo them "+
			"all; check the service's records, settle the effect with the reference of any action that stands, and then correct its cost")
	} else if e.State != wire.StateSettled {
		return wire.NewError(wire.IllegalTransition, "only a settled effect can be corrected; if the outcome is unknown, settle the effect instead")
	}
	evidence, refusal := tx.operatorEvidence(c.Caller, c.Evidence)
	if refusal != nil {
		return refusal
	}
	if c.Signed == nil {
		return wire.FieldError(wire.ApprovalInvalid, "statement", "a correction requires the operator's signature")
	}
	signed := c.Signed.By(tx.signingKeys(user, *c.Signed))
	statement, err := policy.VerifyCorrection(signed, tx.signingKeys(user, signed), policy.Correction{V: events.Format, LedgerID: tx.s.head.LedgerID,
		EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, Cost: c.Cost, EvidenceSHA256: evidence.SHA256, ReleaseKey: c.ReleaseKey,
		JobFinished: c.JobFinished, Operator: c.Actor(), IssuedAt: tx.in.At})
	if err != nil {
		return wire.FieldError(wire.ApprovalInvalid, "statement", err.Error())
	}
	n := len(e.Corrections)
	tx.d.Repeat = n > 0 && e.Corrections[n-1].Statement == signed.Statement
	if tx.d.Repeat {
		return nil
	}
	if statement.Number != n+1 {
		return wire.FieldError(wire.RevisionMismatch, "statement", fmt.Sprintf("the statement is for correction %d, but the effect's next "+
			"correction is number %d; read the effect again, and sign a new statement if you still need the correction", statement.Number, n+1))
	}
	if refusal := cmp.Or(tx.s.CheckUnchanged(e.ID, c.UnchangedSince), tx.checkReviewedAfterGap(c.UnchangedSince, statement.IssuedAt)); refusal != nil {
		return refusal
	}
	underway, rollBack := tx.s.checkNoResubmissionUnderway(e, tx.in.At), func() {}
	if isUndoing && underway == nil {
		rollBack = tx.savepoint()
		tx.settleWithEvidence(e, c.Actor(), Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonOperatorEstablished, Evidence: evidence}, settleOptions{})
		e = tx.s.Effect(e.ID)
	} else if isUndoing {
		return underway
	}
	if refusal := cmp.Or(c.checkCost(tx.s, e), c.checkAttempt(tx.s, e)); refusal != nil {
		rollBack()
		return refusal
	}
	if underway != nil && c.ReleaseKey {
		return underway
	}
	d := events.Corrected{Number: n + 1, Cost: statement.Cost, ReleaseKey: c.ReleaseKey, JobFinished: c.JobFinished, Evidence: evidence,
		Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey, WebAuthn: signed.WebAuthn}
	d.Charged, d.Released = costChange(e.totalSpent(), c.Cost)
	tx.emitEffectEvent(e, c.Actor(), d)
	tx.stopStepIfInDoubt(e.causalRecord())
	return nil
}

// canUndoUnknown reports whether one correction can record that the unknown effect e succeeded and came back.
func (s *State) canUndoUnknown(e *Effect) bool {
	canBeUndone := e.BusinessKey() != "" || s.canBeReopened(e)
	return s.Format() >= formatWithServiceReturns && canBeUndone && !e.hasSeveralDeferredActions()
}

// checkFee checks the cost of a correction that releases the key, or leaves no more than a fee of an undone effect.
func (c Correct) checkFee(s *State, e *Effect, total events.Amounts) *wire.Error {
	canBeFee := IsFee(total, e.returnableCost())
	mayHaveFee := e.Returned != nil || !isZeroCost(e.currentCost())
	switch {
	case isZeroCost(total):
		return nil
	case !c.ReleaseKey && canBeFee && e.isUndone() && mayHaveFee:
		return wire.FieldError(wire.InvalidRequest, "release_key", "is required to change the fee of an action that came back; to record "+
			"that the action stands after all, state its whole cost first")
	case !c.ReleaseKey:
		return nil
	case s.Format() < formatWithServiceReturns:
		return wire.FieldError(wire.InvalidRequest, "release_key", "the business key can be released only at a cost of zero in every unit; "+
			"a fee needs log format 9 (effectd ledger upgrade)")
	case !canBeFee:
		return wire.FieldError(wire.InvalidRequest, "release_key", "the cost must be what the service has kept of an action that came back, and "+
			"so less than its charge, because the action could otherwise be paid for twice; if the charge is not the action's whole cost, "+
			"correct it to that cost first, without releasing the key")
	}
	for _, u := range sortedUnits(total) {
		if _, isStated := c.Cost[u]; !isStated && total[u] > 0 {
			return wire.FieldError(wire.InvalidRequest, "release_key", "state what the service has kept in "+string(u)+" too, even if it is zero")
		}
	}
	return nil
}

// checkCost checks that the new cost and the release of the key fit the effect.
func (c Correct) checkCost(s *State, e *Effect) *wire.Error {
	if refusal := e.checkCostUnits(c.Cost); refusal != nil {
		return refusal
	}
	total := e.currentCost()
	maps.Copy(total, c.Cost)
	switch badFee := c.checkFee(s, e, total); {
	case len(c.Cost) == 0 && len(total) > 0:
		return wire.FieldError(wire.InvalidRequest, "cost", "is required")
	case !isZeroCost(c.Cost) && !e.MayHaveBeenSent():
		return wire.FieldError(wire.IllegalTransition, "cost", "the effect was never sent, so it cannot have a cost")
	case badFee != nil:
		return badFee
	case c.ReleaseKey && e.Accepted():
		return wire.FieldError(wire.IllegalTransition, "release_key", "the service has accepted a job that has not finished, so the "+
			"action can still happen; reconcile or settle the job first")
	case c.ReleaseKey && e.hasLateJob() && !c.JobFinished:
		return wire.FieldError(wire.IllegalTransition, "release_key", "the service has accepted a job that has no recorded result, so the "+
			"action can still happen; wait for the result, or check that the job has finished and state that with effectd correct --job-finished")
	case c.JobFinished && !e.hasLateJob():
		return wire.FieldError(wire.IllegalTransition, "job_finished", "the effect has no late job that is waiting for a result; "+
			"review the effect, and omit this option")
	}
	return nil
}

// checkAttempt refuses to release the key of an earlier attempt that never stood. An operator who names a step
// by its first attempt would otherwise take the step for reopened.
func (c Correct) checkAttempt(s *State, e *Effect) *wire.Error {
	neverStood := e.currentKeyState() == keyFree && len(e.Contradicted) == 0 && !e.HasUnapplied && isZeroCost(e.currentCost())
	if !c.ReleaseKey || !neverStood || e.hasLateJob() {
		return nil
	}
	if latest := s.step(e.causalRecord()).latest().EffectID; latest != e.ID {
		return wire.FieldError(wire.IllegalTransition, "release_key", "this attempt had no effect, so there is nothing to release; "+
			"the step's latest attempt is effect "+string(latest))
	}
	return nil
}

// isCorrectedIn reports whether a correction has set the effect's cost in the unit u.
func (e *Effect) isCorrectedIn(u events.Unit) bool {
	return slices.ContainsFunc(e.Corrections, func(c Correction) bool {
		_, listed := c.Cost[u]
		return listed
	})
}

// correctionViews returns the API representation of the effect's corrections.
func (e *Effect) correctionViews() (all []wire.Correction) {
	for _, c := range e.Corrections {
		all = append(all, wire.Correction{Number: c.Number, Cost: c.Cost, ReleaseKey: c.ReleaseKey, JobFinished: c.JobFinished,
			By: c.Evidence.Who, Evidence: c.Evidence, At: c.At})
	}
	return all
}
