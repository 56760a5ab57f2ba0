package audit

import (
	"bytes"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// expectedHead is the signed head, if any, that the log is verified against.
type expectedHead struct {
	head     checkpoint.Head // head.Size is 0 if no signed head was given
	tree     checkpoint.Frontier
	reached  bool
	keepTree bool // keep updating the Merkle tree after the head is reached
	// verified is the number of events that an earlier audit has already checked. If the signed
	// head falls within those events, it is compared with the digests that the earlier audit
	// stored, provided that the current log still matches the one that was audited.
	verified int64
}

// Expect makes the audit verify the log against a signed head. It must be called before the first
// entry is checked.
func (a *Audit) Expect(h checkpoint.Head) { a.want.head = h }

// WillSave makes the audit retain the data that [Audit.Save] needs. It must be called before the
// first entry is checked.
func (a *Audit) WillSave() { a.want.keepTree = true }

// compareHead compares the log with the signed head when the audit reaches the entry at which the
// head was signed. If they match, all earlier entries are known to be authentic, even if an
// attacker is able to recompute the hash chain.
func (a *Audit) compareHead(e *events.Stored) {
	s := &a.want
	if !s.keepTree && (s.head.Size == 0 || s.reached) {
		return
	}
	for _, body := range checkpoint.Bodies(e) {
		s.tree.Add(body)
	}
	meets := s.head.Size > s.verified && !s.reached && s.tree.Size() >= s.head.Size
	if !meets && !s.keepTree {
		return
	}
	here := headDigest(checkpoint.Head{LedgerID: e.LedgerID, Size: s.tree.Size(), Root: s.tree.Root(), Position: a.at, Entry: e.SHA256, Time: e.Time})
	if meets {
		a.recordHeadMatch(bytes.Equal(here, headDigest(s.head)))
	}
	// Store the digest, because a later audit may be asked to verify a head that was signed at this
	// entry.
	if s.keepTree && a.store.isUsable() {
		a.store.err = a.store.Put(headKey(s.tree.Size()), here)
	}
}

// headKey returns the store key of the [headDigest] for a log with the given number of events.
func headKey(size int64) string { return fmt.Sprintf("head %016x", size) }

// headDigest returns a digest of the head fields that describe the log.
func headDigest(h checkpoint.Head) []byte {
	return []byte(events.DigestBytes(fmt.Appendf(nil, "%q %d %s %s %q %d", h.LedgerID, h.Size, h.Root, h.Position, h.Entry, h.Time)))
}

// recordHeadMatch records whether the log matches the signed head.
func (a *Audit) recordHeadMatch(same bool) {
	s := &a.want
	s.reached = true
	a.check(ruleHead, same, HeadMismatch, fmt.Sprintf(
		"the log does not match the signed head for position %s; they diverge at or before that position",
		s.head.Position))
}

// reportUnreachedHead adds a finding to r if the log ends before the signed head.
func (a *Audit) reportUnreachedHead(r *Report) {
	if a.want.head.Size == 0 || a.want.reached || a.want.head.Size <= a.want.verified && r.First != nil {
		return
	}
	f := &Finding{Code: HeadMismatch, Position: a.at, Message: fmt.Sprintf("the log ends after %d events, but the signed "+
		"head covers %d events, up to position %s",
		a.report.Events, a.want.head.Size, a.want.head.Position)}
	if a.isPartial {
		f.Message = "the log must start at entry 1 to be verified against a signed head"
	}
	r.Rules[ruleHead] = Rule{Name: ruleNames[ruleHead], Checked: 1, Violations: 1, First: f}
	if r.First == nil {
		r.First = f
	}
}
