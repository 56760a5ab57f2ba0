package projector

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A record that changed many times is written once, and nothing is written until rows are read.
func TestChangedRecordIsStoredOnce(t *testing.T) {
	w := newSimulatedLedger(t).growLog(60, 3*tiertest.Seed(t))
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	if p.stored.Seq() != 0 {
		t.Fatalf("stored up to entry %d", p.stored.Seq())
	}
	if mustDigest(t, p); p.stored.Seq() != uint64(len(w.entries)) {
		t.Fatalf("read at entry %d", p.stored.Seq())
	}
	written := map[string]int{}
	positions := 0
	for r := p.batch.Reader(); ; {
		_, key, value, ok, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			break
		}
		written[string(key)]++
		if written[string(key)] > 1 {
			t.Errorf("key %q is written %d times", key, written[string(key)])
		}
		if key[0] == tablePosition {
			_, rest, _ := cutName(key[1:])
			all, err := decodePositions(rest, value)
			positions += len(all)
			if err != nil {
				t.Error(err)
			}
		}
	}
	want := 0
	for _, e := range w.entries {
		for i := range e.Events {
			want += len(e.Events[i].Effects())
		}
	}
	if positions != want || want == 0 {
		t.Errorf("the batch has %d of %d positions", positions, want)
	}
}

// A waiter is woken as soon as the entry is folded, without any rows being read or written
// (invariant P8).
func TestAwaitDoesNotNeedStore(t *testing.T) {
	w := newSimulatedLedger(t)
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	before := len(w.entries)
	id := w.createSettledEffect()
	p.storing.Lock()
	defer p.storing.Unlock()
	got := startAwait(context.Background(), p, newPreparedEffectView(id, before+1), isTerminalEffect)
	for waits := false; !waits; runtime.Gosched() {
		p.waiters.mu.Lock()
		waits = len(p.waiters.effects) > 0
		p.waiters.mu.Unlock()
	}
	for _, e := range w.entries[before:] {
		mustApply(t, p, e)
	}
	if v := <-got; v.State != wire.StateSettled {
		t.Errorf("%+v", v)
	}
}

// A snapshot's state and rows always reflect the same log position, even while new entries are
// being applied (invariant P4).
func TestSnapshotStateMatchesRows(t *testing.T) {
	w := newSimulatedLedger(t)
	opened := len(w.entries)
	w.growLog(300, 4*tiertest.Seed(t))
	p := newTestProjection(t)
	mustApply(t, p, w.entries[:opened]...)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, e := range w.entries[opened:] {
			if err := p.Apply(context.Background(), e); err != nil {
				t.Error(err)
			}
		}
	}()
	read := func(compare func(snapshot) error) {
		for last := uint64(0); last < uint64(len(w.entries)) && !t.Failed(); {
			shown := p.State().Seq()
			if err := p.withSnapshot(func(s snapshot) error {
				if at := s.state.Seq(); at < last || at < shown {
					t.Errorf("entry %d is read after entry %d, when %d was shown", at, last, shown)
				}
				last = s.state.Seq()
				return compare(s)
			}); err != nil {
				t.Error(err)
			}
		}
	}
	var reading sync.WaitGroup
	reading.Go(func() { read(snapshot.checkAllRecords) })
	read(func(s snapshot) error { return s.checkRecord(recordName{Kind: aggregate.KindHead}) })
	reading.Wait()
	<-done
}

// checkRecord verifies that the record with key k is the same in the snapshot's state and in its
// stored rows.
func (s snapshot) checkRecord(k recordName) error {
	want, _ := s.state.Record(k)
	got, err := newDictionaries().get(s.rows, recordKey(k))
	if err == nil && string(got) != string(want) {
		err = fmt.Errorf("record %c%s differs in the rows", k.Kind, k.ID)
	}
	return err
}

// checkAllRecords compares every record with its row, and checks the indexes.
func (s snapshot) checkAllRecords() error {
	var errs []error
	records := 0
	s.state.EachRecord(func(k recordName, _ []byte) {
		records++
		errs = append(errs, s.checkRecord(k))
	})
	for _, kind := range aggregate.Kinds() {
		errs = append(errs, scan(s.rows, []byte{byte(kind)}, func(_, _ []byte) error { records--; return nil }))
	}
	if records != 0 {
		errs = append(errs, fmt.Errorf("the rows lack %d records", records))
	}
	return errors.Join(append(errs, checkConsistency(s.rows, s.state))...)
}

// A crash loses the whole backlog, never just part of it (invariant P1).
func TestCrashLosesWholeBacklog(t *testing.T) {
	w := newSimulatedLedger(t).growLog(30, 5*tiertest.Seed(t))
	for n := 0; n < len(w.entries); n += 7 {
		for _, unsynced := range []int{0, 100} {
			disk := newCrashableFS()
			p := mustOpen(t, "p", disk)
			mustApply(t, p, w.entries[:n]...)
			if err := p.Sync(); err != nil {
				t.Fatal(err)
			}
			mustApply(t, p, w.entries[n:]...)
			if at := checkRecovery(t, w, simulateCrash(disk, unsynced, 1)); at != uint64(n) {
				t.Errorf("stored at entry %d, after the crash at %d", n, at)
			}
			// A crash also loses entries that have been written to the store but not yet flushed to
			// disk.
			mustDigest(t, p)
			if at := checkRecovery(t, w, simulateCrash(disk, unsynced, 1)); at != uint64(n) {
				t.Errorf("durable at entry %d, after the crash at %d", n, at)
			}
			mustClose(t, p)
		}
	}
}

// The backlog stays bounded even if no background loop is storing it, and even after the store has
// failed (invariant P9).
func TestBacklogIsBounded(t *testing.T) {
	w := newSimulatedLedger(t)
	w.appendAdmissionEntries(190, 33)
	p := mustOpen(t, "p", vfs.NewMem())
	defer func() { _ = p.Close() }()
	peak := 0
	bounded := func() {
		t.Helper()
		for _, e := range w.entries[p.State().Seq():][:90] {
			mustApply(t, p, e)
			peak = max(peak, p.backlog.events)
			if p.backlog.isFull() || len(p.backlog.entries) == 0 && len(p.backlog.touched) > 0 {
				t.Fatalf("%d events are not stored", p.backlog.events)
			}
		}
	}
	bounded()
	if p.stored.Seq() == 0 || !(peak >= storeThresholdEvents) {
		t.Errorf("stored at entry %d, with a backlog of %d events at most", p.stored.Seq(), peak)
	}
	p.monitor.markFailed(errors.New("injected failure"))
	bounded()
	if p.State().Seq() < 180 {
		t.Errorf("stopped at entry %d", p.State().Seq())
	}
}

// Run stores a large backlog in the background, even if the backlog is not full and no read
// requires it.
func TestRunStoresLargeBacklog(t *testing.T) {
	w := newSimulatedLedger(t)
	w.appendAdmissionEntries(60, 33)
	p := newTestProjection(t)
	stop := startRun(p, w.log)
	for stored := false; !stored; runtime.Gosched() {
		p.storing.Lock()
		stored = p.stored.Seq() > 0
		p.storing.Unlock()
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}
