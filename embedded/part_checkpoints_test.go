package embedded

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// The leader signs the end of the log when somebody waits for that, and the next life goes on from there. A
// key that was lost is never made again, since heads were signed with it (SPEC 17).
func TestCheckpoints(t *testing.T) {
	t.Parallel()
	data := newLedger(t)
	s, end := leads(t, data)
	c := s.checkpoints
	signs := func() wire.Heads {
		t.Helper()
		upTo := s.ledger.State().Head().Last
		if err := s.store.projection.AwaitPosition(t.Context(), upTo); err != nil {
			t.Fatal(err)
		}
		if !c.update(t.Context(), true) {
			t.Fatal(c.status(t.Context(), true).Reason)
		}
		now := c.status(t.Context(), true)
		if !now.Signing || now.Position != upTo || uint64(now.Size) != s.ledger.State().Head().Events {
			t.Fatalf("signed is %+v, the log ends at %s", now, upTo)
		}
		return now
	}
	first := signs()
	asksForNotes(t, s, 1)
	if second := signs(); second.Size <= first.Size || second.Key != first.Key {
		t.Errorf("after %+v comes %+v", first, second)
	}
	_, refusal := c.proveConsistency(t.Context(), endpoint.Request{Caller: endpoint.Caller{Tenant: "main", Principal: "producer"}})
	if refusal == nil || refusal.Code != wire.Forbidden {
		t.Errorf("a producer compares heads: %v", refusal)
	}
	last := c.status(t.Context(), true)
	end()

	s, end = leads(t, data)
	c = s.checkpoints
	if now := c.status(t.Context(), true); now.Size != last.Size || now.Key != last.Key {
		t.Errorf("the next life begins with %+v, signed was %+v", now, last)
	}
	last = signs()
	key := s.dir.home.HeadKeyFile()
	end()

	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	s, _ = leads(t, data)
	c = s.checkpoints
	if now := c.status(t.Context(), true); now.Signing || !strings.Contains(now.Reason, "restore "+key) || now.Size != last.Size || now.Position != last.Position {
		t.Errorf("without its key the ledger says %+v", now)
	}
	if refusal := c.requireSigner(); refusal == nil || refusal.Code != wire.Unsupported {
		t.Errorf("without its key it proves something: %v", refusal)
	}
}

// Wherever a change of the key falls, a witness that knows the first key is led to the one that has signed the last
// head. Else it would say that the ledger contradicts itself.
func TestKeyChangesBetweenSteps(t *testing.T) {
	t.Parallel()
	s, _ := leads(t, newLedger(t))
	c := s.checkpoints
	first := c.signer.Verifier()
	if err := s.store.projection.AwaitPosition(t.Context(), s.ledger.State().Head().Last); err != nil || !c.update(t.Context(), true) {
		t.Fatal(err, c.reason())
	}
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{{"signs before it has looked for changes", c.sign}, {"has told the log, and not signed yet", c.recordKeyChanges}} {
		if _, err := s.dir.home.RotateHeads(); err != nil {
			t.Fatal(err)
		}
		c.reloadKeys()
		if err := step.do(t.Context()); err != nil {
			t.Fatal(err)
		}
		head := c.signer.Last().Note
		keys := first.Follow(c.successors(head))
		if _, err := keys[len(keys)-1].Open(head); err != nil || len(keys) != 2 {
			t.Errorf("a node that %s leads to key %d: %v", step.name, len(keys), err)
		}
	}
}
