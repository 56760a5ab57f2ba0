package leadership

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// errTakeOverPreempted is returned when a takeover is abandoned because another node took over
// first.
var errTakeOverPreempted = errors.New("another node became the leader first")

// takeOverReason describes why a standby is trying to become the leader. The zero value means that
// an operator requested the takeover.
type takeOverReason struct {
	silent   *aggregate.Life // the leader that stopped replying, or that cannot append
	handOver *wire.HandOver  // the leader's handover request, if any
}

// fencedLog wraps the log for one writer, so that a takeover succeeds only if the leader being
// replaced is still the current leader (invariant L4). The check is free of races, because an
// append succeeds only if the writer has already read every entry in the log.
type fencedLog struct {
	Log
	writer *ledger.Ledger
	self   events.Incarnation
	// the leader being replaced; if nil, all appends are allowed
	replaces atomic.Pointer[aggregate.Life]
	// isPromoting is set while a standby's writer may append only its takeover.
	isPromoting atomic.Bool

	isLeader func() bool
	appends  *appendWatch
}

// hasUnexpectedLeader reports whether the writer has read a ledger-opened event from an unexpected
// leader.
func (l *fencedLog) hasUnexpectedLeader() bool {
	expected := l.replaces.Load()
	if expected == nil {
		return false
	}
	leader := l.writer.State().Head().Writer()
	return leader != *expected && leader.Incarnation != l.self
}

func (l *fencedLog) Append(ctx context.Context, entry events.Stored) error {
	if l.hasUnexpectedLeader() {
		return fmt.Errorf("%w: %w", eventlog.ErrUnavailable, errTakeOverPreempted)
	}
	if l.isPromoting.Load() && entry.Events[0].Type != events.TypeLedgerOpened && l.writer.State().Head().Writer().Incarnation != l.self {
		return fmt.Errorf("%w: this node has not become the leader yet", eventlog.ErrUnavailable)
	}
	if !l.isLeader() { // A takeover is no evidence that the leader makes progress (invariant L8).
		return l.Log.Append(ctx, entry)
	}
	l.appends.begin()
	err := l.Log.Append(ctx, entry)
	l.appends.end(err)
	return err
}

// openLedger brings a running writer up to date with the log and records this node as the leader.
// It returns errTakeOverPreempted if `replaces` is set and that node is no longer the leader.
func (m *Member) openLedger(ctx context.Context, log *fencedLog, replaces *aggregate.Life, c aggregate.OpenLedger) error {
	log.replaces.Store(replaces)
	defer log.replaces.Store(nil)
	err := log.writer.CatchUp(ctx)
	if errors.Is(err, eventlog.ErrUntrusted) {
		m.ledger.Fail(err)
	}
	if err != nil {
		return err
	}
	if log.hasUnexpectedLeader() {
		return errTakeOverPreempted
	}
	// Reply to probes before opening the ledger (invariant L2).
	if err := m.startAnsweringProbes(); err != nil {
		return err
	}
	if err = m.cfg.Opener.Open(ctx, log.writer, c); err == nil {
		return nil
	}
	m.stopAnsweringProbes()
	if log.hasUnexpectedLeader() {
		return errTakeOverPreempted
	}
	return err
}

// openWithFirstWriter opens the ledger with the writer that New created. It returns false and a nil
// error if the log or the clock is not trusted.
func (m *Member) openWithFirstWriter(ctx context.Context, replaces *aggregate.Life) (opened bool, err error) {
	// Upgrade the log format automatically only if no other node can share the log. Otherwise an
	// operator decides when to upgrade, because nodes that are still running an earlier version
	// cannot read the new format. The Opener also switches a log that this version does not write.
	err = m.openLedger(ctx, m.firstLog, replaces, aggregate.OpenLedger{Upgrade: !m.isShared()})
	switch {
	case errors.Is(err, eventlog.ErrUntrusted):
		return false, nil
	case hasCode(err, wire.ClockUntrusted):
		m.cfg.Logger.Warn("the clock is not trusted; writes are blocked until the clock is corrected or an operator confirms it")
		return false, nil
	}
	return err == nil, err
}

// takeOverAtStartup opens the ledger and loads the configuration files. User commands are blocked
// until both steps have finished, because the files might reassign a user name to a different user.
func (m *Member) takeOverAtStartup(ctx context.Context) error {
	var replaces *aggregate.Life
	if m.isShared() {
		// The writer has not read the log since [New] sent its probe, so the leader in the writer's
		// state is the one that was probed.
		probed := m.ledger.State().Head().Writer()
		replaces = &probed
	}
	opened, err := m.openWithFirstWriter(ctx, replaces)
	if errors.Is(err, errTakeOverPreempted) {
		m.stepDown()
		return nil
	}
	if !opened {
		return err
	}
	err = m.cfg.Rules.LoadAtStart(ctx)
	m.ledger.takenOver.Store(err == nil)
	return err
}

// completeTakeOver retries a takeover that was postponed because the clock was not trusted. It
// returns false if ctx is canceled, the log is distrusted or another node takes over first.
func (m *Member) completeTakeOver(ctx context.Context) bool {
	replaced := m.ledger.State().Head().Writer()
	for !m.ledger.HasTakenOver() {
		if !m.cfg.Clock.Sleep(ctx, time.Second) || !m.isTrusted() {
			return false
		}
		if leader := m.cfg.Projection.State().Head().Writer(); leader.Follows(replaced) && leader.Incarnation != m.cfg.Self.Incarnation {
			return false
		}
		if _, trusted := m.ledger.Now(); !trusted {
			continue
		}
		if opened, err := m.openWithFirstWriter(ctx, nil); err != nil {
			m.cfg.Logger.Error("cannot become the leader", "error", err)
		} else if opened {
			m.cfg.Rules.LoadLate(ctx)
			m.ledger.takenOver.Store(true)
		}
	}
	return true
}

// becomeLeader promotes this standby. If the promotion fails, the node remains a standby. The
// configuration files are not loaded, because they may be older than the rules in the log.
func (m *Member) becomeLeader(ctx context.Context, t takeOverReason) {
	log := m.newWriter(m.ledger.State().Branch())
	log.isPromoting.Store(true)
	defer log.isPromoting.Store(false)
	stopWriter := Spawn(context.Background(), log.writer.Run)
	var open aggregate.OpenLedger
	if t.handOver != nil {
		open.HandedOverBy = t.handOver.From
	}
	err := m.openLedger(ctx, log, t.silent, open)
	if t.silent != nil && hasCode(err, wire.ClockUntrusted) {
		err = m.openOnceClockIsTrusted(ctx, log, t.silent)
	}
	if err != nil {
		m.cfg.Logger.Warn("cannot become the leader; this node remains a standby", "error", err)
		stopWriter()
		m.newestLeader = log.writer.State().Head().Writer()
		return
	}
	m.appends.beginTerm()
	m.ledger.useWriter(log.writer)
	m.stopDeciding()
	m.stopDeciding = stopWriter
	m.ledger.takenOver.Store(true)
	if t.handOver != nil {
		m.roster.TakeOver(t.handOver.From, t.handOver.Taken)
	} else {
		m.roster.SetLeader(m.cfg.Self.Incarnation)
	}
	m.cfg.OnTakeOver(ctx)
	m.cfg.Logger.Info("this node is now the leader")
}

// TakeOver makes this node the leader. It asks the leader to hand over, and takes over anyway if
// the leader does not respond.
func (m *Member) TakeOver(ctx context.Context) error {
	if m.ledger.HasWriter() && (!m.isShared() || !m.ledger.IsLeader()) {
		return nil // This is the only node, or it is already starting up as the leader.
	}
	if !m.ledger.HasWriter() {
		if err := m.checkClocksForTakeOver(ctx); err != nil {
			return err
		}
	}
	timeout := m.cfg.Timers.DrainTimeout + m.cfg.Timers.HandOverTimeout
	if !m.ledger.HasWriter() && m.requestHandOver(ctx, "") && m.waitUntilLeader(ctx, timeout) {
		return nil
	}
	return m.forceTakeOver(ctx, nil)
}

// forceTakeOver asks [Member.Run] to take over, and waits until this node is the leader. The
// request is withdrawn when the call returns, because a stale request could depose a later leader.
func (m *Member) forceTakeOver(ctx context.Context, handOver *wire.HandOver) error {
	// This node may have been superseded without knowing it yet.
	if m.ledger.IsLeader() && m.isTrusted() {
		last, err := m.cfg.Log.Last(ctx)
		if err == nil {
			err = m.cfg.Projection.AwaitPosition(ctx, events.Position{Seq: last})
		}
		if err != nil {
			return err
		}
	}
	for !m.ledger.IsLeader() || m.leader().Incarnation != m.cfg.Self.Incarnation {
		if ctx.Err() != nil || !m.isTrusted() {
			return StandbyError()
		}
		select {
		case m.takeOvers <- handOver:
			// Give the takeover one probe interval to complete before retrying.
			m.waitUntilLeader(ctx, m.cfg.Timers.ProbeInterval)
		case <-time.After(m.cfg.Timers.PollInterval / 5):
		}
	}
	return nil
}

// waitUntilLeader blocks until this node is the leader or the timeout expires, and reports whether
// this node is the leader.
func (m *Member) waitUntilLeader(ctx context.Context, timeout time.Duration) bool {
	waitUntil(ctx, timeout, func() bool { return m.ledger.IsLeader() || !m.isTrusted() })
	return m.ledger.IsLeader()
}
