package clustertest

import (
	"context"
	"crypto/rand"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A standby must not send an effect whose claim has been abandoned. In this test, the standby
// requests a claim and is then cut off, so it receives neither the reply nor any new log entries.
// The leader abandons the claim, and an operator settles the effect. When the standby reconnects
// and finds its claim in the log, it does not send the effect.
func TestAbandonedClaimIsNotSent(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, "timeout: 60s", "timeout: 1s")
	r.Stop()
	d := &peerServer{x: r.SwitchToExternalServer(), id: r.OpenHome().LedgerID(), service: s}
	d.SharedWriter = d.x.NewWriter(d.id, "writer")
	servePeers(d.SharedWriter, d.x)
	d.awaitServing(d.newRemote())
	e := d.admit("c")
	var dropReplies atomic.Bool
	dropReplies.Store(true)
	l := &interceptConn{Conn: d.x.Connect().Conn(), intercept: func(_ string, m *nats.Msg) (*nats.Msg, error) {
		if dropReplies.Load() {
			return nil, nats.ErrTimeout
		}
		return m, nil
	}}
	remote := peer.NewRemote(peer.Config{Logger: testnode.NewLogger()}, l, d.Log, d.State())
	results, err := spool.Open(vfs.Default, filepath.Join(t.TempDir(), "spool"), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	standby := dispatcher.New(dispatcher.Config{Self: events.Dispatcher{Node: "standby", Incarnation: testnode.NewIncarnation()}, Now: time.Now, Entropy: rand.Reader,
		Retry: 20 * time.Millisecond, Logger: testnode.NewLogger(), Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, remote, testnode.NoopAnchor{}, results)
	deliveries := d.Log.Follow("dispatch-late", 1)
	defer deliveries.Stop()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 2)
	go func() { done <- standby.Run(ctx, deliveries) }()
	testnode.Eventually(t, "the claim is abandoned", func() bool {
		testnode.MustDo(t, d.Ledger, events.SystemActor, aggregate.Sweep{Limit: 10})
		return d.State().Effect(e.ID).State == wire.StateUnknown
	})
	testnode.MustDo(t, d.Ledger, testnode.Operator.Actor(), aggregate.SettleByOperator{Caller: testnode.Operator, EffectID: e.ID, Outcome: events.OutcomeFailed, Evidence: events.Evidence{Named: events.Raw(`{}`)}})
	go func() { done <- remote.Run(ctx) }()
	dropReplies.Store(false)
	next := d.admit("next").ID
	// On a slow machine, the effect's one-second timeout may expire, so accept any outcome.
	testnode.Eventually(t, "the next effect has an outcome", func() bool {
		state := d.State().Effect(next).State
		return state == wire.StateSettled || state == wire.StateUnknown
	})
	if n := s.RequestCount(e.Prepared.Binding.IdempotencyKey); n != 0 {
		t.Errorf("the settled effect was sent %d times", n)
	}
	cancel()
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
