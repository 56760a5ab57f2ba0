package audit

import (
	"bytes"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// expected is the signed head that a log is held against, if one is.
type expected struct {
	head    checkpoint.Head // size 0: none
	tree    checkpoint.Frontier
	reached bool
	grows   bool // the tree is needed behind the head, too
	// verified is how many events an earlier audit has checked. A head of those is compared with
	// what that has stored, or not at all if this is another log.
	verified int64
}

// Expect holds the log against a head that its ledger signed. It is called before the
// first entry.
func (a *Audit) Expect(h checkpoint.Head) { a.want.head = h }

// WillSave has the audit remember what [Audit.Save] needs. It is called before the first entry.
func (a *Audit) WillSave() { a.want.grows = true }

// compareHead finds, where the head is of, whether this is the log that was signed:
// with that everything before it is, whoever chained it anew.
func (a *Audit) compareHead(e *events.Stored) {
	s := &a.want
	if !s.grows && (s.head.Size == 0 || s.reached) {
		return
	}
	for _, body := range checkpoint.Bodies(e) {
		s.tree.Add(body)
	}
	meets := s.head.Size > s.verified && !s.reached && s.tree.Size() >= s.head.Size
	if !meets && !s.grows {
		return
	}
	here := headSum(checkpoint.Head{LedgerID: e.LedgerID, Size: s.tree.Size(), Root: s.tree.Root(), Position: a.at, Entry: e.SHA256, Time: e.Time})
	if meets {
		a.meetsHead(bytes.Equal(here, headSum(s.head)))
	}
	if s.grows && a.store.works() { // a later audit may be held against a head of this entry
		a.store.failed = a.store.Put(headKey(s.tree.Size()), here)
	}
}

// headKey is where the store has the [headSum] of the entry that ends with the event of a number.
func headKey(size int64) string { return fmt.Sprintf("head %016x", size) }

// headSum is a digest of all that a head says of the log.
func headSum(h checkpoint.Head) []byte {
	return []byte(events.DigestBytes(fmt.Appendf(nil, "%q %d %s %s %q %d", h.LedgerID, h.Size, h.Root, h.Position, h.Entry, h.Time)))
}

// meetsHead records whether the log is what the head says.
func (a *Audit) meetsHead(same bool) {
	s := &a.want
	s.reached = true
	a.check(ruleHead, same, HeadMismatch, fmt.Sprintf("the log up to here is not the one that was signed at %s: it differs here or before", s.head.Position))
}

// unreached adds to a report that the log ends before the head.
func (a *Audit) unreached(r *Report) {
	if a.want.head.Size == 0 || a.want.reached || a.want.head.Size <= a.want.verified && r.First != nil {
		return
	}
	f := &Finding{Code: HeadMismatch, Position: a.at, Message: fmt.Sprintf("the log ends here with event %d; a head of %d was signed, up to %s",
		a.report.Events, a.want.head.Size, a.want.head.Position)}
	if a.part {
		f.Message = "only a log from its first entry on can be held against a signed head"
	}
	r.Rules[ruleHead] = Rule{Name: ruleNames[ruleHead], Checked: 1, Violations: 1, First: f}
	if r.First == nil {
		r.First = f
	}
}
