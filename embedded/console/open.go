package console

import (
	"math"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// forEachOpenEffect calls f for each effect in the given non-terminal state that the user is
// allowed to see, starting with the one that has waited longest. It visits all of them, so totals
// computed from them are complete (invariant C10). For admitted effects, use [userRequest.addAdmitted].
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

// addAdmitted adds the admitted effects that the user may see and that match to g, oldest first. isMatch is also
// called with the stand-in of a cohort, whose records are read only if they are listed or the policy needs them.
func (v *userRequest) addAdmitted(g *effectGroup, isMatch func(*aggregate.Effect) bool) {
	s, now := v.state(), v.now()
	observable := projector.ObservableOperations(s, v.user)
	s.EachCohort(func(c aggregate.Cohort) bool {
		if c.Effect.Tenant != v.who.Tenant || !isMatch(c.Effect) {
			return true
		}
		isVisible := observable[c.Effect.Operation()]
		if isVisible && len(g.Items) == maxSummaryItems {
			g.Count, g.Total = g.Count+int(c.Count), addAmounts(g.Total, c.MaxCost)
			g.Total[aggregate.UnitEffects] += c.Count // as in a reservation
			return true
		}
		for e := range s.Members(c) {
			if isVisible || v.canSee(e) {
				g.add(s.View(e, now))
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
