package leadership

import (
	"context"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/base/wait"
)

// sweepInterval is how often the leader checks for expirations and records them in the log.
const sweepInterval = 250 * time.Millisecond

// runAsLeader runs the leader's tasks until ctx is canceled, another node has taken over, or the
// log is distrusted.
func (m *Member) runAsLeader(ctx context.Context, tasks []func(context.Context)) {
	term := m.term.Load()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer m.stopAnsweringProbes()
	if !m.completeTakeOver(ctx) {
		return
	}
	// Run `Recover` in the background. It cannot succeed once another node has become the leader,
	// so waiting for it would prevent this node from stepping down.
	running.Go(func() {
		if !m.cfg.Dispatcher.Recover(ctx) {
			return
		}
		m.cfg.Dispatcher.Enable()
		for _, task := range tasks {
			running.Go(func() { task(ctx) })
		}
		_ = m.ledger.Writer().Sweep(ctx, sweepInterval) // Sweep returns nil when ctx is canceled.
	})
	m.waitUntilSuperseded(ctx, term)
}

// waitUntilSuperseded blocks until another node has taken over, ctx is canceled, or the log is
// distrusted.
func (m *Member) waitUntilSuperseded(ctx context.Context, term uint64) {
	self := m.cfg.Self
	// `opened` tracks this incarnation's latest ledger-opened event. The value can change, because
	// a format upgrade appends another such event.
	var opened aggregate.Life
	for m.isTrusted() && m.cfg.Clock.Sleep(ctx, m.cfg.Timers.PollInterval) {
		if !m.isShared() {
			wait.WhileIdle(ctx, m.ledger.Adopted, m.isTrusted)
			continue
		}
		if own := m.ledger.State().Head().Nodes[self.Node]; own.Incarnation == self.Incarnation {
			opened = own
		}
		head := m.cfg.Projection.State().Head()
		switch namesake, leader := head.Nodes[self.Node], head.Writer(); {
		case leader.Incarnation == self.Incarnation:
		case namesake.Incarnation != self.Incarnation && namesake.Follows(opened):
			// Another process with the same node name has taken over. It started before it could
			// have detected that this process was running.
			m.ledger.Fail(ErrTwin)
		case leader.Follows(opened):
			m.cfg.Logger.Info("another node has taken over; this node is now a standby", "leader", leader.Incarnation)
			return
		}
		if m.term.Load() != term {
			m.cfg.Logger.Info("another node has taken over; this node is now a standby")
			return
		}
		for ctx.Err() == nil && m.isTrusted() && m.term.Load() == term && m.cfg.Projection.State().Seq() == head.Seq {
			m.sleepUntilEntryAfter(ctx, head.Seq, m.cfg.Timers.untilIdleBeat())
		}
	}
}

// stepDown turns this node into a standby. Sends and requests that are already in flight are not
// interrupted.
func (m *Member) stepDown() {
	m.term.Add(1)
	m.roster.SetLeader(m.leader().Incarnation)
	m.recordLeaderContact()
	m.ledger.takenOver.Store(false)
	remote := m.newRemote(m.ledger.State().Branch())
	m.ledger.useRemote(remote)
	m.stopDeciding()
	m.stopDeciding = Spawn(context.Background(), remote.Run)
}
