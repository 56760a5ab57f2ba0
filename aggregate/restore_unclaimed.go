package aggregate

import (
	"cmp"
	"iter"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file tells which of the idempotency keys that were already sent need attention, and lets an operator dismiss them.

// A ListedKey is an idempotency key that is recorded as already sent.
type ListedKey struct {
	// Text is the key as it was listed or, if that was before log format 9, its fingerprint.
	Text        string
	Fingerprint string
	// ListedAt is when it was recorded. It is positive, but not a real time if that was before log format 9.
	ListedAt events.Instant
	// ReportedAt and Outcome are those of its latest [events.KeyReported], or zero.
	ReportedAt events.Instant
	Outcome    events.Outcome
}

// ListedKeys reads all of an operation's idempotency keys that are recorded as already sent. Before log format 9,
// it returns none, because no effect could get one.
func (s *State) ListedKeys(o events.OperationName) iter.Seq[ListedKey] {
	prefix := keyRecordID("", o, "\x00")
	return func(yield func(ListedKey) bool) {
		if s.Format() < formatWithGapEffects {
			return
		}
		for id, record := range scanMergedRecords(s, s.keys, KindBusinessKey, prefix) {
			fingerprint, isListed := strings.CutPrefix(id, prefix)
			if !isListed {
				return
			}
			if record.Sent == nil {
				continue
			}
			key := ListedKey{Text: cmp.Or(record.Sent.Text, fingerprint), Fingerprint: fingerprint, ListedAt: max(record.Sent.Since, 1)}
			if report := record.Sent.Report; report != nil {
				key.ReportedAt, key.Outcome = report.At, report.Outcome
			}
			if !yield(key) {
				return
			}
		}
	}
}

// A KeyUse is what the attempts with one idempotency key show about it. A later constant overrides an earlier one.
type KeyUse int

// The uses of a key.
const (
	KeyUnsent    KeyUse = iota // no attempt can have been sent
	KeyFailed                  // an attempt has ended without a success
	KeyUndone                  // an attempt has succeeded, and was undone
	KeyInDoubt                 // an attempt is unknown, or its job has no result yet
	KeySucceeded               // an attempt has succeeded, and stands
)

// UseOfKey returns the use of the idempotency key of the attempt c.
func (s *State) UseOfKey(c *Causal) (use KeyUse) {
	for _, attempt := range s.step(c).withKeyOf(c) {
		use = max(use, s.keyUseOf(attempt))
	}
	return use
}

func (s *State) keyUseOf(c *Causal) KeyUse {
	e := s.Effect(c.EffectID)
	isUndone, hasSucceeded, wasSent := c.Undone, cmp.Or(c.Completion, c.Outcome) == events.OutcomeSucceeded, c.Claimed || c.FromGap != nil
	if e != nil {
		isUndone, hasSucceeded, wasSent = e.isUndone(), e.hasSucceeded(), e.MayHaveBeenSent()
	}
	switch {
	case e != nil && wasSent && !e.hasEnded():
		return KeyInDoubt
	case hasSucceeded && isUndone:
		return KeyUndone
	case hasSucceeded:
		return KeySucceeded
	case wasSent:
		return KeyFailed
	}
	return KeyUnsent
}

func keyDismissalID(tenant events.Tenant, o events.OperationName, cause wire.AttentionCause) string {
	return tenantOperationKey(tenant, o) + "/" + string(cause)
}

// KeysDismissedThrough returns the time of the newest list or webhook that a tenant's operator has given up, or zero.
func (s *State) KeysDismissedThrough(tenant events.Tenant, o events.OperationName, cause wire.AttentionCause) events.Instant {
	return s.head.KeysDismissed[keyDismissalID(tenant, o, cause)]
}

// dismissKeys decides a dismissal whose cause concerns keys, once its operator has been checked.
func (c DismissDenials) dismissKeys(tx *draft) *wire.Error {
	if tx.s.Format() < formatWithGapEffects || !tx.s.hasSentKeys(c.Operation) {
		return wire.FieldError(wire.IllegalTransition, "cause", "no key of the operation needs attention")
	}
	tx.d.Repeat = c.Through <= tx.s.KeysDismissedThrough(c.Tenant, c.Operation, c.Cause)
	if !tx.d.Repeat {
		tx.emit(eventEnvelope{tenant: c.Tenant, actor: c.Actor(), operation: c.Operation},
			events.KeysDismissed{Cause: string(c.Cause), Reason: c.Reason, Through: c.Through})
	}
	return nil
}
