package console

import (
	"math"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// forEachOpenEffect calls f for each effect in the given non-terminal state that the user is
// allowed to see, starting with the one that has waited longest. Non-terminal effects are always
// kept in memory, so totals computed from them are complete (invariant C10).
func (v *userRequest) forEachOpenEffect(in wire.State, f func(*wire.Effect)) {
	s, now := v.state(), v.now()
	v.forEachOpenRecord(s, now, in, func(e *aggregate.Effect) { f(s.View(e, now)) })
}

// forEachOpenRecord is like [userRequest.forEachOpenEffect], but does not build the effects' views,
// which evaluate the policy.
func (v *userRequest) forEachOpenRecord(s *aggregate.State, now events.Instant, in wire.State, f func(*aggregate.Effect)) {
	var observable map[events.OperationName]bool
	s.Longest(in, func(e *aggregate.Effect, _ events.Instant) bool {
		if observable == nil {
			observable = projector.ObservableOperations(s, v.user)
		}
		if e.Tenant == v.who.Tenant && (observable[e.Operation()] || v.canSee(e)) && !s.HasLapsed(e, now) {
			f(e)
		}
		return true
	})
}

// maxSummaryItems is the number of items that a summary lists.
const maxSummaryItems = 5

// An effectGroup accumulates totals over any number of effects, but keeps only the first few for
// display.
type effectGroup struct {
	Items []*wire.Effect
	Count int
	Total events.Amounts
}

func (g *effectGroup) add(x *wire.Effect) {
	g.Count++
	g.Total = addAmounts(g.Total, displayCost(x))
	if len(g.Items) < maxSummaryItems {
		g.Items = append(g.Items, x)
	}
}

// Unlisted returns the number of effects that are counted but not in Items.
func (g *effectGroup) Unlisted() int { return g.Count - len(g.Items) }

// addAmounts adds `more` to `sum`, which may be nil, and returns the result. Additions saturate
// instead of overflowing.
func addAmounts(sum, more events.Amounts) events.Amounts {
	if sum == nil {
		sum = events.Amounts{}
	}
	for u, n := range more {
		sum[u] += min(n, math.MaxInt64-sum[u])
	}
	return sum
}
