package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// findLastLeader returns the name of the most recent leader recorded in the entries.
func findLastLeader(entries []events.Stored) (node string) {
	for _, entry := range entries {
		for _, ev := range entry.Events {
			if o, ok := ev.Data.(events.LedgerOpened); ok && !o.Standby {
				node = o.Node
			}
		}
	}
	return node
}

// When several nodes serve one ledger, only one of them is the leader, but all of them dispatch
// effects and serve up-to-date reads. Each effect is sent exactly once.
func TestAllNodesDispatchAndServeReads(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	x, writer, standby := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 4")
	third := x.Join(writer)
	if findLastLeader(testnode.ReadAll(t, x.AttachLog(writer.OpenHome().LedgerID()))) != writer.Node.Name() {
		t.Fatal("a joining node took over from a healthy leader")
	}
	nodes := []*testnode.Fixture{writer, standby, third}
	for _, r := range nodes {
		testnode.Eventually(t, "the node dispatches", func() bool { return r.Node.Standing().Dispatching })
	}
	effects := tiertest.Pick(60, 300, 300)
	var group sync.WaitGroup
	producer, operator := writer.UserClient("producer"), writer.UserClient("operator")
	for i := range effects {
		group.Go(func() {
			e, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(i), 1), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			if err != nil {
				t.Error(err)
				return
			}
			if e.State != wire.StateSettled {
				t.Errorf("effect %d: %s", i, e.State)
			}
			// Every node serves up-to-date reads, whether or not the request specifies a minimum
			// log position.
			for _, at := range []string{e.Position.String(), ""} {
				got, err := operator.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID, MinPosition: at})
				if err != nil || got.State != wire.StateSettled {
					t.Errorf("effect %d read at %q: %s %v", i, at, got.State, err)
				}
			}
		})
	}
	group.Wait()
	// Once the leader's four slots are full, each standby helps with one send until that succeeds.
	arrived, unblock := s.HoldResponses()
	var held []events.EffectID
	for i := range 4 + len(nodes[1:]) {
		held = append(held, writer.SubmitNoWait("more", fmt.Sprint(i)).EffectID)
	}
	for range held {
		testnode.Receive(t, "the standbys help", arrived)
	}
	close(unblock)
	for _, id := range held {
		testnode.WantSettled(t, testnode.AwaitOutcome(t, operator, id), events.OutcomeSucceeded)
	}
	effects += len(held)
	s.CheckSends(t, effects)
	if b := writer.GetTask("shop").Budgets["effects"]; b.Spent != int64(effects) || b.Reserved != 0 {
		t.Errorf("%+v, want %d spent", b, effects)
	}
}

// A standby whose connections are refused leaves the backlog to the leader, instead of failing it.
func TestStandbyWithoutServiceFailsNothing(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	arrived, unblock := s.HoldResponses()
	defer close(unblock)
	_, leader, standby := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 1")
	standby.Stop()
	leader.SubmitNoWait("r", "fills the leader's slot")
	testnode.Receive(t, "the send arrives", arrived)
	s.Listener.Close()
	logged := filepath.Join(t.TempDir(), "log")
	file, err := os.Create(logged)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	standby.Opts.Logger = slog.New(slog.NewTextHandler(file, nil))
	standby.Start()
	id := leader.SubmitNoWait("r", "waits").EffectID
	testnode.Eventually(t, "the standby gives up", func() bool {
		text, _ := os.ReadFile(logged)
		return bytes.Contains(text, []byte("leaving the operation's effects to the leader"))
	})
	if e, err := leader.UserClient("operator").Get(t.Context(), wire.GetRequest{EffectID: id}); err != nil || e.State != wire.StateAdmitted {
		t.Errorf("Get = %s, %v; want an admitted effect", e.State, err)
	}
}

// When the leader stops, a standby takes over within seconds and keeps the same rules, budgets and
// effects. The previous leader restarts as a standby, and loading its configuration files does not
// make it the leader again.
func TestStandbyTakesOverWhenLeaderStops(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	x, first, second := testnode.StartLeaderAndStandbyWithTimeout(t, s, 0)
	url := x.Server.ClientURL()
	producer, operator := testnode.Dial(t, url, first.Dir, "producer"), testnode.Dial(t, url, first.Dir, "operator")
	before := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, "before"))
	// A node that stops before it has heard about its claim leaves the effect unknown.
	testnode.WantSettled(t, testnode.AwaitOutcome(t, operator, before.EffectID), events.OutcomeSucceeded)
	name, log := second.Node.Name(), x.AttachLog(first.OpenHome().LedgerID())

	first.Stop()
	began := time.Now()
	after := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, "after"))
	t.Logf("served again after %s", time.Since(began))
	if repeat := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, "before")); repeat.EffectID != before.EffectID || !repeat.Repeat {
		t.Errorf("the repeat is another effect: %s", testnode.FormatEffect(repeat))
	}
	if got := findLastLeader(testnode.ReadAll(t, log)); got != name {
		t.Fatalf("%s writes, want %s", got, name)
	}
	testnode.WantSettled(t, testnode.AwaitOutcome(t, operator, after.EffectID), events.OutcomeSucceeded)

	testnode.AwaitLeader(t, x.Connect().Conn(), first.OpenHome().LedgerID())
	first.Start()
	both := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, "with both"))
	testnode.WantSettled(t, testnode.AwaitOutcome(t, operator, both.EffectID), events.OutcomeSucceeded)
	if got := findLastLeader(testnode.ReadAll(t, log)); got != name {
		t.Fatalf("%s took over from a healthy leader", got)
	}
	if err := second.Node.Reload(t.Context()); err == nil {
		t.Error("reload succeeded on a node without configuration files")
	}
	first.WriteFile("policy.cedar", `forbid (principal, action, resource);`)
	if err := first.Node.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := findLastLeader(testnode.ReadAll(t, log)); got != name {
		t.Fatalf("%s took over to load the rules", got)
	}
	testnode.Eventually(t, "the new policy applies", func() bool {
		_, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(time.Now().UnixNano()), 1)})
		var refusal *wire.Error
		return errors.As(err, &refusal) && refusal.Code == wire.PolicyDenied
	})
	s.CheckSends(t, 3)
	known := testnode.AwaitFeed(t, testnode.Dial(t, url, first.Dir, "auditor"), testnode.ReadAll(t, log))
	have := testnode.ReadFeed(t, x.Connect())
	testnode.CompareFeed(t, testnode.ReadAll(t, log), have, known)
}

// A leader that steps down still finishes its in-flight sends, and the new leader records their
// results.
func TestInFlightSendsSurviveLeaderChange(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	arrived, unblock := s.HoldResponses()
	x, first, second := testnode.StartLeaderAndStandby(t, s)
	producer, operator := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "producer"), testnode.Dial(t, x.Server.ClientURL(), first.Dir, "operator")
	var sent []wire.Effect
	log := x.AttachLog(first.OpenHome().LedgerID())
	testnode.Eventually(t, "the first node has claimed some effects", func() bool {
		sent = append(sent, testnode.MustCall(t, testnode.NewSubmitCall(producer, fmt.Sprint(len(sent)))))
		testnode.Receive(t, "a send arrives", arrived)
		return len(sent) >= 8 && countClaimsByNode(testnode.ReadAll(t, log))[first.Node.Name()] > 0
	})
	// Promote the standby while the first node keeps running.
	x.Promote(second)
	testnode.Eventually(t, "the first is a standby", func() bool { return !first.Node.Writes() })
	close(unblock)
	for _, e := range sent {
		testnode.WantSettled(t, testnode.AwaitOutcome(t, operator, e.EffectID), events.OutcomeSucceeded)
	}
	s.CheckSends(t, len(sent))
}

// A copy of a data directory cannot be started as an additional node, because starting it would
// invalidate the claims held by the original node, which is still running. The copy fails to start,
// and the original is unaffected.
func TestCopiedNodeIsRefused(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	t.Cleanup(r.Stop) // stop the node before the server
	arrived, unblock := s.HoldResponses()
	e := r.SubmitNoWait("r", "c")
	testnode.Receive(t, "the send arrives", arrived)
	opts := r.Opts
	opts.Data = filepath.Join(t.TempDir(), "copy")
	testnode.Eventually(t, "the running node's directory is copied", func() bool {
		out, err := exec.Command("cp", "-a", r.Dir+"/.", opts.Data).CombinedOutput()
		if err != nil {
			t.Logf("%v: %s", err, out)
			_ = os.RemoveAll(opts.Data)
		}
		return err == nil
	})
	testnode.AwaitLeader(t, x.Connect().Conn(), r.OpenHome().LedgerID())
	if n, err := embedded.Start(t.Context(), opts); !errors.Is(err, leadership.ErrTwin) {
		t.Errorf("a copy runs: %v %v", n, err)
	}
	close(unblock)
	testnode.WantSettled(t, r.AwaitOutcome(e.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 1)
	if got := findLastLeader(testnode.ReadAll(t, x.AttachLog(r.OpenHome().LedgerID()))); got != r.Node.Name() {
		t.Errorf("%s writes", got)
	}
}

// If two copies of a node start at the same time, they cannot detect each other by probing.
// Instead, a node stops writing as soon as the log shows that a later incarnation is using the same
// name.
func TestLaterIncarnationInLogStopsWrites(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	t.Cleanup(r.Stop) // stop the node before the server
	twin := x.NewWriter(r.OpenHome().LedgerID(), "twin")
	head := twin.State().Head()
	testnode.MustDo(t, twin.Ledger, events.SystemActor, aggregate.OpenLedger{LedgerID: head.LedgerID, Writer: testnode.NewIncarnation(), Node: r.Node.Name(), Program: "twin",
		Limits: head.Limits, Fingerprint: head.Fingerprint})
	testnode.Eventually(t, "the first node stops writing", func() bool { return r.Node.Ready().Reason == leadership.ErrTwin.Error() })
}

// A node that joined without a copy of the owner's settings does not change the streams' limits,
// either as a standby or as the leader.
func TestJoinedNodeKeepsStreamLimits(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	r.WriteFile("effectd.yaml", "replicas: 1\nfeed_bytes: 2GiB\nfeed_age: 48h\ndenial_bytes: 96MiB\nrequest_bytes: 300MiB\npayload_bytes: 2GiB\n")
	r.Start()
	t.Cleanup(r.Stop) // stop the node before the server
	log := x.AttachLog(r.OpenHome().LedgerID())
	testnode.AwaitFeed(t, r.UserClient("auditor"), testnode.ReadAll(t, log))
	// opens the payload stream
	if _, err := r.UserClient("auditor").Usage(t.Context()); err != nil {
		t.Fatal(err)
	}
	js := x.Connect()
	bounds := func() (out []string) {
		for _, name := range []string{wire.FeedStream, wire.DenialStream, wire.RequestStream, wire.PayloadStream} {
			stream, err := js.Stream(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			c := stream.CachedInfo().Config
			out = append(out, fmt.Sprint(name, c.MaxBytes, c.MaxAge, c.MaxMsgsPerSubject))
		}
		return out
	}
	before := bounds()
	j := x.Join(r)
	if now := bounds(); !slices.Equal(now, before) {
		t.Errorf("as a standby: limits = %v, want %v", now, before)
	}
	x.FailOver(t, r, j)
	auditor := testnode.Dial(t, x.Server.ClientURL(), r.Dir, "auditor")
	testnode.AwaitFeed(t, auditor, testnode.ReadAll(t, log)) // the new leader publishes the feed
	if u, err := auditor.Usage(t.Context()); err != nil || u.Payloads.Max != 2<<30 {
		t.Errorf("%v: %+v", err, u.Payloads)
	}
	if now := bounds(); !slices.Equal(now, before) {
		t.Errorf("as the leader: limits = %v, want %v", now, before)
	}
}

// Join fails if the log is damaged or if the data directory is already in use.
func TestJoinRejectsDamagedLogOrUsedDirectory(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	x := r.SwitchToExternalServer()
	options := offline.JoinOptions{Data: filepath.Join(t.TempDir(), "joined"), NATSURL: x.Server.ClientURL(), NKeyFile: x.KeyFile, Logger: testnode.NewLogger()}
	if _, err := offline.Join(t.Context(), options); err != nil {
		t.Fatal(err)
	}
	if _, err := offline.Join(t.Context(), options); err == nil {
		t.Error("a directory is joined twice")
	}
	if files := r.OpenHome().HoldsFiles(); !files {
		t.Error("the first node has no rules")
	}
	publishDirectlyToLog(x, r, slices.Repeat([]byte("x"), 10))
	options.Data = filepath.Join(t.TempDir(), "again")
	if _, err := offline.Join(t.Context(), options); err == nil {
		t.Error("a log with a foreign message is joined")
	}
}

// publishDirectlyToLog publishes to the log, bypassing the writer.
func publishDirectlyToLog(es *testnode.ExternalServer, r *testnode.Fixture, body []byte) {
	es.Helper()
	if _, err := es.Connect().Publish(es.Context(), wire.LogSubject, body); err != nil {
		es.Fatal(err)
	}
}
