package projector

import (
	"context"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"go.uber.org/goleak"
	"pgregory.net/rapid"
)

func mustOpen(tb fataler, dir string, files vfs.FS) *Projection {
	p, err := Open(dir, Options{FS: files})
	if err != nil {
		tb.Fatalf("open: %v", err)
	}
	return p
}

// fataler is the subset of methods shared by testing.T and rapid.T.
type fataler interface {
	Fatal(...any)
	Fatalf(string, ...any)
}

// newTestProjection opens an in-memory projection. Test cleanup closes the projection and checks
// for leaked goroutines.
func newTestProjection(tb testing.TB) *Projection {
	running := goleak.IgnoreCurrent()
	tb.Cleanup(func() { goleak.VerifyNone(tb, running) })
	p := mustOpen(tb, "p", vfs.NewMem())
	tb.Cleanup(func() { mustClose(tb, p) })
	return p
}

func mustClose(tb fataler, p *Projection) {
	if err := p.Close(); err != nil {
		tb.Fatal(err)
	}
}

func mustApply(tb fataler, p *Projection, entries ...events.Stored) {
	for _, e := range entries {
		if err := p.Apply(context.Background(), e); err != nil {
			tb.Fatal(err)
		}
	}
}

func mustDigest(tb fataler, p *Projection) events.Digest {
	d, err := p.Digest()
	if err != nil {
		tb.Fatal(err)
	}
	return d
}

// computeRebuiltDigest returns the digest of a new projection after applying the first n entries
// one by one.
func computeRebuiltDigest(tb fataler, w *simulatedLedger, n uint64) events.Digest {
	p := mustOpen(tb, "p", vfs.NewMem())
	defer mustClose(tb, p)
	mustApply(tb, p, w.entries[:n]...)
	return mustDigest(tb, p)
}

// The projection always equals the fold of the log, no matter how the entries are batched or when
// the projection is restarted (invariant P2).
func TestProjectionMatchesFold(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newSimulatedLedger(t)
		w.runRandomBatches(rt, 40-rapid.IntRange(0, 39).Draw(rt, "fewer"))
		files := vfs.NewMem()
		p := mustOpen(rt, "p", files)
		for rest := w.entries; len(rest) > 0; {
			n := rapid.IntRange(1, len(rest)).Draw(rt, "group")
			if err := p.ApplyMany(context.Background(), rest[:n]); err != nil {
				rt.Fatal(err)
			}
			rest = rest[n:]
			if rapid.Bool().Draw(rt, "flush") {
				if err := p.db.Flush(); err != nil {
					rt.Fatal(err)
				}
			}
			if rapid.Bool().Draw(rt, "restart") {
				mustClose(rt, p)
				p = mustOpen(rt, "p", files)
			}
			if got, want := p.State().Digest(), w.replayEntries(p.State().Seq()).Digest(); got != want {
				rt.Fatalf("at entry %d the state is not the fold", p.State().Seq())
			}
		}
		got := mustDigest(rt, p)
		mustClose(rt, p)
		if want := computeRebuiltDigest(rt, w, uint64(len(w.entries))); got != want {
			rt.Fatal("the rows differ from a rebuilt projection")
		}
	})
}

// The random generator produces every event type that the tests rely on.
func TestGeneratorCoversEventTypes(t *testing.T) {
	missing := map[events.Type]bool{}
	for _, want := range []events.Type{events.TypePrepared, events.TypePermitted, events.TypeRefused, events.TypeAdmitted, events.TypeDispatched,
		events.TypeSettled, events.TypeUnknown, events.TypeReconcileStarted, events.TypeReconcileEnded, events.TypeAcknowledged, events.TypeContradicted,
		events.TypeCollected, events.TypeTaskClosed, events.TypeRunCancelled, events.TypeRunFinished} {
		missing[want] = true
	}
	for range 10 { // repeat, because the rarest event types occur in only a quarter of the runs
		rapid.Check(t, func(rt *rapid.T) {
			w := newSimulatedLedger(t)
			w.runRandomBatches(rt, 60)
			for _, e := range w.entries {
				for _, ev := range e.Events {
					delete(missing, ev.Type)
				}
			}
			if errs := w.state.Check(); len(errs) > 0 {
				rt.Fatal(errs)
			}
		})
		if len(missing) == 0 {
			return
		}
	}
	t.Errorf("never seen: %v", missing)
}

// An entry that arrives out of order is not applied (invariant P5).
func TestApplyRejectsOutOfOrderEntries(t *testing.T) {
	w := newSimulatedLedger(t)
	w.createSettledEffect()
	p := newTestProjection(t)
	mustApply(t, p, w.entries[:2]...)
	before := mustDigest(t, p)
	for name, e := range map[string]events.Stored{"again": w.entries[1], "gap": w.entries[3], "other chain": withBrokenChain(w.entries[2])} {
		var d *eventlog.Distrust
		if err := p.Apply(context.Background(), e); !errors.As(err, &d) || d.Seq != e.Seq {
			t.Errorf("%s: %v", name, err)
		}
	}
	if p.State().Seq() != 2 || mustDigest(t, p) != before {
		t.Error("something was applied")
	}
	// In a batch, the entries before the invalid entry are still applied.
	if err := p.ApplyMany(context.Background(), []events.Stored{w.entries[2], withBrokenChain(w.entries[3])}); !errors.Is(err, eventlog.ErrUntrusted) {
		t.Error(err)
	}
	if p.State().Seq() != 3 || mustDigest(t, p) != computeRebuiltDigest(t, w, 3) {
		t.Errorf("entry %d", p.State().Seq())
	}
}

// withBrokenChain returns an entry with the same sequence number as e but an incorrect
// previous-entry hash.
func withBrokenChain(e events.Stored) events.Stored {
	entry := e.Entry
	entry.Prev = events.DigestBytes([]byte("other"))
	return events.Seal(entry)
}

// A directory can be opened by only one projection at a time.
func TestOpenRefusesDirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	p := mustOpen(t, dir, nil)
	defer mustClose(t, p)
	if _, err := Open(dir, Options{}); !errors.Is(err, ErrInUse) {
		t.Error(err)
	}
	if err := Reset(dir, Options{}); !errors.Is(err, ErrInUse) {
		t.Error(err)
	}
	if p.State().Seq() != 0 {
		t.Error("not empty")
	}
}

func TestOperationsFailAfterClose(t *testing.T) {
	w := newSimulatedLedger(t)
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	waited := make(chan error)
	go func() {
		waited <- p.AwaitPosition(context.Background(), events.Position{Seq: 1000})
	}()
	mustClose(t, p)
	if err := <-waited; !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	if err := p.Apply(context.Background(), withBrokenChain(w.entries[0])); err == nil {
		t.Error("applied")
	}
	w.createAdmittedEffect()
	if err := p.Apply(context.Background(), w.entries[len(w.entries)-1]); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	if _, err := p.Digest(); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	mustClose(t, p)
}
