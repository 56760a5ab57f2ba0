package embedded_test

import (
	"bytes"
	"context"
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

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// awaitLeader waits until the leader replies to probes, which it begins to do shortly after
// startup. If another node probed the leader before then, that node would get no reply and would
// take over.
func awaitLeader(t testing.TB, conn *nats.Conn, id events.LedgerID) {
	t.Helper()
	eventually(t, "a leader replies to probes", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := peer.Writer(ctx, conn, id)
		return err == nil
	})
}

// join starts an additional node on the same log.
func (es *externalServer) join(r *fixture) *fixture {
	es.Helper()
	if r.node != nil {
		awaitLeader(es, es.connect().Conn(), r.openHome().LedgerID())
	}
	dir := filepath.Join(es.TempDir(), "joined")
	joined, err := embedded.Join(es.Context(), embedded.JoinOptions{Data: dir, NATSURL: es.server.ClientURL(), NKeyFile: es.keyFile, Logger: newTestLogger()})
	if err != nil {
		es.Fatal(err)
	}
	if joined.LedgerID != string(r.openHome().LedgerID()) || joined.Checked.Seq == 0 {
		es.Fatalf("joined %+v", joined)
	}
	j := &fixture{TB: es, dir: dir, opts: embedded.Options{Data: dir, NATSURL: es.server.ClientURL(), NKeyFile: es.keyFile, Logger: newTestLogger(), ShutdownBudget: 10 * time.Second}}
	j.opts.FailoverTimeout = r.opts.FailoverTimeout
	embedded.UseClockOf(&j.opts, r.opts)
	j.start()
	es.Cleanup(j.stop)
	return j
}

// startLeaderAndStandby starts a leader and a standby on an external server. The failover timeout
// is long enough that the leader changes only when the test requests it.
func startLeaderAndStandby(t *testing.T, s *fakePaymentService, edits ...string) (x *externalServer, writer, standby *fixture) {
	t.Helper()
	return startLeaderAndStandbyWithTimeout(t, s, longFailoverTimeout, edits...)
}

// startLeaderAndStandbyWithTimeout is like startLeaderAndStandby, but uses the given failover
// timeout. A timeout of zero selects the default.
func startLeaderAndStandbyWithTimeout(t *testing.T, s *fakePaymentService, timeout time.Duration, edits ...string) (x *externalServer, writer, standby *fixture) {
	t.Helper()
	writer = startFixture(t, s, edits...)
	writer.stop()
	x = writer.switchToExternalServer()
	writer.opts.FailoverTimeout = timeout
	writer.start()
	t.Cleanup(writer.stop) // stop the node before the server
	return x, writer, x.join(writer)
}

// retryAcrossFailover retries a call until it succeeds, as a client does while the leader changes.
// Because it hides `ledger_unavailable` and `commit_unknown` errors, use it only in tests that
// deliberately cause a failover.
func retryAcrossFailover[T any](t testing.TB, call func(context.Context) (T, error)) T {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		got, err := call(ctx)
		cancel()
		if err == nil {
			return got
		}
		if code := refusalCode(err); code != "" && code != wire.LedgerUnavailable && code != wire.CommitUnknown {
			t.Fatal(err)
		}
		if time.Now().After(deadline) {
			t.Fatalf("no reply within %s: %v", waitTimeout, err)
		}
	}
}

// mustCall makes a call that must succeed without a retry.
func mustCall[T any](t testing.TB, call func(context.Context) (T, error)) T {
	t.Helper()
	got, err := call(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return got
}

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
	s := newService(t)
	x, writer, standby := startLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 4")
	third := x.join(writer)
	if findLastLeader(readAll(t, x.attachLog(writer.openHome().LedgerID()))) != writer.node.Name() {
		t.Fatal("a joining node took over from a healthy leader")
	}
	nodes := []*fixture{writer, standby, third}
	for _, r := range nodes {
		eventually(t, "the node dispatches", func() bool { return r.node.Standing().Dispatching })
	}
	effects := tiertest.Pick(60, 300, 300)
	var group sync.WaitGroup
	producer, operator := writer.userClient("producer"), writer.userClient("operator")
	for i := range effects {
		group.Go(func() {
			e, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", fmt.Sprint(i), 1), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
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
	arrived, unblock := s.holdResponses()
	var held []events.EffectID
	for i := range 4 + len(nodes[1:]) {
		held = append(held, writer.submitNoWait("more", fmt.Sprint(i)).EffectID)
	}
	for range held {
		receive(t, "the standbys help", arrived)
	}
	close(unblock)
	for _, id := range held {
		wantSettled(t, awaitOutcome(t, operator, id), events.OutcomeSucceeded)
	}
	effects += len(held)
	s.checkSends(t, effects)
	if b := writer.getTask("shop").Budgets["effects"]; b.Spent != int64(effects) || b.Reserved != 0 {
		t.Errorf("%+v, want %d spent", b, effects)
	}
}

// A standby whose connections are refused leaves the backlog to the leader, instead of failing it.
func TestStandbyWithoutServiceFailsNothing(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	arrived, unblock := s.holdResponses()
	defer close(unblock)
	_, leader, standby := startLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 1")
	standby.stop()
	leader.submitNoWait("r", "fills the leader's slot")
	receive(t, "the send arrives", arrived)
	s.Listener.Close()
	logged := filepath.Join(t.TempDir(), "log")
	file, err := os.Create(logged)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	standby.opts.Logger = slog.New(slog.NewTextHandler(file, nil))
	standby.start()
	id := leader.submitNoWait("r", "waits").EffectID
	eventually(t, "the standby gives up", func() bool {
		text, _ := os.ReadFile(logged)
		return bytes.Contains(text, []byte("leaving the operation's effects to the leader"))
	})
	if e, err := leader.userClient("operator").Get(t.Context(), wire.GetRequest{EffectID: id}); err != nil || e.State != wire.StateAdmitted {
		t.Errorf("Get = %s, %v; want an admitted effect", e.State, err)
	}
}

// When the leader stops, a standby takes over within seconds and keeps the same rules, budgets and
// effects. The previous leader restarts as a standby, and loading its configuration files does not
// make it the leader again.
func TestStandbyTakesOverWhenLeaderStops(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	x, first, second := startLeaderAndStandbyWithTimeout(t, s, 0)
	url := x.server.ClientURL()
	producer, operator := dial(t, url, first.dir, "producer"), dial(t, url, first.dir, "operator")
	before := retryAcrossFailover(t, newSubmitCall(producer, "before"))
	// A node that stops before it has heard about its claim leaves the effect unknown.
	wantSettled(t, awaitOutcome(t, operator, before.EffectID), events.OutcomeSucceeded)
	name, log := second.node.Name(), x.attachLog(first.openHome().LedgerID())

	first.stop()
	began := time.Now()
	after := retryAcrossFailover(t, newSubmitCall(producer, "after"))
	t.Logf("served again after %s", time.Since(began))
	if repeat := retryAcrossFailover(t, newSubmitCall(producer, "before")); repeat.EffectID != before.EffectID || !repeat.Repeat {
		t.Errorf("the repeat is another effect: %s", formatEffect(repeat))
	}
	if got := findLastLeader(readAll(t, log)); got != name {
		t.Fatalf("%s writes, want %s", got, name)
	}
	wantSettled(t, awaitOutcome(t, operator, after.EffectID), events.OutcomeSucceeded)

	awaitLeader(t, x.connect().Conn(), first.openHome().LedgerID())
	first.start()
	both := retryAcrossFailover(t, newSubmitCall(producer, "with both"))
	wantSettled(t, awaitOutcome(t, operator, both.EffectID), events.OutcomeSucceeded)
	if got := findLastLeader(readAll(t, log)); got != name {
		t.Fatalf("%s took over from a healthy leader", got)
	}
	if err := second.node.Reload(t.Context()); err == nil {
		t.Error("reload succeeded on a node without configuration files")
	}
	first.writeFile("policy.cedar", `forbid (principal, action, resource);`)
	if err := first.node.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := findLastLeader(readAll(t, log)); got != name {
		t.Fatalf("%s took over to load the rules", got)
	}
	eventually(t, "the new policy applies", func() bool {
		_, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", fmt.Sprint(time.Now().UnixNano()), 1)})
		var refusal *wire.Error
		return errors.As(err, &refusal) && refusal.Code == wire.PolicyDenied
	})
	s.checkSends(t, 3)
	known := awaitFeed(t, dial(t, url, first.dir, "auditor"), readAll(t, log))
	have := readFeed(t, x.connect())
	compareFeed(t, readAll(t, log), have, known)
}

func newSubmitCall(c *client.Client, causal string) func(context.Context) (wire.Effect, error) {
	return func(ctx context.Context) (wire.Effect, error) {
		return c.Submit(ctx, wire.SubmitRequest{PrepareRequest: newChargeRequest("r", causal, 1), Wait: wire.WaitAdmitted})
	}
}

func awaitOutcome(t testing.TB, c *client.Client, id events.EffectID) wire.Effect {
	t.Helper()
	e, err := c.Get(t.Context(), wire.GetRequest{EffectID: id, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// A leader that steps down still finishes its in-flight sends, and the new leader records their
// results.
func TestInFlightSendsSurviveLeaderChange(t *testing.T) {
	t.Parallel()
	s := newService(t)
	arrived, unblock := s.holdResponses()
	x, first, second := startLeaderAndStandby(t, s)
	producer, operator := dial(t, x.server.ClientURL(), first.dir, "producer"), dial(t, x.server.ClientURL(), first.dir, "operator")
	var sent []wire.Effect
	log := x.attachLog(first.openHome().LedgerID())
	eventually(t, "the first node has claimed some effects", func() bool {
		sent = append(sent, mustCall(t, newSubmitCall(producer, fmt.Sprint(len(sent)))))
		receive(t, "a send arrives", arrived)
		return len(sent) >= 8 && countClaimsByNode(readAll(t, log))[first.node.Name()] > 0
	})
	// Promote the standby while the first node keeps running.
	x.promote(second)
	eventually(t, "the first is a standby", func() bool { return !first.node.Writes() })
	close(unblock)
	for _, e := range sent {
		wantSettled(t, awaitOutcome(t, operator, e.EffectID), events.OutcomeSucceeded)
	}
	s.checkSends(t, len(sent))
}

// A copy of a data directory cannot be started as an additional node, because starting it would
// invalidate the claims held by the original node, which is still running. The copy fails to start,
// and the original is unaffected.
func TestCopiedNodeIsRefused(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	r.stop()
	x := r.switchToExternalServer()
	r.start()
	t.Cleanup(r.stop) // stop the node before the server
	arrived, unblock := s.holdResponses()
	e := r.submitNoWait("r", "c")
	receive(t, "the send arrives", arrived)
	opts := r.opts
	opts.Data = filepath.Join(t.TempDir(), "copy")
	eventually(t, "the running node's directory is copied", func() bool {
		out, err := exec.Command("cp", "-a", r.dir+"/.", opts.Data).CombinedOutput()
		if err != nil {
			t.Logf("%v: %s", err, out)
			_ = os.RemoveAll(opts.Data)
		}
		return err == nil
	})
	awaitLeader(t, x.connect().Conn(), r.openHome().LedgerID())
	if n, err := embedded.Start(t.Context(), opts); !errors.Is(err, embedded.ErrTwin) {
		t.Errorf("a copy runs: %v %v", n, err)
	}
	close(unblock)
	wantSettled(t, r.awaitOutcome(e.EffectID), events.OutcomeSucceeded)
	s.checkSends(t, 1)
	if got := findLastLeader(readAll(t, x.attachLog(r.openHome().LedgerID()))); got != r.node.Name() {
		t.Errorf("%s writes", got)
	}
}

// If two copies of a node start at the same time, they cannot detect each other by probing.
// Instead, a node stops writing as soon as the log shows that a later incarnation is using the same
// name.
func TestLaterIncarnationInLogStopsWrites(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	r.start()
	t.Cleanup(r.stop) // stop the node before the server
	twin := x.newWriter(r.openHome().LedgerID(), "twin")
	head := twin.State().Head()
	mustDo(t, twin.Ledger, events.SystemActor, aggregate.OpenLedger{LedgerID: head.LedgerID, Writer: newIncarnation(), Node: r.node.Name(), Program: "twin",
		Limits: head.Limits, Fingerprint: head.Fingerprint})
	eventually(t, "the first node stops writing", func() bool { return r.node.Ready().Reason == embedded.ErrTwin.Error() })
}

// A node that joined without a copy of the owner's settings does not change the streams' limits,
// either as a standby or as the leader.
func TestJoinedNodeKeepsStreamLimits(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	r.writeFile("effectd.yaml", "replicas: 1\nfeed_bytes: 2GiB\nfeed_age: 48h\ndenial_bytes: 96MiB\nrequest_bytes: 300MiB\npayload_bytes: 2GiB\n")
	r.start()
	t.Cleanup(r.stop) // stop the node before the server
	log := x.attachLog(r.openHome().LedgerID())
	awaitFeed(t, r.userClient("auditor"), readAll(t, log))
	// opens the payload stream
	if _, err := r.userClient("auditor").Usage(t.Context()); err != nil {
		t.Fatal(err)
	}
	js := x.connect()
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
	j := x.join(r)
	if now := bounds(); !slices.Equal(now, before) {
		t.Errorf("as a standby: limits = %v, want %v", now, before)
	}
	x.failOver(t, r, j)
	auditor := dial(t, x.server.ClientURL(), r.dir, "auditor")
	awaitFeed(t, auditor, readAll(t, log)) // the new leader publishes the feed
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
	s := newService(t)
	r := startFixture(t, s)
	r.stop()
	x := r.switchToExternalServer()
	options := embedded.JoinOptions{Data: filepath.Join(t.TempDir(), "joined"), NATSURL: x.server.ClientURL(), NKeyFile: x.keyFile, Logger: newTestLogger()}
	if _, err := embedded.Join(t.Context(), options); err != nil {
		t.Fatal(err)
	}
	if _, err := embedded.Join(t.Context(), options); err == nil {
		t.Error("a directory is joined twice")
	}
	if files := r.openHome().HoldsFiles(); !files {
		t.Error("the first node has no rules")
	}
	x.publishDirectlyToLog(r, slices.Repeat([]byte("x"), 10))
	options.Data = filepath.Join(t.TempDir(), "again")
	if _, err := embedded.Join(t.Context(), options); err == nil {
		t.Error("a log with a foreign message is joined")
	}
}

// publishDirectlyToLog publishes to the log, bypassing the writer.
func (es *externalServer) publishDirectlyToLog(r *fixture, body []byte) {
	es.Helper()
	if _, err := es.connect().Publish(es.Context(), wire.LogSubject, body); err != nil {
		es.Fatal(err)
	}
}
