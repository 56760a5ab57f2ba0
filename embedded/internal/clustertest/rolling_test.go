package clustertest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// rollingDuration sets how long TestRollingRestarts runs. If it is zero, the test runs a single
// round of restarts, which takes about a minute.
var rollingDuration = flag.Duration("rolling", 0, "how long servers and nodes are restarted under load")

// maxReplyTime is the longest that a request is allowed to take while one node or server is down.
const maxReplyTime = 5 * time.Second

// A testDeployment is a test deployment of two effectd processes and three NATS servers that runs
// under continuous load.
type testDeployment struct {
	testing.TB
	*testnode.Cluster
	rigs  [2]*testnode.Fixture
	nodes [2]*testnode.Process
	log   *eventlog.Stream

	mu         sync.Mutex
	accepted   map[events.EffectID]time.Time
	pending    []time.Time // when each request that awaits its reply was sent
	unanswered []time.Time // when each unanswered request was sent
	kills      []time.Time // when servers were killed
	refused    map[wire.Code]int
	slowest    time.Duration
	outages    [][2]time.Time // periods in which the log was unavailable
	stalls     [][2]time.Time // periods in which the machine or its disk stalled
	downtimes  []downtime
}

// A downtime is a period in which a node was killed or frozen.
type downtime struct {
	node     string
	from, to time.Time
}

// sendTimeout is the timeout of the charge operation that these tests use.
const sendTimeout = 5 * time.Second

func newTestDeployment(t testing.TB, s *testnode.Service, edits ...string) *testDeployment {
	r, c := testnode.NewClusterFixture(t, s, edits...)
	f := &testDeployment{TB: t, Cluster: c, rigs: [2]*testnode.Fixture{r, {TB: t, Dir: filepath.Join(t.TempDir(), "second")}}, accepted: map[events.EffectID]time.Time{},
		refused: map[wire.Code]int{}}
	r.WriteFile("effectd.yaml", "limits: {effect_records: 1000000, live_bytes: 4GiB}\n")
	f.startNode(0)
	testnode.AwaitLeader(t, c.ConnectJetStream(1).Conn(), r.OpenHome().LedgerID())
	if _, err := offline.Join(t.Context(), offline.JoinOptions{Data: f.rigs[1].Dir, NATSURL: c.URLs(1), NKeyFile: c.KeyFile, Logger: testnode.NewLogger()}); err != nil {
		t.Fatal(err)
	}
	f.startNode(1)
	var err error
	if f.log, err = eventlog.Attach(t.Context(), c.ConnectJetStream(2), eventlog.Config{LedgerID: r.OpenHome().LedgerID()}); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *testDeployment) startNode(i int) {
	f.nodes[i] = f.rigs[i].Serve("--nats", f.URLs(i), "--nkey", f.KeyFile)
}

// nodeName returns the name of node i in the log.
func (f *testDeployment) nodeName(i int) string {
	f.Helper()
	h := f.rigs[i].OpenHome()
	config, err := h.LoadConfig()
	if err != nil {
		f.Fatal(err)
	}
	return h.Node(config)
}

// readEntries returns all entries in the log, retrying until the log is available.
func (f *testDeployment) readEntries() (all []events.Stored) {
	testnode.Eventually(f, "the log is read", func() bool {
		last, err := f.log.Last(f.Context())
		if err == nil {
			all, err = testnode.ReadLogPrefix(f.Context(), f.log, last)
		}
		return err == nil
	})
	return all
}

func (f *testDeployment) leaderIndex() int {
	if findLastLeader(f.readEntries()) == f.nodeName(0) {
		return 0
	}
	return 1
}

// pay retries one payment until it is accepted.
func (f *testDeployment) pay(ctx context.Context, producer *client.Client, causal string) {
	again := time.NewTicker(50 * time.Millisecond)
	defer again.Stop()
	for !f.tryPay(ctx, producer, causal) {
		select {
		case <-ctx.Done():
			return
		case <-again.C:
		}
	}
}

// tryPay makes a single attempt to submit a payment and records the result.
func (f *testDeployment) tryPay(ctx context.Context, producer *client.Client, causal string) bool {
	conn := producer.Conn()
	connected, reconnects, began := conn.IsConnected(), conn.Stats().Reconnects, time.Now()
	f.mu.Lock()
	f.pending = append(f.pending, began)
	f.mu.Unlock()
	within, cancel := context.WithTimeout(ctx, maxReplyTime)
	defer cancel()
	e, err := producer.Submit(within, wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", causal, 1), Wait: wire.WaitAdmitted})
	took := time.Since(began)
	// If the connection was interrupted, the server may have died before it could deliver the
	// reply.
	same := connected && conn.IsConnected() && conn.Stats().Reconnects == reconnects
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.Index(f.pending, began)
	f.pending = slices.Delete(f.pending, i, i+1)
	var refusal *wire.Error
	switch {
	case err == nil:
		f.accepted[e.EffectID] = time.Now()
		f.slowest = max(f.slowest, took)
	case errors.As(err, &refusal):
		f.refused[refusal.Code]++
		f.slowest = max(f.slowest, took)
	case same && ctx.Err() == nil && errors.Is(err, client.ErrNoAnswer):
		f.Logf("%s, sent at %s, got no reply", causal, began.UTC().Format("15:04:05.000"))
		f.unanswered = append(f.unanswered, began)
	}
	return err == nil
}

// logStep logs the next step, and the results so far.
func (f *testDeployment) logStep(what string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Logf("%s %d accepted, %v refused, %d not answered; now %s", time.Now().UTC().Format("15:04:05.000"), len(f.accepted), f.refused, len(f.unanswered), fmt.Sprintf(what, args...))
}

// injectOutage injects a fault by calling `do`, waits for the log to recover, and records that
// period as an outage.
func (f *testDeployment) injectOutage(do func()) {
	began := time.Now()
	do()
	f.awaitReplicas()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.outages = append(f.outages, [2]time.Time{began, time.Now()})
}

// awaitReplicas waits until every server has the whole log.
func (f *testDeployment) awaitReplicas() {
	f.Helper()
	js := f.ConnectJetStream(0)
	defer js.Conn().Close()
	testnode.Eventually(f, "every server has the log", func() bool {
		ctx, cancel := context.WithTimeout(f.Context(), time.Second)
		defer cancel()
		s, err := js.Stream(ctx, wire.LogStream)
		if err != nil || s.CachedInfo().Cluster == nil || s.CachedInfo().Cluster.Leader == "" || len(s.CachedInfo().Cluster.Replicas) != 2 {
			return false
		}
		for _, peer := range s.CachedInfo().Cluster.Replicas {
			if !peer.Current || peer.Offline {
				return false
			}
		}
		return true
	})
}

// awaitRejoin waits until the log records node i after the entry with sequence `since`, and then a claim.
func (f *testDeployment) awaitRejoin(i int, since uint64) {
	f.Helper()
	name := f.nodeName(i)
	testnode.Eventually(f, "effects are sent after the node has rejoined", func() bool {
		hasRejoined := false
		for _, entry := range f.readEntries()[since:] {
			for _, ev := range entry.Events {
				if o, ok := ev.Data.(events.LedgerOpened); ok && o.Node == name {
					hasRejoined = true
				}
				if hasRejoined && ev.Type == events.TypeDispatched {
					return true
				}
			}
		}
		return false
	})
}

// Two nodes on three NATS servers handle fifty payments per second while the test restarts, kills
// and freezes them. Every request must get a reply, and every accepted payment must be sent once.
// The only effects that may end up unknown or unsent are those that were in flight during a fault
// (specification sections 8, 18, 19).
func TestRollingRestarts(t *testing.T) {
	tiertest.Soak(t)
	s := testnode.NewService(t)
	f := newTestDeployment(t, s, "timeout: 60s", "timeout: "+sendTimeout.String())
	producer, operator := testnode.Dial(t, f.URLs(2), f.rigs[0].Dir, "producer"), testnode.Dial(t, f.URLs(2), f.rigs[0].Dir, "operator")
	testnode.MustOpenTask(t, operator, testnode.NewTaskOpenRequest("shop", 10_000_000))
	settled := len(f.readEntries())
	f.watchForStalls()
	pause, frozen := time.Second, 6*time.Second
	if *rollingDuration > 0 {
		pause, frozen = 8*time.Second, 20*time.Second
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var users sync.WaitGroup
	var asked atomic.Int64
	users.Go(func() {
		tick := time.NewTicker(time.Second / 50)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				causal := fmt.Sprint(asked.Add(1))
				users.Go(func() { f.pay(t.Context(), producer, causal) })
			}
		}
	})
	for began := time.Now(); ; {
		f.runFaultRound(pause, frozen)
		if time.Since(began) >= *rollingDuration {
			break
		}
	}
	stop()
	users.Wait()
	f.checkResults(s, settled, int(asked.Load()))
}

// runFaultRound runs one round of faults. It restarts every server and node, kills the leader,
// freezes the leader, and finally kills two servers so that the log loses its quorum. In the system
// test tier, it restarts only one of the servers and returns after killing the leader.
func (f *testDeployment) runFaultRound(pause, frozen time.Duration) {
	for i := range tiertest.Pick(0, 1, len(f.Members)) {
		f.logStep("server %d is restarted", i)
		f.injectOutage(func() { f.killServer(i); time.Sleep(pause); f.Start(i) })
	}
	for i := range f.nodes {
		f.logStep("node %d is restarted", i)
		f.nodes[i].Terminate(f)
		f.logStep("node %d has stopped", i)
		time.Sleep(pause)
		since := len(f.readEntries())
		f.startNode(i)
		f.logStep("node %d serves again", i)
		f.awaitRejoin(i, uint64(since))
	}
	i := f.leaderIndex()
	f.logStep("the leader, node %d, is killed", i)
	f.interruptNode(i, f.nodes[i].Kill)
	time.Sleep(pause)
	since := len(f.readEntries())
	f.startNode(i)
	f.awaitRejoin(i, uint64(since))
	if tiertest.Pick(true, true, false) {
		return
	}
	i = f.leaderIndex()
	f.logStep("the leader, node %d, is frozen", i)
	f.injectOutage(func() {
		f.interruptNode(i, func() {
			signal(f, f.nodes[i], syscall.SIGSTOP)
			time.Sleep(frozen)
			signal(f, f.nodes[i], syscall.SIGCONT)
		})
	})
	time.Sleep(pause)
	f.logStep("two servers are killed")
	f.injectOutage(func() {
		f.killServer(0)
		time.Sleep(pause)
		f.killServer(1)
		time.Sleep(frozen)
		f.Start(0)
		f.Start(1)
	})
}

// interruptNode calls `do`, which kills or freezes node i, and records the downtime. A reply is
// promised only if one node fails, so it first lets the requests finish that may have arrived while
// the other node was down. Only node i can reply to those.
func (f *testDeployment) interruptNode(i int, do func()) {
	bothUp := time.Now()
	testnode.Eventually(f, "the earlier requests have finished", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return !slices.ContainsFunc(f.pending, bothUp.After)
	})
	d := downtime{node: f.nodeName(i), from: time.Now()}
	do()
	d.to = time.Now()
	f.downtimes = append(f.downtimes, d)
}

// wasInterrupted reports whether the node that claimed e was killed or frozen while it held the
// claim, or the whole machine stalled. Nothing else can make an effect unknown in this test, because
// the service always responds, and results wait in the spool while the log is unavailable.
func (f *testDeployment) wasInterrupted(e *aggregate.Effect) bool {
	if f.wasClaimedBeforeStall(e) {
		return true
	}
	return e.Claim != nil && slices.ContainsFunc(f.downtimes, func(d downtime) bool {
		at := e.Claim.At.Time()
		return e.Claim.Dispatcher.Node == d.node && at.After(d.from.Add(-sendTimeout)) && at.Before(d.to.Add(time.Second))
	})
}

// checkResults checks that the log is consistent with the requests that the service received and
// the replies that the clients received.
func (f *testDeployment) checkResults(s *testnode.Service, settled, asked int) {
	f.Helper()
	var entries []events.Stored
	var state *aggregate.State
	testnode.Eventually(f, "every effect is settled, except those of a killed or frozen node", func() bool {
		entries = f.readEntries()
		state = testnode.FoldAndCheck(f, entries)
		open := 0
		state.EachEffect(func(e *aggregate.Effect) bool {
			// If a claim was marked as lost but its node kept running, the result may still be in
			// that node's spool.
			lost := e.State == wire.StateUnknown && e.Unknown.Reason == events.ReasonDispatcherLost
			if !e.State.Terminal() && e.State != wire.StateUnknown || lost && !f.wasInterrupted(e) {
				open++
			}
			return true
		})
		return open == 0
	})
	for _, entry := range entries[settled:] {
		for _, ev := range entry.Events {
			switch ev.Type {
			case events.TypePolicyChanged, events.TypeAccessChanged, events.TypeOperationRegistered, events.TypeOperationRetired:
				f.Errorf("%d: the rules have changed: %s", entry.Seq, ev.Type)
			}
		}
	}
	ends := map[string]int{}
	for id := range f.accepted {
		e := state.Effect(id)
		if e == nil {
			f.Errorf("effect %s was accepted but is not in the log", id)
			continue
		}
		n := s.RequestCount(e.Prepared.Binding.IdempotencyKey)
		end := string(e.State)
		if e.Settled != nil {
			end += " " + string(e.Settled.Outcome)
		}
		ends[end]++
		if e.Settled != nil && e.Settled.Outcome != events.OutcomeSucceeded {
			f.Logf("effect %s was claimed at %s by %s, and settled at %s: %s", id, e.Claim.At, e.Claim.Dispatcher.Node, e.Settled.Evidence.At, e.Settled.Evidence.Detail)
		}
		switch {
		case n > 1:
			f.Errorf("effect %s was sent %d times", id, n)
		case e.State == wire.StateUnknown:
			if !f.wasInterrupted(e) {
				f.Errorf("effect %s is unknown although its node kept running: %+v, claimed %+v", id, e.Unknown, e.Claim)
			}
		case e.Settled != nil && e.Settled.Outcome == events.OutcomeSucceeded && n == 0:
			f.Errorf("effect %s succeeded, but the service never received it", id)
		case e.Settled == nil || e.Settled.Outcome != events.OutcomeSucceeded && (n > 0 || !f.wasClaimedDuringOutage(e) && !f.wasClaimedBeforeStall(e)):
			f.Errorf("effect %s, sent %d times: %s, %+v, claimed %+v", id, n, e.State, e.Settled, e.Claim)
		}
	}
	f.Logf("%d submitted, %d accepted: %v; refusals: %v; the slowest reply took %s", asked, len(f.accepted), ends, f.refused, f.slowest)
	if succeeded := ends["settled succeeded"]; succeeded < asked/2 {
		f.Errorf("only %d of %d payments succeeded", succeeded, asked)
	}
	if len(f.accepted) != asked {
		f.Errorf("%d of %d are accepted", len(f.accepted), asked)
	}
	isExcused := func(asked time.Time) bool { return f.mayHaveBeenLost(asked) || f.stalledWithin(asked, maxReplyTime) }
	if missed := slices.DeleteFunc(f.unanswered, isExcused); len(missed) > 0 {
		f.Errorf("%d requests had no reply within %s: %.2000v", len(missed), maxReplyTime, missed)
	}
}

// killServer kills a server.
func (f *testDeployment) killServer(i int) {
	f.mu.Lock()
	f.kills = append(f.kills, time.Now())
	f.mu.Unlock()
	f.Cluster.Kill(i)
}

// mayHaveBeenLost reports whether a request or its reply may have been in flight on a server that
// was killed.
func (f *testDeployment) mayHaveBeenLost(asked time.Time) bool {
	return slices.ContainsFunc(f.kills, func(at time.Time) bool {
		return at.After(asked.Add(-time.Second)) && at.Before(asked.Add(maxReplyTime))
	})
}

// wasClaimedDuringOutage reports whether an effect was claimed while the log was unavailable, or
// just before its node was frozen.
func (f *testDeployment) wasClaimedDuringOutage(e *aggregate.Effect) bool {
	for _, o := range f.outages {
		if e.Claim != nil && e.Claim.At.Time().After(o[0].Add(-time.Second)) && e.Claim.At.Time().Before(o[1]) {
			return true
		}
	}
	return false
}

// watchForStalls records the periods in which this process could not run or sync a file for more
// than a second. All nodes and servers share the machine, so no deadline can be met during a stall.
func (f *testDeployment) watchForStalls() {
	f.Helper()
	file, err := os.Create(filepath.Join(f.TempDir(), "probe"))
	testnode.Must(f, err)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		defer file.Close()
		for began := time.Now(); wait.For(f.Context(), 100*time.Millisecond); began = time.Now() {
			_, err := file.WriteString(".")
			if err = errors.Join(err, file.Sync()); err != nil {
				f.Error(err)
				return
			}
			if took := time.Since(began); took > time.Second {
				f.mu.Lock()
				f.stalls = append(f.stalls, [2]time.Time{began, began.Add(took)})
				f.mu.Unlock()
				f.logStep("the machine has stalled for %s", took)
			}
		}
	})
	f.Cleanup(watcher.Wait)
}

// stalledWithin reports whether the machine stalled in the period of length d after `from`.
func (f *testDeployment) stalledWithin(from time.Time, d time.Duration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.stalls, func(s [2]time.Time) bool { return s[1].After(from) && s[0].Before(from.Add(d)) })
}

func (f *testDeployment) wasClaimedBeforeStall(e *aggregate.Effect) bool {
	return e.Claim != nil && f.stalledWithin(e.Claim.At.Time(), sendTimeout)
}
