package checkpoint

import (
	"crypto/rand"
	"errors"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events"
)

const testLedgerID events.LedgerID = "01JLEDGER"

func newKey(t *testing.T, id events.LedgerID) *Key {
	t.Helper()
	secret, err := NewKey(rand.Reader, id)
	if err != nil {
		t.Fatal(err)
	}
	k, err := ParseKey(secret + "\n")
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func newTestHead(f *Frontier) Head {
	return Head{LedgerID: testLedgerID, Size: f.Size(), Root: f.Root(), Position: events.Position{Seq: 7, Index: 2}, Entry: events.ZeroDigest, Time: 1e18}
}

// A signed head is valid only if it has not been modified, was signed with the expected key, and
// belongs to that key's ledger (invariants T1 and T2).
func TestSignedHeadRejectsTamperingAndWrongKey(t *testing.T) {
	k := newKey(t, testLedgerID)
	var f Frontier
	f.Add([]byte("a"))
	h := newTestHead(&f)
	signed, err := k.Sign(h)
	if err != nil {
		t.Fatal(err)
	}
	v, err := ParseVerifier(k.Verifier.String())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := v.Open(signed); err != nil || got != h {
		t.Fatalf("%+v, %v", got, err)
	}
	for i := range signed {
		changed := []byte(signed)
		changed[i] ^= 1
		if _, err := v.Open(string(changed)); !errors.Is(err, ErrInvalid) {
			t.Fatalf("a change to byte %d was not detected: %v", i, err)
		}
	}
	document, err := k.SignDocument("passport", events.ZeroDigest)
	if err != nil {
		t.Fatal(err)
	}
	if err := v.CheckDocument(document, "passport", events.ZeroDigest); err != nil {
		t.Error(err)
	}
	other := newKey(t, testLedgerID)
	stranger, err := k.sign(strings.Replace(h.Text(), string(testLedgerID), "01JOTHER", 1))
	if err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"another key":        dropValue(other.Verifier.Open(signed)),
		"another ledger":     dropValue(v.Open(stranger)),
		"a document":         dropValue(v.Open(document)),
		"a head as document": v.CheckDocument(signed, "passport", events.ZeroDigest),
		"another kind":       v.CheckDocument(document, "receipt", events.ZeroDigest),
		"another digest":     v.CheckDocument(document, "passport", events.DigestBytes(nil)),
	} {
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := newKey(t, "01JOTHER").Sign(h); err == nil {
		t.Error("a key signs another ledger's head")
	}
}

func dropValue[T any](_ T, err error) error { return err }

// A head has exactly one valid text encoding, so ParseText rejects every variation of it (invariant
// T1).
func TestParseTextRejectsNonCanonicalHead(t *testing.T) {
	var f Frontier
	f.Add([]byte("a"))
	good := newTestHead(&f).Text()
	if _, err := ParseText(good); err != nil {
		t.Fatal(err)
	}
	for _, change := range [][2]string{{"effectd/", "other/"}, {"\n1\n", "\n01\n"}, {"\n1\n", "\n0\n"}, {"\n1\n", "\n-1\n"}, {"position ", ""}, {"entry ", "entry  "},
		{"time ", "at "}, {"position 7.2", "position 7.02"}, {"entry 0", "entry x"}, {"Z\n", "Z\nmore\n"}, {"Z\n", "Z"}} {
		bad := strings.Replace(good, change[0], change[1], 1)
		if _, err := ParseText(bad); bad == good || !errors.Is(err, ErrInvalid) {
			t.Errorf("%q for %q: %v", change[1], change[0], err)
		}
	}
}

// A Frontier computes the same root hashes and stored hashes as package tlog, and the proofs that
// tlog builds from those hashes are valid (invariant T3).
func TestFrontierMatchesTlog(t *testing.T) {
	var f Frontier
	var stored []tlog.Hash
	read := tlog.HashReaderFunc(func(indexes []int64) (out []tlog.Hash, _ error) {
		for _, i := range indexes {
			out = append(out, stored[i])
		}
		return out, nil
	})
	var heads []Head
	body := func(n int64) []byte { return []byte{byte(n), 'x'} }
	for n := range int64(70) {
		want, err := tlog.StoredHashes(n, body(n), read)
		if err != nil {
			t.Fatal(err)
		}
		got := f.Add(body(n))
		stored = append(stored, got...)
		root, err := tlog.TreeHash(n+1, read)
		if err != nil || root != f.Root() || len(got) != len(want) || got[len(got)-1] != want[len(want)-1] {
			t.Fatalf("%d leaves: %v, %v", n+1, f.Root(), err)
		}
		again, err := Resume(n+1, read)
		if err != nil || again.Root() != root || again.Size() != n+1 {
			t.Fatalf("resumed at %d: %v", n+1, err)
		}
		heads = append(heads, newTestHead(&f))
	}
	last := heads[len(heads)-1]
	for _, h := range heads {
		consistent, err := tlog.ProveTree(last.Size, h.Size, read)
		if err != nil {
			t.Fatal(err)
		}
		if err := last.Continues(h, consistent); err != nil {
			t.Error(err)
		}
		forked := h
		forked.Root[0] ^= 1
		if err := last.Continues(forked, consistent); !errors.Is(err, ErrInvalid) {
			t.Errorf("another log of %d events: %v", h.Size, err)
		}
		if err := h.Continues(last, consistent); h.Size < last.Size && !errors.Is(err, ErrInvalid) {
			t.Errorf("rolled back to %d events: %v", h.Size, err)
		}
		included, err := tlog.ProveRecord(last.Size, h.Size-1, read)
		if err != nil {
			t.Fatal(err)
		}
		if err := last.Contains(h.Size-1, body(h.Size-1), included); err != nil {
			t.Error(err)
		}
		if err := last.Contains(h.Size-1, []byte("other"), included); !errors.Is(err, ErrInvalid) {
			t.Errorf("another event: %v", err)
		}
	}
	if err := last.Contains(last.Size, nil, nil); !errors.Is(err, ErrInvalid) {
		t.Error(err)
	}
}

// The Merkle tree leaves for an entry are the exact bytes that the log stores for each of the
// entry's events.
func TestBodiesReturnsStoredEventBytes(t *testing.T) {
	e := events.Seal(events.Entry{V: 1, LedgerID: testLedgerID, Seq: 1, Prev: events.ZeroDigest, Time: 1, Events: []events.Event{
		{V: 1, ID: "a", Data: events.TaskClosed{Reason: "x"}}, {V: 1, ID: "b", Data: events.RunFinished{}}}})
	for i, body := range Bodies(&e) {
		if string(body) != string(events.CanonicalOf(&e.Events[i])) {
			t.Errorf("event %d: %s", i, body)
		}
	}
}
