package aggregate_test

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// memSnapshot is an in-memory snapshot.
type memSnapshot struct {
	head aggregate.Head
	all  map[aggregate.Key]string
	keys []aggregate.Key // the keys of `all`, sorted
	err  error
}

// newMemSnapshot builds an in-memory snapshot from a state and its encoded records. The result has
// the same contents that a projection would store.
func newMemSnapshot(s *aggregate.State, stored map[aggregate.Key]string) *memSnapshot {
	r := &memSnapshot{head: s.Head(), all: maps.Clone(stored)}
	for k, v := range stored {
		for _, lead := range s.Leads(k) {
			r.all[lead] = ""
		}
		if k.Kind == aggregate.KindEffect {
			c := &s.Effect(events.EffectID(k.ID)).Prepared.Context
			r.all[aggregate.Key{Kind: aggregate.KindName, ID: strings.Join([]string{string(c.Tenant), string(c.RunID), string(c.CausalID)}, "\x00")}] = k.ID
		}
		if k.Kind == aggregate.KindCausal {
			r.all[aggregate.Key{Kind: aggregate.KindName, ID: k.ID}] = v
		}
	}
	r.keys = slices.SortedFunc(maps.Keys(r.all), func(a, b aggregate.Key) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID)) })
	return r
}

func (r *memSnapshot) At() (uint64, events.Digest) { return r.head.Seq, r.head.SHA256 }

func (r *memSnapshot) Record(k aggregate.Key) ([]byte, error) {
	if v, ok := r.all[k]; ok {
		return []byte(v), r.err
	}
	return nil, r.err
}

func (r *memSnapshot) Rows(kind aggregate.Kind, from string, most int) (out []aggregate.Row, err error) {
	for _, k := range r.keys {
		if k.Kind == kind && k.ID >= from && len(out) < most {
			out = append(out, aggregate.Row{ID: k.ID, Value: []byte(r.all[k])})
		}
	}
	return out, r.err
}

// A state that is restored with only its open records in memory is equivalent to a fully loaded
// state.
func TestPartiallyLoadedStateMatchesFullState(t *testing.T) {
	w := rehearsal.Walker{World: rehearsal.New()}
	n := uint64(1)
	w.Pick = func(below int) int {
		n = n*6364136223846793005 + 1442695040888963407
		return int(n >> 33 % uint64(below))
	}
	for range 600 {
		w.Step()
	}
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	for most, name := range map[int]string{0: "open only", 100_000: "whole"} {
		back, err := aggregate.Restore(newMemSnapshot(w.State, stored), most)
		if err != nil {
			t.Fatal(err)
		}
		if back.Digest() != w.State.Digest() || back.EffectCount() != w.State.EffectCount() || back.Holding() != w.State.Holding() || back.Held() != w.State.Held() {
			t.Errorf("%s: the restored state differs", name)
		}
		if faults := back.Check(); len(faults) > 0 {
			t.Errorf("%s: %v", name, faults)
		}
	}
}

// A record that cannot be read must not be mistaken for one that does not exist.
func TestUnreadableRecordIsNotTreatedAsMissing(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "1"))).EffectID
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	from := newMemSnapshot(w.State, stored)
	s, err := aggregate.Restore(from, 0)
	if err != nil {
		t.Fatal(err)
	}
	s = s.Branch()
	if s.Effect(id) == nil || s.Unread() != nil {
		t.Fatal("the open effect is not in memory", s.Unread())
	}
	from.err = errors.New("the disk is gone")
	if s.Causal("main", "run", "2") != nil || s.Unread() == nil {
		t.Error("an unreadable causal id was treated as new")
	}
	if s.Branch().Unread() != nil {
		t.Error("the branch inherited the read error")
	}
}

// Restore fails if an open effect is missing from the snapshot's index.
func TestRestoreDetectsMissingOpenEffect(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "1")))
	mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "2")))
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	for _, kind := range []aggregate.Kind{aggregate.KindOpen, aggregate.KindWaiting, aggregate.KindCohort} {
		from := newMemSnapshot(w.State, stored)
		from.keys = slices.DeleteFunc(from.keys, func(k aggregate.Key) bool { return k.Kind == kind })
		if _, err := aggregate.Restore(from, 1); err == nil {
			t.Errorf("Restore succeeded although the rows of kind %c are missing", kind)
		}
	}
}

// If an effect is collected before the first eviction, it must not reappear when the state falls
// back to an older snapshot.
func TestCollectedEffectDoesNotReappearAfterEviction(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "1"))).EffectID
	mustSucceed(t, w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id}))
	stored := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	behind := newMemSnapshot(w.State, stored)
	w.Tick(1000 * 24 * time.Hour)
	collect := aggregate.Collect{Limit: 10}
	if d := mustSucceed(t, w.Do(collect)); len(d.Events) != 1 {
		t.Fatal("nothing was collected")
	}
	s := w.State.Branch()
	s.Evict(behind, 0)
	if !s.Evicted() || s.Effect(id) != nil || s.NextCollectable() != 0 || s.Digest() != w.State.Digest() {
		t.Error("the collected effect reappeared")
	}
	if d := s.Decide(collect, aggregate.Input{At: w.At, Seq: s.Seq() + 1}); len(d.Events) != 0 {
		t.Error("the effect was collected twice")
	}
}

// Every step of a run can still be found (invariant A4), regardless of whether the run has stayed
// in memory, has been evicted or has saturated its Bloom filter. In addition, looking up a new step
// of a recently used run does not read the snapshot.
func TestStepsAreFoundAfterEviction(t *testing.T) {
	steps := tiertest.Pick(40, 150, 150)
	for _, forgetAt := range []int{-1, 0, 20} {
		w := rehearsal.New()
		stored := map[aggregate.Key]string{}
		storeRecords(w.State, recordKeys(w.State), stored)
		var ids []events.EffectID
		step := func(n int) events.CausalID { return events.CausalID(strconv.Itoa(n)) }
		for n := range steps {
			id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", step(n)))).EffectID
			storeRecords(w.State, w.Touched, stored)
			mustSucceed(t, w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id}))
			storeRecords(w.State, w.Touched, stored)
			ids = append(ids, id)
			behind, most := newMemSnapshot(w.State, stored), 1
			if n == forgetAt {
				most = 0
			}
			w.State = w.State.Branch()
			if w.State.Evict(behind, most); w.State.InMemory(id) {
				t.Fatalf("step %d is still in memory, so the test is ineffective", n)
			}
			if n == 3 {
				behind.err = errors.New("unexpected snapshot read")
				s := w.State.Reading()
				if s.Causal("main", "run", step(4)) != nil || (s.Unread() != nil) != (forgetAt == 0) {
					t.Errorf("evicted at %d, new step: %v", forgetAt, s.Unread())
				}
				behind.err = nil
			}
			for _, k := range []int{0, n / 2, n} {
				if c := w.State.Causal("main", "run", step(k)); c == nil || c.EffectID != ids[k] {
					t.Fatalf("evicted at %d: after step %d, step %d maps to %+v", forgetAt, n, k, c)
				}
			}
		}
		if got := w.State.RunView(w.State.Run("main", "run"), w.At).Effects[wire.StateSettled]; got != int64(steps) {
			t.Errorf("evicted at %d: the run counts %d effects", forgetAt, got)
		}
	}
}

// longHistory is a snapshot with more finished records than any count may read.
type longHistory struct {
	*memSnapshot
	rowsRead int
}

func (h *longHistory) Rows(kind aggregate.Kind, from string, most int) ([]aggregate.Row, error) {
	if kind != aggregate.KindHorizon || h.rowsRead > 2*aggregate.MaxCollectableCount {
		return h.memSnapshot.Rows(kind, from, most)
	}
	h.rowsRead += most
	return slices.Repeat([]aggregate.Row{{ID: "\x00\x00\x00\x00\x00\x00\x00\x01effect"}}, most), nil
}

func TestCountOfCollectableRecordsIsBounded(t *testing.T) {
	w := rehearsal.New()
	w.State.Evict(&longHistory{memSnapshot: newMemSnapshot(w.State, nil)}, 0)
	if got := w.State.CollectableAt(w.At)[0]; got != aggregate.MaxCollectableCount {
		t.Errorf("collectable records = %d, want %d", got, aggregate.MaxCollectableCount)
	}
}
