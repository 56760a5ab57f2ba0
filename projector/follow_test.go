package projector

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

func TestCatchUpReportsProgress(t *testing.T) {
	w := newSimulatedLedger(t)
	w.createSettledEffect()
	p := newTestProjection(t)
	var last, total uint64
	if err := p.CatchUp(context.Background(), w.log, func(d, n uint64) { last, total = d, n }); err != nil {
		t.Fatal(err)
	}
	if want := uint64(len(w.entries)); last != want || total != want || p.State().Seq() != want {
		t.Errorf("%d of %d, at %d", last, total, p.State().Seq())
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, last) {
		t.Error("the rows differ from a rebuilt projection")
	}
}

// startRun calls Run in a goroutine. The returned function cancels Run and returns its error.
func startRun(p *Projection, l log) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, l) }()
	return func() error {
		cancel()
		return <-ended
	}
}

// Run applies new entries, stops when its context is canceled, and can be resumed.
func TestRunAppliesNewEntries(t *testing.T) {
	w := newSimulatedLedger(t)
	p := newTestProjection(t)
	for range 2 {
		stop := startRun(p, w.log)
		w.createSettledEffect()
		at := events.Position{Seq: uint64(len(w.entries))}
		if err := p.AwaitPosition(context.Background(), at); err != nil {
			t.Fatal(err)
		}
		if err := stop(); err != nil {
			t.Fatal(err)
		}
	}
	if p.State().Digest() != w.state.Digest() {
		t.Error("not the fold")
	}
}

// If an entry in the log is damaged, the projection stops at that entry but continues to serve
// reads (invariant P5).
func TestLogDamageStopsProjection(t *testing.T) {
	for name, damage := range map[string]func(*simulatedLedger){
		"missing":   func(w *simulatedLedger) { w.log.Damage(7, nil) },
		"corrupt":   func(w *simulatedLedger) { w.log.Damage(7, append([]byte(" "), w.entries[6].Body...)) },
		"unchained": func(w *simulatedLedger) { w.log.Damage(7, withBrokenChain(w.entries[6]).Body) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newSimulatedLedger(t)
			id := w.createSettledEffect()
			w.createSettledEffect()
			damage(w)
			p := newTestProjection(t)
			var d *eventlog.Distrust
			if err := p.CatchUp(context.Background(), w.log, nil); !errors.As(err, &d) || d.Seq != 7 {
				t.Fatal(err)
			}
			if err := p.Run(context.Background(), w.log); !errors.As(err, &d) || d.Seq != 7 {
				t.Fatal(err)
			}
			v, err := p.Await(context.Background(), newPreparedEffectView(id, 6), isTerminalEffect)
			if err != nil || v.Position.Seq != 6 || p.State().Seq() != 6 {
				t.Error(v, err)
			}
		})
	}
}

// CatchUp rejects a log that ends before the projection's last applied entry, or that contains a
// different entry at that position (invariant P5).
func TestCatchUpRejectsShorterLog(t *testing.T) {
	w := newSimulatedLedger(t)
	w.createSettledEffect()
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	last := uint64(len(w.entries))
	twin := w.entries[last-1].Entry
	twin.Writer = "01OTHER"
	for _, damage := range []func(){
		func() { w.log.Damage(last, events.Seal(twin).Body) },
		func() { w.log.Damage(last, withBrokenChain(w.entries[last-1]).Body) },
		func() { w.log.Truncate(last - 1) },
		func() { w.log.Truncate(0) },
	} {
		damage()
		if err := p.CatchUp(context.Background(), w.log, nil); !errors.Is(err, eventlog.ErrUntrusted) {
			t.Error(err)
		}
	}
	if p.State().Seq() != last {
		t.Error("the position moved backward")
	}
}

// After the store fails, callers can still read the state, list effects and wait for changes, but
// reads that need stored rows are refused (invariant P6).
func TestStateReadsSurviveStoreFailure(t *testing.T) {
	w := newSimulatedLedger(t)
	files := vfs.NewMem()
	p := mustOpen(t, "p", files)
	mustApply(t, p, w.entries...)
	p.reopenDelay = time.Hour
	stop := startRun(p, w.log)
	q := newTestQueries(p, w)
	p.monitor.markFailed(errors.New("injected failure"))
	id := w.createSettledEffect()
	v, err := p.Await(context.Background(), newPreparedEffectView(id, len(w.entries)), isTerminalEffect)
	if err != nil || v.State != wire.StateSettled {
		t.Fatal(v, err)
	}
	if p.State().Digest() != w.state.Digest() || p.Fault() == nil {
		t.Error("the state is not the fold")
	}
	if list := mustCall[*wire.List[*wire.Effect]](t, q, producer, wire.EffectList, `{}`); len(list.Items) != 1 || list.Items[0].EffectID != id {
		t.Errorf("%+v", list)
	}
	if refusal := mustRefuse(t, q, producer, wire.EffectHistory, `{"effect_id":"`+string(id)+`"}`); refusal.Code != wire.LedgerUnavailable {
		t.Error(refusal)
	}
	if _, err := p.Digest(); err == nil {
		t.Error("Digest succeeded on a failed store")
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	_ = p.Close()
	p = mustOpen(t, "p", files)
	defer mustClose(t, p)
	if err := p.CatchUp(context.Background(), w.log, nil); err != nil || mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("it does not resume", err)
	}
}

// After a write fails because the disk is full, the store is reopened without restarting the
// process, and catches up once space is available. If the store is damaged, it is rebuilt instead
// (invariant P6).
func TestFailedStoreIsReopened(t *testing.T) {
	for _, c := range []struct {
		what  string
		fails func(p *Projection, full *atomic.Bool) error
	}{
		{"the disk is full", func(p *Projection, full *atomic.Bool) error { full.Store(true); return p.Sync() }},
		{"a block is damaged", func(p *Projection, _ *atomic.Bool) error {
			p.monitor.onCorruption(pebble.DataCorruptionInfo{Details: errors.New("block")})
			return p.Fault()
		}},
	} {
		t.Run(c.what, func(t *testing.T) {
			w := newSimulatedLedger(t)
			disk, full := vfs.NewMem(), new(atomic.Bool)
			files := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if full.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpRemove {
					return syscall.ENOSPC
				}
				return nil
			}))
			p := mustOpen(t, "p", files)
			p.reopenDelay = time.Millisecond
			mustApply(t, p, w.entries...)
			if err := c.fails(p, full); err == nil || p.Fault() == nil {
				t.Fatal("nothing failed", err)
			}
			stop := startRun(p, w.log)
			id := w.createSettledEffect()
			if v, err := p.Await(context.Background(), newPreparedEffectView(id, len(w.entries)), isTerminalEffect); err != nil || v.State != wire.StateSettled {
				t.Fatalf("Await = %+v, %v; want a settled effect", v, err)
			}
			full.Store(false)
			for p.Fault() != nil {
				time.Sleep(time.Millisecond)
			}
			if at, err := p.Positions(id, events.Position{}); err != nil || len(at) == 0 {
				t.Error("the effect's rows are missing", err)
			}
			if err := stop(); err != nil {
				t.Error(err)
			}
			mustClose(t, p)
			p = mustOpen(t, "p", disk)
			defer mustClose(t, p)
			if p.State().Seq() != uint64(len(w.entries)) || mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
				t.Error("it was not stored")
			}
		})
	}
}
