package aggregate

import (
	"fmt"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide settles an effect with the outcome and evidence that an operator provides.
func (c SettleByOperator) decide(t *draft) *wire.Error {
	user, refusal := t.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := t.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionSettle)
	if refusal != nil {
		return refusal
	}
	completable := t.s.isCompletable(e)
	if e.State == wire.StateSettled && !completable && e.isConsistentWith(Result{Outcome: c.Outcome}) {
		t.d.Repeat = true
		return nil
	}
	if e.State != wire.StateUnknown && !completable && e.Completion == nil {
		return wire.NewError(wire.IllegalTransition, "an operator can settle an effect only if its outcome is unknown")
	}
	evidence := c.Evidence
	evidence.Source, evidence.Who, evidence.At = sourceOperator, c.Actor(), t.in.At
	evidence.SHA256 = events.DigestBytes(evidence.Named)
	if n := len(evidence.Named); n > MaxEvidence {
		return wire.FieldError(wire.RecordTooLarge, "evidence", fmt.Sprintf(
			"the evidence document is %d bytes long, but the limit is %d bytes; store the document elsewhere "+
				"and use its location as the reference",
			n, MaxEvidence))
	}
	if len(events.CanonicalOf(evidence)) > maxConclusiveEvidenceBytes {
		return wire.FieldError(wire.RecordTooLarge, "evidence.reference", "the reference is too long to be stored together "+
			"with the evidence document")
	}
	if lacks := t.s.missingEvidence(e, c.Outcome, "", evidence.Named); lacks != "" {
		return wire.FieldError(wire.InvalidRequest, "evidence."+lacks, "the operation requires this field to settle an "+
			"effect as \"succeeded\"; audit fields must be strings, and cleanup fields must be true")
	}
	if c.Signed != nil {
		signed := c.Signed.By(t.signingKeys(user, *c.Signed))
		c.Signed = &signed
	}
	if refusal := c.verifySignature(t, user, e, evidence.SHA256); refusal != nil {
		return refusal
	}
	as := settleOptions{}
	if c.Signed != nil {
		as.signed = &events.Settled{Statement: c.Signed.Statement, Signature: c.Signed.Signature, PublicKey: c.Signed.PublicKey, WebAuthn: c.Signed.WebAuthn}
	}
	result := Result{Outcome: c.Outcome, Reason: events.ReasonOperatorEstablished, Evidence: evidence}
	if completable {
		t.complete(e, c.Actor(), result, as)
		return nil
	}
	// The command is a repeat if it resubmits known evidence against an existing completion.
	t.d.Repeat = true
	t.settleWithEvidence(e, c.Actor(), result, as)
	return nil
}

// sourceOperator is the source of evidence that an operator submits.
const sourceOperator = "operator"

// verifySignature verifies the operator's signed statement, if there is one. A statement is
// required for the outcome no_effect.
func (c SettleByOperator) verifySignature(t *draft, user events.User, e *Effect, evidence events.Digest) *wire.Error {
	if c.Signed == nil {
		if c.Outcome == events.OutcomeNoEffect {
			return wire.FieldError(wire.ApprovalInvalid, "statement", "settling an effect as \"no_effect\" requires the "+
				"operator's signature")
		}
		return nil
	}
	_, err := policy.VerifySettlement(*c.Signed, t.signingKeys(user, *c.Signed), policy.Settlement{V: events.Format, LedgerID: t.s.head.LedgerID,
		EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, Outcome: c.Outcome, EvidenceSHA256: evidence,
		Operator: c.Actor(), IssuedAt: t.in.At})
	if err != nil {
		return wire.FieldError(wire.ApprovalInvalid, "statement", err.Error())
	}
	return nil
}

// decide records that an operator accepts the risk of an unknown outcome. It neither settles the
// effect nor releases any budget.
func (c Acknowledge) decide(t *draft) *wire.Error {
	user, refusal := t.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := t.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionAcknowledge)
	if refusal != nil {
		return refusal
	}
	switch {
	case e.Acknowledged != nil:
		t.d.Repeat = true
		return nil
	case e.State != wire.StateUnknown:
		return wire.NewError(wire.IllegalTransition, "an effect can be acknowledged only if its outcome is unknown")
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	t.emitEffectEvent(e, c.Actor(), events.Acknowledged{By: c.Actor(), Reason: c.Reason})
	return nil
}
