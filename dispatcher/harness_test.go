package dispatcher

import (
	"context"
	"crypto/rand"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// testTimeout limits every wait in these tests.
const testTimeout = time.Minute

// A harness runs a dispatcher and a ledger on an in-memory log. It implements the anchor and the
// adapter, and controls the clock.
type harness struct {
	testing.TB
	world     *rehearsal.World
	log       *eventlog.Memory
	ledger    *ledger.Ledger
	processed atomic.Uint64 // the last entry that the dispatcher has processed
	spool     *spool.Spool
	cfg       Config

	client ledgerClient // the ledger as the dispatcher sees it; tests may wrap it
	gates  []func()     // functions that open the test's gates
	anchor func(context.Context, uint64, events.Digest) error
	fire   func(context.Context, Send, time.Time) aggregate.Result

	mu    sync.Mutex
	now   time.Time
	epoch time.Time // if set, the clock also advances with the time since then
	trace []string
}

// newHarness returns a harness whose ledger has the rehearsal's operations and the given contracts.
func newHarness(t testing.TB, contracts ...string) *harness {
	b := &harness{TB: t, world: rehearsal.New(), now: rehearsal.Start.Time().Add(time.Second)}
	for _, text := range contracts {
		if d := b.world.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)}); d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
	}
	b.log = eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time())
	for _, e := range b.world.Entries {
		if err := b.log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	b.ledger = b.startLedger("W")
	b.client = b.ledger
	var err error
	if b.spool, err = spool.Open(vfs.Default, filepath.Join(t.TempDir(), "spool"), 1<<20); err != nil {
		t.Fatal(err)
	}
	b.anchor = func(context.Context, uint64, events.Digest) error { return nil }
	b.fire = func(context.Context, Send, time.Time) aggregate.Result { return successResult() }
	b.cfg = Config{Self: events.Dispatcher{Node: rehearsal.Node, Incarnation: b.world.Life}, Now: b.time, Entropy: rand.Reader,
		Adapters: map[string]Adapter{"http": b}, Retry: time.Millisecond, SpoolAfter: time.Hour, ShutdownBudget: testTimeout,
		Secret: func(string) (string, bool) { return "", false }, CredentialKey: []byte("the key of the ledger")}
	return b
}

// startLedger runs a ledger on the log until the test ends.
func (b *harness) startLedger(incarnation events.Incarnation) *ledger.Ledger {
	read := func() ledger.Reading {
		now := b.time()
		return ledger.Reading{Wall: events.InstantOf(now), Mono: now.Sub(rehearsal.Start.Time())}
	}
	l := ledger.New(ledger.Config{Writer: incarnation, Read: read, Entropy: rand.Reader, Shared: true}, b.log, b.world.State.Branch())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	b.onCleanup(func() { cancel(); <-done })
	return l
}

// startDispatcher runs the dispatcher until stop is called or the test ends.
func (b *harness) startDispatcher() (d *Dispatcher, stop func() error) {
	b.Helper()
	deliveries, err := b.log.Deliveries(b.Context(), "dispatch", 1)
	if err != nil {
		b.Fatal(err)
	}
	d = New(b.cfg, b.client, b, b.spool)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx, &trackedDeliveries{Deliveries: deliveries, processed: &b.processed}) }()
	stop = sync.OnceValue(func() error { cancel(); return receive(b, "the dispatcher stops", done) })
	b.onCleanup(func() { _ = stop() })
	return d, stop
}

// trackedDeliveries records the last processed entry. An entry is processed once the next is
// requested.
type trackedDeliveries struct {
	eventlog.Deliveries
	last      uint64
	processed *atomic.Uint64
}

func (n *trackedDeliveries) Next(ctx context.Context) (eventlog.Delivery, error) {
	n.processed.Store(n.last)
	d, err := n.Deliveries.Next(ctx)
	n.last = d.Seq
	return d, err
}

// Mark implements anchorWriter.
func (b *harness) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	return b.anchor(ctx, seq, sha)
}

// Render implements [Adapter].
func (b *harness) Render(s Send) (Shot, error) { return shot{b, s}, nil }

type shot struct {
	b    *harness
	send Send
}

func (s shot) Fire(ctx context.Context, deadline time.Time) aggregate.Result {
	s.b.record("fired " + string(s.send.Binding.Operation))
	return s.b.fire(ctx, s.send, deadline)
}

func (b *harness) time() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.epoch.IsZero() {
		return b.now.Add(time.Since(b.epoch))
	}
	return b.now
}

// advance moves the clock forward.
func (b *harness) advance(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.now = b.now.Add(d)
}

// gate returns a channel and a function that closes it. Cleanup closes the channel before it stops
// anything, so that a failed test leaves no goroutine blocked.
func (b *harness) gate() (closed <-chan struct{}, release func()) {
	c := make(chan struct{})
	release = sync.OnceFunc(func() { close(c) })
	b.gates = append(b.gates, release)
	return c, release
}

// onCleanup calls stop when the test ends, after it has opened all gates.
func (b *harness) onCleanup(stop func()) {
	b.Cleanup(func() {
		for _, release := range b.gates {
			release()
		}
		stop()
	})
}

func (b *harness) record(step string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.trace = append(b.trace, step)
}

// wantTrace checks the recorded steps and their order.
func (b *harness) wantTrace(want ...string) {
	b.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Equal(b.trace, want) {
		b.Fatalf("trace is %q, want %q", b.trace, want)
	}
}

// submit submits an effect, which is admitted.
func (b *harness) submit(operation events.OperationName, causal events.CausalID) events.EffectID {
	b.Helper()
	return b.do(rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, operation, `{"account":"a","amount":100}`, "run", causal)).EffectID
}

func (b *harness) do(who events.Actor, c aggregate.Command) ledger.Outcome {
	b.Helper()
	o, err := b.ledger.Do(b.Context(), who, c)
	if k := o.Decision.Credential; k != nil { // add the credential, as the request handler does
		c = rehearsal.WithCredential(c, aggregate.Credential{By: k.Digest, SHA256: k.Fingerprint(b.cfg.CredentialKey, b.cfg.Secret)})
		o, err = b.ledger.Do(b.Context(), who, c)
	}
	if err = errors.Join(err, asError(o)); err != nil {
		b.Fatal(err)
	}
	return o
}

func asError(o ledger.Outcome) error {
	if o.Refusal == nil {
		return nil
	}
	return o.Refusal
}

// awaitSettled waits until an effect is terminal.
func (b *harness) awaitSettled(id events.EffectID) *events.Settled {
	b.Helper()
	b.eventually("the effect is settled", func() bool { return b.effect(id).State.Terminal() })
	return b.effect(id).Settled
}

func (b *harness) effect(id events.EffectID) *aggregate.Effect { return b.ledger.State().Effect(id) }

func (b *harness) eventually(description string, condition func() bool) {
	b.Helper()
	tick, timeout := time.NewTicker(time.Millisecond), time.NewTimer(testTimeout)
	defer tick.Stop()
	defer timeout.Stop()
	for !condition() {
		select {
		case <-tick.C:
		case <-timeout.C:
			b.Fatalf("timed out after %s waiting until %s", testTimeout, description)
		}
	}
}

// receive waits for a value from a channel.
func receive[T any](t testing.TB, description string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(testTimeout):
		t.Fatalf("timed out after %s waiting for: %s", testTimeout, description)
		panic("unreachable")
	}
}

// successResult returns the result of a successful send.
func successResult() aggregate.Result {
	return aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonClassified, Evidence: events.Evidence{Source: "adapter"}}
}
