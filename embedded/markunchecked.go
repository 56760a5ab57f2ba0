package embedded

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// compareUnchecked compares the log with the marks in g.unchecked, and adds their conflicts to c. If
// only the projection conflicts and the log has all of its claims, the conflict is not recorded, so
// deleting the projection resolves it.
func (g *markGuard) compareUnchecked(ctx context.Context, history marks.Stream, c *comparison) error {
	r, err := marks.Compare(ctx, history, g.unchecked...)
	if err != nil {
		return err
	}
	g.unchecked = nil
	if len(r.Conflicts) == 1 && r.Conflicts[0].Kind == marks.Projection && hasEveryClaim(ctx, g.store.log, g.store.projection.State().Reading()) {
		c.lostDecisions = r.Conflicts
	} else {
		c.Conflicts = r.Conflicts
	}
	return nil
}

// hasEveryClaim reports whether a log is known to contain the newest claim of a state, and therefore
// all of them.
func hasEveryClaim(ctx context.Context, log logReader, state *aggregate.State) bool {
	newest, isKnown := state.LastClaimed()
	if !isKnown || newest == nil {
		return isKnown
	}
	s, err := eventlog.Seen(ctx, log, newest.Claim.Position.Seq)
	return err == nil && slices.ContainsFunc(s.Events, func(ev events.Event) bool {
		return ev.Type == events.TypeDispatched && ev.EffectID == newest.ID && ev.Time == newest.Claim.At
	})
}
