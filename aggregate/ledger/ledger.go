package ledger

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// Config configures a [Ledger]. Zero values select the defaults.
type Config struct {
	Writer events.Incarnation // identifies the current run of this node's process
	Read   func() Reading     // samples the machine's clocks
	// LastTrusted is an earlier reading. If it is set, a jump since then makes the clock untrusted.
	LastTrusted Reading
	// Entropy is the source of randomness for generating IDs. It must be cryptographically secure.
	Entropy io.Reader
	// Shared indicates that other processes might also write to the log. If it is set, the writer
	// checks that its state is still up to date before it replies with a refusal.
	Shared bool
	// Full returns the reason why the node has no space for new effects, or "" if it has space. If
	// Full is nil, the ledger assumes that there is always space.
	Full func() string
	// Capacity returns the latest measurement of the log's free space. If nil, the log is
	// unbounded.
	Capacity func() Capacity
	// Snapshot returns a snapshot of the projection, from which the writer can read back records
	// that it has evicted from memory. It returns nil if no snapshot is available yet. If Snapshot
	// itself is nil, all records stay in memory.
	Snapshot func() aggregate.Snapshot
	// MaxEvents and MaxBytes limit the size of an entry (default 256 events and 512 KiB).
	MaxEvents, MaxBytes int
	// CommitTimeout is how long an internal command waits to be committed (default 10 s).
	CommitTimeout time.Duration
	// AnswerTimeout is how long a command from a principal waits to be committed. It defaults to
	// CommitTimeout.
	AnswerTimeout time.Duration
	Logger        *slog.Logger
}

func (c Config) withDefaults() Config {
	c.MaxEvents = cmp.Or(c.MaxEvents, 256)
	c.MaxBytes = cmp.Or(c.MaxBytes, 512<<10)
	c.CommitTimeout = cmp.Or(c.CommitTimeout, 10*time.Second)
	c.AnswerTimeout = cmp.Or(c.AnswerTimeout, c.CommitTimeout)
	if c.Full == nil {
		c.Full = func() string { return "" }
	}
	if c.Snapshot == nil {
		c.Snapshot = func() aggregate.Snapshot { return nil }
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// appendLog is the subset of the log that the writer uses.
type appendLog interface {
	Append(ctx context.Context, s events.Stored) error
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
	Last(ctx context.Context) (uint64, error)
}

// Ledger is the log's writer. Its methods are safe for concurrent use, but Run must be called only
// once.
type Ledger struct {
	cfg      Config
	log      appendLog
	queue    *queue
	clock    *clock
	ids      idSource                        // only the write loop uses it
	state    atomic.Pointer[aggregate.State] // the published state; immutable
	fatalErr atomic.Pointer[wire.Error]      // set when writing has stopped permanently

	adoptMu      sync.Mutex
	stateChanged chan struct{} // closed when a new state is published; nil if there are no waiters
	folded       stateCache
	appended     atomic.Int64 // upper bound on the bytes appended
	// number of commands from principals that are waiting for a decision
	pendingCount  atomic.Int64
	appendStarted atomic.Pointer[Reading] // start time of the append in flight; nil if none
	appendTook    atomic.Int64            // duration of the last successful append

	lateReports lateReports

	canceledRuns chan aggregate.CancelRun // for the sweeper
	fullSweeps   []uint64                 // the entries of the latest ones; only the sweeper uses it
	// appliedPolicy is a revision of the policy that no waiting effect violates. The log does not record it, so a new
	// writer starts with zero.
	appliedPolicy atomic.Int64
}

// Asking returns the number of commands from principals that are waiting for a decision.
func (l *Ledger) Asking() int64 { return l.pendingCount.Load() }

// New returns a writer that starts from the given state, which must be the result of applying the
// log's entries in order. If the log has newer entries, [Ledger.Run] applies them.
func New(cfg Config, log appendLog, state *aggregate.State) *Ledger {
	l := &Ledger{cfg: cfg.withDefaults(), log: log, queue: newQueue(), clock: newClock(cfg.Read, state.Head().Time, state.Head().Clock.Offset())}
	l.clock.good = cmp.Or(cfg.LastTrusted, l.clock.good)
	l.canceledRuns = make(chan aggregate.CancelRun, maxCanceledRuns)
	l.state.Store(state)
	return l
}

// Outcome is the result of a command.
type Outcome struct {
	aggregate.Decision // the Encoded field is always nil
	// State is a durable state that includes this decision and possibly later decisions. It must
	// not be modified.
	State *aggregate.State
	// At is the ledger time of the decision.
	At events.Instant

	preceding []Outcome // of the requests of a [sequence] that were accepted before this decision
}

// State returns the state after the last acknowledged entry. It must not be modified.
func (l *Ledger) State() *aggregate.State { return l.state.Load() }

// publishState makes s the current state, unless a newer state has already been published
// (invariant W3). A newer state can exist because [Ledger.CatchUp] can run concurrently with the
// writer.
func (l *Ledger) publishState(s *aggregate.State) {
	l.adoptMu.Lock()
	defer l.adoptMu.Unlock()
	if s.Seq() < l.State().Seq() {
		return
	}
	l.state.Store(s)
	l.wakeWaiters()
}

// wakeWaiters closes the channel that [Ledger.Adopted] returned. The caller must hold l.adoptMu.
func (l *Ledger) wakeWaiters() {
	if l.stateChanged != nil {
		close(l.stateChanged)
		l.stateChanged = nil
	}
}

// Adopted returns a channel that is closed when [Ledger.State] next changes, or when the log
// becomes untrusted.
func (l *Ledger) Adopted() <-chan struct{} {
	l.adoptMu.Lock()
	defer l.adoptMu.Unlock()
	if l.stateChanged == nil {
		l.stateChanged = make(chan struct{})
	}
	return l.stateChanged
}

// Now returns the ledger time, and whether the clock is trusted.
func (l *Ledger) Now() (events.Instant, bool) { return l.clock.now() }

// ConfirmClock marks the current wall clock as trusted. Call it after an operator has verified the
// clock. The offset is logged before the next command is decided.
func (l *Ledger) ConfirmClock() { l.clock.confirm() }

// Full returns the reason why the node has no space for new effects, or "" if it has space.
func (l *Ledger) Full() string { return l.cfg.Full() }

// Distrust marks the log as untrusted, which permanently stops all writes. If it is called more
// than once, only the first reason is recorded.
func (l *Ledger) Distrust(reason string) {
	refusal := eventlog.Refusal(reason)
	if !l.fatalErr.CompareAndSwap(nil, refusal) {
		return
	}
	l.adoptMu.Lock()
	l.wakeWaiters()
	l.adoptMu.Unlock()
	if refusal.DueTo == wire.CauseNewer {
		l.cfg.Logger.Error("this version of effectd is too old for the ledger, so this node has stopped writing to the log "+
			"and sending effects; start the newer version", "reason", reason)
		return
	}
	l.cfg.Logger.Error("the ledger is untrusted, so this node has stopped writing to the log and sending effects", "reason", reason)
}

// Distrusted returns the reason why writes have stopped, or "" while the log is trusted.
func (l *Ledger) Distrusted() string {
	if f := l.fatalErr.Load(); f != nil {
		return f.Message
	}
	return ""
}

// Do submits a command to the writer, and waits until the decision is durable.
//
// If the command may or may not have been written, Do fails with `commit_unknown`. If the command
// was definitely not written, Do fails with `ledger_unavailable`, `ledger_untrusted` or
// `clock_untrusted`. When the ledger's rules refuse the command, Do reports the refusal in the
// outcome and does not return an error.
func (l *Ledger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	o, err := l.submit(ctx, who, l.lateReports.complete(c))
	if err == nil {
		l.lateReports.note(c, &o)
	}
	return o, err
}

// submit implements [Ledger.Do].
func (l *Ledger) submit(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	if f := l.fatalErr.Load(); f != nil {
		return Outcome{}, f
	}
	if since := l.appendStarted.Load(); since != nil && who != events.SystemActor && l.cfg.Read().Mono-since.Mono > l.cfg.AnswerTimeout/2 {
		// fail fast while an append is stalled
		return Outcome{}, newUnavailableError("the log is not accepting entries right now; nothing was written")
	}
	p := &pendingCommand{who: who, command: c, reply: make(chan Outcome, 1)}
	if !l.queue.put(p) {
		return Outcome{}, newUnavailableError("the node is stopping")
	}
	maxWait := l.cfg.CommitTimeout
	if who != events.SystemActor {
		maxWait = l.cfg.AnswerTimeout
		l.pendingCount.Add(1)
		defer l.pendingCount.Add(-1)
	}
	queueWait := min(maxWait, queueTimeout(c, maxWait))
	timeout := time.NewTimer(queueWait)
	defer timeout.Stop()
	for keepWaiting := true; keepWaiting; {
		select {
		case o := <-p.reply:
			return o.splitError()
		case <-timeout.C:
			// If the command has already been sent to the log, keep waiting for the rest of the
			// full timeout.
			keepWaiting = queueWait < maxWait && !l.queue.abandon(p)
			timeout.Reset(maxWait - queueWait)
			queueWait = maxWait
		case <-ctx.Done():
			keepWaiting = false
		}
	}
	if l.queue.abandon(p) {
		return Outcome{}, newUnavailableError("timed out waiting for the ledger to start processing the request; nothing was written")
	}
	select {
	case o := <-p.reply:
		return o.splitError()
	default:
		return Outcome{}, wire.NewError(wire.CommitUnknown, "the log has not acknowledged the write; retry the same request")
	}
}

// queueTimeout returns how long a command can wait before it is sent to the log.
//
// A claim can wait for only half of its send timeout, because a longer wait would leave too little
// time for the send (invariant W8). If the claim times out, the dispatcher retries it with a fresh
// deadline once the log is available again.
func queueTimeout(c aggregate.Command, limit time.Duration) time.Duration {
	if claim, ok := c.(aggregate.ClaimEffect); ok {
		return time.Duration(claim.DeadlineMS) * time.Millisecond / 2
	}
	return limit
}

// splitError converts the writer's reply into the return values of [Ledger.Do]. A failure to write
// is returned as an error, whereas a refusal by the ledger's rules remains part of the outcome.
func (o Outcome) splitError() (Outcome, error) {
	if o.State == nil {
		return Outcome{}, o.Refusal
	}
	return o, nil
}

func newUnavailableError(why string) *wire.Error { return wire.NewError(wire.LedgerUnavailable, why) }
