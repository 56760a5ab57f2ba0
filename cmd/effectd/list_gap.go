package main

import (
	"context"
	"maps"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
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
}

// newExportGap returns the gap before any effect has been exported. It returns nil if no report has the
// same filter, or the user may not read reports.
func (c *listCmd) newExportGap(ctx context.Context, l *client.Client, r wire.ListRequest) *exportGap {
	if !c.CSV || c.Cursor != "" || r != (wire.ListRequest{Since: r.Since, Until: r.Until, TaskID: r.TaskID, Subtasks: r.TaskID != "", Limit: r.Limit, MinPosition: r.MinPosition}) {
		return nil
	}
	report, err := l.Report(ctx, wire.ReportRequest{Since: r.Since, Until: r.Until, TaskID: r.TaskID})
	if err != nil {
		return nil
	}
	g := &exportGap{amounts: events.Amounts{}}
	g.until, _ = events.ParseTime(r.Until) // already validated
	for _, total := range report.Totals {
		g.amounts[total.Unit] = total.Spent
	}
	return g
}

// subtract accounts for an exported effect. Effects must be passed newest first. A large export lists
// them twice, and only the first pass counts.
func (g *exportGap) subtract(x *wire.Effect) {
	if g == nil || g.oldest != "" && x.EffectID >= g.oldest {
		return
	}
	if g.oldest = x.EffectID; x.Receipt != nil && (g.until == 0 || x.Receipt.CommittedAt < g.until) {
		for u, n := range words.Charged(x) {
			g.amounts[u] = max(0, g.amounts[u]-n)
		}
	}
}

func (g *exportGap) note(e *env) {
	if g == nil {
		return
	}
	maps.DeleteFunc(g.amounts, func(u events.Unit, n int64) bool { return n == 0 || u == aggregate.UnitEffects })
	if len(g.amounts) > 0 {
		e.note("warning: this file lacks %s of the spending that effectd report shows for the period; an export omits effects that "+
			"have been collected, and those that were requested before the period", e.units().FormatAll(g.amounts))
	}
}
