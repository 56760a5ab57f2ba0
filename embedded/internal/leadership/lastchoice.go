package leadership

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// isLastChoice reports whether a node, which may be this one, should lead only if no other node can.
func (m *Member) isLastChoice(node events.Incarnation) bool {
	reason := m.unfit.of(node)
	if node == m.cfg.Self.Incarnation {
		reason = m.ownUnfitReason()
	}
	return reason != "" || m.cfg.IsLastChoice(node)
}

// rankedSuccessors returns the available standbys, with the last choices at the end.
func (m *Member) rankedSuccessors() []events.Incarnation {
	var first, last []events.Incarnation
	for _, node := range m.roster.Successors() {
		if m.isLastChoice(node) {
			last = append(last, node)
		} else {
			first = append(first, node)
		}
	}
	return append(first, last...)
}

// yieldsToStandby reports whether this node, as a last choice, leaves a takeover to another
// standby. It does so for a limited time, because that standby may be unable to take over.
func (m *Member) yieldsToStandby(leader events.Incarnation, waited time.Duration) bool {
	return waited < 3*m.cfg.Timers.LeaderTimeout && m.isLastChoice(m.cfg.Self.Incarnation) &&
		slices.ContainsFunc(m.roster.Successors(), func(node events.Incarnation) bool { return node != leader && !m.isLastChoice(node) })
}
