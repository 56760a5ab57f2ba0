package projector

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
)

// The copy stays at its entry while the projection goes on, and a fold from it reaches the state of a replay.
func TestOpenCopyContinuesProjectionInUse(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	l := walkRandomly(0, 120)
	p := projectWithCheckpoints(t, l[:60], 30)
	if err := p.Sync(); err != nil {
		t.Fatal(err)
	}
	c, lookup, scratch, err := OpenCopy(t.Context(), p.dir, l, newTempDirectory)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.ApplyMany(t.Context(), l[60:]), p.Sync(), p.db.Compact(t.Context(), nil, []byte{0xff}, false)); err != nil {
		t.Fatal(err)
	}
	index := replay.MemoryIndex{}
	for i := range l[:60] {
		index.Add(&l[i])
	}
	want, _ := replay.Lookup(index.Lookup).RevisionEntries(p.State().Head(), 60)
	if got, covered := lookup.RevisionEntries(p.State().Head(), 60); !slices.Equal(got, want) || covered != 60 {
		t.Errorf("revisions = %v up to entry %d, want %v up to entry 60", got, covered, want)
	}
	scratch.LimitRecords(8)
	fold := replay.NewFrom(c, replay.Point{})
	fold.Relieve = scratch.Relieve
	if end := finishFold(t, fold, l[60:])[0].State; end.Digest() != p.State().Digest() || end.Unread() != nil {
		t.Errorf("digest = %s, %v; want %s", end.Digest(), end.Unread(), p.State().Digest())
	}
	err = scratch.Close()
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "effectd-*")); err != nil || len(left) > 0 {
		t.Errorf("temporary files = %v, %v; want none", left, err)
	}
}

func TestOpenCopyRejectsUnusableProjection(t *testing.T) {
	t.Parallel()
	l := walkRandomly(0, 60)
	p := projectWithCheckpoints(t, l)
	open := func(dir string, log entrySlice) error {
		if err := p.Sync(); err != nil {
			t.Fatal(err)
		}
		_, _, scratch, err := OpenCopy(t.Context(), dir, log, newTempDirectory)
		if err == nil {
			scratch.Close()
		}
		return err
	}
	if err := open(filepath.Join(p.dir, "missing"), l); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("error for a missing projection = %v, want %v", err, fs.ErrNotExist)
	}
	for name, log := range map[string]entrySlice{"a log that was rolled back": l[:len(l)-1], "another history": walkRandomly(2, 70)} {
		if open(p.dir, log) == nil {
			t.Errorf("%s is accepted, want an error", name)
		}
	}
	p.State().EachEffect(func(e *aggregate.Effect) bool {
		p.db.Delete(recordKey(aggregate.Key{Kind: aggregate.KindEffect, ID: string(e.ID)}), pebble.NoSync)
		return false
	})
	if open(p.dir, l) == nil {
		t.Error("a projection without one of its effects is accepted, want an error")
	}
}
