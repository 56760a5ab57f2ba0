package heads_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
	"github.com/effectd/effectd/projector/heads"
	"github.com/effectd/effectd/projector/tree"
)

type fakeLog []events.Stored

func (l fakeLog) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	return l[min(int(from)-1, len(l)):], nil
}

func (l fakeLog) Recent(events.Digest) (events.Stored, bool) { return events.Stored{}, false }

func buildLog(run events.RunID) fakeLog {
	w := rehearsal.New()
	for i := range 20 {
		w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, run, events.CausalID(fmt.Sprint(i))))
	}
	return w.Entries
}

func newTestKey(t *testing.T) *checkpoint.Key {
	t.Helper()
	secret, err := checkpoint.NewKey(rand.Reader, rehearsal.LedgerID)
	if err != nil {
		t.Fatal(err)
	}
	k, err := checkpoint.ParseKey(secret)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func buildTree(t *testing.T, log fakeLog) *tree.Tree {
	t.Helper()
	tr, err := tree.Open(filepath.Join(t.TempDir(), "tree"), projector.Options{})
	if err == nil {
		err = tr.Follow(t.Context(), log, log[len(log)-1].Seq, log[len(log)-1].SHA256)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.Close() })
	return tr
}

func noopSeenCallback(checkpoint.Head) error { return nil }

// Every signed head extends all earlier heads. This holds after a restart, after a key change, and
// when the earlier heads were signed by another node (invariant J1).
func TestSignedHeadsExtendEarlierHeads(t *testing.T) {
	key, log, other := newTestKey(t), buildLog("a"), buildLog("b")
	dir := t.TempDir()
	signer := func(k *checkpoint.Key) *heads.Signer {
		t.Helper()
		s, err := heads.NewSigner(k, vfs.Default, dir)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := signer(key)
	if err := s.Sign(buildTree(t, log[:10]), noopSeenCallback); err != nil || s.Last().Position.Seq != 10 {
		t.Fatalf("last head = %+v, %v; want entry 10", s.Last(), err)
	}
	first := s.Last()
	if h, err := key.Verifier.Open(first.Note); err != nil || h != first.Head {
		t.Errorf("Open = %+v, %v; want the first head", h, err)
	}
	for name, s := range map[string]*heads.Signer{"the same": s, "a restarted": signer(key), "another key's": signer(newTestKey(t))} {
		for what, log := range map[string]fakeLog{"another log": other, "another log of the size": other[:10]} {
			if err := s.Sign(buildTree(t, log), noopSeenCallback); !errors.Is(err, heads.ErrContradicted) || s.Last() != first {
				t.Errorf("%s signer signs %s: %v", name, what, err)
			}
		}
		if err := s.Sign(buildTree(t, log[:5]), noopSeenCallback); err != nil || s.Last() != first {
			t.Errorf("%s signer signs a shorter log: %v", name, err)
		}
	}
	refused := errors.New("not seen")
	if err := s.Sign(buildTree(t, log), func(checkpoint.Head) error { return refused }); !errors.Is(err, refused) || s.Last() != first {
		t.Errorf("signed a head that is not in the anchor: %v", err)
	}
	if err := s.Sign(buildTree(t, log[:15]), noopSeenCallback); err != nil || s.Last().Size <= first.Size {
		t.Errorf("last head = %+v, %v; want one that is larger than the first", s.Last(), err)
	}

	elsewhere, err := heads.NewSigner(key, vfs.Default, t.TempDir())
	if err == nil {
		err = elsewhere.Adopt(s.Last().Note)
	}
	if err == nil {
		err = elsewhere.Adopt(first.Note)
	}
	if err != nil || elsewhere.Last() != s.Last() {
		t.Errorf("adopted %+v, %v", elsewhere.Last(), err)
	}
	if err := elsewhere.Sign(buildTree(t, other), noopSeenCallback); !errors.Is(err, heads.ErrContradicted) {
		t.Errorf("contradicts what another node signed: %v", err)
	}
	stranger, err := heads.NewSigner(newTestKey(t), vfs.Default, t.TempDir())
	if err == nil {
		err = stranger.Adopt(first.Note)
	}
	if err != nil || stranger.Last().Size != 0 {
		t.Errorf("adopted a head of another key: %v", err)
	}
	before := s.Own()
	if s.Renew(newTestKey(t)); !before || s.Own() {
		t.Errorf("Own is %v before and %v after the key change", before, s.Own())
	}

	file := filepath.Join(dir, "signed-head")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text[len(text)/2] ^= 1
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := heads.NewSigner(key, vfs.Default, dir); !errors.Is(err, anchor.ErrDamaged) {
		t.Errorf("damaged head file: %v", err)
	}
}
