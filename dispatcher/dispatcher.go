package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/eventlog"
)

// Config configures a [Dispatcher]. Optional fields that are left zero use their defaults.
type Config struct {
	Self     events.Dispatcher // this node and its incarnation
	Now      func() time.Time
	Entropy  io.Reader // cryptographically secure source for nonces
	Adapters map[string]Adapter
	// Secret returns the value of a secret. To support secret rotation, it is also called with the
	// names NAME.previous and NAME_PREVIOUS.
	Secret func(name string) (string, bool)
	// CredentialKey is the HMAC key for the secret fingerprints in claims. All nodes of a ledger
	// use the same key.
	CredentialKey []byte
	// Payload loads an effect's payload. If it returns [sealed.ErrAway], which is a temporary
	// error, the dispatcher retries later. If Payload is nil, the dispatcher uses the payload that
	// is stored in the log.
	Payload func(context.Context, *aggregate.Effect) (operation.Payload, error)
	// ResultSealer returns the function that seals a protected effect's result. Errors are handled
	// as they are for Payload. If ResultSealer is nil, the results of protected effects are
	// dropped.
	ResultSealer func(context.Context, *aggregate.Effect) (func(events.Raw) string, error)
	// KeepResponse is called for each response that the contract says to store, before the result
	// is reported. If KeepResponse is nil, responses are not stored.
	//
	// The `outcome` argument is empty if the outcome is unknown, and `size` is the length of the
	// response body. The `scrub` function returns the response with secrets removed. Scrubbing a
	// large body is slow and KeepResponse must not block, so KeepResponse should call `scrub` in
	// the background.
	KeepResponse func(e *aggregate.Effect, c *operation.Contract, outcome events.Outcome, size int, scrub func() operation.Response, truncated bool)
	// Last reports whether this process is the leader. Only the leader sends paced effects or
	// settles unsendable effects as no_effect, and a standby only helps with a backlog (invariant D17).
	// If nil, the process is always the leader.
	Last func() bool
	// Held returns the reason why claims are currently blocked, such as a full disk, or "" if they
	// are allowed. While claims are blocked, admitted effects wait. If Held is nil, claims are
	// never blocked.
	Held func() string
	// AwaitReady is called before an effect is dispatched, and blocks during a short wait that must not
	// count toward the send's timeout. It must return when ctx is canceled. It may be nil.
	AwaitReady func(ctx context.Context)
	// Withholds reports whether an admitted effect must not be claimed for now. Like a paused effect, it
	// then takes no slot, and [Dispatcher.LookAfter] queues it again. It may be nil.
	Withholds func(s *aggregate.State, e *aggregate.Effect) bool
	// ReadLog is [eventlog.Log.Read]. A new leader reads the latest entries, from which it restores
	// the holds of resources and tasks. If ReadLog is nil, it counts their failures from zero.
	ReadLog func(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	// ShutdownBudget is how long in-flight sends may continue after shutdown begins. The default is
	// 30 s.
	ShutdownBudget time.Duration
	// Retry is the delay before retrying a command that the ledger could not accept. The default is
	// 1 s.
	Retry time.Duration
	// SpoolAfter is how long to wait for a result to be appended to the log before also writing the
	// result to the spool. The default is 250 ms.
	SpoolAfter time.Duration
	Logger     *slog.Logger
	// Tracer creates spans for claims and sends. If nil, tracing is disabled.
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
	if c.Withholds == nil {
		c.Withholds = func(*aggregate.State, *aggregate.Effect) bool { return false }
	}
	if c.AwaitReady == nil {
		c.AwaitReady = func(context.Context) {}
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Tracer == nil {
		c.Tracer = noop.Tracer{}
	}
	return c
}

// ledgerClient is the subset of the ledger that the dispatcher uses.
type ledgerClient interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
	Distrust(reason string)
}

// An anchorWriter durably records a claim's log position in storage that is separate from the log's
// stream (specification section 16).
type anchorWriter interface {
	Mark(ctx context.Context, seq uint64, sha events.Digest) error
}

// ackGracePeriod is how long the dispatcher waits for the log to acknowledge an append when the
// consumer has already delivered the appended entry.
const ackGracePeriod = 10 * time.Millisecond

// A Dispatcher claims admitted effects, sends them and reports their results.
type Dispatcher struct {
	cfg       Config
	ledger    ledgerClient
	anchor    anchorWriter
	spool     *spool.Spool
	scheduler *scheduler.Scheduler
	nonces    nonceSource
	help      helpGate
	delivered watermark
	sends     sync.WaitGroup
	followUps sync.WaitGroup // the waits for late replies and the replays, which end with the last send
	workers   workers.Workers
	active    atomic.Bool
	restored  atomic.Bool     // the holds have been restored since this process became the leader
	term      <-chan struct{} // the [Dispatcher.roleChanged] that the scan saw last
	intake    context.Context // canceled when the dispatcher must stop claiming effects
	// used for sends; canceled once the shutdown budget has elapsed after `intake` is canceled
	sendCtx context.Context
}

// New returns a dispatcher. Call [Dispatcher.Run] to start it.
func New(cfg Config, l ledgerClient, anchor anchorWriter, sp *spool.Spool) *Dispatcher {
	d := &Dispatcher{cfg: cfg.withDefaults(), ledger: l, anchor: anchor, spool: sp}
	d.scheduler = scheduler.New(d.schedulerConfig())
	return d
}

func (d *Dispatcher) schedulerConfig() scheduler.Config {
	return scheduler.Config{Now: d.cfg.Now, PacingOf: d.pacingOf, Start: d.startDispatch, ReadRange: d.readRange, HasEnded: d.hasEnded}
}

// isLeader reports whether this process is the leader, as opposed to a standby.
func (d *Dispatcher) isLeader() bool { return d.cfg.Last() }

// Active reports whether the dispatcher is running and claiming effects.
func (d *Dispatcher) Active() bool { return d.active.Load() }

// Run dispatches effects until ctx is canceled. It returns once the result of every in-flight send
// has been reported or written to the spool. Call [Dispatcher.Replay] before calling Run.
func (d *Dispatcher) Run(ctx context.Context, deliveries eventlog.Deliveries) error {
	sendCtx, cancelSends := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancelSends(nil)
	intake, stopIntake := context.WithCancel(ctx)
	d.sendCtx, d.intake = sendCtx, intake
	d.active.Store(true)
	d.delivered.raise(d.ledger.State().Seq())
	d.enqueueAdmittedEffects()
	d.sends.Go(func() { d.scanPacedEffects(intake) })
	err := d.consumeDeliveries(ctx, deliveries)
	d.active.Store(false)
	stopIntake()
	d.scheduler.Stop()
	if ctx.Err() != nil {
		d.sends.Go(func() { d.awaitFusedClaims(ctx, deliveries) })
	}
	d.drain(cancelSends)
	cancelSends(nil)
	d.followUps.Wait()
	d.workers.Close()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// consumeDeliveries queues the effects that are admitted in each delivered log entry.
func (d *Dispatcher) consumeDeliveries(ctx context.Context, deliveries eventlog.Deliveries) error {
	var queuedUntil events.Instant
	for {
		entry, err := deliveries.Next(ctx)
		if err != nil {
			if errors.Is(err, eventlog.ErrUntrusted) {
				d.ledger.Distrust(err.Error())
			}
			return err
		}
		d.delivered.raise(entry.Seq)
		if admitted, resumes := findWork(entry.Events); len(admitted) > 0 || resumes {
			if err := d.awaitEntry(ctx, entry.Seq); err != nil {
				return err
			}
			if resumes {
				d.enqueueAdmittedEffects()
			}
			state := d.ledger.State().Reading()
			queuedUntil = d.enqueueDelivered(state, lookUpEffects(state, admitted), queuedUntil)
			d.enqueueUnread(state)
		}
	}
}

// findWork returns the effects that an entry admits, and whether it lifts a pause. It includes the effects that
// may have been removed from their backlog group, because no range covers those.
func findWork(entry []events.Event) (admitted []events.EffectID, resumes bool) {
	for i := range entry {
		switch ev := &entry[i]; ev.Type {
		case events.TypeAdmitted, events.TypeStepEnded, events.TypeDismissed, events.TypeEvidenceUnapplied, events.TypeSpooled,
			events.TypeContradicted:
			admitted = append(admitted, ev.EffectID)
		case events.TypeResumed:
			resumes = true
		}
	}
	return admitted, resumes
}

func lookUpEffects(s *aggregate.State, ids []events.EffectID) []*aggregate.Effect {
	effects := make([]*aggregate.Effect, len(ids))
	for i, id := range ids {
		effects[i] = s.Effect(id)
	}
	return effects
}

// An entryAwaiter is a ledger that follows the log by itself while it is a standby.
type entryAwaiter interface {
	AwaitEntry(ctx context.Context, seq uint64) error
}

// awaitEntry blocks until the ledger has applied the entry with the given sequence number. The
// consumer can deliver an entry before that happens. If this node wrote the entry, the ledger
// applies it only after the append has been acknowledged. If another node wrote it, the ledger
// applies it when it catches up with the log.
func (d *Dispatcher) awaitEntry(ctx context.Context, seq uint64) error {
	for {
		if l, ok := d.ledger.(entryAwaiter); ok && !d.isLeader() {
			return l.AwaitEntry(ctx, seq)
		}
		changed := d.stateChanged()
		if d.ledger.State().Seq() >= seq {
			return nil
		}
		if changed != nil && d.awaitStateChange(ctx, changed) {
			continue
		}
		// Submit a read barrier, because processing any command makes the ledger catch up with the
		// log.
		if _, err := d.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{}); err != nil {
			if !wait.For(ctx, d.cfg.Retry/20) {
				return context.Cause(ctx)
			}
		}
	}
}

// stateChanged returns a channel that is closed when the ledger's state changes, or nil if the
// ledger does not support notifications.
func (d *Dispatcher) stateChanged() <-chan struct{} {
	if l, ok := d.ledger.(interface{ Adopted() <-chan struct{} }); ok {
		return l.Adopted()
	}
	return nil
}

// roleChanged is like [Dispatcher.stateChanged] for a change between leader and standby.
func (d *Dispatcher) roleChanged() <-chan struct{} {
	if l, ok := d.ledger.(interface{ RoleChanged() <-chan struct{} }); ok {
		return l.RoleChanged()
	}
	return nil
}

// awaitStateChange waits up to ackGracePeriod for the ledger's state to change, and reports whether
// it did.
func (d *Dispatcher) awaitStateChange(ctx context.Context, changed <-chan struct{}) bool {
	select {
	case <-changed:
		return true
	case <-time.After(ackGracePeriod):
	case <-ctx.Done():
	}
	return false
}

// drain waits for sends in flight, and cancels them when the shutdown budget expires.
func (d *Dispatcher) drain(cancelSends context.CancelCauseFunc) {
	done := make(chan struct{})
	go func() { d.sends.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(d.cfg.ShutdownBudget):
		cancelSends(ErrShutdown)
		<-done
	}
}
