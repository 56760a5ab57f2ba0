package leadership

import (
	"context"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

// waitForTakeOver monitors the leader until it stops responding (invariant L3), it cannot append
// (invariant L7), or this node is asked to take over. It returns false if ctx is canceled or the log
// becomes untrusted before then.
func (m *Member) waitForTakeOver(ctx context.Context) (takeOverReason, bool) {
	var entering sync.WaitGroup
	defer entering.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	entering.Go(func() { m.enterStandby(ctx) })

	timers, clock := m.cfg.Timers, m.cfg.Clock
	// Derive the jitter from the incarnation ID, which is random, so that standbys time out at
	// different times.
	jitter := time.Duration(crc32.ChecksumIEEE([]byte(m.cfg.Self.Incarnation)) % 256)
	patience := timers.LeaderTimeout - timers.LeaderTimeout*jitter/1024
	leader, heard, missed := laterLeader(m.leader(), m.newestLeader), clock.Now(), 0
	blocked := 0 // the number of probes that found the leader blocked while the log was reachable
	tick := time.NewTicker(timers.ProbeInterval)
	defer tick.Stop()
	leaderClockOK := clock.Now() // when the leader last did not report a jump
	isSlow := false              // the probes follow the idle heartbeats
	for m.isTrusted() {
		select {
		case <-ctx.Done():
			return takeOverReason{}, false
		case handOver := <-m.takeOvers:
			return takeOverReason{handOver: handOver}, true
		case <-tick.C:
		}
		if m.twin.Load() {
			m.ledger.Fail(ErrTwin)
			break
		}
		// Missed probes do not prove that the leader is down if this node itself has lost its
		// connection.
		// Nor does a blocked leader prove anything while the log is down for every node.
		isLogUp := (missed+1 >= maxMissedProbes || blocked > 0) && m.canReachLog(ctx)
		conclusive := missed+1 >= maxMissedProbes && isLogUp
		reply, replied := m.probeLeader(ctx, 1)
		if isCalm := replied && !reply.isBlocked && blocked == 0 && m.roster.IsIdle(); isCalm {
			tick.Reset(timers.untilIdleBeat())
			isSlow = true
		} else if isSlow {
			tick.Reset(timers.ProbeInterval)
			isSlow = false
		}
		current := laterLeader(leader, m.leader())
		isFromLeader := reply.leader.Incarnation == leader.Incarnation
		if !reply.clock.hasJumped {
			leaderClockOK = clock.Now()
		} else if reply.qualifies && isFromLeader {
			m.offerToLead(ctx, leader.Incarnation, clock.Now().Sub(leaderClockOK))
		}
		switch {
		case current != leader:
			blocked = 0
		case !replied:
		case !isFromLeader && reply.isBlocked:
			// A blocked node may be unable to read that it has been replaced. Its replies must not
			// hide the failure of its successor.
			replied = slices.Contains(m.roster.Successors(), leader.Incarnation)
		case isFromLeader && !reply.isBlocked:
			blocked = 0
		case !isFromLeader && blocked == 0:
		case !isLogUp:
			blocked = 1
		default:
			// Another standby that is trying to take over replies too, perhaps always before the leader.
			// Its replies count, because it may be just as unable to append.
			blocked++
			if blocked > maxMissedProbes && !clock.Now().Before(m.nextRescue) {
				m.cfg.Logger.Warn("the leader cannot append to the log; trying to take over", "leader", leader.Incarnation)
				m.nextRescue = clock.Now().Add(timers.AnswerTimeout + timers.AppendTimeout)
				return takeOverReason{silent: &leader}, ctx.Err() == nil
			}
		}
		if replied || current != leader {
			leader, heard, missed = current, clock.Now(), 0
		} else {
			missed++
			if conclusive && (clock.Now().Sub(heard) > patience || m.roster.HasLeft(leader.Incarnation)) {
				if m.yieldsToStandby(leader.Incarnation, clock.Now().Sub(heard)) {
					continue
				}
				return takeOverReason{silent: &leader}, ctx.Err() == nil
			}
		}
	}
	return takeOverReason{}, false
}

func (m *Member) canReachLog(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timers.ProbeTimeout)
	defer cancel()
	_, err := m.cfg.Log.Last(ctx)
	return err == nil
}

// enterStandby submits the results that earlier incarnations left in the spool, records this
// incarnation in the log, and then enables the dispatcher. It retries until ctx is canceled.
func (m *Member) enterStandby(ctx context.Context) {
	for replayed := false; ctx.Err() == nil; m.cfg.Clock.Sleep(ctx, m.cfg.Timers.ProbeInterval) {
		replayed = replayed || m.cfg.Dispatcher.Replay(ctx) == nil
		if replayed && !m.twin.Load() && m.recordStandby(ctx) {
			m.cfg.Dispatcher.Enable()
			return
		}
	}
}

// recordStandby asks the leader to record this incarnation in the log, and reports whether it has
// been recorded.
func (m *Member) recordStandby(ctx context.Context) bool {
	if m.recorded.Load() {
		return true
	}
	self := m.cfg.Self
	err := m.ledger.DoSystem(ctx, aggregate.EnterStandby{Node: self.Node, Incarnation: self.Incarnation, Program: self.Program})
	if hasCode(err, wire.NotDispatching) {
		m.twin.Store(true)
	}
	return err == nil
}
