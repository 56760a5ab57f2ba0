package tasks

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ReportCmd shows the total cost of effects, optionally grouped by one or more dimensions.
type ReportCmd struct {
	Since string           `placeholder:"TIME|1h" help:"Count only effects admitted at or after this time. Specify a time, a date, or a duration such as 1h for one hour ago."`
	Until string           `placeholder:"TIME|1h" help:"Count only effects admitted before this time. Specify a time, a date, or a duration such as 1h for one hour ago."`
	By    []wire.Dimension `enum:"day,month,task,operation,principal" placeholder:"GROUP" help:"Group the report by day, month, task, operation or principal. Separate multiple values with commas."`
	// Task is a pointer so that an empty value, which might come from an unset shell variable, can
	// be rejected. Otherwise it would look like an omitted flag and select the whole tenant.
	Task     *string `short:"t" placeholder:"ID" help:"Count only this task and its descendants."`
	Timezone string  `placeholder:"ZONE" help:"Time zone in which days and months begin, such as Europe/Berlin. It also applies to a date in --since and --until (default: UTC)."`
	CSV      bool    `name:"csv" help:"Print the report in CSV format."`
	cli.PastFlags
}

// Run implements the command.
func (c *ReportCmd) Run(e *cli.Env) error {
	r, err := c.buildRequest(e)
	if err != nil {
		return err
	}
	if c.ReadsLog() {
		return c.runFromLog(e, r)
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		report, err := wire.ReadWholeReport(r, func(r wire.ReportRequest) (wire.Report, error) { return l.Report(ctx, r) })
		if err != nil {
			return err
		}
		c.print(e, r, &report, func() bool {
			// if the lookup fails, only the warning is missing
			open, _ := l.List(ctx, wire.ListRequest{Limit: 1, EffectFilter: wire.EffectFilter{Contradicted: true}})
			return len(open.Items) > 0
		})
		return nil
	})
}

func (c *ReportCmd) print(e *cli.Env, r wire.ReportRequest, report *wire.Report, hasContradiction func() bool) {
	switch {
	case c.CSV:
		_, _ = e.Out.Write(sheet.Report(report, c.By)) // e.out records any write error
	case e.JSON || !isEmptyRange(r):
		e.Show(report, func(p *cli.Page) {
			printReportRows(p, report, c.By)
			if e.Tenant() != "" { // a saved report lacks the note
				p.Line("(only" + e.InTenant() + ")")
			}
		})
	}
	if isEmptyRange(r) {
		e.Note("the time range is empty, because --until is not later than --since. The --until time is exclusive, so to report on a single " +
			"day, set it to the following day")
	}
	if !e.JSON && slices.ContainsFunc(report.Items, func(r wire.ReportRow) bool { return r.Parent != "" }) {
		e.Note("each task's amounts include those of its subtasks; to get the total, add up only the rows that have no parent")
	}
	if len(report.Restricted) > 0 {
		e.Note("warning: %s", words.Restriction(report.Restricted))
	}
	if !e.JSON && hasContradiction() {
		list := hint.New("list", "--contradicted")
		if c.AsOf != "" {
			list = list.With("--as-of %s", c.AsOf)
		}
		e.Note("warning: some effects have an open contradiction, so their cost may be wrong; to see them, run: %s", list)
	}
}

func (c *ReportCmd) buildRequest(e *cli.Env) (r wire.ReportRequest, err error) {
	if err := cmp.Or(cli.CheckCSV(e, c.CSV), c.CheckSource(e)); err != nil {
		return r, err
	}
	if c.Task != nil {
		r.TaskID = events.TaskID(*c.Task)
		if r.TaskID == "" {
			return r, clierr.Usage("the value of --task is empty", "specify a task, or omit the flag to count all tasks")
		}
	}
	r.By, r.Timezone = c.By, c.Timezone
	zone, err := cli.ParseZone(c.Timezone)
	if err != nil {
		return r, err
	}
	e.WarnAboutMinutes("since", c.Since)
	now := e.Now()
	if r.Since, err = cli.ParsePastTime("since", c.Since, now, zone); err != nil {
		return r, err
	}
	r.Until, err = cli.ParsePastTime("until", c.Until, now, zone)
	return r, err
}

// isEmptyRange reports whether the time range [r.Since, r.Until) is empty.
func isEmptyRange(r wire.ReportRequest) bool {
	since, badSince := events.ParseTime(r.Since)
	until, badUntil := events.ParseTime(r.Until)
	return badSince == nil && badUntil == nil && until <= since
}

// printReportRows prints a report's rows. For a grouped report, it also prints the totals.
func printReportRows(p *cli.Page, r *wire.Report, by []wire.Dimension) {
	switch {
	case len(r.Totals) > 0:
	case len(r.Restricted) > 0:
		p.Line("the effects that you may see have no spending, but this report is incomplete")
		return
	default:
		p.Line("nothing has been spent or reserved")
		return
	}
	units := words.UnitsOf(r)
	p.Units = func() words.Units { return units }
	figures := func(labels []string, s wire.Spending) {
		amount := func(n int64) string { return p.Figure(s.Unit, n) }
		p.Row(append(slices.Clone(labels), string(s.Unit), words.Number(s.Count), amount(s.Spent), amount(s.Held), amount(s.Unknown))...)
	}
	var labels []string
	for _, d := range by {
		labels = append(labels, strings.ToUpper(string(d)))
		if d == wire.ByTask {
			labels = append(labels, "PARENT")
		}
	}
	p.Row(append(slices.Clone(labels), "UNIT", "COUNT", "SPENT", "HELD", "UNKNOWN")...)
	for i := range r.Items {
		labels = labels[:0]
		for _, d := range by {
			labels = append(labels, r.Items[i].Label(d))
			if d == wire.ByTask {
				labels = append(labels, string(r.Items[i].Parent))
			}
		}
		figures(labels, r.Items[i].Spending)
	}
	if len(by) > 0 {
		clear(labels)
		labels[0] = "(total)"
		for _, total := range r.Totals {
			figures(labels, total)
		}
	}
}
