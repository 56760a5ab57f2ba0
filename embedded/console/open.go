package console

import (
	"math"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// forEachOpenEffect calls f for each effect in the given non-terminal state that the user is
// allowed to see, starting with the one that has waited longest. Non-terminal effects are always
// kept in memory, so totals computed from them are complete (invariant C10).
func (v *userRequest) forEachOpenEffect(in wire.State, f func(*wire.Effect)) {
	s, now := v.state(), v.now()
	s.Longest(in, func(e *aggregate.Effect, _ events.Instant) bool {
		if v.canSee(e) {
			// Check the state again, because the view reports a different state if the effect has
			// expired.
			if x := s.View(e, now); x.State == in {
				f(x)
			}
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
