package peer

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// memSnapshot is an in-memory snapshot that can be closed.
type memSnapshot struct {
	head   aggregate.Head
	rows   map[aggregate.Key][]byte
	closed bool
}

func newMemSnapshot(s *aggregate.State) *memSnapshot {
	r := &memSnapshot{head: s.Head(), rows: map[aggregate.Key][]byte{}}
	s.EachRecord(func(k aggregate.Key, value []byte) {
		r.rows[k] = value
		for _, lead := range s.Leads(k) {
			r.rows[lead] = []byte{}
		}
		if k.Kind == aggregate.KindEffect {
			c := &s.Effect(events.EffectID(k.ID)).Prepared.Context
			r.rows[aggregate.Key{Kind: aggregate.KindName, ID: strings.Join([]string{string(c.Tenant), string(c.RunID), string(c.CausalID)}, "\x00")}] = []byte(k.ID)
		}
	})
	return r
}

func (r *memSnapshot) At() (uint64, events.Digest) { return r.head.Seq, r.head.SHA256 }

func (r *memSnapshot) Record(k aggregate.Key) ([]byte, error) { return r.rows[k], r.errIfClosed() }

func (r *memSnapshot) Rows(kind aggregate.Kind, from string, most int) (out []aggregate.Row, err error) {
	for _, k := range slices.SortedFunc(maps.Keys(r.rows), func(a, b aggregate.Key) int { return cmp.Compare(a.ID, b.ID) }) {
		if k.Kind == kind && k.ID >= from && len(out) < most {
			out = append(out, aggregate.Row{ID: k.ID, Value: r.rows[k]})
		}
	}
	return out, r.errIfClosed()
}

func (r *memSnapshot) errIfClosed() error {
	if r.closed {
		return errors.New("the store was reopened")
	}
	return nil
}

// If a fold's snapshot is closed, the fold resumes from a newer snapshot, even if the newer
// snapshot includes entries that the fold has not applied yet.
func TestFoldResumesFromLaterSnapshot(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "1")).EffectID
	w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id})
	first := newMemSnapshot(w.State)
	behind := w.State.Branch()
	behind.Evict(first, 0)
	from := len(w.Entries)
	w.Tick(1000 * 24 * time.Hour)
	if d := w.Do(aggregate.Collect{Limit: 10}); len(d.Events) != 1 {
		t.Fatal("nothing was collected")
	}
	w.Do(aggregate.ChangeLimits{Limits: events.Limits{EffectRecords: 1000}})
	later := newMemSnapshot(w.State)
	f := newFold(behind, func() aggregate.Snapshot { return later })
	first.closed = true
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for _, e := range w.Entries[from:] {
		if err := f.apply(ctx, e); err != nil {
			t.Fatal(err)
		}
		if _, sha, err := f.waitForSeq(ctx, e.Seq); err != nil || sha != e.SHA256 {
			t.Fatal(sha, err)
		}
	}
	if f.current().Digest() != w.State.Digest() {
		t.Error("the fold has the wrong digest")
	}
}
