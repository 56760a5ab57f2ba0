package projector

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// openEvictingProjection opens a projection that keeps almost no terminal records in memory.
func openEvictingProjection(t *testing.T, files vfs.FS) *Projection {
	t.Helper()
	p, err := Open("p", Options{FS: files, Resident: 1})
	if err != nil {
		t.Fatal(err)
	}
	p.reopenDelay = time.Millisecond
	return p
}

// newLedgerWithVariedEffects draws random logs until one has a match for each filter of [TestEvictionPreservesState].
func newLedgerWithVariedEffects(t *testing.T) *simulatedLedger {
	seed := 6 * tiertest.Seed(t)
	for n := range uint64(100) {
		w := newSimulatedLedger(t).growLog(400, seed+n)
		var hasSuccess, hasRefusal, hasChargeInRun bool
		w.state.EachEffect(func(e *aggregate.Effect) bool {
			if e.Actor() != producer.Actor() {
				return true
			}
			if e.Settled != nil && e.Settled.Outcome == events.OutcomeSucceeded {
				hasSuccess = true
			}
			if e.Refused != nil {
				hasRefusal = true
			}
			if e.Prepared.Binding.Operation == "charge" && e.Prepared.Context.RunID == "r1" {
				hasChargeInRun = true
			}
			return true
		})
		if hasSuccess && hasRefusal && hasChargeInRun {
			return w
		}
	}
	t.Fatal("no random log matches every filter, want one")
	return nil
}

// Evicting records does not change the rows, the state or any reply (invariant P2). The test checks
// this while entries are being applied, after a restart and after the store is repaired.
func TestEvictionPreservesState(t *testing.T) {
	w := newLedgerWithVariedEffects(t)
	files := vfs.NewMem()
	p := openEvictingProjection(t, files)
	defer func() { _ = p.Close() }()
	for n, e := range w.entries {
		mustApply(t, p, e)
		if n%5 == 0 {
			if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
				t.Fatal(err)
			}
		}
		if n%101 == 100 {
			mustClose(t, p)
			p = openEvictingProjection(t, files)
			if !p.State().Evicted() {
				t.Fatal("everything is in memory")
			}
		}
	}
	if got, want := p.State().Digest(), w.state.Digest(); got != want {
		t.Error("the state is not the fold")
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("the rows differ from a rebuilt projection")
	}
	whole := newTestProjection(t)
	mustApply(t, whole, w.entries...)
	a, b := newTestQueries(p, w), newTestQueries(whole, w)
	same := func(who aggregate.Caller, verb wire.Verb, request string) {
		t.Helper()
		evicted, all := string(events.CanonicalOf(mustCall[any](t, a, who, verb, request))), string(events.CanonicalOf(mustCall[any](t, b, who, verb, request)))
		if evicted != all || !strings.Contains(all, `"main"`) && !strings.Contains(all, "main/") {
			t.Errorf("%s %s: %s\nwant %s", verb, request, evicted, all)
		}
	}
	same(operator, wire.TaskList, `{"limit":500}`)
	for _, who := range []aggregate.Caller{operator, producer, auditor} {
		for _, request := range []string{`{"limit":500}`, `{"state":"settled"}`, `{"state":"refused"}`, `{"run_id":"r1"}`, `{"outcome":"succeeded"}`, `{"principal":"producer"}`, `{"resource":"account/a1","operation":"charge"}`} {
			same(who, wire.EffectList, request)
		}
	}
}

// While the store is down, evicted records are reported as unavailable rather than missing
// (invariant P6). Once the store has been repaired, all records are readable again, including those
// created in the meantime.
func TestEvictedRecordsAreUnavailableWithoutStore(t *testing.T) {
	w := newSimulatedLedger(t).growLog(100, 7)
	id, other := w.createSettledEffect(), w.createSettledEffect()
	p := openEvictingProjection(t, vfs.NewMem())
	mustApply(t, p, w.entries...)
	if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
		t.Fatal(err)
	}
	w.createSettledEffect()
	mustApply(t, p, w.entries[len(w.entries)-3:]...)
	q := newTestQueries(p, w)
	get := `{"effect_id":"` + string(id) + `"}`
	// Read another effect, because the state caches a record that it has read.
	if v := mustCall[*wire.Effect](t, q, producer, wire.EffectGet, `{"effect_id":"`+string(other)+`"}`); v.State != wire.StateSettled {
		t.Fatal(v.State)
	}
	p.monitor.markFailed(errors.New("the disk is gone"))
	p.abandonStore()
	if refusal := mustRefuse(t, q, producer, wire.EffectGet, get); refusal.Code != wire.LedgerUnavailable {
		t.Error(refusal)
	}
	next := w.createSettledEffect()
	stop := startRun(p, w.log)
	if v, err := p.Await(context.Background(), newPreparedEffectView(next, len(w.entries)), isTerminalEffect); err != nil || v.State != wire.StateSettled {
		t.Fatal(v, err)
	}
	for look, end := time.Tick(time.Millisecond), time.After(time.Minute); p.Fault() != nil || p.State().Reading().Effect(id) == nil; {
		select {
		case <-look:
		case <-end:
			t.Fatal("the store was not reopened:", p.Fault())
		}
	}
	if v := mustCall[*wire.Effect](t, q, producer, wire.EffectGet, get); v.State != wire.StateSettled {
		t.Error(v.State)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	mustClose(t, p)
}

// If the previous version of a record cannot be read, the store is marked as failed rather than
// left with stale index rows (invariant P6).
func TestUnreadableOldRecordFailsStore(t *testing.T) {
	w := newSimulatedLedger(t)
	p := openEvictingProjection(t, vfs.NewMem())
	for range 3 {
		for range 50 { // so many that some displace others from the state's cache
			w.createSettledEffect()
		}
		mustApply(t, p, w.entries[p.State().Seq():]...)
		if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
			t.Fatal(err)
		}
	}
	if !p.stored.Evicted() {
		t.Fatal("everything is in memory")
	}
	w.at = w.at.Add(1000 * time.Hour)
	if d := w.mustExecute(aggregate.Collect{Limit: 150}); len(d[0].Events) == 0 {
		t.Fatal("nothing was collected")
	}
	mustApply(t, p, w.entries[p.State().Seq():]...)
	if err := p.views.close(); err != nil {
		t.Fatal(err)
	}
	if err := p.read(p.store); !errors.Is(err, ErrUnread) || p.Fault() == nil {
		t.Fatal("rows were stored although the old records were unreadable", err)
	}
	if err := p.reopenStore(t.Context(), w.log); err != nil {
		t.Fatal(err)
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("the rows differ from a rebuilt projection")
	}
	mustClose(t, p)
}

// A view of the store is released once nothing refers to it.
func TestUnreachableViewsAreReleased(t *testing.T) {
	w := newSimulatedLedger(t)
	p := newTestProjection(t)
	for range 20 {
		w.createSettledEffect()
		mustApply(t, p, w.entries[p.State().Seq():]...)
		if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
			t.Fatal(err)
		}
	}
	for deadline := time.Now().Add(10 * time.Second); len(p.views.open) > 3; {
		if time.Now().After(deadline) {
			t.Fatalf("%d views are open", len(p.views.open))
		}
		runtime.GC()
		if err := p.read(func(db *pebble.DB) error { return p.forcePublishView(db) }); err != nil {
			t.Fatal(err)
		}
	}
}

var _ aggregate.Snapshot = (*view)(nil)

// A node that has replayed a long log keeps none of its finished effects in memory once they are
// stored, even if too few were added since the last eviction to cause another.
func TestCatchUpLeavesNoFinishedEffectsInMemory(t *testing.T) {
	w := newSimulatedLedger(t)
	first := w.createSettledEffect()
	p := openEvictingProjection(t, vfs.NewMem())
	defer mustClose(t, p)
	storeAll := func() {
		if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
			t.Fatal(err)
		}
	}
	mustApply(t, p, w.entries...)
	storeAll()
	applied := len(w.entries)
	last := w.createSettledEffect()
	mustApply(t, p, w.entries[applied:]...)
	storeAll()
	if s := p.State(); s.InMemory(first) || !s.InMemory(last) {
		t.Fatal("want only the first effect to be evicted before the catch-up ends")
	}
	if err := p.CatchUp(t.Context(), w.log, nil); err != nil {
		t.Fatal(err)
	}
	if s := p.State(); s.InMemory(last) || p.stored.InMemory(last) || s.Digest() != w.state.Digest() {
		t.Error("want the last effect to be evicted, and the state to be unchanged")
	}
}

// forcePublishView publishes a view of the store, regardless of how much has been stored since the
// last view.
func (p *Projection) forcePublishView(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	p.publishView(db)
	return nil
}

// Effect records are stored in different files from the rows that are keyed by digest, so
// compacting those rows does not rewrite the records.
func TestRecordsAreStoredInSeparateFiles(t *testing.T) {
	p := newTestProjection(t)
	mustApply(t, p, newSimulatedLedger(t).growLog(50, 2).entries...)
	var levels [][]pebble.SSTableInfo
	err := p.read(func(db *pebble.DB) (err error) {
		if err = errors.Join(p.store(db), db.Flush()); err == nil {
			levels, err = db.SSTables()
		}
		return err
	})
	const effects = byte(aggregate.KindEffect)
	found := 0
	for _, file := range slices.Concat(levels...) {
		if from, to := file.Smallest.UserKey[0], file.Largest.UserKey[0]; from <= effects && effects <= to {
			found++
			if from != to {
				t.Errorf("a file has the tables %c to %c", from, to)
			}
		}
	}
	if err != nil || found == 0 {
		t.Errorf("%d files, %v", found, err)
	}
}

func TestDrainedBacklogIsEvictedWithoutNewRecords(t *testing.T) {
	w, p := newSimulatedLedger(t), openEvictingProjection(t, vfs.NewMem())
	defer mustClose(t, p)
	follow := func() {
		mustApply(t, p, w.entries[p.State().Seq():]...)
		if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
			t.Fatal(err)
		}
	}
	var backlog []events.EffectID
	for range 20 {
		backlog = append(backlog, w.createAdmittedEffect())
	}
	follow()
	for _, id := range backlog {
		w.mustExecute(w.newClaimCommand(id))
		w.mustExecute(w.newReportCommand(id, events.OutcomeSucceeded))
		follow()
	}
	if held := slices.DeleteFunc(backlog, func(id events.EffectID) bool { return !p.State().InMemory(id) }); len(held) > 3 {
		t.Errorf("%d of 20 finished effects are in memory, want at most 3", len(held))
	}
}
