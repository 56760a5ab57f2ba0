package leadership

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// successorsByKeys returns the available standbys, with those that lack keys at the end.
func (m *Member) successorsByKeys() []events.Incarnation {
	var complete, lacking []events.Incarnation
	for _, node := range m.roster.Successors() {
		if m.cfg.LacksKeys(node) {
			lacking = append(lacking, node)
		} else {
			complete = append(complete, node)
		}
	}
	return append(complete, lacking...)
}

// yieldsToStandby reports whether this node leaves a takeover to a standby that has the keys which
// it lacks. It does so for a limited time, because that standby may be unable to take over.
func (m *Member) yieldsToStandby(leader events.Incarnation, silence time.Duration) bool {
	return silence < 3*m.cfg.Timers.LeaderTimeout && m.cfg.LacksKeys(m.cfg.Self.Incarnation) &&
		slices.ContainsFunc(m.roster.Successors(), func(node events.Incarnation) bool { return node != leader && !m.cfg.LacksKeys(node) })
}
