package recoverytest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// openLogStream returns the log's JetStream stream.
func openLogStream(es *testnode.ExternalServer) (jetstream.JetStream, jetstream.Stream) {
	es.Helper()
	js := es.Connect()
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
			s := testnode.NewService(t)
			r := testnode.Start(t, s)
			before := r.Submit("r", "before")
			r.Stop()
			x := r.SwitchToExternalServer()
			r.Start()
			js, st := openLogStream(x)
			arrived, unblock := s.HoldResponses()
			held := r.SubmitNoWait("r", "held")
			testnode.Receive(t, "the send arrives", arrived)
			testnode.Eventually(t, "the projection has the claim", func() bool { return r.GetEffect(held.EffectID).State == wire.StateDispatched })
			damage(t, js, st)
			p := r.UserClient("producer")
			testnode.Eventually(t, "a write detects the damage", func() bool {
				_, err := p.Prepare(t.Context(), testnode.NewChargeRequest("r", "after", 5))
				return testnode.RefusalCode(err) == wire.LedgerUntrusted
			})
			status, err := r.UserClient("operator").Status(t.Context())
			if err != nil || status.Trusted || status.Reason == "" || status.Dispatching {
				t.Fatalf("status = %+v, %v; want an untrusted ledger with a reason that does not dispatch", status, err)
			}
			t.Log(status.Reason)
			testnode.WantSettled(t, r.GetEffect(before.EffectID), events.OutcomeSucceeded)
			close(unblock)
			testnode.Eventually(t, "the result is spooled", func() bool { return countSpooledResults(r) == 1 })
			if e := r.GetEffect(held.EffectID); e.State != wire.StateDispatched {
				t.Fatalf("held effect = %s, want dispatched", testnode.FormatEffect(e))
			}
			r.Stop()
			r.Start()
			if ready := r.Node.Ready(); ready.Trusted {
				t.Fatal("trusted again after a restart")
			}
			s.CheckSends(t, 2)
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
			s := testnode.NewService(t)
			r := testnode.Start(t, s)
			// Rename the directory instead of removing it. The node sees the same thing either way,
			// but a rename does not race with the node's writes.
			if err := os.Rename(filepath.Join(r.Dir, name), filepath.Join(t.TempDir(), "gone")); err != nil {
				t.Fatal(err)
			}
			testnode.Eventually(t, "the node notices", func() bool { return !r.Status().Trusted })
			if status := r.Status(); !strings.Contains(status.Reason, name) || status.Dispatching {
				t.Errorf("status = %+v, want no dispatching and a reason with %q", status, name)
			}
			_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "c", 5)})
			testnode.WantRefusal(t, err, wire.LedgerUntrusted)
			s.CheckSends(t, 0)
			r.CloseClients()
			_ = r.Node.Stop(t.Context()) // Stop fails because of the missing files
			r.Node = nil
		})
	}
}

// If the stream's configuration is weakened while a node is running, the node detects the change at
// its next periodic check.
func TestWeakenedStreamIsDetected(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	js, st := openLogStream(x)
	c := st.CachedInfo().Config
	c.MaxAge = 1e15
	if _, err := js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the node distrusts the log", func() bool { return !r.Node.Ready().Trusted })
	t.Log(r.Node.Ready().Reason)
}

// A node reads the entries that another writer appends to the log, and takes them into account in
// its own decisions.
func TestNodeFollowsAnotherWriter(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	l := testnode.StartWriter(t, ledger.Config{Read: site.Now, Shared: true}, x.AttachLog(r.OpenHome().LedgerID()))
	for _, causal := range []string{"a", "b", "c"} {
		theirs := testnode.MustDo(t, l, testnode.Producer.Actor(), testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", causal, 5), true))
		ours := r.Submit("r", causal)
		if ours.EffectID != theirs.EffectID || !ours.Repeat {
			t.Fatal(testnode.FormatEffect(ours))
		}
		testnode.WantSettled(t, ours, events.OutcomeSucceeded)
		testnode.WantSettled(t, r.Submit("r", "own-"+causal), events.OutcomeSucceeded)
	}
	s.CheckSends(t, 6)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
}
