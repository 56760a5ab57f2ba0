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

// Config of a writer. Zero values mean the defaults.
type Config struct {
	Writer events.Incarnation // this life of the node's process
	Read   func() Reading     // the clocks of the machine
	// Entropy makes fresh ids: cryptographically random.
	Entropy io.Reader
	// Shared: other processes may write to the log. A refusal is then decided only
	// on a state that was the log's end after the request came.
	Shared bool
	// Full says why no new effect is taken; empty while there is room. Nil: there always is.
	Full func() string
	// Capacity is what the log still takes, as last measured. Nil: it has no bound.
	Capacity func() Capacity
	// Snapshot is what the state can be evicted to, as a projection has it; nil while there
	// is none. Nil: everything stays in memory.
	Snapshot func() aggregate.Snapshot
	// MaxEvents and MaxBytes bound an entry (256 and 512 KiB).
	MaxEvents, MaxBytes int
	// CommitTimeout is how long the ledger itself waits for its commit (10 s).
	CommitTimeout time.Duration
	// AnswerTimeout is how long a principal waits for its commit (CommitTimeout).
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

// appendLog is the log as the writer needs it.
type appendLog interface {
	Append(ctx context.Context, s events.Stored) error
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
	Last(ctx context.Context) (uint64, error)
}

// Ledger is the writer. Do and the state are safe for concurrent use; Run is
// called once.
type Ledger struct {
	cfg   Config
	log   appendLog
	queue *queue
	clock *clock
	state atomic.Pointer[aggregate.State] // adopted; never changed after it is stored
	fault atomic.Pointer[wire.Error]      // why nothing is written any more

	waiting  sync.Mutex
	adopted  chan struct{} // closed when a state is adopted; nil: nobody waits for one
	folded   folded
	appended atomic.Int64            // bytes
	asking   atomic.Int64            // principals that wait for a decision
	launched atomic.Pointer[Reading] // when the entry in flight was offered; nil: none is
}

// Asking is how many commands of principals wait for their decision.
func (l *Ledger) Asking() int64 { return l.asking.Load() }

// New returns a writer that starts from a state folded from the log. Run brings
// it to the log's end.
func New(cfg Config, log appendLog, state *aggregate.State) *Ledger {
	l := &Ledger{cfg: cfg.withDefaults(), log: log, queue: newQueue(), clock: newClock(cfg.Read, state.Head().Time)}
	l.state.Store(state)
	return l
}

// Outcome is what became of a command.
type Outcome struct {
	aggregate.Decision // without Encoded
	// State holds what the decision left, durably; it may be later. Read only.
	State *aggregate.State
	// At is the ledger time of the decision.
	At events.Instant
}

// State is the state of the last acknowledged entry. Read only.
func (l *Ledger) State() *aggregate.State { return l.state.Load() }

// adopt publishes a state, unless a later one is published already: [Ledger.CatchUp] may run
// beside the writer (W3).
func (l *Ledger) adopt(s *aggregate.State) {
	l.waiting.Lock()
	defer l.waiting.Unlock()
	if s.Seq() < l.State().Seq() {
		return
	}
	l.state.Store(s)
	if l.adopted != nil {
		close(l.adopted)
		l.adopted = nil
	}
}

// Adopted is closed as soon as [Ledger.State] is another one.
func (l *Ledger) Adopted() <-chan struct{} {
	l.waiting.Lock()
	defer l.waiting.Unlock()
	if l.adopted == nil {
		l.adopted = make(chan struct{})
	}
	return l.adopted
}

// Now is ledger time, and whether the clock is trusted.
func (l *Ledger) Now() (events.Instant, bool) { return l.clock.now() }

// ConfirmClock trusts the wall clock as it stands: the operator looked.
func (l *Ledger) ConfirmClock() { l.clock.confirm() }

// Full says why no new effect is taken; empty while there is room.
func (l *Ledger) Full() string { return l.cfg.Full() }

// Distrust stops all writing for good; the first reason stays.
func (l *Ledger) Distrust(reason string) {
	if !l.fault.CompareAndSwap(nil, eventlog.Refusal(reason)) {
		return
	}
	if eventlog.SaysNewer(reason) {
		l.cfg.Logger.Error("this program is too old for the ledger: it writes and dispatches nothing; start the newer version", "reason", reason)
		return
	}
	l.cfg.Logger.Error("the ledger is not trusted: writes and dispatch stop", "reason", reason)
}

// Distrusted is the reason for which nothing is written; empty while trusted.
func (l *Ledger) Distrusted() string {
	if f := l.fault.Load(); f != nil {
		return f.Message
	}
	return ""
}

// Do has a command decided and made durable. It fails with commit_unknown if the
// fate of the command is open, and with ledger_unavailable, ledger_untrusted or
// clock_untrusted if it was provably not written. A refusal by the rules is in the
// outcome, not an error.
func (l *Ledger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	if f := l.fault.Load(); f != nil {
		return Outcome{}, f
	}
	if since := l.launched.Load(); since != nil && who != events.SystemActor && l.cfg.Read().Mono-since.Mono > l.cfg.AnswerTimeout/2 {
		return Outcome{}, unavailable("the log takes no entries at present; nothing was written") // the callers that wait already find out
	}
	p := &pending{who: who, command: c, reply: make(chan Outcome, 1)}
	if !l.queue.put(p) {
		return Outcome{}, unavailable("the node is stopping")
	}
	patience := l.cfg.CommitTimeout
	if who != events.SystemActor {
		patience = l.cfg.AnswerTimeout
		l.asking.Add(1)
		defer l.asking.Add(-1)
	}
	useful := min(patience, usefulFor(c, patience))
	timeout := time.NewTimer(useful)
	defer timeout.Stop()
	for waits := true; waits; {
		select {
		case o := <-p.reply:
			return o.split()
		case <-timeout.C: // what was offered to the log has all of the patience
			waits = useful < patience && !l.queue.leave(p)
			timeout.Reset(patience - useful)
			useful = patience
		case <-ctx.Done():
			waits = false
		}
	}
	if l.queue.leave(p) {
		return Outcome{}, unavailable("the writer did not take the command up in time; nothing was written")
	}
	select {
	case o := <-p.reply:
		return o.split()
	default:
		return Outcome{}, wire.NewError(wire.CommitUnknown, "the log has not answered; ask again with the same request")
	}
}

// usefulFor is how long a command may wait to be offered to the log. A claim that waits
// for longer leaves too little of its time for the send: it is asked for again, with all
// of it, when the log takes entries (W8).
func usefulFor(c aggregate.Command, most time.Duration) time.Duration {
	if claim, ok := c.(aggregate.ClaimEffect); ok {
		return time.Duration(claim.DeadlineMS) * time.Millisecond / 2
	}
	return most
}

// split separates what the rules refused from what the writer could not do.
func (o Outcome) split() (Outcome, error) {
	if o.State == nil {
		return Outcome{}, o.Refusal
	}
	return o, nil
}

func unavailable(why string) *wire.Error { return wire.NewError(wire.LedgerUnavailable, why) }
