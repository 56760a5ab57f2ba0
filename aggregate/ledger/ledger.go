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
	Writer events.Incarnation // this incarnation of the node
	Read   func() Reading     // samples the machine's clocks
	// Entropy is the source of randomness for ids. It must be cryptographically secure.
	Entropy io.Reader
	// Shared reports that other processes may write to the log. If set, the writer confirms that a
	// refusal was based on the latest state before sending the refusal.
	Shared bool
	// Full returns the reason why new effects are refused, or "" if there is space. If nil, there
	// is always space.
	Full func() string
	// Capacity returns the latest measurement of the log's free space. If nil, the log is
	// unbounded.
	Capacity func() Capacity
	// Snapshot returns the projection snapshot to which records can be evicted, or nil if no
	// snapshot is available yet. If the field itself is nil, all records stay in memory.
	Snapshot func() aggregate.Snapshot
	// MaxEvents and MaxBytes limit the size of an entry (default 256 events and 512 KiB).
	MaxEvents, MaxBytes int
	// CommitTimeout is how long an internal command waits to be committed (default 10 s).
	CommitTimeout time.Duration
	// AnswerTimeout is how long a principal's command waits to be committed (default
	// CommitTimeout).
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
	state    atomic.Pointer[aggregate.State] // the published state; immutable
	fatalErr atomic.Pointer[wire.Error]      // set when writing has stopped permanently

	adoptMu       sync.Mutex
	stateChanged  chan struct{} // closed when a new state is published; nil if there are no waiters
	folded        stateCache
	appended      atomic.Int64            // upper bound on the bytes appended
	pendingCount  atomic.Int64            // principals' commands awaiting a decision
	appendStarted atomic.Pointer[Reading] // start time of the append in flight; nil if none
}

// Asking returns the number of commands from principals that are waiting for a decision.
func (l *Ledger) Asking() int64 { return l.pendingCount.Load() }

// New returns a writer that starts from the given state, which must have been folded from the log.
// [Ledger.Run] applies any newer entries.
func New(cfg Config, log appendLog, state *aggregate.State) *Ledger {
	l := &Ledger{cfg: cfg.withDefaults(), log: log, queue: newQueue(), clock: newClock(cfg.Read, state.Head().Time)}
	l.state.Store(state)
	return l
}

// Outcome is the result of a command.
type Outcome struct {
	aggregate.Decision // without Encoded
	// State is a durable state that includes this decision and possibly later decisions. It must
	// not be modified.
	State *aggregate.State
	// At is the ledger time of the decision.
	At events.Instant
}

// State returns the state after the last acknowledged entry. It must not be modified.
func (l *Ledger) State() *aggregate.State { return l.state.Load() }

// publishState publishes s unless a newer state is already published. That can happen because
// [Ledger.CatchUp] may run concurrently with the writer (W3).
func (l *Ledger) publishState(s *aggregate.State) {
	l.adoptMu.Lock()
	defer l.adoptMu.Unlock()
	if s.Seq() < l.State().Seq() {
		return
	}
	l.state.Store(s)
	if l.stateChanged != nil {
		close(l.stateChanged)
		l.stateChanged = nil
	}
}

// Adopted returns a channel that is closed when [Ledger.State] next changes.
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
// clock.
func (l *Ledger) ConfirmClock() { l.clock.confirm() }

// Full returns the reason why new effects are refused, or "" if there is space.
func (l *Ledger) Full() string { return l.cfg.Full() }

// Distrust permanently stops all writes. Only the first reason is kept.
func (l *Ledger) Distrust(reason string) {
	if !l.fatalErr.CompareAndSwap(nil, eventlog.Refusal(reason)) {
		return
	}
	if eventlog.SaysNewer(reason) {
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

// Do decides a command and waits until the decision is durable. It fails with commit_unknown if the
// command may have been written. It fails with ledger_unavailable, ledger_untrusted or
// clock_untrusted if the command was provably not written. A refusal by the rules is part of the
// outcome, not an error.
func (l *Ledger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	if f := l.fatalErr.Load(); f != nil {
		return Outcome{}, f
	}
	if since := l.appendStarted.Load(); since != nil && who != events.SystemActor && l.cfg.Read().Mono-since.Mono > l.cfg.AnswerTimeout/2 {
		// fail fast while an append is stalled
		return Outcome{}, unavailableError("the log is not accepting entries right now; nothing was written")
	}
	p := &pendingCommand{who: who, command: c, reply: make(chan Outcome, 1)}
	if !l.queue.put(p) {
		return Outcome{}, unavailableError("the node is stopping")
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
		case <-timeout.C: // a command that was sent to the log gets the full timeout
			keepWaiting = queueWait < maxWait && !l.queue.abandon(p)
			timeout.Reset(maxWait - queueWait)
			queueWait = maxWait
		case <-ctx.Done():
			keepWaiting = false
		}
	}
	if l.queue.abandon(p) {
		return Outcome{}, unavailableError("timed out waiting for the ledger to start processing the request; nothing was written")
	}
	select {
	case o := <-p.reply:
		return o.splitError()
	default:
		return Outcome{}, wire.NewError(wire.CommitUnknown, "the log has not acknowledged the write; retry the same request")
	}
}

// queueTimeout returns how long a command may wait before being sent to the log. A claim that
// waited longer would leave too little time for the send, so the claim fails and the dispatcher
// retries it with a fresh deadline once the log is available (W8).
func queueTimeout(c aggregate.Command, limit time.Duration) time.Duration {
	if claim, ok := c.(aggregate.ClaimEffect); ok {
		return time.Duration(claim.DeadlineMS) * time.Millisecond / 2
	}
	return limit
}

// splitError separates the two kinds of failure. A write failure is returned as an error, whereas a
// refusal by the rules stays in the outcome.
func (o Outcome) splitError() (Outcome, error) {
	if o.State == nil {
		return Outcome{}, o.Refusal
	}
	return o, nil
}

func unavailableError(why string) *wire.Error { return wire.NewError(wire.LedgerUnavailable, why) }
