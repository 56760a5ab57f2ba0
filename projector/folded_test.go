package projector

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A projection that reuses the states computed by the writer matches an independent fold after
// every entry (invariants P2 and P10). This must be true even though the writer's states read their
// evicted records from the projection's store, and even for entries that the writer decided before
// that store failed.
func TestReusedWriterStatesMatchFold(t *testing.T) {
	w, files := newSimulatedLedger(t), vfs.NewMem()
	w.folded = map[events.Digest]*aggregate.State{}
	taken, entries := 0, tiertest.Pick(120, 300, 300)
	begin := func() *Projection {
		p, err := Open("p", Options{FS: files, Resident: 1, Folded: func(sum events.Digest) *aggregate.State {
			s := w.folded[sum]
			if delete(w.folded, sum); s != nil {
				taken++
			}
			return s
		}})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	p := begin()
	defer func() { _ = p.Close() }()
	plain, want := aggregate.New(), aggregate.Trace{}
	mustApply(t, p, w.entries...)
	for i := range w.entries {
		if _, err := applyAndTrace(plain, &want, &w.entries[i]); err != nil {
			t.Fatal(err)
		}
	}
	look := func() {
		if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
			t.Fatal(err)
		}
		w.snapshot = func() aggregate.Snapshot { return p.Snapshot() }
	}
	look()
	rapid.Custom(func(random *rapid.T) int {
		for n := 1; len(w.entries) < entries; n++ {
			w.runRandomBatches(random, 1)
			if n%37 == 0 {
				p.monitor.markFailed(errors.New("the disk is gone"))
				if err := p.reopenStore(t.Context(), w.log); err != nil {
					t.Fatal(err)
				}
			}
			for _, e := range w.entries[p.State().Seq():] {
				mustApply(t, p, e)
				if _, err := applyAndTrace(plain, &want, &e); err != nil || p.trace != want {
					t.Fatalf("entry %d led to another state: %v", e.Seq, err)
				}
			}
			if n%101 == 0 {
				mustClose(t, p)
				p = begin()
			}
			if n%5 == 0 || n%37 == 0 || n%101 == 0 {
				look()
				w.state.Evict(p.Snapshot(), 1)
			}
		}
		return 0
	}).Example(int(6 * tiertest.Seed(t)))
	if taken < entries/2 || !p.State().Evicted() {
		t.Errorf("%d states were reused", taken)
	}
	if p.State().Digest() != plain.Digest() || mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("the rows differ from a rebuilt projection")
	}
}

// When a failed store is reopened, the writer's cached states are not reused, because they still
// read from the failed store (invariant P6).
func TestReopenIgnoresWriterStates(t *testing.T) {
	w, writes := newSimulatedLedger(t), false
	w.folded = map[events.Digest]*aggregate.State{}
	p, err := Open("p", Options{FS: vfs.NewMem(), Resident: 1, Folded: func(sum events.Digest) *aggregate.State {
		if !writes { // there are no cached states until the node becomes the leader
			return nil
		}
		return w.folded[sum]
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, p)
	w.snapshot = func() aggregate.Snapshot { return p.Snapshot() }
	for range 4 {
		w.createSettledEffect()
		mustApply(t, p, w.entries[p.State().Seq():]...)
		if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
			t.Fatal(err)
		}
	}
	writes = true
	p.monitor.markFailed(pebble.ErrCorruption)
	if err := p.reopenStore(t.Context(), w.log); err != nil {
		t.Fatal(err)
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("the rows differ from a rebuilt projection")
	}
}
