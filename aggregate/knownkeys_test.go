package aggregate_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
)

// One scan of a snapshot, with later changes in memory, finds what version 0.9.0 finds in the whole state.
func TestOneScanFindsTheKeysOfSeparateScans(t *testing.T) {
	t.Parallel()
	seed, revealed, recorded := tiertest.Seed(t), 0, 0
	for run := range uint64(tiertest.Pick(4, 30, 200)) {
		w := newBacklogWalker(t, seed, run)
		for range 6 {
			stored, err := aggregate.Restore(rehearsal.NewSnapshot(w.State), 0)
			if err != nil {
				t.Fatal(err)
			}
			for range 40 {
				w.Step()
			}
			for _, entry := range w.Entries[stored.Seq():] {
				stored.Apply(&entry)
			}
			var names []events.OperationName
			for _, o := range w.State.Operations() {
				if o.Contract.Name == "bill" || w.Pick(2) == 0 {
					names = append(names, o.Contract.Name)
				}
			}
			var listed []string
			w.State.EachEffect(func(e *aggregate.Effect) bool {
				if keys := aggregate.PossibleKeys(w.State, e); w.Pick(3) == 0 {
					listed = append(listed, keys[w.Pick(len(keys))])
				}
				return true
			})
			var changes []aggregate.RecordAlreadySent
			for o, keys := range stored.ScanKeys(w.At, names...) {
				if want := aggregate.ReferenceKnownKeys(w.State, o, w.At); !reflect.DeepEqual(keys.KnownKeys, want) {
					t.Fatalf("run %d: keys of %s = %+v, want %+v", run, o, keys.KnownKeys, want)
				}
				wantSteps, want := aggregate.ReferenceRevealedKeys(w.State, o, listed)
				if got := keys.Revealed(listed); !reflect.DeepEqual(got, want) {
					t.Fatalf("run %d: revealed keys of %s = %+v, want %+v", run, o, got, want)
				}
				var steps []events.EffectID
				for e := range stored.StepsWithKeys(o, listed) {
					steps = append(steps, e.ID)
				}
				if !slices.Equal(steps, wantSteps) {
					t.Fatalf("run %d: steps of %s = %v, want %v", run, o, steps, wantSteps)
				}
				changes, revealed, recorded = append(changes, want...), revealed+len(want), recorded+len(keys.RecordedFor)
			}
			for _, c := range changes {
				w.Do(c)
			}
		}
	}
	if revealed == 0 || recorded == 0 {
		t.Errorf("the walks revealed %d lists and found %d recorded keys, want some of each", revealed, recorded)
	}
}

func TestScanForKeysReadsEachPageOnceAndReportsFailures(t *testing.T) {
	t.Parallel()
	w := newBacklogWalker(t, 1, 2)
	snapshot := rehearsal.NewSnapshot(w.State)
	stored, err := aggregate.Restore(snapshot, 0)
	if err != nil {
		t.Fatal(err)
	}
	reads := 0
	snapshot.BeforeRead = func() error { reads++; return nil }
	stored.ScanKeys(w.At, "note", "charge", "bill")["bill"].Revealed([]string{"ek_" + string(events.DigestBytes(nil))})
	if reads != 3 {
		t.Errorf("reads = %d, want one page each of tombstones, effects and business keys", reads)
	}
	failure := errors.New("unreadable")
	snapshot.BeforeRead = func() error { return failure }
	if stored.ScanKeys(w.At, "note"); !errors.Is(stored.Unread(), failure) {
		t.Errorf("read error = %v, want %v", stored.Unread(), failure)
	}
}
