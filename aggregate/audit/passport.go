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

// Passport checks all that a log has of one effect, or the receipt of its admission,
// with the public key of the ledger and nothing else. What needs the rest of the log,
// such as budgets and policy, has nothing to check here.
func Passport(p *wire.Passport, key checkpoint.Verifier) Report {
	a := New()
	a.head.Ledger, a.head.Format = key.Ledger, events.NewestLogFormat // whose rules take in the earlier ones
	head, ok := a.vouched(p, key)
	if !ok {
		return a.Report()
	}
	if p.Proof.Receipt != nil {
		a.head.Store = p.Proof.Receipt.StoreFingerprint
	}
	var e *life
	for i := range p.Events {
		a.at, a.now = p.Proof.Events[i].Position, p.Proof.Events[i].EntryTime
		a.report.Events++
		ev, ok := a.included(p, i, head)
		switch {
		case !ok: // what it says is not known
		case p.Proof.Complete:
			e = a.lived(&ev, e)
		default:
			e = a.receipted(&ev)
		}
	}
	had := e != nil && e.Admitted
	a.check(ruleReceipts, had == (p.Proof.Receipt != nil) && (!had || *p.Proof.Receipt == e.Receipt), ReceiptMismatch, "the receipt is not that of the admission")
	if had && p.Proof.Complete {
		a.lives.set(string(e.ID), e) // counted while it is open
	}
	return a.Report()
}

// vouched checks what the key signed: the head, and where the log has the events.
func (a *Audit) vouched(p *wire.Passport, key checkpoint.Verifier) (checkpoint.Head, bool) {
	i := &p.Proof
	keys := key.Follow(i.Successors)
	by := slices.IndexFunc(keys, func(v checkpoint.Verifier) bool { return v.Name() == i.Key })
	if !a.check(ruleLedger, p.V == events.Format && i.V == events.Format, UnknownVersion, "a passport of an unknown version") ||
		!a.check(ruleLedger, i.LedgerID == key.Ledger, ForeignLedger, "the passport is of another ledger than the key") ||
		!a.check(ruleHead, by >= 0, SignatureInvalid, "it is signed by the key "+i.Key+", not by "+key.Name()) {
		return checkpoint.Head{}, false
	}
	key = keys[by]
	head, err := key.Open(i.Head)
	if !a.check(ruleHead, err == nil, SignatureInvalid, "the head is not signed by the key of the ledger") {
		return head, false
	}
	if !a.check(ruleHead, key.CheckDocument(i.Signature, wire.InclusionDocument, i.Digest()) == nil, SignatureInvalid, "the proof is not signed by the key of the ledger, or was changed") {
		return head, false
	}
	return head, a.check(rulePairs, len(p.Events) == len(i.Events) && len(i.Events) > 0 && (i.Complete || len(i.Events) == 1), EnvelopeMismatch, "it has other events than are proven")
}

// included checks that one event is where the log of the head has it.
func (a *Audit) included(p *wire.Passport, n int, head checkpoint.Head) (events.Event, bool) {
	item, at := &p.Events[n], &p.Proof.Events[n]
	body, err := events.Canonicalize(item.Event)
	same := err == nil && events.DigestBytes(body) == at.SHA256 && item.Position == at.Position
	if !a.check(ruleDigests, same, DigestMismatch, "the event, or its position, is not the one that is proven") {
		return events.Event{}, false
	}
	hashes := make(tlog.RecordProof, len(at.Hashes))
	for i, text := range at.Hashes {
		if hashes[i], err = tlog.ParseHash(text); err != nil {
			break
		}
	}
	a.check(ruleHead, err == nil && head.Contains(at.Leaf, body, hashes) == nil && !head.Position.Less(at.Position), HeadMismatch, "the log of the head does not have the event there")
	if n > 0 {
		a.follows(&p.Proof.Events[n-1], at)
	}
	ev, err := events.OpenEvent(body)
	if !a.check(ruleLedger, err == nil, CorruptEntry, "not an event that a writer writes") {
		return ev, false
	}
	a.envelope(&events.Stored{Entry: events.Entry{Time: at.EntryTime}}, &ev)
	return ev, a.check(rulePairs, ev.EffectID == p.Proof.EffectID, EnvelopeMismatch, "the event is about another effect")
}

// follows checks that positions and leaves number one log.
func (a *Audit) follows(before, at *wire.Included) {
	between := at.Leaf - before.Leaf
	ok := before.Position.Less(at.Position) && before.EntryTime <= at.EntryTime
	if before.Position.Seq == at.Position.Seq {
		ok = ok && before.EntrySHA256 == at.EntrySHA256 && before.EntryTime == at.EntryTime && between == int64(at.Position.Index-before.Position.Index)
	} else {
		ok = ok && before.EntrySHA256 != at.EntrySHA256 && between > int64(at.Position.Index)
	}
	a.check(ruleSequence, ok, SequenceGap, fmt.Sprintf("event %d cannot be at %s when event %d is at %s", at.Leaf, at.Position, before.Leaf, before.Position))
}

// receipted checks an admission alone.
func (a *Audit) receipted(ev *events.Event) *life {
	d, admission := ev.Data.(events.Admitted)
	if !a.check(ruleReceipts, admission, ReceiptMismatch, "a receipt is of an admission") {
		return nil
	}
	a.check(rulePairs, ev.IntentSHA256 == events.DigestOf(d.Intent), IntentMismatch, "intent_sha256 is not that of the intent")
	return &life{ID: ev.EffectID, Admitted: true, Receipt: a.receipt(ev)}
}

// lived moves an effect on by one event, and checks what its events say of each other.
func (a *Audit) lived(ev *events.Event, e *life) *life {
	s := sumsOf(ev.Data)
	if d, first := ev.Data.(events.Prepared); first {
		a.check(ruleUnique, e == nil, DuplicateEffect, "the effect is prepared already")
		a.freshID(string(ev.EffectID), "effect_id")
		if a.head.Format = 2; d.Binding.IdempotencyKey == a.keyOfEffect(&d.Binding) { // nothing else here tells the format
			a.head.Format = 1
		}
		a.bindingDigests(ev, &d, &s)
		return &life{ID: ev.EffectID, Tenant: ev.Tenant, Prepared: d, Since: ev.Time}
	}
	if !a.check(ruleTransitions, e != nil, IllegalTransition, "the effect was not prepared") {
		return nil
	}
	a.commonFields(ev, e)
	a.transition(ev, e)
	switch d := ev.Data.(type) {
	case events.Permitted:
		a.permitOf(e, &d.Permit)
		e.permitSums = s.permitSums
	case events.Admitted:
		a.intent(ev, e, d, &s)
		e.Admitted, e.Intent, e.Receipt = true, ev.IntentSHA256, a.receipt(ev)
	case events.Dispatched:
		a.check(ruleReceipts, d.Receipt == e.Receipt, ReceiptMismatch, "the receipt is not that of the admission")
		e.Claim, e.Claimed = &d, a.now
	case events.Settled:
		a.outcome(e, d)
		e.Settled, e.Conclusive, e.Attempts = &d, "", 0
	case events.Completed:
		a.check(ruleTransitions, e.accepted() && e.Running == "" && d.AttemptID == e.Conclusive, IllegalTransition,
			"only a job that was accepted is completed, and once")
		e.Completed, e.Conclusive = &d, ""
	case events.ReconcileStarted:
		a.countAttempt(ev, e, d)
		a.check(ruleTransitions, e.Stage != settled || e.accepted(), IllegalTransition, "only of a job that was accepted is it asked what became of it")
	case events.ReconcileEnded:
		a.attemptEnded(e, d)
	default: // checked by its transition alone
	}
	e.moves(ev.Type)
	return e
}

// permitOf checks a permit against its effect; an approval is held against the key
// that it names, which only the whole log shows to be the approver's.
func (a *Audit) permitOf(e *life, p *events.Permit) {
	a.check(ruleDigests, p.BindingDigest == e.Prepared.BindingDigest && p.EffectID == e.ID, DigestMismatch, "the permit is for another effect or binding")
	if auth := &p.Authorization; auth.Kind == events.AuthorizationApproval {
		a.check(ruleDigests, auth.StatementSHA256 == events.DigestBytes([]byte(p.Statement)), DigestMismatch, "statement_sha256 is not that of the statement")
		signed := approvalOf(p)
		_, err := policy.Verify(signed, signed.Named(), a.statement(e, auth.Approver, policy.DecisionApprove), e.Since)
		a.check(ruleDigests, err == nil, SignatureInvalid, "the approval is not signed by the key that it names, or not about this effect")
	}
	e.Permit = p
}

// ReadPassport reads the text of a passport, strictly. Its white space does not matter.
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
