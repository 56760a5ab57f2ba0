package projector

import (
	"errors"
	"math/rand/v2"
	"os"
	"reflect"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

type tempDirectory string

func (t tempDirectory) Dir() string   { return string(t) }
func (t tempDirectory) Remove() error { return os.RemoveAll(string(t)) }

func newTempDirectory() (Directory, error) {
	dir, err := os.MkdirTemp("", "effectd-")
	return tempDirectory(dir), err
}

// An audit produces the same findings and the same final state whether or not terminal records are
// evicted to a scratch store.
func TestScratchStoreDoesNotChangeAuditResult(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	seed := tiertest.Seed(t)
	for run := range tiertest.Pick[uint64](3, 8, 8) {
		random := rand.New(rand.NewPCG(run, seed))
		w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
		w.Pick = random.IntN
		whole, relieved, s := audit.New(), audit.New(), NewScratch(newTempDirectory)
		storeOf(s).writeThreshold, storeOf(s).resident = 1+int(run)*4, int(run)
		relieved.Keep(s, int(run))
		for n := range 600 {
			before := len(w.Entries)
			w.Step()
			for _, e := range w.Entries[before:] {
				whole.Entry(e)
				relieved.Entry(e)
			}
			if n%100 == 99 {
				want, got := whole.Report(), relieved.Report()
				want.State, got.State = nil, nil
				if err := relieved.Unread(); err != nil || !reflect.DeepEqual(want, got) {
					t.Fatalf("run %d: %v\n%+v\n%+v", run, err, want, got)
				}
			}
		}
		if !relieved.State().Evicted() {
			t.Error("nothing was evicted")
		}
		checkReopen(t, s, relieved.State())
	}
	if rest, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(rest) > 0 {
		t.Errorf("%v is left, %v", rest, err)
	}
}

// checkReopen saves a scratch store and verifies that a copy of it can be reopened.
func checkReopen(t *testing.T, s *Scratch, state *aggregate.State) {
	t.Helper()
	want, dir, again := state.Digest(), storeOf(s).dir, tempDirectory(t.TempDir()+"/again")
	if err := errors.Join(s.Put("a", []byte("b")), s.Leave(state)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(CloneScratch(again.Dir(), dir.Dir()), dir.Remove()); err != nil {
		t.Fatal(err)
	}
	s, state, err := OpenScratch(again)
	if err != nil {
		t.Fatal(err)
	}
	if kept, err := s.Get("a"); string(kept) != "b" || err != nil || state.Digest() != want {
		t.Errorf("%q, %v, digest %s instead of %s", kept, err, state.Digest(), want)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// An audit fails if its scratch store is not writable.
func TestUnwritableScratchFailsAudit(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()+"/not-there")
	w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
	w.Pick = rand.New(rand.NewPCG(1, 1)).IntN
	a, s := audit.New(), NewScratch(newTempDirectory)
	storeOf(s).writeThreshold = 1
	a.Keep(s, 0)
	for range 20 {
		w.Step()
	}
	for _, e := range w.Entries {
		a.Entry(e)
	}
	if a.Unread() == nil {
		t.Error("no error for the missing directory")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// It is safe to close a scratch store while the log is being replayed into it. The replay then
// fails with ErrClosed.
func TestClosingScratchStoreAbortsReplay(t *testing.T) {
	w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
	w.Pick = rand.New(rand.NewPCG(tiertest.Seed(t), 1)).IntN
	for range 200 {
		w.Step()
	}
	for n := range 20 {
		s, state, begun, ended := NewScratch(newTempDirectory), aggregate.New(), make(chan struct{}), make(chan error, 1)
		storeOf(s).writeThreshold, storeOf(s).resident = 1, 0
		go func() {
			for i := range w.Entries {
				if i == n*len(w.Entries)/20 {
					close(begun)
				}
				state.Apply(&w.Entries[i])
				if err := s.Relieve(state); err != nil {
					ended <- err
					return
				}
			}
			ended <- s.Relieve(state)
		}()
		<-begun
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if err := <-ended; err != nil && !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
		if err := s.Put("a", nil); !errors.Is(err, ErrClosed) {
			t.Errorf("Put on a closed store: %v", err)
		}
	}
}

func storeOf(s *Scratch) *scratchStore { return s.store.(*scratchStore) }
