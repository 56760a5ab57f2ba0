package effects

import (
	"context"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An exportGap is the spending that a report shows for the period of an export, but that none of the
// exported effects accounts for. The methods of a nil exportGap do nothing.
type exportGap struct {
	amounts events.Amounts
	until   events.Instant  // zero means unbounded
	oldest  events.EffectID // the last effect that was subtracted
	// isUnmeasured is set if effects may have been collected, but there is no report to compare with.
	isUnmeasured bool
}

// newExportGap returns the gap before any effect has been exported, or nil if there is no sign of one.
func (c *ListCmd) newExportGap(ctx context.Context, l *client.Client, r wire.ListRequest) *exportGap {
	if !c.CSV || !r.LosesCollected() || r.HasFieldFilter() { // collection removes nothing from these lists
		return nil
	}
	if c.Cursor == "" && hasMatchingReport(r) {
		if spent, err := reportedSpending(ctx, l, r); err == nil {
			until, _ := events.ParseTime(r.Until) // already validated
			return &exportGap{amounts: spent, until: until}
		}
	}
	if status, err := l.Status(ctx); err == nil && status.Limits.EffectRecords == 0 && status.Limits.LiveBytes == 0 {
		return nil
	}
	return &exportGap{isUnmeasured: true}
}

// hasMatchingReport reports whether a report can select the same effects as r.
func hasMatchingReport(r wire.ListRequest) bool {
	return r == wire.ListRequest{Since: r.Since, Until: r.Until, TaskID: r.TaskID, Subtasks: r.Subtasks, Operation: r.Operation,
		EffectFilter: wire.EffectFilter{Principal: r.Principal}, Limit: r.Limit, MinPosition: r.MinPosition, ShowFields: r.ShowFields}
}

// reportedSpending returns the spending of the effects that r selects, including collected ones.
func reportedSpending(ctx context.Context, l *client.Client, r wire.ListRequest) (events.Amounts, error) {
	ask := wire.ReportRequest{Since: r.Since, Until: r.Until, TaskID: r.TaskID, By: []wire.Dimension{wire.ByOperation, wire.ByPrincipal}}
	omitsSubtasks := r.TaskID != "" && !r.Subtasks
	if omitsSubtasks {
		ask.By = append(ask.By, wire.ByTask)
	}
	report, err := wire.ReadWholeReport(ask, func(ask wire.ReportRequest) (wire.Report, error) { return l.Report(ctx, ask) })
	spent := events.Amounts{}
	for _, row := range report.Items {
		switch {
		case r.Operation != "" && row.Operation != r.Operation, r.Principal != "" && row.Principal != r.Principal:
		case !omitsSubtasks, row.TaskID == r.TaskID:
			spent[row.Unit] += row.Spent
		case row.Parent == r.TaskID: // the task's own row includes this one
			spent[row.Unit] -= row.Spent
		}
	}
	return spent, err
}

// subtract accounts for an exported effect. Effects must be passed newest first. A large export lists
// them twice, and only the first pass counts.
func (g *exportGap) subtract(x *wire.Effect) {
	if g == nil || g.isUnmeasured {
		return
	}
	if g.oldest != "" && x.EffectID >= g.oldest {
		return
	}
	g.oldest = x.EffectID
	admitted := x.CreatedAt // an effect from a gap in the history has no receipt
	if x.Receipt != nil {
		admitted = x.Receipt.CommittedAt
	}
	if g.until != 0 && admitted >= g.until {
		return
	}
	charged := words.Charged(x)
	hasHappened := x.State == wire.StateSettled && x.Outcome != events.OutcomeNoEffect
	if hasHappened || len(x.Contradicted)+len(x.Corrections) > 0 {
		charged[aggregate.UnitEffects] = 1
	}
	for u, n := range charged {
		g.amounts[u] -= n
	}
}

func (g *exportGap) note(e *cli.Env, o listOutcome) {
	if g == nil {
		return
	}
	if g.isUnmeasured && !slices.Contains(o.omissions, wire.OmitsCollected) {
		e.Note("warning: the ledger may have collected old effects, and this file omits any that have been collected; effectd report includes their spending")
		return
	}
	maps.DeleteFunc(g.amounts, func(_ events.Unit, n int64) bool { return n <= 0 })
	if len(g.amounts) > 0 {
		e.Note("warning: this file lacks %s of the spending that effectd report shows for the period; an export omits effects that "+
			"have been collected, and those that were requested before the period", e.Units().FormatCost(g.amounts))
	}
}
