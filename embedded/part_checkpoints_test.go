package embedded

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// The leader signs a head for the current end of the log on demand, and continues from that head
// after a restart. If the signing key is lost, the node never generates a new one, because the
// existing heads were signed with the lost key (specification section 17).
func TestHeadSigningResumesAfterRestart(t *testing.T) {
	t.Parallel()
	data := initLedgerDir(t)
	s, end := startLeader(t, data)
	c := s.checkpoints
	signs := func() wire.Heads {
		t.Helper()
		upTo := s.ledger.State().Head().Last
		if err := s.store.Projection.AwaitPosition(t.Context(), upTo); err != nil {
			t.Fatal(err)
		}
		if !c.Update(t.Context(), true) {
			t.Fatal(c.Status(t.Context(), true).Reason)
		}
		now := c.Status(t.Context(), true)
		if !now.Signing || now.Position != upTo || uint64(now.Size) != s.ledger.State().Head().Events {
			t.Fatalf("signed %+v, but the log ends at %s", now, upTo)
		}
		return now
	}
	first := signs()
	admitNotes(t, s, 1)
	if second := signs(); second.Size <= first.Size || second.Key != first.Key {
		t.Errorf("head %+v is followed by %+v", first, second)
	}
	_, refusal := c.ProveConsistency(t.Context(), endpoint.Request{Caller: endpoint.Caller{Tenant: "main", Principal: "producer"}})
	if refusal == nil || refusal.Code != wire.Forbidden {
		t.Errorf("a producer's consistency request returned %v", refusal)
	}
	last := c.Status(t.Context(), true)
	end()

	s, end = startLeader(t, data)
	c = s.checkpoints
	if now := c.Status(t.Context(), true); now.Size != last.Size || now.Key != last.Key {
		t.Errorf("the next incarnation starts with %+v, want %+v", now, last)
	}
	last = signs()
	key := s.dir.Home.HeadKeyFile()
	end()

	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	s, _ = startLeader(t, data)
	c = s.checkpoints
	if now := c.Status(t.Context(), true); now.Signing || !strings.Contains(now.Reason, "restore "+key) || now.Size != last.Size || now.Position != last.Position {
		t.Errorf("status without the key = %+v", now)
	}
	request := endpoint.Request{Caller: endpoint.Caller{Tenant: "main", Principal: "operator"}, Body: []byte(`{"size":1}`)}
	if _, refusal := c.ProveConsistency(t.Context(), request); refusal == nil || refusal.Code != wire.Unsupported {
		t.Errorf("refusal without the key = %v, want unsupported", refusal)
	}
}

// No matter when the signing key is rotated, the node serves an unbroken chain of keys from the
// first key to the one that signed the latest head. If the chain were broken, a witness would
// report a contradiction.
func TestKeyChainStaysCompleteDuringRotation(t *testing.T) {
	t.Parallel()
	s, _ := startLeader(t, initLedgerDir(t))
	c := s.checkpoints
	first := c.Signer().Verifier()
	if err := s.store.Projection.AwaitPosition(t.Context(), s.ledger.State().Head().Last); err != nil || !c.Update(t.Context(), true) {
		t.Fatal(err, c.CannotSignReason())
	}
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{{"signs before recording the change", c.Sign}, {"has recorded the change but not signed", c.RecordKeyChanges}} {
		if _, err := s.dir.Home.RotateHeads(); err != nil {
			t.Fatal(err)
		}
		c.ReloadKeys()
		if err := step.do(t.Context()); err != nil {
			t.Fatal(err)
		}
		head := c.Signer().Last().Note
		keys := first.Follow(c.CollectRotationStatements(head))
		if _, err := keys[len(keys)-1].Open(head); err != nil || len(keys) != 2 {
			t.Errorf("a node that %s serves a chain of %d keys: %v", step.name, len(keys), err)
		}
	}
}
