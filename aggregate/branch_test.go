package aggregate_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
)

// A branch is unaffected by changes to the original state, even while the branch is being read.
func TestBranchIsIsolatedFromOrigin(t *testing.T) {
	w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
	w.Pick = rand.New(rand.NewPCG(tiertest.Seed(t), 3)).IntN
	for range 400 {
		w.Step()
	}
	s := aggregate.New()
	for i := range w.Entries {
		b := s.Branch()
		want, is := b.Digest(), make(chan events.Digest)
		go func() { is <- b.Digest() }()
		s.Apply(&w.Entries[i])
		if got := <-is; got != want {
			t.Fatalf("entry %d changed an earlier branch", i+1)
		}
	}
	if s.Digest() != w.State.Digest() {
		t.Error("the origin has the wrong final digest")
	}
}

// It is safe to branch a published state from several goroutines at once, which happens when a node
// changes its role while its writer is running. This test relies on the race detector.
func TestConcurrentBranchesOfSharedState(t *testing.T) {
	w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
	w.Pick = rand.New(rand.NewPCG(tiertest.Seed(t), 3)).IntN
	for range 100 {
		w.Step()
	}
	shared, half := aggregate.New(), len(w.Entries)/2
	for i := range half {
		shared.Apply(&w.Entries[i])
	}
	before, after := shared.Digest(), w.State.Digest()
	var all sync.WaitGroup
	for _, origin := range []*aggregate.State{shared, shared, shared.Reading()} {
		all.Go(func() {
			b := origin.Branch()
			for i := half; i < len(w.Entries); i++ {
				b.Apply(&w.Entries[i])
			}
			if b.Digest() != after {
				t.Error("a branch has the wrong final digest")
			}
		})
	}
	all.Wait()
	if shared.Digest() != before {
		t.Error("the branches have changed their origin")
	}
}

// Decisions that share a buffer encode the same events as they would without the buffer, and do not
// overwrite each other's events.
func TestDecisionsShareABuffer(t *testing.T) {
	w := rehearsal.New()
	plain, buffered, buffer := w.State.Branch(), w.State.Branch(), make([]byte, 0, 16)
	var want, got [][]byte
	for i, step := range []events.CausalID{"a", "b", "c"} {
		c := rehearsal.WithCredential(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", step),
			aggregate.Credential{By: rehearsal.Charge(1).Digest, SHA256: events.ZeroDigest})
		in := aggregate.Input{At: w.At, ID: [16]byte{6: byte(i)}, Seq: w.State.Seq() + 1, Index: len(want)}
		want = append(want, plain.Decide(c, in).Encoded...)
		in.Buffer = &buffer
		got = append(got, buffered.Decide(c, in).Encoded...)
	}
	if len(want) != 9 || !slices.EqualFunc(got, want, bytes.Equal) || !bytes.Equal(buffer, bytes.Join(want, nil)) {
		t.Errorf("%s\nwant\n%s", bytes.Join(got, []byte("\n")), bytes.Join(want, []byte("\n")))
	}
}
