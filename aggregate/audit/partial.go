package audit

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Part configures the audit to accept a partial log, that is, a log whose first entries are
// missing.
//
// In this mode, the audit runs only the checks that depend on nothing but an entry and its
// predecessor. These cover the entry's structure, the hash chain, timestamps, IDs and the digests
// of data within the entry. All other rules report that they had nothing to check (invariant U4).
func (a *Audit) Part() { a.isPartial = true }

// checkPartialEntry checks the next entry of a partial log.
func (a *Audit) checkPartialEntry(d *Digested) {
	e, h := &d.Stored, &a.head
	if h.Seq == 0 {
		h.Ledger, a.report.Begins = e.LedgerID, e.Seq
	} else {
		if a.check(ruleSequence, e.Seq == h.Seq+1, SequenceGap, fmt.Sprintf("entry %d is out of sequence: the previous entry is %d", e.Seq, h.Seq)) {
			a.check(ruleChain, e.Prev == h.SHA256, ChainBroken, "the entry's \"prev\" field does not match the hash of the "+
				"previous entry")
		}
		a.check(ruleLedger, e.LedgerID == h.Ledger, ForeignLedger, "the entry belongs to a different ledger")
		a.check(ruleTime, e.Time >= h.Time, TimeReversed, "the entry's timestamp is earlier than the previous entry's timestamp")
	}
	h.Format = e.V
	h.Seq, h.SHA256, h.Time = e.Seq, d.sha256, max(h.Time, e.Time)
	for i := range e.Events {
		a.report.Events++
		a.at = events.Position{Seq: e.Seq, Index: i}
		a.checkEnvelope(e, &e.Events[i])
		a.checkOlderFormat(&e.Events[i])
		a.checkSelfContainedDigests(&e.Events[i], &d.sums[i])
	}
}

// checkSelfContainedDigests verifies the digests that can be recomputed from the event itself,
// without any earlier entries.
func (a *Audit) checkSelfContainedDigests(ev *events.Event, s *eventDigests) {
	switch d := ev.Data.(type) {
	case events.OperationRegistered:
		c, err := operation.CompileIn(a.head.Format, "contract", []byte(d.Contract))
		if a.check(ruleChanges, err == nil, RulesInvalid, "the contract does not compile") {
			a.check(ruleDigests, c.Digest == d.Digest, DigestMismatch, "the recorded digest does not match the contract's text")
		}
	case events.PolicyChanged:
		a.check(ruleDigests, d.PolicySHA256 == events.DigestBytes([]byte(d.Policy)), DigestMismatch, "\"policy_sha256\" does not match the digest "+
			"of the policy text")
	case events.Prepared:
		a.checkBindingDigests(ev, &d, s)
	case events.Admitted:
		a.check(rulePairs, ev.IntentSHA256 == s.intent, IntentMismatch, "\"intent_sha256\" does not match the digest of the "+
			"admission's intent")
		a.check(ruleReservations, d.ReservationID == d.Intent.Reservation.ReservationID && slices.Equal(d.Reservation, d.Intent.Reservation.Lines),
			ReservationWrong, "the reservation in the admission event does not match the reservation in the event's intent")
	case events.Dispatched:
		r := d.Receipt
		r.ReceiptID = ""
		a.check(ruleReceipts, d.Receipt.ReceiptID == events.ReceiptID("rc_"+events.DigestOf(r)) && r.EffectID == ev.EffectID && r.IntentSHA256 == ev.IntentSHA256,
			ReceiptMismatch, "the receipt's ID does not match its digest, or the receipt belongs to a different admission")
	default: // other events can be checked only against earlier entries
	}
}
