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

// A standby requests a claim, and then receives neither the reply nor the log for a while. The
// leader abandons the claim, and an operator settles the effect. When the standby reconnects and
// finds its claim, it sends nothing.
func TestClaimThatWasGivenUp(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := running(t, s, "timeout: 60s", "timeout: 1s")
	r.stop()
	d := &desk{x: r.external(), id: r.home().LedgerID(), service: s}
	d.party = d.x.party(d.id, "writer")
	d.answers(d.x)
	d.answered(d.remote())
	e := d.admitted("c")
	var deaf atomic.Bool
	deaf.Store(true)
	l := &line{Conn: d.x.connect().Conn(), meddle: func(_ string, m *nats.Msg) (*nats.Msg, error) {
		if deaf.Load() {
			return nil, nats.ErrTimeout
		}
		return m, nil
	}}
	remote := peer.NewRemote(peer.Config{Logger: logger()}, l, d.log, d.State())
	results, err := spool.Open(vfs.Default, filepath.Join(t.TempDir(), "spool"), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	standby := dispatcher.New(dispatcher.Config{Self: events.Dispatcher{Node: "standby", Incarnation: newIncarnation()}, Now: time.Now, Entropy: rand.Reader,
		Retry: 20 * time.Millisecond, Logger: logger(), Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, remote, unmarked{}, results)
	deliveries, err := d.log.Deliveries(t.Context(), "dispatch-late", 1)
	if err != nil {
		t.Fatal(err)
	}
	defer deliveries.Stop()
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan error, 2)
	go func() { over <- standby.Run(ctx, deliveries) }()
	eventually(t, "the claim is abandoned", func() bool {
		do(t, d.Ledger, events.SystemActor, aggregate.Sweep{Limit: 10})
		return d.State().Effect(e.ID).State == wire.StateUnknown
	})
	do(t, d.Ledger, operator.Actor(), aggregate.SettleByOperator{Caller: operator, EffectID: e.ID, Outcome: events.OutcomeFailed, Evidence: events.Evidence{Named: events.Raw(`{}`)}})
	go func() { over <- remote.Run(ctx) }()
	deaf.Store(false)
	next := d.admitted("next").ID
	// on a slow machine its one-second timeout expires
	eventually(t, "the next effect has an outcome", func() bool {
		state := d.State().Effect(next).State
		return state == wire.StateSettled || state == wire.StateUnknown
	})
	if n := s.times(e.Prepared.Binding.IdempotencyKey); n != 0 {
		t.Errorf("the settled effect was sent %d times", n)
	}
	cancel()
	for range 2 {
		if err := <-over; err != nil {
			t.Error(err)
		}
	}
}
