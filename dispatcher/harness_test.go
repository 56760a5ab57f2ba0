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
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// testTimeout is the longest that these tests wait for any condition.
const testTimeout = time.Minute

// defaultSpoolBytes is a node's default. A send keeps its space in the spool after it has passed its slot
// on, so a spool that only just suffices for the `concurrency` would be full now and then.
const defaultSpoolBytes = 64 << 20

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

	client ledgerClient // the dispatcher's ledger client, which tests may wrap
	gates  []func()     // the release functions of the channels created by [harness.newGate]
	anchor func(context.Context, uint64, events.Digest) error
	fire   func(context.Context, Send, time.Time) aggregate.Result

	mu    sync.Mutex
	now   time.Time
	epoch time.Time // if set, real time elapsed since epoch is added to the clock
	trace []string
}

// newHarness returns a harness whose ledger contains the default operations from package rehearsal,
// plus the given contracts.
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
	b.openSpool(defaultSpoolBytes)
	b.anchor = func(context.Context, uint64, events.Digest) error { return nil }
	b.fire = func(context.Context, Send, time.Time) aggregate.Result { return successResult() }
	b.cfg = Config{Self: events.Dispatcher{Node: rehearsal.Node, Incarnation: b.world.Life}, Now: b.currentTime, Entropy: rand.Reader,
		Adapters: map[string]Adapter{"http": b}, Retry: time.Millisecond, SpoolAfter: time.Hour, ShutdownBudget: testTimeout,
		Secret: func(string) (string, bool) { return "", false }, CredentialKey: []byte("the key of the ledger"), ReadLog: b.log.Read}
	return b
}

// openSpool gives the harness an empty spool of the given size.
func (h *harness) openSpool(bytes int64) {
	h.Helper()
	var err error
	if h.spool, err = spool.Open(vfs.Default, filepath.Join(h.TempDir(), "spool"), bytes); err != nil {
		h.Fatal(err)
	}
}

// startLedger starts a ledger that uses the harness's log. The ledger runs until the test ends.
func (h *harness) startLedger(incarnation events.Incarnation) *ledger.Ledger {
	read := func() ledger.Reading {
		now := h.currentTime()
		return ledger.Reading{Wall: events.InstantOf(now), Mono: now.Sub(rehearsal.Start.Time())}
	}
	l := ledger.New(ledger.Config{Writer: incarnation, Read: read, Entropy: rand.Reader, Shared: true}, h.log, h.world.State.Branch())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	h.onCleanup(func() { cancel(); <-done })
	return l
}

// startDispatcher runs the dispatcher until stop is called or the test ends.
func (h *harness) startDispatcher() (d *Dispatcher, stop func() error) {
	h.Helper()
	deliveries := h.log.Follow("dispatch", 1)
	d = New(h.cfg, h.client, h, h.spool)
	cfg := d.schedulerConfig()
	cfg.Limits = scheduler.RangeLimits{Loaded: 8, Page: 4, Reads: 2} // so that a test's backlog is a large one
	d.scheduler = scheduler.New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx, &trackedDeliveries{Deliveries: deliveries, processed: &h.processed}) }()
	stop = sync.OnceValue(func() error { cancel(); return receive(h, "the dispatcher stops", done) })
	h.onCleanup(func() { _ = stop() })
	return d, stop
}

// trackedDeliveries records the last processed entry. An entry counts as processed once the next
// entry is requested.
type trackedDeliveries struct {
	eventlog.Deliveries
	last      uint64
	processed *atomic.Uint64
}

func (td *trackedDeliveries) Next(ctx context.Context) (events.Stored, error) {
	td.processed.Store(td.last)
	d, err := td.Deliveries.Next(ctx)
	td.last = d.Seq
	return d, err
}

// Mark implements anchorWriter.
func (h *harness) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	return h.anchor(ctx, seq, sha)
}

// Render implements [Adapter].
func (h *harness) Render(s Send) (Shot, error) { return fakeShot{h, s}, nil }

type fakeShot struct {
	b    *harness
	send Send
}

func (s fakeShot) Fire(ctx context.Context, deadline time.Time) aggregate.Result {
	s.b.record("fired " + string(s.send.Binding.Operation))
	return s.b.fire(ctx, s.send, deadline)
}

func (h *harness) currentTime() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.epoch.IsZero() {
		return h.now.Add(time.Since(h.epoch))
	}
	return h.now
}

// advance moves the clock forward.
func (h *harness) advance(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.now = h.now.Add(d)
}

// newGate returns a channel and a function that closes it. Test cleanup closes the channel before
// stopping anything, so that a failed test does not leave goroutines blocked.
func (h *harness) newGate() (closed <-chan struct{}, release func()) {
	c := make(chan struct{})
	release = sync.OnceFunc(func() { close(c) })
	h.gates = append(h.gates, release)
	return c, release
}

// onCleanup registers a function to call when the test ends. The function runs after all channels
// created by [harness.newGate] have been closed.
func (h *harness) onCleanup(stop func()) {
	h.Cleanup(func() {
		for _, release := range h.gates {
			release()
		}
		stop()
	})
}

func (h *harness) record(step string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trace = append(h.trace, step)
}

// wantTrace checks that the harness recorded exactly the given steps, in the given order.
func (h *harness) wantTrace(want ...string) {
	h.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.trace, want) {
		h.Fatalf("trace is %q, want %q", h.trace, want)
	}
}

// submit submits an effect and expects it to be admitted.
func (h *harness) submit(operation events.OperationName, causal events.CausalID) events.EffectID {
	h.Helper()
	return h.do(rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, operation, `{"account":"a","amount":100}`, "run", causal)).EffectID
}

func (h *harness) do(who events.Actor, c aggregate.Command) ledger.Outcome {
	h.Helper()
	o, err := h.ledger.Do(h.Context(), who, c)
	if k := o.Decision.Credential; k != nil { // add the credential, as the request handler does
		c = rehearsal.WithCredential(c, aggregate.CurrentCredential(k, h.cfg.CredentialKey, h.cfg.Secret))
		o, err = h.ledger.Do(h.Context(), who, c)
	}
	if err = errors.Join(err, refusalError(o)); err != nil {
		h.Fatal(err)
	}
	return o
}

func refusalError(o ledger.Outcome) error {
	if o.Refusal == nil {
		return nil
	}
	return o.Refusal
}

// awaitSettled waits until an effect is terminal.
func (h *harness) awaitSettled(id events.EffectID) *events.Settled {
	h.Helper()
	h.eventually("the effect is settled", func() bool { return h.effect(id).State.Terminal() })
	return h.effect(id).Settled
}

func (h *harness) effect(id events.EffectID) *aggregate.Effect { return h.ledger.State().Effect(id) }

func (h *harness) eventually(description string, condition func() bool) {
	h.Helper()
	tick, timeout := time.NewTicker(time.Millisecond), time.NewTimer(testTimeout)
	defer tick.Stop()
	defer timeout.Stop()
	for !condition() {
		select {
		case <-tick.C:
		case <-timeout.C:
			h.Fatalf("timed out after %s waiting until %s", testTimeout, description)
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

// isStopped reports whether the scheduler has been stopped. Until then, it grants a turn at once.
func (d *Dispatcher) isStopped() bool {
	return errors.Is(d.scheduler.AwaitTurn(context.Background(), "unused", 0, 0, time.Time{}), scheduler.ErrStopped)
}
