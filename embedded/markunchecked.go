package embedded

import (
	"context"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// compareProjection adds the projection to a comparison. The projection may be deleted, so it causes
// a lasting conflict only if a send may be lost. The anchor normally shows that, but may have been
// lost or rolled back too.
func (g *markGuard) compareProjection(ctx context.Context, c *comparison) error {
	state := g.store.projection.State()
	head := state.Head()
	if head.LedgerID != g.dir.home.LedgerID() {
		return nil
	}
	r, err := marks.Compare(ctx, marks.Stream{Log: g.store.log, Known: head}, projectionMark(head))
	if err != nil || len(r.Conflicts) == 0 {
		return err
	}
	if hasEveryClaim(ctx, g.store.log, state.Reading()) {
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

// distrustOfLostDecisions returns the distrust of a log that lacks some of the projection's entries,
// but none of its sends. An embedded store would need a confirmation even without the projection.
func (g *markGuard) distrustOfLostDecisions(ctx context.Context, c *comparison) error {
	advice := g.adviseRecovery(ctx, c.lostDecisions, c.backup)
	if g.peers != nil {
		advice = fmt.Sprintf("no send is missing, so you may give up the latest decisions by stopping this node and deleting %s; to keep them, %s",
			g.dir.home.ProjectionDir(), advice)
	}
	return fmt.Errorf("%w; %s", newConflictError("log", c.lostDecisions), advice)
}
