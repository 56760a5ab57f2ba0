package aggregate

import (
	"fmt"
	"maps"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets an operator settle an unknown effect or an accepted job, or acknowledge a risk or
// an alarm. It also enforces the evidence that a contract requires for a success.

// decide settles an effect with the outcome and evidence that an operator provides.
func (c SettleByOperator) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := tx.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionSettle)
	if refusal != nil {
		return refusal
	}
	result := Result{Outcome: c.Outcome, Reason: events.ReasonOperatorEstablished, Cost: c.Cost, ProviderRef: c.ProviderRef}
	if refusal := c.checkValues(tx, e); refusal != nil {
		return refusal
	}
	completable := e.Accepted()
	if e.State == wire.StateSettled && !completable && e.isConsistentWith(result) {
		return c.replyToRepeat(tx, e, result)
	}
	if refusal := tx.s.CheckUnchanged(e.ID, c.UnchangedSince); refusal != nil {
		return refusal
	}
	if e.IsCall() && e.State == wire.StateDispatched {
		return wire.NewError(wire.IllegalTransition, "the producer may still be performing the effect; without a result, it becomes unknown after "+
			tx.s.head.Clock.WallTime(e.sweepDueTime()).Time().UTC().Format(time.RFC3339)+", and can be settled then")
	}
	if e.State != wire.StateUnknown && !completable && e.Completion == nil {
		return wire.NewError(wire.IllegalTransition, "an operator can settle an effect only if its outcome is unknown")
	}
	if refusal := tx.s.checkNoResubmissionUnderway(e, tx.in.At); refusal != nil && c.Outcome != events.OutcomeSucceeded {
		return refusal
	}
	if refusal := e.checkOmittedCost(c.Outcome, c.Cost); refusal != nil {
		return refusal
	}
	if c.Outcome == events.OutcomeSucceeded && c.ProviderRef == "" && e.ProviderRef() == "" && tx.s.contract(&e.Prepared.Binding).Contract.Webhook.FindsReturnsByReference() {
		return wire.FieldError(wire.InvalidRequest, "provider_ref", "is required, because the service's webhook names a returned action only by that reference")
	}
	evidence, refusal := tx.operatorEvidence(c.Caller, c.Evidence)
	if refusal != nil {
		return refusal
	}
	if lacks := tx.s.missingEvidence(e, c.Outcome, "", evidence.Named); lacks != "" {
		return wire.FieldError(wire.InvalidRequest, "evidence."+lacks, "the operation requires this field to settle an "+
			"effect as \"succeeded\"; audit fields must be strings, and cleanup fields must be true")
	}
	if c.Signed != nil {
		signed := c.Signed.By(tx.signingKeys(user, *c.Signed))
		c.Signed = &signed
	}
	if refusal := c.verifySignature(tx, user, e, evidence.SHA256); refusal != nil {
		return refusal
	}
	as := settleOptions{}
	if c.Signed != nil {
		as.signed = &events.Settled{Statement: c.Signed.Statement, Signature: c.Signed.Signature, PublicKey: c.Signed.PublicKey, WebAuthn: c.Signed.WebAuthn}
	}
	result.Evidence = evidence
	if completable {
		tx.complete(e, c.Actor(), result, as)
		return nil
	}
	// The command is a repeat if it resubmits known evidence against an existing completion.
	tx.mayRepeat = true
	tx.settleWithEvidence(e, c.Actor(), result, as)
	return nil
}

// CheckUnchanged refuses an operator's decision if the effect has an event after the position at
// which it was reviewed. Such an event can be a resubmission or new evidence, and a decision that
// ignored it could release the business key of a payment that was made. A position beyond the end of
// the log is refused too, because the review may be of history that was lost. A zero position passes.
func (s *State) CheckUnchanged(id events.EffectID, since events.Position) *wire.Error {
	var last events.Position
	if e := s.Effect(id); e != nil {
		last = e.Position
	} else if u, ok := s.unapplied.Get(string(id)); ok {
		last = u.Raised
	}
	if !since.IsZero() && (since.Less(last) || s.head.Last.Less(since)) {
		return wire.StaleReview()
	}
	return nil
}

// checkValues checks the cost and the provider reference that the operator states.
func (c SettleByOperator) checkValues(tx *draft, e *Effect) *wire.Error {
	if c.Outcome == events.OutcomeNoEffect && !isZeroCost(c.Cost) {
		return wire.FieldError(wire.InvalidRequest, "cost", "the outcome \"no_effect\" cannot have a cost; omit the cost, or state another outcome")
	}
	return e.checkCostUnits(c.Cost)
}

// checkOmittedCost is [wire.Effect.CheckOmittedCost] without a whole view, of which the remedies are a part.
func (e *Effect) checkOmittedCost(outcome events.Outcome, stated events.Amounts) *wire.Error {
	if !e.Accepted() {
		return nil
	}
	job := wire.Effect{Operation: e.Operation(), State: e.State, Means: events.MeansAccepted, Advice: wire.AdviceAccepted,
		MaxCost: e.Prepared.Binding.MaxCost, Charged: e.currentCost(), Corrections: e.correctionViews()}
	return job.CheckOmittedCost(outcome, stated)
}

// checkCostUnits refuses a cost in a unit that the effect is not charged in, which is most likely a
// misspelling that would leave the intended unit unchanged.
func (e *Effect) checkCostUnits(cost events.Amounts) *wire.Error {
	known := events.Amounts{}
	maps.Copy(known, e.Prepared.Binding.MaxCost)
	if e.Settled != nil {
		maps.Copy(known, e.currentCost())
	}
	for _, u := range sortedUnits(cost) {
		if _, ok := known[u]; !ok || u == UnitEffects {
			return wire.FieldError(wire.InvalidRequest, "cost."+string(u), fmt.Sprintf("the effect is not charged in this unit; its units are %v", sortedUnits(known)))
		}
	}
	return nil
}

// replyToRepeat handles a settlement with the outcome that the effect already has. It refuses values
// that were not recorded, because the operator would otherwise assume that they had been.
func (c SettleByOperator) replyToRepeat(tx *draft, e *Effect, r Result) *wire.Error {
	was := tx.s.earlierTestimony(e, r)
	for u, amount := range statedCost(r) {
		if recorded, stated := was.stated[u]; stated && amount != recorded || !stated && amount != was.defaulted[u] {
			return wire.FieldError(wire.IllegalTransition, "cost", "the effect is already settled at another cost; to change the cost, use effectd correct")
		}
	}
	if c.ProviderRef != "" && c.ProviderRef != was.providerRef {
		return wire.FieldError(wire.IllegalTransition, "provider_ref", "the effect is already settled, and its provider reference cannot be changed")
	}
	tx.d.Repeat = true
	return nil
}

// operatorEvidence completes the evidence that an operator submits, and checks its size.
func (tx *draft) operatorEvidence(c Caller, evidence events.Evidence) (events.Evidence, *wire.Error) {
	evidence.Source, evidence.Who, evidence.At = sourceOperator, c.Actor(), tx.in.At
	evidence.SHA256 = events.DigestBytes(evidence.Named)
	if n := len(evidence.Named); n > MaxEvidence {
		return evidence, wire.FieldError(wire.RecordTooLarge, "evidence", fmt.Sprintf(
			"the evidence document is %d bytes long, but the limit is %d bytes; store the document elsewhere "+
				"and use its location as the reference",
			n, MaxEvidence))
	}
	if len(events.CanonicalOf(evidence)) > maxConclusiveEvidenceBytes {
		return evidence, wire.FieldError(wire.RecordTooLarge, "evidence.reference", "the reference is too long to be stored together "+
			"with the evidence document")
	}
	return evidence, nil
}

// sourceOperator is the source of evidence that an operator submits.
const sourceOperator = "operator"

// verifySignature verifies the operator's signed statement, if there is one. A statement is
// required for the outcome no_effect, and for a cost below the maximum or below the current charge.
func (c SettleByOperator) verifySignature(tx *draft, user events.User, e *Effect, evidence events.Digest) *wire.Error {
	if c.Signed == nil {
		if c.Outcome == events.OutcomeNoEffect {
			return wire.FieldError(wire.ApprovalInvalid, "statement", "settling an effect as \"no_effect\" requires the "+
				"operator's signature")
		}
		for _, u := range sortedUnits(c.Cost) {
			if c.Cost[u] < e.Prepared.Binding.MaxCost[u] || e.Settled != nil && c.Cost[u] < e.totalSpent()[u] {
				return wire.FieldError(wire.ApprovalInvalid, "statement", "settling an effect below its maximum cost requires the "+
					"operator's signature")
			}
		}
		return nil
	}
	statement, err := policy.VerifySettlement(*c.Signed, tx.signingKeys(user, *c.Signed), policy.Settlement{V: events.Format, LedgerID: tx.s.head.LedgerID,
		EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, Outcome: c.Outcome, EvidenceSHA256: evidence,
		Operator: c.Actor(), IssuedAt: tx.in.At, Cost: &c.Cost, ProviderRef: c.ProviderRef})
	if err != nil {
		return wire.FieldError(wire.ApprovalInvalid, "statement", err.Error())
	}
	return tx.checkReviewedAfterGap(c.UnchangedSince, statement.IssuedAt)
}

// checkReviewedAfterGap refuses a reviewed statement that is older than the latest restore. Its
// position refers to the lost history, so it cannot be compared with the positions of this log.
func (tx *draft) checkReviewedAfterGap(reviewed events.Position, issued events.Instant) *wire.Error {
	if h := &tx.s.head; !reviewed.IsZero() && h.Gap != nil && h.Clock.PastLedgerTime(issued, tx.in.At) < h.Gap.Since {
		return wire.StaleReview()
	}
	return nil
}

// decide records that an operator accepts the risk of an unknown outcome, or closes the effect's
// open contradictions and its warning about unapplied evidence. It changes no outcome and no cost.
func (c Acknowledge) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	if u, ok := tx.s.unapplied.Get(string(c.EffectID)); ok && u.Tenant == c.Tenant && tx.s.Effect(c.EffectID) == nil {
		return c.acknowledgeCollected(tx, user, u)
	}
	e, refusal := tx.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionAcknowledge)
	if refusal != nil {
		return refusal
	}
	switch {
	case e.OpenContradictions() > 0 || tx.s.openWarning(e.ID) != nil:
	case e.Acknowledged != nil || len(e.Contradicted) > 0:
		tx.d.Repeat = true
		return nil
	case e.State != wire.StateUnknown:
		return wire.NewError(wire.IllegalTransition, "an effect can be acknowledged only if its outcome is unknown, or if it has an "+
			"open contradiction or a warning about unapplied evidence")
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	tx.emitEffectEvent(e, c.Actor(), events.Acknowledged{By: c.Actor(), Reason: c.Reason})
	return nil
}

// missingEvidence returns the name of a missing evidence field that the contract requires before an
// effect counts as successful. It returns "" if no field is missing or the outcome is not a
// success.
func (s *State) missingEvidence(e *Effect, o events.Outcome, m events.Means, named events.Raw) string {
	op := s.contract(&e.Prepared.Binding)
	if o != events.OutcomeSucceeded || op == nil {
		return ""
	}
	return op.Contract.Lacking(m, named)
}

// enforceRequiredEvidence turns a reported success into an inconclusive result if required evidence
// is missing, regardless of who reported it. Do not reword the detail text: a replayed result is
// recognized by comparing its evidence with the log.
func (tx *draft) enforceRequiredEvidence(e *Effect, r Result) Result {
	lacks := tx.s.missingEvidence(e, r.Outcome, r.Means, r.Evidence.Named)
	if lacks == "" {
		return r
	}
	r.Evidence.Detail = "said to have succeeded, without " + lacks + ", which the contract demands"
	return Result{Reason: events.ReasonUnclassified, Evidence: r.Evidence}
}
