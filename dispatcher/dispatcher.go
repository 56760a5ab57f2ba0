package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/workers"
)

// Config of a dispatcher. Zero values mean the defaults.
type Config struct {
	Self     events.Dispatcher // this node and this life of its process
	Now      func() time.Time
	Entropy  io.Reader // makes nonces: cryptographically random
	Adapters map[string]Adapter
	// Secret returns the value of a secret. For a rotation it is also called with NAME.previous and
	// NAME_PREVIOUS.
	Secret func(name string) (string, bool)
	// CredentialKey makes the fingerprints of secrets that claims hold. Every node of the
	// ledger has the same.
	CredentialKey []byte
	// Payload gives what an effect sends, wherever it is kept. [sealed.ErrAway] proves
	// nothing. Nil: what the log holds.
	Payload func(context.Context, *aggregate.Effect) (operation.Payload, error)
	// ResultSealer returns the function that seals the result of a protected effect. Its errors
	// are those of Payload. If nil, such results are dropped.
	ResultSealer func(context.Context, *aggregate.Effect) (func(events.Raw) string, error)
	// KeepResponse is called for each response that the contract keeps, before the result is
	// reported. The outcome is empty if it is unknown, and size is the length of the body. scrub
	// returns the response without secrets, and is slow for a large body. KeepResponse must not
	// block, so it calls scrub in the background. If nil, no response is kept.
	KeepResponse func(e *aggregate.Effect, c *operation.Contract, outcome events.Outcome, size int, scrub func() operation.Response, truncated bool)
	// Last reports whether this process is the leader. Only the leader sends paced effects, and
	// settles an effect that it cannot send as no_effect. If nil, the process always leads.
	Last func() bool
	// Held says why nothing can be claimed at present, such as a full disk; empty if nothing
	// is in the way. Admitted effects wait meanwhile. Nil: nothing is ever in the way.
	Held func() string
	// ShutdownBudget is what running sends get on a stop (30 s).
	ShutdownBudget time.Duration
	// Retry is how long to wait before trying again what the ledger could not
	// take (1 s).
	Retry time.Duration
	// SpoolAfter is how long a result may wait for the log before it is also written to the
	// spool (250 ms).
	SpoolAfter time.Duration
	Logger     *slog.Logger
	// Tracer makes the spans of claims and sends. Nil: none.
	Tracer trace.Tracer
}

func (c Config) withDefaults() Config {
	c.ShutdownBudget = cmp.Or(c.ShutdownBudget, 30*time.Second)
	c.Retry = cmp.Or(c.Retry, time.Second)
	c.SpoolAfter = cmp.Or(c.SpoolAfter, 250*time.Millisecond)
	if c.Payload == nil {
		c.Payload = func(_ context.Context, e *aggregate.Effect) (operation.Payload, error) { return e.PlainPayload() }
	}
	if c.Last == nil {
		c.Last = func() bool { return true }
	}
	if c.Held == nil {
		c.Held = func() string { return "" }
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Tracer == nil {
		c.Tracer = noop.Tracer{}
	}
	return c
}

// decider is the ledger as the dispatcher needs it.
type decider interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
	Distrust(reason string)
}

// marker fsyncs the claim's position outside the stream (SPEC 16).
type marker interface {
	Mark(ctx context.Context, seq uint64, sha events.Digest) error
}

// ackComes is how long the ack of an entry may take that was delivered already.
const ackComes = 10 * time.Millisecond

// Dispatcher claims and sends.
type Dispatcher struct {
	cfg     Config
	ledger  decider
	anchor  marker
	spool   *spool.Spool
	work    *work
	nonces  nonces
	sends   sync.WaitGroup
	workers workers.Workers
	active  atomic.Bool
	intake  context.Context // canceled when no more effects may be claimed
	life    context.Context // of the sends: outlives the intake by the shutdown budget
}

// New returns a dispatcher; Run starts it.
func New(cfg Config, l decider, anchor marker, sp *spool.Spool) *Dispatcher {
	d := &Dispatcher{cfg: cfg.withDefaults(), ledger: l, anchor: anchor, spool: sp}
	d.work = newWork(d.cfg.Now, d.begin)
	return d
}

// Active reports whether effects are being claimed.
func (d *Dispatcher) Active() bool { return d.active.Load() }

// Run dispatches until ctx ends and every running send has been reported or
// spooled. The spool must have been replayed.
func (d *Dispatcher) Run(ctx context.Context, deliveries eventlog.Deliveries) error {
	life, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	intake, stopIntake := context.WithCancel(ctx)
	d.life, d.intake = life, intake
	d.active.Store(true)
	d.addAdmitted()
	d.sends.Go(func() { d.adoptPaced(intake) })
	err := d.follow(ctx, deliveries)
	d.active.Store(false)
	stopIntake()
	d.work.hold()
	d.drain(end)
	d.workers.Close()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// addAdmitted starts from the admitted effects of the state: correctness does
// not rest on what the consumer delivers.
func (d *Dispatcher) addAdmitted() { d.LookAfter(math.MaxInt64) }

// LookAfter dispatches what was admitted before an instant and is still not claimed: the
// process that the log delivered it to may have ended.
func (d *Dispatcher) LookAfter(before events.Instant) {
	if !d.active.Load() {
		return
	}
	state := d.ledger.State()
	state.Longest(wire.StateAdmitted, func(e *aggregate.Effect, _ events.Instant) bool {
		if e.UpdatedAt < before {
			d.work.add(taskOf(state, e))
		}
		return true
	})
}

// follow turns delivered entries into work. An entry is acknowledged once its
// admitted effects are in the work set.
func (d *Dispatcher) follow(ctx context.Context, deliveries eventlog.Deliveries) error {
	for {
		entry, err := deliveries.Next(ctx)
		if err != nil {
			if errors.Is(err, eventlog.ErrUntrusted) {
				d.ledger.Distrust(err.Error())
			}
			return err
		}
		if err := d.await(ctx, entry.Seq); err != nil {
			return err
		}
		state := d.ledger.State()
		for i := range entry.Events {
			if ev := &entry.Events[i]; ev.Type == events.TypeAdmitted {
				if e := state.Effect(ev.EffectID); e != nil && e.State == wire.StateAdmitted {
					d.work.add(taskOf(state, e))
				}
			}
		}
		if err := entry.Ack(); err != nil {
			d.cfg.Logger.Debug("lost ack of an entry; it comes again", "seq", entry.Seq, "error", err)
		}
	}
}

// await waits until the ledger's state holds an entry that the log delivered. The writer adopts
// its own entry only with the ack, which may come a moment after the delivery, and another node's
// entry when it catches up.
func (d *Dispatcher) await(ctx context.Context, seq uint64) error {
	for {
		adopted := d.adopted()
		if d.ledger.State().Seq() >= seq {
			return nil
		}
		if adopted != nil && d.comes(ctx, adopted) {
			continue
		}
		// Any command makes the writer confirm the end of the log.
		if _, err := d.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{}); err != nil {
			if !wait.For(ctx, d.cfg.Retry/20) {
				return context.Cause(ctx)
			}
		}
	}
}

// adopted is closed when the ledger has another state; nil if it does not say so.
func (d *Dispatcher) adopted() <-chan struct{} {
	if l, says := d.ledger.(interface{ Adopted() <-chan struct{} }); says {
		return l.Adopted()
	}
	return nil
}

// comes reports whether an ack comes that is only late by a moment.
func (d *Dispatcher) comes(ctx context.Context, adopted <-chan struct{}) bool {
	moment := time.NewTimer(ackComes)
	defer moment.Stop()
	select {
	case <-adopted:
		return true
	case <-moment.C:
	case <-ctx.Done():
	}
	return false
}

// taskOf returns the task for an admitted effect.
func taskOf(s *aggregate.State, e *aggregate.Effect) task {
	b, who := &e.Prepared.Binding, &e.Prepared.Context
	t := task{id: e.ID, operation: b.Operation, tenant: who.Tenant, principal: who.Principal, slots: 1}
	t.route.version = b.OperationVersion
	if e.Permit != nil {
		t.route.credential = e.Permit.CredentialSHA256
	}
	if o := s.Operation(b.Operation, b.OperationVersion); o != nil {
		t.slots, t.interval = max(1, o.Contract.Concurrency), sendInterval(o.Contract.Rate)
		t.paced = o.Contract.HonorsRetryAfter()
	}
	return t
}

// begin dispatches one effect in its slot.
func (d *Dispatcher) begin(t task) {
	d.sends.Add(1)
	d.workers.Go(func() {
		defer d.sends.Done()
		result := d.dispatch(d.life, t)
		for result == again && !t.paced && wait.For(d.intake, d.cfg.Retry) {
			result = d.dispatch(d.life, t)
		}
		switch result {
		case over:
			d.nonces.forget(t.id)
			d.work.done(t)
		case again:
			d.work.requeue(t, d.cfg.Retry)
		case deferred:
			d.work.requeue(t, 0)
		}
	})
}

// drain gives running sends their time, then ends them.
func (d *Dispatcher) drain(end context.CancelCauseFunc) {
	over := make(chan struct{})
	go func() { d.sends.Wait(); close(over) }()
	timer := time.NewTimer(d.cfg.ShutdownBudget)
	defer timer.Stop()
	select {
	case <-over:
	case <-timer.C:
		end(ErrShutdown)
		<-over
	}
}
