package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// RecoverLedger records that the log was copied from a damaged store into a new one. It is the
// first command written to the new store.
type RecoverLedger struct {
	From        string // the source of the recovered entries
	Fingerprint events.Digest
	// HistoryMissing reports that entries after the end of the log were lost, or may have been
	// written by another copy of the ledger.
	HistoryMissing bool
}

// decide records the fingerprint of the new store, which pins the ledger to that store.
func (c RecoverLedger) decide(t *draft) *wire.Error {
	h := t.s.head
	if h.LedgerID == "" || h.Fingerprint == c.Fingerprint {
		return wire.NewError(wire.LedgerUntrusted, "cannot record a recovery: the log is empty or already belongs to this store")
	}
	recovered := events.LedgerRecovered{From: c.From, LastGood: h.Last, OldFingerprint: h.Fingerprint, NewFingerprint: c.Fingerprint}
	if c.HistoryMissing && t.s.Format() >= 2 {
		recovered.HistoryMissing, recovered.Since = true, h.Time
	}
	t.emit(systemSubject, recovered)
	return nil
}

// Pinned reports whether a fingerprint belongs to the ledger's current store or to a store from
// which the ledger was recovered.
func (h Head) Pinned(store events.Digest) bool {
	return h.Fingerprint == store || slices.Contains(h.Former, store)
}
