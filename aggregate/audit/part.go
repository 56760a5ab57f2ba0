package audit

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Part has an audit take a log whose beginning is not there. An entry is checked
// for what it proves by itself and beside the one before: form, chain, times, ids, and
// digests of what it holds whole. Every other rule has nothing to check (U4).
func (a *Audit) Part() { a.part = true }

// partial checks the next entry of a part.
func (a *Audit) partial(d *Digested) {
	e, h := &d.Stored, &a.head
	if h.Seq == 0 {
		h.Ledger, a.report.Begins = e.LedgerID, e.Seq
	} else {
		if a.check(ruleSequence, e.Seq == h.Seq+1, SequenceGap, fmt.Sprintf("entry %d follows entry %d", e.Seq, h.Seq)) {
			a.check(ruleChain, e.Prev == h.SHA256, ChainBroken, "prev is not the hash of the entry before")
		}
		a.check(ruleLedger, e.LedgerID == h.Ledger, ForeignLedger, "the entry is of another ledger")
		a.check(ruleTime, e.Time >= h.Time, TimeReversed, "the entry is older than the one before")
	}
	h.Format = e.V
	h.Seq, h.SHA256, h.Time = e.Seq, d.sha256, max(h.Time, e.Time)
	for i := range e.Events {
		a.report.Events++
		a.at = events.Position{Seq: e.Seq, Index: i}
		a.envelope(e, &e.Events[i])
		a.alone(&e.Events[i], &d.sums[i])
	}
}

// alone recomputes the digests of what an event holds whole.
func (a *Audit) alone(ev *events.Event, s *sums) {
	switch d := ev.Data.(type) {
	case events.OperationRegistered:
		c, err := operation.CompileIn(a.head.Format, "contract", []byte(d.Contract))
		if a.check(ruleChanges, err == nil, RulesInvalid, "the contract does not compile") {
			a.check(ruleDigests, c.Digest == d.Digest, DigestMismatch, "digest is not that of the contract")
		}
	case events.PolicyChanged:
		a.check(ruleDigests, d.PolicySHA256 == events.DigestBytes([]byte(d.Policy)), DigestMismatch, "policy_sha256 is not that of the policy")
	case events.Prepared:
		a.bindingDigests(ev, &d, s)
	case events.Admitted:
		a.check(rulePairs, ev.IntentSHA256 == s.intent, IntentMismatch, "intent_sha256 is not that of the intent")
		a.check(ruleReservations, d.ReservationID == d.Intent.Reservation.ReservationID && slices.Equal(d.Reservation, d.Intent.Reservation.Lines),
			ReservationWrong, "the reservation is not that of the intent")
	case events.Dispatched:
		r := d.Receipt
		r.ReceiptID = ""
		a.check(ruleReceipts, d.Receipt.ReceiptID == events.ReceiptID("rc_"+events.DigestOf(r)) && r.EffectID == ev.EffectID && r.IntentSHA256 == ev.IntentSHA256,
			ReceiptMismatch, "the receipt's id is not its digest, or it is of another admission")
	default: // what it says can be judged only by what came before
	}
}
