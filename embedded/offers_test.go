package embedded_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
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
	standby.opts.Data, standby.opts.NATSURL = standby.dir, c.urls(1)
	if _, err := embedded.Join(c.Context(), embedded.JoinOptions{Data: standby.dir, NATSURL: c.urls(1), NKeyFile: c.keyFile}); err != nil {
		c.Fatal(err)
	}
	c.Cleanup(standby.stop)
	return standby
}

// On a replicated log, the nodes share the sends without a consumer, also after they swap roles.
func TestNodesOfAClusterShareSendsWithoutAConsumer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	first, servers := newClusterFixture(t, s)
	first.opts.FailoverTimeout = longFailoverTimeout
	first.start()
	servers.awaitRouting(first)
	first.openTask("shop", 1_000_000)
	second := servers.join(first)
	second.start()
	producer, effects := dial(t, servers.urls(2), first.dir, "producer"), 0
	js := servers.connectJetStream(0)
	log, err := eventlog.Attach(t.Context(), js, eventlog.Config{LedgerID: first.openHome().LedgerID()})
	if err != nil {
		t.Fatal(err)
	}
	awaitSendsFromBoth := func() {
		before := len(readAll(t, log))
		eventually(t, "both nodes have sent an effect", func() bool {
			effects++
			e := retryAcrossFailover(t, newSubmitCall(producer, fmt.Sprint(effects)))
			wantSettled(t, awaitOutcome(t, producer, e.EffectID), events.OutcomeSucceeded)
			entries := readAll(t, log)
			return len(entries) > before && len(countClaimsByNode(entries[before:])) == 2
		})
	}
	awaitSendsFromBoth()
	first.stop()
	first.start()
	awaitSendsFromBoth()
	s.checkSends(t, effects)
	if _, err := js.Consumer(t.Context(), wire.LogStream, "dispatch"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Errorf("looking up the dispatch consumer: %v, want that it does not exist", err)
	}
}
