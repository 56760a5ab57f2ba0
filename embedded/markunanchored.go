package embedded

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// noteStartMarks records the marks that stand in for an anchor that has been lost or rolled back. On
// an embedded server, [Directory.detectRollback] checks the directory's mark instead.
func (g *markGuard) noteStartMarks() {
	all := []marks.Mark{trust.ProjectionMark(g.store.projection.State().Head())}
	if g.peers != nil {
		all = append(all, trust.ReadDirectoryMark(g.dir))
	}
	g.unanchored.Store(&all)
}

// unanchoredMarks returns the marks that the node has started with, and that its anchor is not known
// to cover.
func (g *markGuard) unanchoredMarks() []marks.Mark {
	if all := g.unanchored.Load(); all != nil {
		return *all
	}
	return nil
}

// compareUnanchored compares the log with the unanchored marks, and adds their conflicts to c. If
// only the projection conflicts and the log has all of its claims, the conflict is not recorded, so
// deleting the projection resolves it.
//
// A mark is kept until the anchor reaches it, which does not happen while the node cannot write.
func (g *markGuard) compareUnanchored(ctx context.Context, history marks.Stream, c *comparison) error {
	r, err := marks.Compare(ctx, history, g.unanchoredMarks()...)
	if err != nil {
		return err
	}
	anchored := g.store.anchorMark()
	kept := slices.DeleteFunc(r.Contained, func(m marks.Mark) bool { return m.Seq <= anchored.Seq && m.Time <= anchored.Time })
	g.unanchored.Store(&kept)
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
