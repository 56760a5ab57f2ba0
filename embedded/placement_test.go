package embedded_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// join creates the directory of a second node, which connects to another server than the leader.
func (c *cluster) join(leader *fixture) *fixture {
	c.Helper()
	// Join reads the feed, whose new stream does not reply until the servers have elected its leader.
	eventually(c, "the feed has events", func() bool {
		status, err := leader.userClient("operator").Status(c.Context())
		return err == nil && status.Feed.Last > 0
	})
	standby := &fixture{TB: c.TB, dir: filepath.Join(c.TempDir(), "standby"), opts: leader.opts}
	standby.opts.Data, standby.opts.NATSURL = standby.dir, c.url(1)
	if _, err := embedded.Join(c.Context(), embedded.JoinOptions{Data: standby.dir, NATSURL: c.urls(1), NKeyFile: c.keyFile}); err != nil {
		c.Fatal(err)
	}
	c.Cleanup(standby.stop)
	return standby
}

// awaitPlacement waits until server i leads the log and the queue, and runs the consumers of a node's
// dispatcher and projection.
func (c *cluster) awaitPlacement(i int) {
	c.Helper()
	js, server := c.dialJetStream(c.url(i)), fmt.Sprint("s", i)
	eventually(c, "the streams and consumers are on "+server, func() bool {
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
	s := newService(t)
	first, servers := newClusterFixture(t, s)
	first.opts.NATSURL, first.opts.FailoverTimeout = servers.url(0), longFailoverTimeout
	first.start()
	servers.awaitRouting(first)
	first.openTask("shop", 1_000_000)
	servers.awaitPlacement(0)
	second := servers.join(first)
	second.start()
	producer := dial(t, servers.url(1), first.dir, "producer")
	pay := func(step string) {
		e := retryAcrossFailover(t, newSubmitCall(producer, step))
		wantSettled(t, awaitOutcome(t, producer, e.EffectID), events.OutcomeSucceeded)
	}
	pay("before")
	if err := second.node.TakeOver(t.Context()); err != nil {
		t.Fatal(err)
	}
	servers.awaitPlacement(1)
	pay("after")
	s.checkSends(t, 2)
}

// An election can drop a publish, but the client never concludes from it that the queue is missing.
func TestQueueOutlastsAnElection(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	f, servers := newClusterFixture(t, newService(t))
	f.start()
	servers.awaitRouting(f)
	producer, js := dial(t, servers.url(1), f.dir, "producer"), servers.dialJetStream(servers.url(0))
	f.stop()
	for elections, step := 0, 0; elections < 5; step++ {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		reply, err := js.Conn().RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN."+wire.RequestStream, nil)
		if err == nil && strings.Contains(string(reply.Data), `"success":true`) {
			elections++
		}
		if _, err := producer.Queue(ctx, newQueuedChargeRequest("r", step)); err != nil && ctx.Err() == nil {
			t.Errorf("Queue during an election: %v, want an acknowledgement or a timeout", err)
		}
		cancel()
		if step == 100 {
			t.Fatalf("the queue's leader stepped down %d times, want 5", elections)
		}
	}
}
