package sealed

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// minOrphanAge is the age after which an unreferenced payload is safe to remove, because its
// request has long since completed or been abandoned.
const minOrphanAge = time.Hour

// NeedsPayload reports whether e keeps its protected payload from being removed at the given ledger
// time. A step's attempts share one payload, which stays while any of them needs it.
func NeedsPayload(state *aggregate.State, e *aggregate.Effect, keep time.Duration, at events.Instant) bool {
	return !e.State.Terminal() || e.Polling != nil || e.UpdatedAt.Add(keep) > at || state.AwaitsOperatorRetry(e, at)
}

// IsRecentOrphan reports whether a payload that no effect refers to stays at the ledger time `at`.
// `stored` is the timestamp of its message.
func IsRecentOrphan(state *aggregate.State, stored, at events.Instant) bool {
	return stored.Add(minOrphanAge) > state.Head().Clock.WallTime(at)
}
