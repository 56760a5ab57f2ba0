package leadership

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// Identity identifies one process among the nodes of a ledger.
type Identity struct {
	LedgerID    events.LedgerID
	Node        string
	Incarnation events.Incarnation
	Program     string
}

// Config connects a [Member] to the rest of its node. Timers, Clock, Logger and IsLastChoice
// are optional.
type Config struct {
	Self Identity
	// Peers connects this node to the other nodes. It is nil if the log cannot be shared with other
	// nodes.
	Peers      Peers
	Log        Log
	Projection Projection
	// Writer is the configuration for each writer that the member creates. The member fills in its
	// `Writer`, `Read`, `LastTrusted`, `Shared`, `AnswerTimeout`, `Snapshot` and `Logger` fields.
	Writer     ledger.Config
	Opener     Opener
	Rules      Rules
	Dispatcher Dispatcher
	// OnTakeOver is called when a standby has become the leader.
	OnTakeOver func(context.Context)
	// IsLastChoice reports whether a node, which may be this one, should lead only if no other
	// node can.
	IsLastChoice func(events.Incarnation) bool
	// FlushRequests blocks until the node has read all requests that the server sent before the
	// call. The member calls it after the process has stalled.
	FlushRequests func(timeout time.Duration) error
	Timers        Timers
	Clock         Clock
	Logger        *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Timers = c.Timers.withDefaults()
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Clock == nil {
		c.Clock = systemClock{}
	}
	if c.IsLastChoice == nil {
		c.IsLastChoice = func(events.Incarnation) bool { return false }
	}
	return c
}

// Peers is the message bus between the nodes of a ledger. Messages can be lost, but a message that
// fails to send is never buffered and delivered later. If a node subscribes and then appends to the
// [Log], the subscription is guaranteed to be active before the append takes effect.
type Peers interface {
	PublishMsg(*nats.Msg) error
	// RequestWithContext fails with [nats.ErrNoResponders] if the subject has no subscriber.
	RequestWithContext(ctx context.Context, subject string, body []byte) (*nats.Msg, error)
	Subscribe(subject string, handle func(*nats.Msg)) (unsubscribe func(), err error)
}

// NATS returns an implementation of [Peers] that uses conn. The same connection must be used to
// append to the log.
func NATS(conn *nats.Conn) Peers { return natsPeers{conn} }

type natsPeers struct{ *nats.Conn }

func (p natsPeers) Subscribe(subject string, handle func(*nats.Msg)) (func(), error) {
	sub, err := p.Conn.Subscribe(subject, handle)
	if err != nil {
		return nil, err
	}
	// Unsubscribe fails only if the connection is closed.
	return func() { _ = sub.Unsubscribe() }, nil
}

// Log is the part of the ledger's log that writers and followers use.
type Log interface {
	Append(ctx context.Context, entry events.Stored) error
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	Last(ctx context.Context) (uint64, error)
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error
}

// A Projection follows the log whether the node is the leader or a standby. A writer does not read
// the log while it is idle, so the leader relies on the projection to find out that it has been
// superseded.
type Projection interface {
	State() *aggregate.State
	Snapshot() aggregate.Snapshot
	AwaitPosition(context.Context, events.Position) error
}

// An Opener records the node as the leader.
type Opener interface {
	// Open submits [aggregate.OpenLedger] to writer, followed by any commands that must run before
	// the first request is served. Only the command's Upgrade and HandedOverBy are set, and Open
	// supplies the rest.
	Open(ctx context.Context, writer *ledger.Ledger, c aggregate.OpenLedger) error
}

// Rules loads the node's configuration files into the log when the node starts as the leader.
type Rules interface {
	// LoadAtStart loads the files during startup. If it returns an error, the node must not start.
	LoadAtStart(context.Context) error
	// LoadLate is called instead of LoadAtStart if the node is already serving. If the files are
	// rejected, the rules in the log stay in effect.
	LoadLate(context.Context)
}

// A Dispatcher sends effects. Before it sends any, it must settle the claims that earlier
// incarnations left behind.
type Dispatcher interface {
	// Replay submits the results that earlier incarnations left in the spool.
	Replay(context.Context) error
	// Recover replays the spool and resolves orphaned claims, retrying on failure. It returns false
	// if ctx is canceled or the log becomes untrusted. Only the leader calls Recover.
	Recover(context.Context) bool
	// Enable allows the dispatcher to start sending effects. It is safe to call more than once.
	Enable()
}

// A Clock provides the time to a [Member]. Tests replace it to stall one node.
type Clock interface {
	Now() time.Time
	// Sleep waits for d, and returns false if ctx is canceled.
	Sleep(ctx context.Context, d time.Duration) bool
}

type systemClock struct{}

func (systemClock) Now() time.Time                                  { return time.Now() }
func (systemClock) Sleep(ctx context.Context, d time.Duration) bool { return wait.For(ctx, d) }

// Timers contains the inter-node intervals and timeouts. Zero values select the defaults. Each
// timeout's default scales with LeaderTimeout.
type Timers struct {
	// LeaderTimeout is how long a node may be silent before it is considered failed (default 2 s).
	// Each standby waits a random 75% to 100% of this time, so that the standbys do not all take
	// over at once.
	LeaderTimeout time.Duration
	// ProbeTimeout is how long a probe waits for the leader, which may be busy, to reply (default 1
	// s).
	ProbeTimeout time.Duration
	// HandOverTimeout is how long a leader waits for its chosen successor to take over (default 3
	// s).
	HandOverTimeout time.Duration
	// DrainTimeout is how long a leader waits for in-flight commands to finish before it hands over
	// leadership (default 1 s).
	DrainTimeout time.Duration
	// AnswerTimeout is how long a command waits for the log to respond. The default of 4 s ensures
	// that the caller gets a reply before a standard NATS client would time out.
	AnswerTimeout time.Duration
	// AppendTimeout is how long the leader's appends may fail before it asks the standbys to take
	// over (default 5 s).
	AppendTimeout time.Duration
	// ProbeInterval is how often a standby probes the leader (default 300 ms).
	ProbeInterval time.Duration
	// PollInterval is how often a node polls the log and the roster (default 100 ms). The node
	// sends a heartbeat on every other poll.
	PollInterval time.Duration
}

const (
	defaultLeaderTimeout = 2 * time.Second
	// maxHandOverTimeout caps the hand-over wait, so that a node stops within the service manager's
	// timeout even if its successor has crashed.
	maxHandOverTimeout = 30 * time.Second
)

func (t Timers) withDefaults() Timers {
	t.LeaderTimeout = cmp.Or(t.LeaderTimeout, defaultLeaderTimeout)
	t.ProbeTimeout = cmp.Or(t.ProbeTimeout, t.scale(time.Second))
	t.HandOverTimeout = cmp.Or(t.HandOverTimeout, min(t.scale(3*time.Second), maxHandOverTimeout))
	t.DrainTimeout = cmp.Or(t.DrainTimeout, min(t.scale(time.Second), maxHandOverTimeout))
	t.AnswerTimeout = cmp.Or(t.AnswerTimeout, t.scale(wire.DefaultWait-time.Second))
	t.AppendTimeout = cmp.Or(t.AppendTimeout, t.scale(5*time.Second))
	t.ProbeInterval = cmp.Or(t.ProbeInterval, 300*time.Millisecond)
	t.PollInterval = cmp.Or(t.PollInterval, 100*time.Millisecond)
	return t
}

// scale scales a timeout by the ratio of the configured LeaderTimeout to the default.
func (t Timers) scale(d time.Duration) time.Duration {
	return time.Duration(float64(d) * float64(t.LeaderTimeout) / float64(defaultLeaderTimeout))
}
