package audit

import (
	"fmt"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/events"
)

// head is the audit's position in the log.
type head struct {
	// Format is the current log format version. It determines which rules apply to the entries.
	Format int             `json:"format"`
	Seq    uint64          `json:"seq"`
	SHA256 events.Digest   `json:"sha256"`
	Ledger events.LedgerID `json:"ledger"`
	Store  events.Digest   `json:"store"` // the pinned store fingerprint
	Time   events.Instant  `json:"time"`
	// IDs contains the event IDs that have been seen in the current millisecond.
	IDs map[events.EventID]bool `json:"ids"`
	// Gaps is the number of gaps in the ledger's history so far.
	Gaps int `json:"gaps,omitzero"`
	// Periods has one record for each run of gaps that a confirmation has ended, or will end.
	Periods []gapPeriod `json:"periods,omitempty"`
	// GapsBeforeFormat7 is the number of those that are older than the upgrade to log format 7.
	GapsBeforeFormat7 int                           `json:"gaps_before_format7,omitzero"`
	IDsOf             uint64                        `json:"ids_of"`
	Nodes             map[string]events.Incarnation `json:"nodes"` // latest incarnation of each node

	Clock       confirmedClock `json:"clock,omitzero"`
	HasSentKeys bool           `json:"has_sent_keys,omitzero"` // the log has an already-sent event

	// Actions counts the live and collected effects of each operation for which [Audit.isAction] is true, and
	// its reserved keys.
	Actions map[events.OperationName]int64 `json:"actions,omitempty"`

	Pauses pauseState           `json:"pauses"`
	Holds  map[string]holdState `json:"holds,omitempty"`

	Archived uint64 `json:"archived,omitzero"` // sequence number of the last archived entry
}

func newHead() head {
	return head{Format: 1, SHA256: events.ZeroDigest, IDs: map[events.EventID]bool{}, Nodes: map[string]events.Incarnation{}}
}

// checkChain checks that an entry follows the previous one. sha is the digest of the entry's bytes.
func (a *Audit) checkChain(e *events.Stored, sha events.Digest) {
	h := &a.head
	a.checkLazy(ruleSequence, e.Seq == h.Seq+1, SequenceGap,
		func() string {
			return fmt.Sprintf("entry %d is out of sequence: the previous entry is %d", e.Seq, h.Seq)
		})
	a.check(ruleChain, e.Prev == h.SHA256, ChainBroken, "the entry's \"prev\" field does not match the hash of the previous entry")
	a.check(ruleChain, e.SHA256 == sha, ChainBroken, "the entry's hash does not match its contents")
	if h.Ledger == "" && len(e.Events) > 0 {
		opened, ok := e.Events[0].Data.(events.LedgerOpened)
		a.check(ruleLedger, ok && e.Seq == 1, ForeignLedger, "the log does not begin with an event that opens a ledger")
		h.Ledger = opened.LedgerID
	}
	a.check(ruleLedger, e.LedgerID == h.Ledger, ForeignLedger, "the entry belongs to a different ledger")
	a.check(ruleTime, e.Time >= h.Time, TimeReversed, "the entry's timestamp is earlier than the previous entry's timestamp")
	h.Seq, h.SHA256, h.Time = e.Seq, sha, max(h.Time, e.Time)
}

// checkEnvelope checks the fields that all events share.
func (a *Audit) checkEnvelope(e *events.Stored, ev *events.Event) {
	a.checkLazy(ruleLedger, ev.V == events.Format, UnknownVersion,
		func() string { return fmt.Sprintf("the event has unknown version %d", ev.V) })
	a.check(ruleTime, ev.Time == e.Time, TimeReversed, "the event's timestamp differs from the timestamp of the entry that contains it")
	a.check(ruleLedger, ev.Data != nil && ev.Type == ev.Data.Type(), EnvelopeMismatch, "the event's type does not match its data")
	a.checkEventID(ev)
}

// checkEventID checks that an event's ID is unique. Only the IDs from the current millisecond need
// to be tracked, because each ID contains a timestamp and ledger time never goes backward.
func (a *Audit) checkEventID(ev *events.Event) {
	id, err := ulid.ParseStrict(string(ev.ID))
	ms := uint64(ev.Time) / 1e6
	if !a.check(ruleIDs, err == nil && id.String() == string(ev.ID) && id.Time() == ms, EventIDInvalid,
		"the event ID must be a ULID whose timestamp matches the event's time; otherwise it is not guaranteed to be unique") {
		return
	}
	h := &a.head
	if h.IDsOf != ms {
		clear(h.IDs)
		h.IDsOf = ms
	}
	a.check(ruleIDs, !h.IDs[ev.ID], DuplicateEventID, "the event ID is already used by another event")
	h.IDs[ev.ID] = true
}

// checkFreshID checks that a new object's ID is a ULID whose timestamp matches the event's time.
// This ensures that no earlier object can have the same ID.
func (a *Audit) checkFreshID(id string, what string) {
	parsed, err := ulid.ParseStrict(id)
	a.check(ruleIDs, err == nil && parsed.String() == id && parsed.Time() == uint64(a.now)/1e6, EventIDInvalid,
		what+" must be a ULID whose timestamp matches the event's time; otherwise it is not guaranteed to be unique")
}
