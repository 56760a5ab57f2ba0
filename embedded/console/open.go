package console

import (
	"math"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// eachOpen calls f for every effect that is in the given non-terminal state and that the user may
// see, longest-waiting first. All such effects are in memory, so totals computed from them are
// always complete (C10).
func (v *visit) eachOpen(in wire.State, f func(*wire.Effect)) {
	s, now := v.state(), v.now()
	s.Longest(in, func(e *aggregate.Effect, _ events.Instant) bool {
		if v.canSee(e) {
			// The view's state differs if the effect has expired.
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
