package checkpoint

import (
	"errors"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events/wire"
)

// newConsistencyReply returns a ledger's reply to a witness. The ledger's log has one event for
// each byte of `log`, and the witness has already accepted the first `earlier` events.
func newConsistencyReply(t *testing.T, k *Key, log string, earlier int64, successors ...string) wire.Consistency {
	t.Helper()
	var f Frontier
	var stored []tlog.Hash
	for i := range log {
		stored = append(stored, f.Add([]byte{log[i]})...)
	}
	signed, err := k.Sign(newTestHead(&f))
	if err != nil {
		t.Fatal(err)
	}
	reply := wire.Consistency{Head: signed, Size: earlier, Successors: successors}
	if earlier == 0 || earlier >= f.Size() {
		return reply
	}
	proof, err := tlog.ProveTree(f.Size(), earlier, tlog.HashReaderFunc(func(indexes []int64) (hashes []tlog.Hash, _ error) {
		for _, i := range indexes {
			hashes = append(hashes, stored[i])
		}
		return hashes, nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	for _, hash := range proof {
		reply.Hashes = append(reply.Hashes, hash.String())
	}
	return reply
}

// A witness accepts a head only if it extends the previous head and is signed by the trusted key or
// that key's designated successor (invariant T4).
func TestWitnessAcceptsOnlyConsistentSignedHeads(t *testing.T) {
	k, next := newKey(t, testLedgerID), newKey(t, testLedgerID)
	succession, err := k.Succeed(next.Verifier)
	if err != nil {
		t.Fatal(err)
	}
	first := NewWitness(k.Verifier).Check(newConsistencyReply(t, k, "abc", 0))
	if first.Verdict != VerdictFirst || !first.MustStore || first.Next.Request().Size != 3 {
		t.Fatalf("result = %+v, want a first head of size 3 that must be stored", first)
	}
	rotated := newConsistencyReply(t, next, "abc", 3, succession)
	for name, c := range map[string]struct {
		reply     wire.Consistency
		want      Verdict
		mustStore bool
	}{
		"unchanged":             {newConsistencyReply(t, k, "abc", 3), VerdictSame, false},
		"grown":                 {newConsistencyReply(t, k, "abcde", 3), VerdictContinues, true},
		"rotated":               {rotated, VerdictSame, true},
		"rolled back":           {newConsistencyReply(t, k, "ab", 3), VerdictContradicted, false},
		"forked":                {newConsistencyReply(t, k, "abX", 3), VerdictContradicted, false},
		"forked and grown":      {newConsistencyReply(t, k, "abXde", 3), VerdictContradicted, false},
		"without a proof":       {newConsistencyReply(t, k, "abcde", 0), VerdictContradicted, false},
		"an unknown key":        {newConsistencyReply(t, next, "abc", 3), VerdictContradicted, false},
		"the superseded key":    {newConsistencyReply(t, k, "abcde", 3, succession), VerdictContradicted, false},
		"a fork by a successor": {newConsistencyReply(t, next, "abX", 3, succession), VerdictContradicted, false},
	} {
		d := first.Next.Check(c.reply)
		if d.Verdict != c.want || d.MustStore != c.mustStore || (d.Err != nil) != (c.want == VerdictContradicted) {
			t.Errorf("%s: %s, store %t, %v", name, d.Verdict, d.MustStore, d.Err)
		}
		if !d.MustStore && (d.Next.Request().Size != 3 || d.Next.Key().String() != k.Verifier.String()) {
			t.Errorf("%s changed the witness", name)
		}
	}

	resumed, err := ResumeWitness(k.Verifier, rotated)
	if err != nil {
		t.Fatal(err)
	}
	if d := resumed.Check(newConsistencyReply(t, k, "abcd", 3)); d.Verdict != VerdictContradicted {
		t.Errorf("a resumed witness accepts the superseded key: %s", d.Verdict)
	}
	if d := resumed.Check(newConsistencyReply(t, next, "abcd", 3, succession)); d.Verdict != VerdictContinues || d.KeyChanged {
		t.Errorf("a resumed witness and the successor: %+v", d)
	}
	if _, err := ResumeWitness(k.Verifier, newConsistencyReply(t, next, "abc", 0)); !errors.Is(err, ErrInvalid) {
		t.Errorf("resumed from a head of an unknown key: %v", err)
	}
}
