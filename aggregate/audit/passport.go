package audit

import (
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/wire"
)

// Passport verifies an effect's logged history or admission receipt, using only the ledger's public
// key. Rules that need the rest of the log, such as the budget and policy rules, are reported as
// having nothing to check.
func Passport(p *wire.Passport, key checkpoint.Verifier) Report {
	a := New()
	// Assume the newest log format, because its rules also accept the earlier formats.
	a.head.Ledger, a.head.Format = key.Ledger, events.NewestLogFormat
	head, ok := a.verifySignatures(p, key)
	if !ok {
		return a.Report()
	}
	if p.Proof.Receipt != nil {
		a.head.Store = p.Proof.Receipt.StoreFingerprint
	}
	var e *effectRecord
	for i := range p.Events {
		a.at, a.now = p.Proof.Events[i].Position, p.Proof.Events[i].EntryTime
		a.report.Events++
		ev, ok := a.verifyInclusion(p, i, head)
		switch {
		case !ok: // the event's contents could not be verified
		case p.Proof.Complete:
			a.later = laterInEntry(p, i)
			e = a.applyPassportEvent(&ev, e)
		default:
			e = a.checkReceiptEvent(&ev)
		}
	}
	had := e != nil && e.Admitted
	a.check(ruleReceipts, had == (p.Proof.Receipt != nil) && (!had || *p.Proof.Receipt == e.Receipt), ReceiptMismatch, "the receipt does not match the admission")
	if had && p.Proof.Complete {
		// store the effect so that the report includes it in the count of open effects
		a.effects.set(string(e.ID), e)
	}
	return a.Report()
}

// laterInEntry returns the events that follow event n in its entry. Each is verified in its own turn.
func laterInEntry(p *wire.Passport, n int) (later []events.Event) {
	for _, item := range p.Events[n+1:] {
		if item.Position.Seq != p.Events[n].Position.Seq {
			break
		}
		body, _ := events.CanonicalizeLogged(item.Event) // an error leaves nothing to open
		if ev, err := events.OpenEvent(body); err == nil {
			later = append(later, ev)
		}
	}
	return later
}

// verifySignatures verifies the signatures on the head and on the inclusion proof.
func (a *Audit) verifySignatures(p *wire.Passport, key checkpoint.Verifier) (checkpoint.Head, bool) {
	i := &p.Proof
	keys := key.Follow(i.Successors)
	by := slices.IndexFunc(keys, func(v checkpoint.Verifier) bool { return v.Name() == i.Key })
	if !a.check(ruleLedger, p.V == events.Format && i.V == events.Format, UnknownVersion, "the passport has an unknown version") ||
		!a.check(ruleLedger, i.LedgerID == key.Ledger, ForeignLedger, "the passport and the key belong to different ledgers") ||
		!a.check(ruleHead, by >= 0, SignatureInvalid, "the passport is signed by key "+i.Key+", not by "+key.Name()) {
		return checkpoint.Head{}, false
	}
	key = keys[by]
	head, err := key.Open(i.Head)
	if !a.check(ruleHead, err == nil, SignatureInvalid, "the head is not signed by the ledger's key") {
		return head, false
	}
	if !a.check(ruleHead, key.CheckDocument(i.Signature, wire.InclusionDocument, i.Digest()) == nil, SignatureInvalid, "the proof is not signed by the ledger's "+
		"key, or was altered") {
		return head, false
	}
	return head, a.check(rulePairs, len(p.Events) == len(i.Events) && len(i.Events) > 0 && (i.Complete || len(i.Events) == 1), EnvelopeMismatch, "the passport's events do not match its proof")
}

// verifyInclusion checks that the signed log contains event n at the stated position.
func (a *Audit) verifyInclusion(p *wire.Passport, n int, head checkpoint.Head) (events.Event, bool) {
	item, at := &p.Events[n], &p.Proof.Events[n]
	body, err := events.CanonicalizeLogged(item.Event)
	same := err == nil && events.DigestBytes(body) == at.SHA256 && item.Position == at.Position
	if !a.check(ruleDigests, same, DigestMismatch, "the event or its position does not match the proof") {
		return events.Event{}, false
	}
	hashes := make(tlog.RecordProof, len(at.Hashes))
	for i, text := range at.Hashes {
		if hashes[i], err = tlog.ParseHash(text); err != nil {
			break
		}
	}
	a.check(ruleHead, err == nil && head.Contains(at.Leaf, body, hashes) == nil && !head.Position.Less(at.Position), HeadMismatch, "the signed log does not contain the event "+
		"at this position")
	if n > 0 {
		a.checkOrder(&p.Proof.Events[n-1], at)
	}
	ev, err := events.OpenEvent(body)
	if !a.check(ruleLedger, err == nil, CorruptEntry, "the event is malformed") {
		return ev, false
	}
	a.checkEnvelope(&events.Stored{Entry: events.Entry{Time: at.EntryTime}}, &ev)
	return ev, a.check(rulePairs, ev.EffectID == p.Proof.EffectID, EnvelopeMismatch, "the event belongs to a different effect")
}

// checkOrder checks that two events are in a possible order: their log positions must be consistent
// with their leaf indexes in the Merkle tree.
func (a *Audit) checkOrder(before, at *wire.Included) {
	between := at.Leaf - before.Leaf
	ok := before.Position.Less(at.Position) && before.EntryTime <= at.EntryTime
	if before.Position.Seq == at.Position.Seq {
		ok = ok && before.EntrySHA256 == at.EntrySHA256 && before.EntryTime == at.EntryTime && between == int64(at.Position.Index-before.Position.Index)
	} else {
		ok = ok && before.EntrySHA256 != at.EntrySHA256 && between > int64(at.Position.Index)
	}
	a.check(ruleSequence, ok, SequenceGap, fmt.Sprintf("event %d cannot be at position %s, because event %d is at position %s", at.Leaf, at.Position, before.Leaf, before.Position))
}

// checkReceiptEvent checks an admission event in isolation, without the effect's other events.
func (a *Audit) checkReceiptEvent(ev *events.Event) *effectRecord {
	d, admission := ev.Data.(events.Admitted)
	if !a.check(ruleReceipts, admission, ReceiptMismatch, "the event that the receipt refers to is not an admission") {
		return nil
	}
	a.check(rulePairs, ev.IntentSHA256 == events.DigestOf(d.Intent), IntentMismatch, "\"intent_sha256\" does not match the digest "+
		"of the admission's intent")
	return &effectRecord{ID: ev.EffectID, Admitted: true, Receipt: a.expectedReceipt(ev)}
}

// applyPassportEvent checks ev against the effect's earlier events, and then applies it to the
// effect's record.
func (a *Audit) applyPassportEvent(ev *events.Event, e *effectRecord) *effectRecord {
	s := digestEvent(ev.Data)
	if d, first := ev.Data.(events.Prepared); first {
		a.check(ruleUnique, e == nil, DuplicateEffect, "the effect has already been prepared")
		a.checkFreshID(string(ev.EffectID), "effect_id")
		// A passport does not state the log format, so infer it from how the idempotency key was
		// derived.
		a.head.Format = 2
		if d.Binding.IdempotencyKey == a.format1IdempotencyKey(&d.Binding) {
			a.head.Format = 1
		}
		a.checkBindingDigests(ev, &d, &s)
		a.checkReferencedIDs(&d)
		a.head.Format = events.NewestLogFormat // the log may have been upgraded since
		e = &effectRecord{ID: ev.EffectID, Tenant: ev.Tenant, Prepared: d, Since: ev.Time}
		a.checkCallRequest(e)
		return e
	}
	if !a.check(ruleTransitions, e != nil, IllegalTransition, "the event refers to an effect that was never prepared") {
		return nil
	}
	if ev.Type == events.TypeAcknowledged || ev.Type == events.TypeEvidenceUnapplied {
		// These events change nothing about the effect, and can follow its collection.
		a.checkStepFields(ev, e)
		return e
	}
	if d, ok := ev.Data.(events.PayloadShredded); ok {
		a.checkShreddedEffect(ev, e, d)
		return e
	}
	if isAboutReservation(ev.Type) { // it can follow the collection too
		a.checkStepFields(ev, e)
		a.check(ruleTransitions, e.Stage >= stageDispatched, IllegalTransition, "only a revoked step can reserve or release a business key")
		return e
	}
	// An operator can revoke or dismiss a step after its collection, when the ledger no longer has its task.
	if isGivenUp := ev.Type == events.TypeStepEnded || ev.Type == events.TypeDismissed; isGivenUp && ev.TaskID == "" {
		a.checkStepFields(ev, e)
	} else {
		a.checkCommonFields(ev, e)
	}
	a.checkTransition(ev, e)
	a.checkCallEvent(ev, e)
	switch d := ev.Data.(type) {
	case events.Permitted:
		a.checkPassportPermit(e, &d.Permit)
		e.permitSums = s.permitDigests
	case events.Approved:
		a.checkPassportApproval(ev, e, d)
	case events.Refused:
		a.checkPassportDenial(ev, e, d)
	case events.Admitted:
		a.checkIntent(ev, e, d, &s)
		e.Admitted, e.Intent, e.Receipt = true, ev.IntentSHA256, a.expectedReceipt(ev)
	case events.Dispatched:
		a.check(ruleReceipts, d.Receipt == e.Receipt, ReceiptMismatch, "the receipt does not match the admission")
		e.Claim, e.Claimed = &d, a.now
	case events.Settled:
		a.checkOutcome(e, d)
		e.Settled, e.Conclusive, e.Attempts = &d, "", 0
	case events.Completed:
		a.check(ruleTransitions, e.isAccepted() && e.Running == "" && d.AttemptID == e.Conclusive, IllegalTransition,
			"the effect is not an accepted job, or has already been completed")
		e.Completed, e.Conclusive = &d, ""
	case events.Corrected:
		signed := extractCorrection(d)
		a.checkCorrectionStatement(ev, e, d, ruleDigests, signed.Named())
	case events.Returned:
		a.checkReturnable(e, d)
	case events.EvidenceDeferred:
		a.noteDeferred(e, d)
	case events.ReconcileStarted:
		a.countAttempt(ev, e, d)
		a.check(ruleTransitions, e.Stage != stageSettled || e.isAccepted(), IllegalTransition, "the effect was reconciled after it was "+
			"settled, but it is not an accepted job that is awaiting completion")
	case events.ReconcileEnded:
		a.checkAttemptEnded(e, d)
	default: // Other event types only need the state transition check.
	}
	a.checkAbout(ev, e, ev.Type == events.TypeReturned) // the other events may be older than log format 9
	e.advance(ev.Type)
	if e.EndedIn == 0 && e.hasEnded() {
		e.EndedIn = a.at.Seq
	}
	return e
}

// checkPassportPermit checks that a permit matches its effect. If the permit contains an approval,
// the signature is verified with the public key that the approval itself specifies. A passport
// cannot prove that this key belongs to the approver, because that would require the whole log.
func (a *Audit) checkPassportPermit(e *effectRecord, p *events.Permit) {
	a.check(ruleDigests, p.BindingDigest == e.Prepared.BindingDigest && p.EffectID == e.ID, DigestMismatch, "the permit belongs to a different effect or binding")
	if auth := &p.Authorization; auth.Kind == events.AuthorizationApproval {
		a.check(ruleDigests, auth.StatementSHA256 == events.DigestBytes([]byte(p.Statement)), DigestMismatch, "\"statement_sha256\" does not match the "+
			"digest of the signed statement")
		signed := extractApproval(p)
		_, err := policy.Verify(signed, signed.Named(), a.expectedStatement(e, auth.Approver, policy.DecisionApprove), e.Since)
		a.check(ruleDigests, err == nil, SignatureInvalid, "the approval is not signed by the specified key, or does not "+
			"match this effect")
	}
	a.checkPermitOverrides(p)
	a.checkEarlierApprovals(ruleDigests, e, p)
	e.Permit = p
}

// ReadPassport parses a passport from JSON. Parsing is strict, but the text can have any whitespace
// between tokens.
func ReadPassport(text []byte) (*wire.Passport, error) {
	if err := events.Newer(text, events.Format); err != nil {
		return nil, fmt.Errorf("passport: %w", err)
	}
	p, refusal := wire.Decode[wire.Passport](text)
	if refusal != nil {
		return nil, fmt.Errorf("not a passport: %w", refusal)
	}
	return &p, nil
}
