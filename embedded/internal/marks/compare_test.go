package marks

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// newLog returns a log that has a gap, followed by more entries than one batch of the search, and
// the entry that records the gap.
func newLog(t *testing.T) (w *rehearsal.World, log eventlog.Log, gap events.Stored) {
	t.Helper()
	w, log = rehearsal.New(), eventlog.NewMemory(rehearsal.LedgerID, time.Unix(0, 0))
	for i := range 2 * searchBatch {
		w.At += 1000
		w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "here"}, HistoryMissing: i == 3, Since: w.State.Head().Time})
		if i == 3 {
			gap = w.Entries[len(w.Entries)-1]
		}
	}
	for _, e := range w.Entries {
		if err := log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	return w, log, gap
}

// Every kind of history judges a mark in the same way (invariants R3 and R4).
func TestCompare(t *testing.T) {
	w, log, gap := newLog(t)
	head, digests := w.State.Head(), map[uint64]events.Digest{}
	for _, e := range w.Entries {
		digests[e.Seq] = e.SHA256
	}
	other := events.DigestBytes([]byte("other"))
	lost := aggregate.Head{Seq: head.Seq, SHA256: other, Gap: &aggregate.Gap{Confirmed: true, Since: aggregate.Never}}
	for history, h := range map[string]History{"stream": Stream{Log: log}, "stream and state": Stream{Log: log, Known: head},
		"stream and the state of a lost history": Stream{Log: log, Known: lost}, "copy": Copy{Head: head, Digests: digests}} {
		for name, c := range map[string]struct {
			mark Mark
			want string
		}{
			"empty":                     {Mark{}, "nothing"},
			"the last entry":            {Mark{Seq: head.Seq, SHA256: head.SHA256, Time: head.Time}, "contained"},
			"ahead":                     {Mark{Seq: head.Seq + 1, SHA256: other, Time: head.Time}, "ahead"},
			"another entry":             {Mark{Seq: head.Seq, SHA256: other, Time: head.Time + 1}, "differs"},
			"only a position":           {Mark{Kind: Directory, Seq: head.Seq, SHA256: AnyEntry, Time: head.Time + 1}, "contained"},
			"only a position, ahead":    {Mark{Kind: Directory, Seq: head.Seq + 1, SHA256: AnyEntry, Time: head.Time}, "ahead"},
			"as old as the gap":         {Mark{Seq: head.Seq + 1, SHA256: other, Time: gap.Time}, "ahead"},
			"ahead, older generation":   {Mark{Seq: head.Seq + 1, SHA256: other, Time: gap.Time - 1}, "superseded"},
			"another, older":            {Mark{Seq: 1, SHA256: other, Time: gap.Time - 1}, "superseded"},
			"disputed, but contained":   {Mark{Seq: head.Seq, SHA256: head.SHA256, Time: head.Time, Disputed: true}, "unchecked"},
			"disputed before the gap":   {Mark{Seq: 1, SHA256: digests[1], Time: gap.Time - 1, Disputed: true}, "superseded"},
			"shorter, newer generation": {Mark{Seq: 2, SHA256: other, Time: head.Time + 1}, "differs"},
		} {
			r, err := Compare(t.Context(), h, c.mark)
			if got := verdict(r); err != nil || got != c.want {
				t.Errorf("%s, %s: verdict = %s, %v, want %s", history, name, got, err, c.want)
			}
		}
	}
}

func verdict(r Result) string {
	switch {
	case len(r.Contained) > 0:
		return "contained"
	case len(r.Superseded) > 0:
		return "superseded"
	case len(r.Conflicts) == 0:
		return "nothing"
	case r.Conflicts[0].Ahead:
		return "ahead"
	case r.Conflicts[0].Differs:
		return "differs"
	}
	return "unchecked"
}

type silentLog struct{ eventlog.Log }

func (silentLog) Read(context.Context, uint64, int) ([]events.Stored, error) {
	return nil, eventlog.ErrUnavailable
}

// A log that does not reply is no conflict (invariant R2).
func TestTimeoutIsNoConflict(t *testing.T) {
	w, log, _ := newLog(t)
	r, err := Compare(t.Context(), Stream{Log: silentLog{log}}, Mark{Seq: w.State.Seq() + 1, SHA256: events.ZeroDigest, Time: aggregate.Never})
	if !errors.Is(err, eventlog.ErrUnavailable) || len(r.Conflicts) > 0 {
		t.Errorf("Compare = %+v, %v, want no conflict and the log's error", r, err)
	}
}

// A flipped bit in the last line of a backup must not stop the ledger.
func TestDamagedBackupIsNoConflict(t *testing.T) {
	w, log, _ := newLog(t)
	head := w.State.Head()
	r, err := Compare(t.Context(), Stream{Log: log}, Mark{Kind: Backup, Seq: head.Seq, SHA256: events.ZeroDigest, Time: head.Time})
	if err != nil || len(r.Conflicts) > 0 {
		t.Errorf("Compare = %+v, %v, want no conflict", r, err)
	}
}
