package projector

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// forEachEntry calls `use` for every entry in the simulated ledger's log.
func (w *simulatedLedger) forEachEntry(use func(*events.Stored) (bool, error)) error {
	for i := range w.entries {
		if more, err := use(&w.entries[i]); err != nil || !more {
			return err
		}
	}
	return nil
}

// withCostRemoved returns a copy of e in which the first `settled` event does not have a cost.
// Tests use it to simulate a bug in the code that applies events.
func withCostRemoved(t *testing.T, e events.Stored) events.Stored {
	t.Helper()
	e.Events = slices.Clone(e.Events)
	for i := range e.Events {
		if d, ok := e.Events[i].Data.(events.Settled); ok {
			d.Cost = events.Amounts{}
			e.Events[i].Data = d
			return e
		}
	}
	t.Fatal("nothing settled in the entry")
	return e
}

func mustReadStored(t *testing.T, dir string) *Stored {
	t.Helper()
	s, err := ReadStored(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// The first entry at which a projection diverges can be found either by replaying the log or by
// comparing the projection with another one. The rows that differ are reported as well (invariant
// P10).
func TestDivergenceIsFound(t *testing.T) {
	w := newSimulatedLedger(t)
	for range 5 {
		w.createSettledEffect()
	}
	wrong := w.entries[len(w.entries)-1].Seq - 6 // the entry that reports an effect's result
	for range 3 {
		w.createSettledEffect()
	}
	good, bad := t.TempDir(), t.TempDir()
	p, q := mustOpen(t, good, nil), mustOpen(t, bad, nil)
	defer mustClose(t, p)
	mustApply(t, p, w.entries...)
	if err := p.Sync(); err != nil { // leave p open, as it would be in a running node
		t.Fatal(err)
	}
	for _, e := range w.entries {
		if e.Seq == wrong {
			e = withCostRemoved(t, e)
		}
		mustApply(t, q, e)
	}
	mustClose(t, q)
	a, b := mustReadStored(t, good), mustReadStored(t, bad)
	for name, c := range map[string]struct {
		find func() (uint64, error)
		want uint64
	}{
		"replayed, good": {func() (uint64, error) { return a.Replayed(w.forEachEntry) }, 0},
		"replayed, bad":  {func() (uint64, error) { return b.Replayed(w.forEachEntry) }, wrong},
		"beside":         {func() (uint64, error) { return a.Beside(b) }, wrong},
		"beside itself":  {func() (uint64, error) { return a.Beside(a) }, 0},
	} {
		if got, err := c.find(); err != nil || got != c.want {
			t.Errorf("%s: diverged at %d, want %d (%v)", name, got, c.want, err)
		}
	}
	tables := map[string]int{}
	if err := b.Compare(t.Context(), w.forEachEntry, func(d RowDifference) { tables[d.Table]++ }); err != nil {
		t.Fatal(err)
	}
	if tables["effect"] != 1 || tables["task"] != 1 || uint64(tables["traces"]) != b.Seq()-wrong+1 ||
		tables["spending by effect"] != 1 || len(tables) != 7 {
		t.Errorf("rows that differ: %v", tables)
	}
	if err := a.Compare(t.Context(), w.forEachEntry, func(d RowDifference) { t.Errorf("%+v", d) }); err != nil {
		t.Fatal(err)
	}
	if err := Reset(bad, Options{}); err != nil {
		t.Fatal(err)
	}
	q = mustOpen(t, bad, nil)
	if err := q.CatchUp(context.Background(), w.log, nil); err != nil {
		t.Fatal(err)
	}
	if mustDigest(t, q) != mustDigest(t, p) {
		t.Error("the rows differ after a rebuild")
	}
	mustClose(t, q)
	if _, err := ReadStored(filepath.Join(bad, "none")); err == nil {
		t.Error("ReadStored succeeded for a missing directory")
	}
}

func TestCorruptCopyAsksForARebuildInOneLine(t *testing.T) {
	w, dir := newSimulatedLedger(t), t.TempDir()
	w.createSettledEffect()
	p := mustOpen(t, dir, nil)
	mustApply(t, p, w.entries...)
	mustClose(t, p)
	tables, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
	for _, table := range tables {
		body, err := os.ReadFile(table)
		if err != nil {
			t.Fatal(err)
		}
		copy(body, "not a block")
		if err := os.WriteFile(table, body, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s, err := ReadStored(dir)
	if err == nil {
		defer s.Close() //nolint:errcheck // a copy
		err = s.Compare(t.Context(), w.forEachEntry, func(RowDifference) {})
	}
	if !errors.Is(err, ErrRebuild) || strings.Contains(err.Error(), "\n") {
		t.Errorf("error = %q, want ErrRebuild in one line", err)
	}
}
