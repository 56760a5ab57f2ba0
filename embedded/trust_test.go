package embedded_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// openLogStream returns the log's JetStream stream.
func (es *externalServer) openLogStream() (jetstream.JetStream, jetstream.Stream) {
	es.Helper()
	js := es.connect()
	stream, err := js.Stream(es.Context(), wire.LogStream)
	if err != nil {
		es.Fatal(err)
	}
	return js, stream
}

// If the log is damaged while a node is running, the node marks the ledger as untrusted. It stops
// writing and dispatching, continues to serve reads, and spools the result of any send that is in
// flight (specification section 16).
func TestDamagedLogMakesRunningNodeUntrusted(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, damage := range map[string]func(*testing.T, jetstream.JetStream, jetstream.Stream){
		"a foreign message": func(t *testing.T, js jetstream.JetStream, _ jetstream.Stream) {
			if _, err := js.Publish(t.Context(), wire.LogSubject, []byte(`{"forged":true}`)); err != nil {
				t.Fatal(err)
			}
		},
		"an entry copied": func(t *testing.T, js jetstream.JetStream, st jetstream.Stream) {
			m, err := st.GetMsg(t.Context(), 3)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := js.Publish(t.Context(), wire.LogSubject, m.Data); err != nil {
				t.Fatal(err)
			}
		},
		"the stream deleted": func(t *testing.T, js jetstream.JetStream, _ jetstream.Stream) {
			if err := js.DeleteStream(t.Context(), wire.LogStream); err != nil {
				t.Fatal(err)
			}
		},
		"the stream recreated": func(t *testing.T, js jetstream.JetStream, st jetstream.Stream) {
			if err := js.DeleteStream(t.Context(), wire.LogStream); err != nil {
				t.Fatal(err)
			}
			if _, err := js.CreateStream(t.Context(), st.CachedInfo().Config); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			r := startFixture(t, s)
			before := r.submit("r", "before")
			r.stop()
			x := r.switchToExternalServer()
			r.start()
			js, st := x.openLogStream()
			arrived, unblock := s.holdResponses()
			held := r.submitNoWait("r", "held")
			receive(t, "the send arrives", arrived)
			eventually(t, "the projection has the claim", func() bool { return r.getEffect(held.EffectID).State == wire.StateDispatched })
			damage(t, js, st)
			p := r.userClient("producer")
			eventually(t, "a write detects the damage", func() bool {
				_, err := p.Prepare(t.Context(), newChargeRequest("r", "after", 5))
				return refusalCode(err) == wire.LedgerUntrusted
			})
			status, err := r.userClient("operator").Status(t.Context())
			if err != nil || status.Trusted || status.Reason == "" || status.Dispatching {
				t.Fatalf("status = %+v, %v; want an untrusted ledger with a reason that does not dispatch", status, err)
			}
			t.Log(status.Reason)
			wantSettled(t, r.getEffect(before.EffectID), events.OutcomeSucceeded)
			close(unblock)
			eventually(t, "the result is spooled", func() bool { return r.countSpooledResults() == 1 })
			if e := r.getEffect(held.EffectID); e.State != wire.StateDispatched {
				t.Fatalf("held effect = %s, want dispatched", formatEffect(e))
			}
			r.stop()
			r.start()
			if ready := r.node.Ready(); ready.Trusted {
				t.Fatal("trusted again after a restart")
			}
			s.checkSends(t, 2)
		})
	}
}

// Writes to a file that has been removed still succeed, but the data is lost when the process
// exits. The node must therefore detect the removal and stop writing.
func TestRemovedDirectoryStopsWrites(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"nats", "anchor", "spool"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			r := startFixture(t, s)
			// Rename the directory instead of removing it. The node sees the same thing either way,
			// but a rename does not race with the node's writes.
			if err := os.Rename(filepath.Join(r.dir, name), filepath.Join(t.TempDir(), "gone")); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the node notices", func() bool { return !r.status().Trusted })
			if status := r.status(); !strings.Contains(status.Reason, name) || status.Dispatching {
				t.Errorf("status = %+v, want no dispatching and a reason with %q", status, name)
			}
			_, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "c", 5)})
			wantRefusal(t, err, wire.LedgerUntrusted)
			s.checkSends(t, 0)
			r.closeClients()
			_ = r.node.Stop(t.Context()) // Stop fails because of the missing files
			r.node = nil
		})
	}
}

// If the stream's configuration is weakened while a node is running, the node detects the change at
// its next periodic check.
func TestWeakenedStreamIsDetected(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	r.start()
	js, st := x.openLogStream()
	c := st.CachedInfo().Config
	c.MaxAge = 1e15
	if _, err := js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the node distrusts the log", func() bool { return !r.node.Ready().Trusted })
	t.Log(r.node.Ready().Reason)
}

// A node reads the entries that another writer appends to the log, and takes them into account in
// its own decisions.
func TestNodeFollowsAnotherWriter(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	r.stop()
	x := r.switchToExternalServer()
	r.start()
	l := startWriter(t, ledger.Config{Read: readSystemClock, Shared: true}, x.attachLog(r.openHome().LedgerID()))
	for _, causal := range []string{"a", "b", "c"} {
		theirs := mustDo(t, l, producer.Actor(), newPrepareCommand(t, producer, newChargeRequest("r", causal, 5), true))
		ours := r.submit("r", causal)
		if ours.EffectID != theirs.EffectID || !ours.Repeat {
			t.Fatal(formatEffect(ours))
		}
		wantSettled(t, ours, events.OutcomeSucceeded)
		wantSettled(t, r.submit("r", "own-"+causal), events.OutcomeSucceeded)
	}
	s.checkSends(t, 6)
	foldAndCheck(t, readAll(t, r.attachLog()))
}
