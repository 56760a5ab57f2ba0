package anchor

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// gatedFS is a file system whose data syncs block until the test sends a token.
type gatedFS struct {
	vfs.FS
	gate  chan struct{}
	syncs *int
	open  *bool // if true, syncs do not wait
}

type gatedFile struct {
	vfs.File
	fs gatedFS
}

func (g gatedFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := g.FS.OpenReadWrite(name, c, opts...)
	return gatedFile{File: f, fs: g}, err
}

func (f gatedFile) SyncData() error {
	if !*f.fs.open {
		<-f.fs.gate
		*f.fs.syncs++
	}
	return f.File.SyncData()
}

func openGatedAnchor(t *testing.T) (*Anchor, gatedFS) {
	t.Helper()
	g := gatedFS{FS: vfs.NewMem(), gate: make(chan struct{}), syncs: new(int), open: new(true)}
	if err := Create(g.FS, "anchor", newTestMark(1)); err != nil {
		t.Fatal(err)
	}
	a, err := Open(g, "anchor")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	*g.open = false
	return a, g
}

// All callers that arrive during a write share the next write.
func TestWaitingCallersShareOneSync(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		a, g := openGatedAnchor(t)
		done := make(chan error, 200)
		go func() { done <- a.Ensure(t.Context(), newTestMark(2)) }()
		synctest.Wait() // the first write is blocked in its sync
		for i := range 100 {
			go func() { done <- a.Ensure(t.Context(), newTestMark(uint64(3+i))) }()
		}
		synctest.Wait()
		for range 2 {
			g.gate <- struct{}{}
			synctest.Wait()
		}
		if len(done) != 101 || *g.syncs != 2 {
			t.Errorf("%d of 101 returned after %d syncs", len(done), *g.syncs)
		}
		for range len(done) {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if got := a.Load(); got != newTestMark(102) {
			t.Errorf("mark %d", got.Seq)
		}
	})
}

// A caller whose context is canceled does not block the other callers, even if it would have
// performed the next write.
func TestCancelDoesNotBlockOthers(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		a, g := openGatedAnchor(t)
		first, second, third := make(chan error, 1), make(chan error, 1), make(chan error, 1)
		go func() { first <- a.Ensure(t.Context(), newTestMark(2)) }()
		synctest.Wait()
		impatient, giveUp := context.WithCancelCause(t.Context())
		why := errors.New("deadline of the send")
		go func() { second <- a.Ensure(impatient, newTestMark(3)) }()
		synctest.Wait()
		giveUp(why)
		if err := <-second; !errors.Is(err, why) {
			t.Errorf("gave up with %v", err)
		}
		g.gate <- struct{}{}
		if err := <-first; err != nil {
			t.Error(err)
		}
		go func() { third <- a.Ensure(t.Context(), newTestMark(4)) }()
		synctest.Wait()
		g.gate <- struct{}{}
		if err := <-third; err != nil {
			t.Error(err)
		}
		if got := a.Load(); got.Seq != 4 || *g.syncs != 2 {
			t.Errorf("mark %d after %d syncs", got.Seq, *g.syncs)
		}
	})
}

// Ensure never moves the mark backward or switches it to a different log (invariant K3).
func TestMarkIsMonotonic(t *testing.T) {
	a, err := createAnchor(vfs.NewMem(), 5)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = a.Close() }()
	if err := a.Ensure(t.Context(), newTestMark(9)); err != nil {
		t.Fatal(err)
	}
	if err := a.Ensure(t.Context(), newTestMark(7)); err != nil {
		t.Errorf("Ensure failed for an earlier mark: %v", err)
	}
	other, made, fork := newTestMark(10), newTestMark(10), newTestMark(9)
	other.LedgerID, made.Fingerprint, fork.SHA256 = "other", events.ZeroDigest, events.ZeroDigest
	for _, m := range []Mark{other, made, fork} {
		if err := a.Ensure(t.Context(), m); !errors.Is(err, ErrOther) {
			t.Errorf("%+v: %v", m, err)
		}
	}
	if a.Load() != newTestMark(9) {
		t.Errorf("mark %+v", a.Load())
	}
}

// Two conflicting marks for the same entry cannot be grouped into the same write.
func TestConflictingMarksCannotShareWrite(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		a, g := openGatedAnchor(t)
		done := make(chan error, 2)
		for seq := range uint64(2) {
			go func() { done <- a.Ensure(t.Context(), newTestMark(seq+2)) }()
			synctest.Wait()
		}
		fork := newTestMark(3)
		fork.SHA256 = events.ZeroDigest
		if err := a.Ensure(t.Context(), fork); !errors.Is(err, ErrOther) {
			t.Error(err)
		}
		for range 2 {
			g.gate <- struct{}{}
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

// Replace sets the mark that the operator chose, and callers that are still waiting for a mark from
// the old log receive ErrOther.
func TestReplaceFailsCallersWaitingOnOldLog(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		a, g := openGatedAnchor(t)
		recovered := newTestMark(2)
		recovered.Fingerprint = events.ZeroDigest
		writing, waiting, replaced, late := make(chan error, 1), make(chan error, 1), make(chan error, 1), make(chan error, 1)
		go func() { writing <- a.Ensure(t.Context(), newTestMark(5)) }()
		synctest.Wait()
		go func() { replaced <- a.Replace(t.Context(), recovered) }()
		synctest.Wait()
		g.gate <- struct{}{} // let the write of mark 5 finish
		if err := <-writing; err != nil {
			t.Error(err)
		}
		synctest.Wait()
		// arrives while Replace is writing
		go func() { late <- a.Ensure(t.Context(), newTestMark(6)) }()
		synctest.Wait()
		g.gate <- struct{}{}
		if err := <-replaced; err != nil {
			t.Error(err)
		}
		if err := <-late; !errors.Is(err, ErrOther) {
			t.Errorf("waited for the old log: %v", err)
		}
		go func() { waiting <- a.Ensure(t.Context(), newTestMark(7)) }()
		if err := <-waiting; !errors.Is(err, ErrOther) {
			t.Errorf("Ensure for the old log: %v", err)
		}
		if a.Load() != recovered {
			t.Errorf("mark %+v", a.Load())
		}
		if found, err := Read(g.FS, "anchor"); err != nil || found != recovered {
			t.Errorf("found %+v %v", found, err)
		}
	})
}

// If Replace takes over a write that another caller was waiting for, that caller must not be told
// that its mark is durable.
func TestReplacePreemptsPendingWrite(t *testing.T) {
	taken := false
	for i := 0; i < 200 && !taken; i++ { // repeat, because either caller can get the write token
		tiertest.Bubble(t, func(t *testing.T) {
			a, g := openGatedAnchor(t)
			recovered := newTestMark(2)
			recovered.Fingerprint = events.ZeroDigest
			writing, waiting, replaced := make(chan error, 1), make(chan error, 1), make(chan error, 1)
			go func() { writing <- a.Ensure(t.Context(), newTestMark(5)) }()
			synctest.Wait()
			go func() { waiting <- a.Ensure(t.Context(), newTestMark(6)) }()
			go func() { replaced <- a.Replace(t.Context(), recovered) }()
			synctest.Wait()
			close(g.gate)
			if err := errors.Join(<-writing, <-replaced); err != nil {
				t.Error(err)
			}
			err := <-waiting
			taken = *g.syncs == 2
			if taken != errors.Is(err, ErrOther) || !taken && err != nil {
				t.Errorf("after %d syncs: %v", *g.syncs, err)
			}
			if a.Load() != recovered {
				t.Errorf("mark %+v", a.Load())
			}
		})
	}
	if !taken {
		t.Error("Replace never got the write token")
	}
}
