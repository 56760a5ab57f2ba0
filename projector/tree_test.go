package projector_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/tree"
)

// pagedLog is a fake log that returns only a few entries per read.
type pagedLog []events.Stored

func (l pagedLog) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	if from > uint64(len(l))+1 {
		return nil, &eventlog.Distrust{Reason: "missing", Seq: from - 1}
	}
	return l[from-1 : min(int(from)+6, len(l))], nil
}

// Recent treats every third entry as cached.
func (l pagedLog) Recent(sum events.Digest) (events.Stored, bool) {
	for _, e := range l {
		if e.SHA256 == sum {
			return e, e.Seq%3 == 0
		}
	}
	return events.Stored{}, false
}

// buildLog returns a log with the given number of effects.
func buildLog(effects int, run events.RunID) pagedLog {
	w := rehearsal.New()
	for i := range effects {
		w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, run, events.CausalID(fmt.Sprint(i))))
	}
	return w.Entries
}

func openTestTree(t *testing.T, dir string) *tree.Tree {
	t.Helper()
	tr, err := tree.Open(dir, projector.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.Close() })
	return tr
}

// followAndVerify extends the tree to the end of the given log, and then verifies the tree's head
// and all of its proofs against that log.
func followAndVerify(t *testing.T, tr *tree.Tree, log pagedLog) {
	t.Helper()
	last := log[len(log)-1]
	if err := tr.Follow(t.Context(), log, last.Seq, last.SHA256); err != nil {
		t.Fatal(err)
	}
	var f checkpoint.Frontier
	var roots []tlog.Hash
	for i := range log {
		for range log[i].Events {
			roots = append(roots, tlog.Hash{})
		}
	}
	n := 0
	for i := range log {
		for _, body := range checkpoint.Bodies(&log[i]) {
			f.Add(body)
			roots[n] = f.Root()
			n++
		}
	}
	head, some, err := tr.Head("L")
	want := checkpoint.Head{LedgerID: "L", Size: f.Size(), Root: f.Root(), Position: events.Position{Seq: last.Seq, Index: len(last.Events) - 1}, Entry: last.SHA256, Time: last.Time}
	if err != nil || !some || head != want {
		t.Fatalf("head %+v, want %+v, %v", head, want, err)
	}
	for i := range log {
		for j, body := range checkpoint.Bodies(&log[i]) {
			leaf, err := tr.Leaf(events.Position{Seq: log[i].Seq, Index: j})
			if err != nil {
				t.Fatal(err)
			}
			proof, err := tr.Inclusion(head.Size, leaf)
			if err == nil {
				err = head.Contains(leaf, body, proof)
			}
			if err != nil {
				t.Fatal(err)
			}
			earlier := checkpoint.Head{LedgerID: "L", Size: leaf + 1, Root: roots[leaf]}
			consistent, err := tr.Consistency(head.Size, leaf+1)
			if err == nil {
				err = head.Continues(earlier, consistent)
			}
			if root, _ := tr.Root(leaf + 1); err != nil || root != roots[leaf] {
				t.Fatalf("size %d: %v", leaf+1, err)
			}
		}
	}
}

// The tree matches the log after any interruption, regardless of what its directory contained
// before (invariants G1 and G2 of package tree).
func TestTreeMatchesLogAfterInterruption(t *testing.T) {
	log, other := buildLog(150, "a"), buildLog(60, "b")
	dir := filepath.Join(t.TempDir(), "tree")
	tr := openTestTree(t, dir)
	if _, some, err := tr.Head("L"); some || err != nil {
		t.Fatalf("an empty tree has a head: %v", err)
	}
	followAndVerify(t, tr, log[:40])
	older := filepath.Join(t.TempDir(), "older")
	reopen := func() {
		t.Helper()
		if err := tr.Close(); err != nil {
			t.Fatal(err)
		}
		tr = openTestTree(t, dir)
	}
	if err := tr.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(older, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	tr = openTestTree(t, dir)
	if tr.Tip() != 40 {
		t.Errorf("resumed at entry %d", tr.Tip())
	}
	followAndVerify(t, tr, log)
	reopen()
	followAndVerify(t, tr, log)
	t.Run("different log", func(t *testing.T) { followAndVerify(t, tr, other) })
	t.Run("different log of the same size", func(t *testing.T) { followAndVerify(t, tr, log[:len(other)]) })
	t.Run("shorter log", func(t *testing.T) { followAndVerify(t, tr, log[:20]) })
	t.Run("older", func(t *testing.T) {
		tr.Close()
		if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(older))); err != nil {
			t.Fatal(err)
		}
		tr = openTestTree(t, dir)
		followAndVerify(t, tr, log)
	})
	t.Run("damaged", func(t *testing.T) {
		files, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
		if tr.Close(); len(files) == 0 {
			t.Fatal("nothing is stored")
		}
		for _, file := range files {
			if err := os.WriteFile(file, []byte("damaged"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		tr = openTestTree(t, dir)
		followAndVerify(t, tr, log)
	})
	t.Run("missing", func(t *testing.T) {
		tr.Close()
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		tr = openTestTree(t, dir)
		followAndVerify(t, tr, log)
	})
	ahead := tr.Follow(t.Context(), log, log[len(log)-1].Seq+1, events.ZeroDigest)
	if !errors.Is(ahead, eventlog.ErrUnavailable) || tr.Tip() != log[len(log)-1].Seq {
		t.Errorf("a log that is behind: %v, at %d", ahead, tr.Tip())
	}
	for name, err := range map[string]error{
		"root":        errorOnly(tr.Root(1 << 40)),
		"inclusion":   errorOnly(tr.Inclusion(2, 2)),
		"consistency": errorOnly(tr.Consistency(2, 3)),
		"leaf":        errorOnly(tr.Leaf(events.Position{Seq: 1 << 40})),
	} {
		if !errors.Is(err, tree.ErrAbsent) {
			t.Errorf("%s beyond the end: %v", name, err)
		}
	}
}

func errorOnly[T any](_ T, err error) error { return err }
