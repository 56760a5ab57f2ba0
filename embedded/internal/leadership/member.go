package leadership

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/embedded/internal/roster"
	"github.com/effectd/effectd/events/wire"
)

// ErrTwin is returned when another process is running under this node's name. Two such processes
// cannot coexist, because recording the newer incarnation in the log ends the older incarnation's
// claims, even though the older process may still be sending.
var ErrTwin = errors.New("another process is running with this node's identity, from a copy of the node's data directory; to " +
	"set up an additional node, use effectd join")

// A Member switches one node between leader and standby.
type Member struct {
	cfg     Config
	ledger  *Authority
	roster  *roster.Roster
	appends appendWatch
	unfit   unfitNodes

	// These fields belong to the goroutine that calls Start, Run or Stop.
	stopDeciding  func()         // stops the writer or, on a standby, stops following the log
	stopAnswering func()         // stops replying to probes; nil if the node is not replying
	firstLog      *fencedLog     // the log used by the initial writer, which [New] creates
	newestLeader  aggregate.Life // the latest leader seen during a takeover attempt
	nextRescue    time.Time      // when this node may next try to replace a leader that cannot write

	// takeOvers carries requests for this node to take over. Each value is the leader's handover
	// request, or nil if the leader did not initiate the takeover.
	takeOvers   chan *wire.HandOver
	handingOver chan struct{}  // a semaphore that allows one handover at a time
	cededTerm   aggregate.Life // the last term that a handover has ended; guarded by handingOver
	// term changes whenever this node's time as the leader ends.
	term atomic.Uint64

	joined atomic.Bool // true once the node is serving requests and sending heartbeats
	// true if this node distrusts the log or waits for its clock, and its last probe found no leader
	vacant      atomic.Bool
	recorded    atomic.Bool // true once this incarnation has been recorded in the log
	twin        atomic.Bool // another process is running under this node's name
	stopping    atomic.Bool // the node is finishing its work
	leaving     atomic.Bool // the node has finished its work, and is about to stop
	leaderHeard atomic.Pointer[time.Time]
}

// New probes for a leader and chooses the node's initial role, but does not start the node. If
// `distrust` is not nil, it is the reason why the log is not trusted, and the node never writes to
// the log.
func New(ctx context.Context, cfg Config, authority *Authority, distrust error) *Member {
	cfg = cfg.withDefaults()
	m := &Member{cfg: cfg, ledger: authority, takeOvers: make(chan *wire.HandOver), handingOver: make(chan struct{}, 1)}
	m.roster = roster.New(cfg.Self.Incarnation, cfg.Timers.LeaderTimeout, cfg.Clock.Now, m.handleStall)
	m.appends.now, m.appends.timeout = cfg.Clock.Now, cfg.Timers.AppendTimeout
	m.recordLeaderContact()
	state := cfg.Projection.State().Branch()
	if distrust == nil && m.isShared() && m.findLeader(ctx) {
		authority.remote.Store(m.newRemote(state))
	} else {
		m.firstLog = m.newWriter(state)
		authority.writer.Store(m.firstLog.writer)
	}
	if distrust != nil {
		authority.Distrust(distrust.Error())
	}
	return m
}

// Start either starts the writer and takes over, or starts following the leader. If the clock is
// not trusted, the takeover is deferred to [Member.Run]. The caller must call [Member.Stop], even
// if Start fails.
func (m *Member) Start(ctx context.Context) error {
	writer := m.ledger.Writer()
	if writer == nil {
		m.stopDeciding = Spawn(context.Background(), m.ledger.remote.Load().Run)
		return nil
	}
	m.stopDeciding = Spawn(context.Background(), writer.Run)
	if !m.isTrusted() {
		return nil
	}
	return m.takeOverAtStartup(ctx)
}

// Run switches the node between leader and standby until ctx is canceled. While the node is the
// leader, each function in leaderTasks runs in its own goroutine. Run returns after all of them
// have stopped.
func (m *Member) Run(ctx context.Context, leaderTasks []func(context.Context)) {
	defer m.stopAnsweringProbes()
	for ctx.Err() == nil && m.isTrusted() {
		if !m.ledger.HasWriter() {
			if t, ok := m.waitForTakeOver(ctx); ok {
				m.becomeLeader(ctx, t)
			}
			continue
		}
		m.runAsLeader(ctx, leaderTasks)
		if ctx.Err() == nil && m.isTrusted() {
			m.stepDown()
		}
	}
}

// Stop stops the writer, and any commands that are still queued are refused. Call Stop after
// [Member.Run] has returned.
func (m *Member) Stop() {
	m.stopAnsweringProbes()
	m.stopDeciding()
}

// IsLeaderless reports whether this node is not the leader, and has not received a reply from any
// leader for longer than a failover should take.
func (m *Member) IsLeaderless() bool {
	if m.ledger.HasWriter() {
		return !m.ledger.HasTakenOver()
	}
	return m.cfg.Clock.Now().Sub(*m.leaderHeard.Load()) > m.cfg.Timers.scale(5*time.Second)
}

func (m *Member) recordLeaderContact() {
	now := m.cfg.Clock.Now()
	m.leaderHeard.Store(&now)
}

func (m *Member) isShared() bool  { return m.cfg.Peers != nil }
func (m *Member) isTrusted() bool { return m.ledger.Distrusted() == "" }

// leader returns the incarnation that most recently opened the ledger, according to the entries
// that this node has read.
func (m *Member) leader() aggregate.Life {
	return laterLeader(m.ledger.State().Head().Writer(), m.cfg.Projection.State().Head().Writer())
}

func laterLeader(a, b aggregate.Life) aggregate.Life {
	if b.Follows(a) {
		return b
	}
	return a
}

// newWriter creates a writer, and returns it together with the log that it appends to.
func (m *Member) newWriter(state *aggregate.State) *fencedLog {
	cfg := m.cfg.Writer
	cfg.Writer, cfg.Shared = m.cfg.Self.Incarnation, m.isShared()
	cfg.Read, cfg.LastTrusted = m.ledger.clock.reading, m.ledger.clock.check().good
	cfg.Snapshot, cfg.Logger = m.cfg.Projection.Snapshot, m.cfg.Logger
	if m.isShared() {
		cfg.AnswerTimeout = m.cfg.Timers.AnswerTimeout
	}
	log := &fencedLog{Log: m.cfg.Log, self: m.cfg.Self.Incarnation, isLeader: m.ledger.IsLeader, appends: &m.appends}
	log.writer = ledger.New(cfg, log, state)
	return log
}

func (m *Member) newRemote(state *aggregate.State) *peer.Remote {
	m.ledger.clock.skipConfirmations(len(state.Head().Clock))
	cfg := peer.Config{Snapshot: m.cfg.Projection.Snapshot, Logger: m.cfg.Logger}
	return peer.NewRemote(cfg, m.cfg.Peers, m.cfg.Log, state)
}

func (m *Member) subject(verb wire.NodeVerb) string {
	return wire.NodeSubject(m.cfg.Self.LedgerID, verb)
}

// Spawn runs a function in a new goroutine. It returns a stop function that cancels the goroutine's
// context and waits for it to exit.
//
// The function's error is ignored, because a writer or remote fails only when the log cannot be
// trusted, and in that case it has already recorded the reason.
func Spawn(ctx context.Context, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() { defer close(done); _ = run(ctx) }()
	return func() { cancel(); <-done }
}

func hasCode(err error, code wire.Code) bool {
	var e *wire.Error
	return errors.As(err, &e) && e.Code == code
}
