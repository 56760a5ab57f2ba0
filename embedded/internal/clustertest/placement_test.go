package clustertest

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// join creates the directory of a second node, which connects to another server than the leader.
func join(c *testnode.Cluster, leader *testnode.Fixture) *testnode.Fixture {
	c.Helper()
	// Join reads the feed, whose new stream does not reply until the servers have elected its leader.
	testnode.Eventually(c, "the feed has events", func() bool {
		status, err := leader.UserClient("operator").Status(c.Context())
		return err == nil && status.Feed.Last > 0
	})
	standby := &testnode.Fixture{TB: c.TB, Dir: filepath.Join(c.TempDir(), "standby"), Opts: leader.Opts}
	standby.Opts.Data, standby.Opts.NATSURL = standby.Dir, c.URL(1)
	if _, err := offline.Join(c.Context(), offline.JoinOptions{Data: standby.Dir, NATSURL: c.URLs(1), NKeyFile: c.KeyFile}); err != nil {
		c.Fatal(err)
	}
	c.Cleanup(standby.Stop)
	return standby
}

// awaitPlacement waits until server i leads the log and the queue, and runs the consumers of a node's
// dispatcher and projection.
func awaitPlacement(c *testnode.Cluster, i int) {
	c.Helper()
	js, server := c.DialJetStream(c.URL(i)), fmt.Sprint("s", i)
	testnode.Eventually(c, "the streams and consumers are on "+server, func() bool {
		ctx, cancel := context.WithTimeout(c.Context(), time.Second)
		defer cancel()
		nearby := map[string]bool{}
		for _, name := range []string{wire.HeadStream, wire.RequestStream, wire.LogStream} {
			s, err := js.Stream(ctx, name)
			if err != nil || s.CachedInfo().Cluster.Leader != server {
				return false
			}
			for consumer := range s.ListConsumers(ctx).Info() {
				if consumer.NumWaiting > 0 && consumer.Cluster.Leader == server {
					kind, _, _ := strings.Cut(consumer.Name, "_")
					nearby[kind] = true
				}
			}
		}
		return nearby["dispatch"] && nearby["tail"]
	})
}

func TestStreamsFollowTheLeadingNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	first, servers := testnode.NewClusterFixture(t, s)
	first.Opts.NATSURL, first.Opts.FailoverTimeout = servers.URL(0), testnode.LongFailoverTimeout
	first.Start()
	servers.AwaitRouting(first)
	first.OpenTask("shop", 1_000_000)
	awaitPlacement(servers, 0)
	second := join(servers, first)
	second.Start()
	producer := testnode.Dial(t, servers.URL(1), first.Dir, "producer")
	pay := func(step string) {
		e := testnode.RetryAcrossFailover(t, testnode.NewSubmitCall(producer, step))
		testnode.WantSettled(t, testnode.AwaitOutcome(t, producer, e.EffectID), events.OutcomeSucceeded)
	}
	pay("before")
	if err := second.Node.TakeOver(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitPlacement(servers, 1)
	pay("after")
	s.CheckSends(t, 2)
}

// An election can drop a publish, but the client never concludes from it that the queue is missing.
func TestQueueOutlastsAnElection(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	f, servers := testnode.NewClusterFixture(t, testnode.NewService(t))
	f.Start()
	servers.AwaitRouting(f)
	producer, js := testnode.Dial(t, servers.URL(1), f.Dir, "producer"), servers.DialJetStream(servers.URL(0))
	f.Stop()
	for elections, step := 0, 0; elections < 5; step++ {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		reply, err := js.Conn().RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN."+wire.RequestStream, nil)
		if err == nil && strings.Contains(string(reply.Data), `"success":true`) {
			elections++
		}
		if _, err := producer.Queue(ctx, testnode.NewQueuedChargeRequest("r", step)); err != nil && ctx.Err() == nil {
			t.Errorf("Queue during an election: %v, want an acknowledgement or a timeout", err)
		}
		cancel()
		if step == 100 {
			t.Fatalf("the queue's leader stepped down %d times, want 5", elections)
		}
	}
}
