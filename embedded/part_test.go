package embedded

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The tests of individual node components use a partial node that runs only the writer and the
// projection.

// initLedgerDir creates a ledger, and returns its data directory.
func initLedgerDir(t *testing.T) string {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	if _, err := Init(t.Context(), InitOptions{Data: data}); err != nil {
		t.Fatal(err)
	}
	return data
}

// startLeader assembles a node and makes it the leader. The node stops when the returned function
// is called or the test ends.
func startLeader(t *testing.T, data string) (n *Node, end func()) {
	t.Helper()
	d, err := site.OpenDirectory(site.WithDefaults(site.Options{Data: data, Listen: "127.0.0.1:0"}))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	if n, err = assembleNode(ctx, d); err != nil {
		t.Fatal(err)
	}
	end = sync.OnceFunc(func() {
		cancel()
		n.member.Stop()
		if err := errors.Join(n.life.group.Wait(), d.Release(ctx)); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(end)
	if err := n.member.Start(ctx); err != nil || !n.ledger.IsLeader() {
		t.Fatal(err, n.ledger.Distrusted())
	}
	n.life.spawn(ctx, n.store.FoldLog)
	return n, end
}

// mustDecide submits a command and returns the effect that it applies to. It fails the test if the
// command is refused.
func mustDecide(t *testing.T, s *Node, who aggregate.Caller, c aggregate.Command) *aggregate.Effect {
	t.Helper()
	o, err := s.ledger.Do(t.Context(), who.Actor(), c)
	if err = leadership.AsError(o, err); err != nil {
		t.Fatal(err)
	}
	return o.State.Effect(o.EffectID)
}

// admitNotes registers the operation "note", opens the task "t", and admits n effects.
func admitNotes(t *testing.T, s *Node, n int) (admitted []*aggregate.Effect) {
	t.Helper()
	for _, c := range rehearsal.Contracts() {
		if err := s.ledger.DoSystem(t.Context(), aggregate.RegisterOperation{Contract: c}); err != nil {
			t.Fatal(err)
		}
	}
	mustDecide(t, s, rehearsal.Operator, aggregate.OpenTask{Caller: rehearsal.Operator, ExpiresAt: s.ledger.Instant().Add(time.Hour),
		Request: wire.TaskOpenRequest{TaskID: "t", Budgets: events.Amounts{"usd_cents": 100}, Holders: []events.Actor{rehearsal.Producer.Actor()}}})
	for i := range n {
		e := mustDecide(t, s, rehearsal.Producer, rehearsal.Submit(rehearsal.Producer, "note", "{}", "run", events.CausalID('a'+rune(i))))
		if e.State != wire.StateAdmitted {
			t.Fatalf("effect %s is %s", e.ID, e.State)
		}
		admitted = append(admitted, e)
	}
	return admitted
}

func writeFile(dir, name, text string) error {
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o600)
}
