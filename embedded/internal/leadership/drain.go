package leadership

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
)

// Drain prepares this node to stop (invariant L9). It hands over, calls stopWork, and blocks until
// `finished` is closed or ctx is canceled. Meanwhile the node is a full member, so it leads if no
// other node does. Afterward it accepts no handover.
func (m *Member) Drain(ctx context.Context, stopWork func(), finished <-chan struct{}) {
	m.stopping.Store(true)
	m.announce()
	asked := map[events.Incarnation]time.Time{}
	m.handOverToAny(ctx, asked)
	stopWork()
	tick := time.NewTicker(m.cfg.Timers.ProbeInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			m.handOverToAny(ctx, asked)
			continue
		case <-finished:
		case <-ctx.Done():
		}
		m.leaving.Store(true)
		m.handOverToAny(ctx, asked)
		return
	}
}

// handOverToAny asks one standby after another to take over, if this node is the leader. Commands
// wait during each attempt, so it skips the standbys that it has asked recently. A standby that is
// stopping too is asked only when this node's work has finished.
func (m *Member) handOverToAny(ctx context.Context, asked map[events.Incarnation]time.Time) {
	timers, clock := m.cfg.Timers, m.cfg.Clock
	for _, standby := range m.rankedSuccessors() {
		isEarly := m.unfit.of(standby) == unfitStopping && !m.leaving.Load()
		if !m.ledger.IsLeader() || !m.mayChoose(standby) || isEarly || clock.Now().Before(asked[standby]) {
			continue
		}
		writer := m.ledger.Writer()
		if m.handOverTo(ctx, standby) {
			// The successor may hand back between two polls, which gives this node another writer.
			waitUntil(ctx, timers.HandOverTimeout, func() bool { return m.ledger.Writer() != writer })
			return
		}
		asked[standby] = clock.Now().Add(3 * timers.HandOverTimeout)
	}
}
