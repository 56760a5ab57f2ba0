package audit

import (
	"fmt"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/events"
)

// head is how far the log has come.
type head struct {
	Format int                           `json:"format"` // of the entries: by its rules they are judged
	Seq    uint64                        `json:"seq"`
	SHA256 events.Digest                 `json:"sha256"`
	Ledger events.LedgerID               `json:"ledger"`
	Store  events.Digest                 `json:"store"` // the fingerprint that is pinned
	Time   events.Instant                `json:"time"`
	IDs    map[events.EventID]bool       `json:"ids"`           // of the current millisecond
	Gaps   int                           `json:"gaps,omitzero"` // number of times that history was missing
	IDsOf  uint64                        `json:"ids_of"`
	Nodes  map[string]events.Incarnation `json:"nodes"` // that has the ledger, by node
}

func newHead() head {
	return head{Format: 1, SHA256: events.ZeroDigest, IDs: map[events.EventID]bool{}, Nodes: map[string]events.Incarnation{}}
}

// chain checks an entry, whose bytes have the digest sha, against the one before it.
func (a *Audit) chain(e *events.Stored, sha events.Digest) {
	h := &a.head
	a.checkLazy(ruleSequence, e.Seq == h.Seq+1, SequenceGap,
		func() string { return fmt.Sprintf("entry %d follows entry %d", e.Seq, h.Seq) })
	a.check(ruleChain, e.Prev == h.SHA256, ChainBroken, "prev is not the hash of the entry before")
	a.check(ruleChain, e.SHA256 == sha, ChainBroken, "the entry's hash is not that of its bytes")
	if h.Ledger == "" && len(e.Events) > 0 {
		opened, ok := e.Events[0].Data.(events.LedgerOpened)
		a.check(ruleLedger, ok && e.Seq == 1, ForeignLedger, "the log does not begin with the opening of a ledger")
		h.Ledger = opened.LedgerID
	}
	a.check(ruleLedger, e.LedgerID == h.Ledger, ForeignLedger, "the entry is of another ledger")
	a.check(ruleTime, e.Time >= h.Time, TimeReversed, "the entry is older than the one before")
	h.Seq, h.SHA256, h.Time = e.Seq, sha, max(h.Time, e.Time)
}

// envelope checks what every event has.
func (a *Audit) envelope(e *events.Stored, ev *events.Event) {
	a.checkLazy(ruleLedger, ev.V == events.Format, UnknownVersion,
		func() string { return fmt.Sprintf("event version %d", ev.V) })
	a.check(ruleTime, ev.Time == e.Time, TimeReversed, "the event has another time than its entry")
	a.check(ruleLedger, ev.Data != nil && ev.Type == ev.Data.Type(), EnvelopeMismatch, "type is not that of the data")
	a.eventID(ev)
}

// eventID holds every id apart from all before with a memory of one millisecond:
// an id names its time, and times never go back.
func (a *Audit) eventID(ev *events.Event) {
	id, err := ulid.ParseStrict(string(ev.ID))
	ms := uint64(ev.Time) / 1e6
	if !a.check(ruleIDs, err == nil && id.String() == string(ev.ID) && id.Time() == ms, EventIDInvalid,
		"the id is not a ULID of the event's time, so it may be another event's") {
		return
	}
	h := &a.head
	if h.IDsOf != ms {
		clear(h.IDs)
		h.IDsOf = ms
	}
	a.check(ruleIDs, !h.IDs[ev.ID], DuplicateEventID, "another event has the id")
	h.IDs[ev.ID] = true
}

// freshID checks the id of something new that an event names: like the event's
// own, it is a ULID of its time, and so of no earlier thing.
func (a *Audit) freshID(id string, what string) {
	parsed, err := ulid.ParseStrict(id)
	a.check(ruleIDs, err == nil && parsed.String() == id && parsed.Time() == uint64(a.now)/1e6, EventIDInvalid,
		what+" is not a ULID of the event's time, so it may be another one's")
}
