package clustertest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An isolation places two nodes and the leader of the log's stream on three servers. Server 0 is cut
// off, and the producers use server 2.
type isolation struct {
	leader, standby, stream int
	isSilent                bool // the routes drop the traffic, and stay open
	hasAllURLs              bool // otherwise each node discovers the other servers
}

func TestBothNodesLeaveAnIsolatedStreamLeader(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	testIsolation(t, isolation{leader: 0, standby: 0, stream: 0})
}

func TestAnyServerCanBeCutOff(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for name, c := range map[string]isolation{
		"both nodes":                         {leader: 0, standby: 0, stream: 1, hasAllURLs: true},
		"both nodes and stream, silently":    {leader: 0, standby: 0, stream: 0, isSilent: true, hasAllURLs: true},
		"leader":                             {leader: 0, standby: 1, stream: 1, isSilent: true},
		"leader and stream":                  {leader: 0, standby: 1, stream: 0, hasAllURLs: true},
		"standby":                            {leader: 1, standby: 0, stream: 1},
		"standby and stream":                 {leader: 1, standby: 0, stream: 0, isSilent: true, hasAllURLs: true},
		"neither node":                       {leader: 1, standby: 2, stream: 1, isSilent: true},
		"neither node, but stream":           {leader: 1, standby: 2, stream: 0, hasAllURLs: true},
		"neither node, but stream, silently": {leader: 1, standby: 2, stream: 0, isSilent: true},
	} {
		t.Run(name, func(t *testing.T) { testIsolation(t, c) })
	}
}

func testIsolation(t *testing.T, c isolation) {
	s := testnode.NewService(t)
	leader, servers := testnode.NewClusterFixtureWith(t, testnode.ClusterOptions{Announces: true}, s)
	urls := servers.URL
	if c.hasAllURLs {
		urls = servers.URLs
	}
	leader.Opts.NATSURL, leader.Opts.API = urls(c.leader), "127.0.0.1:0"
	leader.Start()
	servers.AwaitRouting(leader)
	leader.OpenTask("shop", 1_000_000)
	token, _ := leader.IssueToken("producer")
	standby := join(servers, leader)
	standby.Opts.NATSURL = urls(c.standby)
	standby.Start()
	awaitPlacement(servers, c.leader)
	moveLogLeader(servers, c.stream)

	// One send is in flight until the ledger works again.
	producer, release := testnode.Dial(t, servers.URL(2), leader.Dir, "producer"), make(chan struct{})
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(testnode.PeekBody(r), `"amount":777`) {
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		s.RespondOK(w, r)
	})
	slow := testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.Effect, error) {
		return producer.Submit(ctx, wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "slow", 777), Wait: wire.WaitAdmitted})
	})
	testnode.Eventually(t, "the slow send arrives", func() bool { return len(s.Sends()) == 1 })
	stopSubmitting := keepSubmitting(t, producer)

	cut := time.Now()
	if c.isSilent {
		servers.Silence(0)
	} else {
		servers.Partition(0)
	}
	payOnce(t, producer, "nats")
	t.Logf("a request over NATS was paid %.1f s after the cut", time.Since(cut).Seconds())
	testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.Queued, error) {
		return producer.Queue(ctx, testnode.NewQueuedChargeRequest("queued", 0))
	})
	testnode.Eventually(t, "the queued request is paid", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		e, _ := producer.Get(ctx, wire.GetRequest{RunID: "queued", CausalID: "0"})
		return e.Outcome == events.OutcomeSucceeded
	})
	payOnce(t, leader.NewHTTPAPIClient(token), "first-api")
	payOnce(t, standby.NewHTTPAPIClient(token), "second-api")
	t.Logf("the queue and both HTTP APIs worked %.1f s after the cut", time.Since(cut).Seconds())
	close(release)
	testnode.WantSettled(t, awaitSettled(t, producer, slow.EffectID), events.OutcomeSucceeded)

	for _, step := range stopSubmitting() {
		_, err := producer.Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: events.CausalID(step)})
		if testnode.RefusalCode(err) != wire.UnknownEffect {
			t.Errorf("lookup of the refused step %s: %v, want %s", step, err, wire.UnknownEffect)
		}
	}
	if _, twice := s.SendStats(); len(twice) > 0 {
		t.Errorf("sent more than once: %v, want none", twice)
	}
	log, err := eventlog.Attach(t.Context(), servers.DialJetStream(servers.URL(2)), eventlog.Config{LedgerID: leader.OpenHome().LedgerID(), Replicas: 3})
	testnode.Must(t, err)
	testnode.MustAudit(t, testnode.ReadAll(t, log))
}

// moveLogLeader makes server i the leader of the log's stream.
func moveLogLeader(c *testnode.Cluster, i int) {
	c.Helper()
	js := c.DialJetStream(c.URL(i))
	testnode.Eventually(c, "the log's leader moves", func() bool {
		if c.Leader(js) == i {
			return true
		}
		js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+wire.LogStream, fmt.Appendf(nil, `{"placement":{"preferred":"s%d"}}`, i), time.Second)
		return false
	})
}

// payOnce retries a step until it has succeeded.
func payOnce(t *testing.T, c *client.Client, step string) {
	t.Helper()
	e := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(c, step))
	testnode.WantSettled(t, awaitSettled(t, c, e.EffectID), events.OutcomeSucceeded)
}

func awaitSettled(t *testing.T, c *client.Client, id events.EffectID) (e wire.Effect) {
	t.Helper()
	testnode.Eventually(t, "the effect has an outcome", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		e, _ = c.Get(ctx, wire.GetRequest{EffectID: id, Wait: wire.WaitTerminal, TimeoutMS: 500})
		return e.Outcome != ""
	})
	return e
}

// keepSubmitting submits new steps without retries. Its result stops that, and returns the steps of
// which the ledger said that nothing was committed.
func keepSubmitting(t *testing.T, c *client.Client) (stop func() (refused []string)) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	var refused []string
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			step := fmt.Sprint("background-", i)
			within, cancel := context.WithTimeout(ctx, 5*time.Second)
			_, err := testnode.NewSubmitCall(c, step)(within)
			cancel()
			if code := testnode.RefusalCode(err); code != "" && code != wire.CommitUnknown {
				refused = append(refused, step)
			}
			time.Sleep(200 * time.Millisecond)
		}
	})
	t.Cleanup(running.Wait)
	return func() []string { cancel(); running.Wait(); return refused }
}

func TestNodeStartsWhileItsFirstServerIsCutOff(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := testnode.NewService(t)
	node, servers := testnode.NewClusterFixture(t, s)
	node.Start()
	servers.AwaitRouting(node)
	node.OpenTask("shop", 1_000_000)
	awaitPlacement(servers, 0)
	node.Stop()
	servers.Partition(0)
	servers.AwaitServerLoss(0)
	node.Start()
	payOnce(t, testnode.Dial(t, servers.URL(2), node.Dir, "producer"), "after")
	s.CheckSends(t, 1)
}

// The standby receives the requests, but hears neither the leader nor the log, and knows no other
// server.
func TestCutOffStandbyLetsTheLeaderReplyFirst(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := testnode.NewService(t)
	leader, servers := testnode.NewClusterFixture(t, s)
	leader.Start()
	servers.AwaitRouting(leader)
	leader.OpenTask("shop", 1_000_000)
	awaitPlacement(servers, 0)
	proxy := testkit.StartProxy(t, strings.TrimPrefix(servers.URL(1), "nats://"), 0)
	standby := join(servers, leader)
	standby.Opts.NATSURL = "nats://" + proxy.Address
	standby.Start()
	defer proxy.Restore()
	producer := testnode.Dial(t, servers.URL(1), leader.Dir, "producer")
	testnode.Receive(t, "a heartbeat", proxy.Arm(testkit.HoldReplies, wire.NodeSubject(leader.OpenHome().LedgerID(), wire.NodeBeatVerb)))
	const steps = 30
	for i := range steps {
		if _, err := testnode.NewSubmitCall(producer, fmt.Sprint(i))(t.Context()); err != nil {
			t.Errorf("step %d: %v, want the leader's reply", i, err)
		}
		time.Sleep(250 * time.Millisecond) // the standby notices the leader's silence after 2 s
	}
}
