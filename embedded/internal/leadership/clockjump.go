package leadership

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides who leads after a clock has jumped (invariants L10 and L11). The standby asks for
// the handover.

// The headers of a leader's probe reply.
const (
	timeHeader   = "Effectd-Time"         // the ledger time, as an [events.Instant]
	jumpedHeader = "Effectd-Clock-Jumped" // present if the leader distrusts its clock
)

// A leaderClock is what a probe reply shows of the leader's clock.
type leaderClock struct {
	at        events.Instant // zero if the reply has no time
	hasJumped bool
}

func (m *Member) addClockHeaders(h nats.Header) {
	at, trusted := m.ledger.Now()
	h.Set(timeHeader, strconv.FormatInt(int64(at), 10))
	if !trusted {
		h.Set(jumpedHeader, "true")
	}
}

func parseClockHeaders(h nats.Header) leaderClock {
	at, _ := strconv.ParseInt(h.Get(timeHeader), 10, 64)
	return leaderClock{events.Instant(at), h.Get(jumpedHeader) != ""}
}

// compareClocks reports whether this node may take over from a leader whose clock has jumped. If the
// leader's clock is trusted and agrees with this node's, that is trusted too. The leader has read
// its time between `before` and now, so both readings must agree.
func (m *Member) compareClocks(before clockState, leader leaderClock) (qualifies bool) {
	after, logged := m.ledger.clock.check(), m.cfg.Projection.State().Head().Clock
	agrees := func(s clockState) bool {
		return s.now.Wall.Add(logged.Offset()).Sub(leader.at).Abs() <= ledger.MaxClockStep
	}
	if leader.at == 0 {
		return false
	}
	if leaderWall := leader.at.Add(-logged.Offset()); before.now.Wall.Sub(leaderWall) > ledger.MaxClockStep {
		// A takeover would move the ledger time forward, even if this clock has never jumped.
		m.ledger.clock.expect(ledger.Reading{Wall: leaderWall, Mono: before.now.Mono})
	}
	if !agrees(before) || !agrees(after) {
		return false
	}
	if !leader.hasJumped {
		m.ledger.clock.agree(after, len(logged))
	}
	return !after.hasJumped
}

// offerToLead asks a leader whose clock has been untrusted for the given time to hand over.
func (m *Member) offerToLead(ctx context.Context, leader events.Incarnation, untrustedFor time.Duration) {
	now := m.cfg.Clock.Now()
	if now.Before(m.nextRescue) || m.yieldsToStandby(leader, untrustedFor) || !m.canReachLog(ctx) {
		return
	}
	m.cfg.Logger.Warn("the leader's clock has jumped, and this node's has not; asking the leader to hand over", "leader", leader)
	m.nextRescue = now.Add(m.cfg.Timers.AnswerTimeout + m.cfg.Timers.AppendTimeout)
	m.requestHandOver(ctx, leader)
}

// mayChoose reports whether the clocks allow this node to hand over to a standby that has not asked for it.
func (m *Member) mayChoose(standby events.Incarnation) bool {
	_, trusted := m.ledger.Now()
	return trusted && m.unfit.of(standby) != unfitClock
}

// checkClocksForTakeOver returns an error if a takeover by this standby could accept a jump.
func (m *Member) checkClocksForTakeOver(ctx context.Context) error {
	reply, _ := m.probeLeader(ctx, 1)
	if _, trusted := m.ledger.Now(); !trusted || reply.clock.hasJumped && !reply.qualifies {
		return wire.NewError(wire.ClockUntrusted, "this node cannot become the leader, because its clock or the leader's has jumped; "+
			"see effectd ledger status")
	}
	return nil
}

// openOnceClockIsTrusted replaces a silent leader when this node's clock has been corrected or
// confirmed. It installs the writer meanwhile, because only a writer can take a confirmation. It
// gives up if any leader replies.
func (m *Member) openOnceClockIsTrusted(ctx context.Context, log *fencedLog, silent *aggregate.Life) (err error) {
	hasLeader := func() bool {
		_, replied := m.probeLeader(ctx, 1)
		return replied || m.leader().Follows(*silent)
	}
	if hasLeader() {
		return errTakeOverPreempted
	}
	m.cfg.Logger.Warn("the leader is silent, but this node's clock is not trusted; writes are blocked until another node leads, " +
		"the clock is corrected or an operator confirms it")
	m.ledger.useWriter(log.writer)
	defer func() {
		m.setVacant(false)
		if err != nil {
			m.ledger.useRemote(m.ledger.remote.Load())
		}
	}()
	for m.isTrusted() && !hasLeader() {
		m.setVacant(m.isLeadershipVacant(ctx))
		if _, trusted := m.ledger.Now(); trusted {
			// Keep the writer after a failure, because it may have a confirmation to log.
			if err := m.openLedger(ctx, log, silent, aggregate.OpenLedger{}); err == nil || errors.Is(err, errTakeOverPreempted) {
				return err
			}
		}
		if !m.cfg.Clock.Sleep(ctx, m.cfg.Timers.ProbeInterval) {
			return ctx.Err()
		}
	}
	return errTakeOverPreempted
}
