package leadership

import (
	"maps"
	"slices"
	"sync"

	"github.com/effectd/effectd/events"
)

// unfitHeader is set on the heartbeats of a node that should not lead. It is a header because
// earlier versions reject unknown fields in the body.
const unfitHeader = "Effectd-Unfit"

// An unfitReason is the value of [unfitHeader].
type unfitReason string

const (
	unfitClock    unfitReason = "clock"
	unfitStopping unfitReason = "stopping"
)

// ownUnfitReason returns why this node should not lead, or "".
func (m *Member) ownUnfitReason() unfitReason {
	if _, trusted := m.ledger.Now(); !trusted {
		return unfitClock
	}
	if m.stopping.Load() {
		return unfitStopping
	}
	return ""
}

// unfitNodes has the reason in each node's latest heartbeat. The zero value is ready for use.
type unfitNodes struct {
	mu      sync.Mutex
	reasons map[events.Incarnation]unfitReason
}

// record notes a heartbeat. A new reason makes it forget the nodes that are no longer present.
func (u *unfitNodes) record(node events.Incarnation, reason unfitReason, present func() []events.Incarnation) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reasons[node] == reason {
		return
	}
	if u.reasons == nil {
		u.reasons = map[events.Incarnation]unfitReason{}
	}
	nodes := present()
	maps.DeleteFunc(u.reasons, func(i events.Incarnation, _ unfitReason) bool { return !slices.Contains(nodes, i) })
	u.reasons[node] = reason
}

func (u *unfitNodes) of(node events.Incarnation) unfitReason {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.reasons[node]
}
