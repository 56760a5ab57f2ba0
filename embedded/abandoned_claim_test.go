package embedded_test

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
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A standby must not send an effect whose claim has been abandoned. In this test, the standby
// requests a claim and is then cut off, so it receives neither the reply nor any new log entries.
// The leader abandons the claim, and an operator settles the effect. When the standby reconnects
// and finds its claim in the log, it does not send the effect.
func TestAbandonedClaimIsNotSent(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, "timeout: 60s", "timeout: 1s")
	r.stop()
	d := &peerServer{x: r.switchToExternalServer(), id: r.openHome().LedgerID(), service: s}
	d.sharedWriter = d.x.newWriter(d.id, "writer")
	d.servePeers(d.x)
	d.awaitServing(d.newRemote())
	e := d.admit("c")
	var dropReplies atomic.Bool
	dropReplies.Store(true)
	l := &interceptConn{Conn: d.x.connect().Conn(), intercept: func(_ string, m *nats.Msg) (*nats.Msg, error) {
		if dropReplies.Load() {
			return nil, nats.ErrTimeout
		}
		return m, nil
	}}
	remote := peer.NewRemote(peer.Config{Logger: newTestLogger()}, l, d.log, d.State())
	results, err := spool.Open(vfs.Default, filepath.Join(t.TempDir(), "spool"), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	standby := dispatcher.New(dispatcher.Config{Self: events.Dispatcher{Node: "standby", Incarnation: newIncarnation()}, Now: time.Now, Entropy: rand.Reader,
		Retry: 20 * time.Millisecond, Logger: newTestLogger(), Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, remote, noopAnchor{}, results)
	deliveries, err := d.log.Deliveries(t.Context(), "dispatch-late", 1)
	if err != nil {
		t.Fatal(err)
	}
	defer deliveries.Stop()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 2)
	go func() { done <- standby.Run(ctx, deliveries) }()
	eventually(t, "the claim is abandoned", func() bool {
		mustDo(t, d.Ledger, events.SystemActor, aggregate.Sweep{Limit: 10})
		return d.State().Effect(e.ID).State == wire.StateUnknown
	})
	mustDo(t, d.Ledger, operator.Actor(), aggregate.SettleByOperator{Caller: operator, EffectID: e.ID, Outcome: events.OutcomeFailed, Evidence: events.Evidence{Named: events.Raw(`{}`)}})
	go func() { done <- remote.Run(ctx) }()
	dropReplies.Store(false)
	next := d.admit("next").ID
	// On a slow machine, the effect's one-second timeout may expire, so accept any outcome.
	eventually(t, "the next effect has an outcome", func() bool {
		state := d.State().Effect(next).State
		return state == wire.StateSettled || state == wire.StateUnknown
	})
	if n := s.requestCount(e.Prepared.Binding.IdempotencyKey); n != 0 {
		t.Errorf("the settled effect was sent %d times", n)
	}
	cancel()
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
