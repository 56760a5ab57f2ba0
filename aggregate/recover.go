package aggregate

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// RecoverLedger records that the log was copied from a damaged store into a new one, or that
// entries are missing from it. It is the first command written after the recovery.
type RecoverLedger struct {
	From        string // the source of the recovered entries
	Fingerprint events.Digest
	// HistoryMissing reports that entries after the end of the log were lost, or may have been
	// written by another copy of the ledger.
	HistoryMissing bool
	// Since is the time at which the missing history began, if that is before the end of the log.
	Since events.Instant
}

// decide records the fingerprint of the new store, which pins the ledger to that store.
func (c RecoverLedger) decide(t *draft) *wire.Error {
	h := t.s.head
	if h.LedgerID == "" || h.Fingerprint == c.Fingerprint && !c.HistoryMissing {
		return wire.NewError(wire.LedgerUntrusted, "cannot record a recovery: the log is empty or already belongs to this store")
	}
	recovered := events.LedgerRecovered{From: c.From, LastGood: h.Last, OldFingerprint: h.Fingerprint, NewFingerprint: c.Fingerprint}
	if c.HistoryMissing && t.s.Format() >= 2 {
		recovered.HistoryMissing, recovered.Since = true, min(cmp.Or(c.Since, h.Time), h.Time)
	}
	t.emit(systemSubject, recovered)
	return nil
}

// Pinned reports whether a fingerprint belongs to the ledger's current store or to a store from
// which the ledger was recovered.
func (h Head) Pinned(store events.Digest) bool {
	return h.Fingerprint == store || slices.Contains(h.Former, store)
}

// Generation identifies the history since the newest gap, by a time that is not earlier than that
// gap and not later than any send after it. It is 0 if the log has no gap, and stays the same from
// the confirmation of one gap to the next gap.
func (h Head) Generation() events.Instant {
	switch {
	case h.Gap == nil:
		return 0
	case h.Gap.Confirmed:
		return h.Gap.Since
	}
	return h.Time
}

// ForgetMark records that a node no longer requires its backup or the archive. It records nothing
// before log format 4, in which neither is required.
type ForgetMark struct{ Mark events.MarkForgotten }

func (c ForgetMark) decide(t *draft) *wire.Error {
	if c.Mark.Mark != "backup" && c.Mark.Mark != "archive" {
		return wire.NewError(wire.InvalidRequest, "only the backup and the archive can be forgotten")
	}
	if t.s.Format() >= 4 {
		t.emit(systemSubject, c.Mark)
	}
	return nil
}
