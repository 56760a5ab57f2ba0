package console

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A dateRange is an inclusive range of days. Each day is represented by its midnight in UTC,
// whichever zone the range applies to.
type dateRange struct{ from, to time.Time }

func (r dateRange) From() string { return r.from.Format(time.DateOnly) }
func (r dateRange) To() string   { return r.to.Format(time.DateOnly) }

// A preset is a predefined date range that the user can select with one click.
type preset struct {
	Name string
	dateRange
}

// dateRangePresets returns the preset date ranges relative to now. The first preset is the default.
func dateRangePresets(now time.Time) []preset {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, time.UTC)
	month, year := today.AddDate(0, 0, 1-today.Day()), today.AddDate(0, 0, 1-today.YearDay())
	return []preset{
		{"This month", dateRange{month, month.AddDate(0, 1, -1)}},
		{"Last month", dateRange{month.AddDate(0, -1, 0), month.AddDate(0, 0, -1)}},
		{"Last 30 days", dateRange{today.AddDate(0, 0, -29), today}},
		{"This year", dateRange{year, year.AddDate(1, 0, -1)}},
	}
}

// maxRangeYears is the maximum length of a date range in years. It limits the number of columns in
// the chart.
const maxRangeYears = 10

// parseRange reads the query parameters "from" and "to". A missing parameter defaults to its value
// in r.
func parseRange(q url.Values, r dateRange) (dateRange, *wire.Error) {
	for _, end := range []struct {
		name string
		day  *time.Time
	}{{"from", &r.from}, {"to", &r.to}} {
		text := q.Get(end.name)
		if text == "" {
			continue
		}
		day, err := time.Parse(time.DateOnly, text)
		if err != nil || day.Year() <= 1970 || day.Year() >= 2200 {
			return r, wire.FieldError(wire.InvalidRequest, end.name, "must be a date from 1971 to 2199, such as 2026-01-31")
		}
		*end.day = day
	}
	switch {
	case r.to.Before(r.from):
		return r, wire.NewError(wire.InvalidRequest, "the end date is before the start date")
	case !r.to.Before(r.from.AddDate(maxRangeYears, 0, 0)):
		return r, wire.NewError(wire.InvalidRequest, "the date range is longer than 10 years; choose a shorter range")
	}
	return r, nil
}

// spendPage shows spending over a date range.
type spendPage struct {
	dateRange
	Presets []preset
	Task    events.TaskID
	Zone    string // the name of the zone in which days begin, or "" for UTC
	Refusal *wire.Error
	Warning string
	// Contradicted is the number of the task's effects with an open contradiction, on any day.
	Contradicted int

	Totals []wire.Spending
	// Unit is the budget unit that the chart and the breakdowns show.
	Unit       events.Unit
	UnitName   string
	Chart      spendChart
	Tasks      []taskSpending
	MoreTasks  bool
	Operations []wire.ReportRow
}

// A taskSpending is a row of the breakdown by task.
type taskSpending struct {
	wire.ReportRow
	Depth int // levels of indentation
}

// parseSpendQuery returns a spendPage with the date range, zone, task and unit that the URL's query
// parameters select.
func (v *userRequest) parseSpendQuery() *spendPage {
	q := v.r.URL.Query()
	zone, refusal := parseZone(q)
	p := &spendPage{Presets: dateRangePresets(v.wallNow().Time().In(zone)), Task: events.TaskID(q.Get("task")), Unit: events.Unit(q.Get("unit")),
		Zone: strings.TrimSpace(q.Get("timezone"))}
	p.dateRange, p.Refusal = parseRange(q, p.Presets[0].dateRange)
	p.Refusal = cmp.Or(refusal, p.Refusal)
	return p
}

// Link returns a URL with the page's range, task and zone. The other arguments are alternating names
// and values of parameters, which replace those of the page.
func (p *spendPage) Link(path string, query ...any) string {
	return buildURL(path, append([]any{"from", p.From(), "to", p.To(), "task", p.Task, "timezone", p.Zone}, query...)...)
}

// EffectsLink returns a URL whose filter selects the effects that were requested in the page's range.
func (p *spendPage) EffectsLink(path string) string {
	r := p.newReportRequest()
	return buildURL(path, "since", r.Since, "until", r.Until, "task", p.Task, "timezone", p.Zone)
}

// checkReportAccess reports whether the user may view the spending report. If not, it renders an
// error page.
func (v *userRequest) checkReportAccess() bool {
	switch {
	case !v.canUseVerb(wire.LedgerReport):
		v.renderRefusal(wire.NewError(wire.Forbidden, "only operators and auditors are allowed to read reports"))
	case v.past != nil:
		v.renderRefusal(wire.NewError(wire.Unsupported, "reports are not available while you are viewing a past state; "+
			"return to the current state and choose a date range"))
	default:
		return true
	}
	return false
}

func (p *spendPage) newReportRequest(by ...wire.Dimension) wire.ReportRequest {
	return wire.ReportRequest{Since: p.From(), Until: p.to.AddDate(0, 0, 1).Format(time.DateOnly), TaskID: p.Task, By: by, Timezone: p.Zone}
}

// readFullReport returns all pages of a report.
func (v *userRequest) readFullReport(r wire.ReportRequest) (whole wire.Report, refusal *wire.Error) {
	whole, _ = wire.ReadWholeReport(r, func(r wire.ReportRequest) (wire.Report, error) {
		var page *wire.Report
		page, refusal = call[*wire.Report](v, wire.LedgerReport, r)
		if refusal != nil {
			return wire.Report{}, refusal
		}
		return *page, nil
	})
	return whole, refusal
}

// serveSpendPage serves the page that shows the spending report.
func (v *userRequest) serveSpendPage() {
	if !v.checkReportAccess() {
		return
	}
	p := v.parseSpendQuery()
	if p.Refusal == nil {
		p.Refusal, p.Contradicted = v.loadSpending(p), v.contradictedEffects(p.Task).Count
	}
	v.showPage("spend", page{Title: "Spend", Here: "/spend", Live: true, Body: p})
}

func (v *userRequest) loadSpending(p *spendPage) *wire.Error {
	report, refusal := v.readFullReport(p.newReportRequest(p.Step(), wire.ByOperation))
	if refusal != nil {
		return refusal
	}
	if len(report.Restricted) > 0 {
		p.Warning = "T" + words.Restriction(report.Restricted)[1:] + "."
	}
	p.Totals = report.Totals
	if len(p.Totals) == 0 {
		return nil
	}
	slices.SortStableFunc(p.Totals, func(a, b wire.Spending) int { return v.unitRank(a.Unit) - v.unitRank(b.Unit) })
	if !slices.ContainsFunc(p.Totals, func(s wire.Spending) bool { return s.Unit == p.Unit }) {
		p.Unit = p.Totals[0].Unit
	}
	p.UnitName = inputUnit(v.units, p.Unit)
	isOtherUnit := func(r wire.ReportRow) bool { return r.Unit != p.Unit }
	rows := slices.DeleteFunc(report.Items, isOtherUnit)
	p.Chart = newSpendChart(p.dateRange, rows, func(n int64) string { return v.axisLabel(p.Unit, n) })
	p.Operations = sumByOperation(rows)

	// Reading the first page of the report is enough, because each row contains a task's complete
	// totals and only a few rows are displayed.
	byTask, refusal := call[*wire.Report](v, wire.LedgerReport, p.newReportRequest(wire.ByTask))
	if refusal != nil {
		return refusal
	}
	p.Tasks = buildTaskTree(slices.DeleteFunc(byTask.Items, isOtherUnit))
	p.MoreTasks = byTask.Cursor != "" || len(p.Tasks) > maxSpendTasks
	p.Tasks = p.Tasks[:min(len(p.Tasks), maxSpendTasks)]
	return nil
}

const maxSpendTasks = 50

// unitRank returns a unit's sort key. Currencies come first, and the effect count comes last.
func (v *userRequest) unitRank(u events.Unit) int {
	switch _, isCurrency := v.units.Currency(u); {
	case isCurrency:
		return 0
	case u == effectCountUnit:
		return 2
	}
	return 1
}

// axisLabel formats an amount as a label for the chart's axis. It omits the unit, and also the
// decimal places if they are all zero.
func (v *userRequest) axisLabel(u events.Unit, n int64) string {
	c, isCurrency := v.units.Currency(u)
	if !isCurrency {
		return words.Number(n)
	}
	text := strings.TrimPrefix(v.units.Format(u, n), c.Code+" ")
	return strings.TrimSuffix(text, "."+strings.Repeat("0", c.Exponent))
}

func compareLargestFirst(a, b wire.ReportRow) int { return cmp.Compare(b.Spent+b.Held, a.Spent+a.Held) }

// sumByOperation returns one row for each operation, largest first.
func sumByOperation(rows []wire.ReportRow) (sums []wire.ReportRow) {
	for _, r := range slices.SortedFunc(slices.Values(rows), func(a, b wire.ReportRow) int { return cmp.Compare(a.Operation, b.Operation) }) {
		if len(sums) == 0 || sums[len(sums)-1].Operation != r.Operation {
			sums = append(sums, wire.ReportRow{Operation: r.Operation, Spending: wire.Spending{Unit: r.Unit}})
		}
		sums[len(sums)-1].Add(r.Spending)
	}
	slices.SortStableFunc(sums, compareLargestFirst)
	return sums
}

// buildTaskTree orders rows so that each task is followed by its subtasks, largest first.
func buildTaskTree(rows []wire.ReportRow) (tree []taskSpending) {
	listed := map[events.TaskID]bool{}
	for _, r := range rows {
		listed[r.TaskID] = true
	}
	slices.SortStableFunc(rows, compareLargestFirst)
	children := map[events.TaskID][]wire.ReportRow{}
	for _, r := range rows {
		if !listed[r.Parent] {
			r.Parent = ""
		}
		children[r.Parent] = append(children[r.Parent], r)
	}
	var add func(parent events.TaskID, depth int)
	add = func(parent events.TaskID, depth int) {
		for _, r := range children[parent] {
			tree = append(tree, taskSpending{r, min(depth, 3)})
			add(r.TaskID, depth+1)
		}
	}
	add("", 0)
	return tree
}

// exportSpending serves the selected spending data as CSV, grouped according to the "by" parameter.
func (v *userRequest) exportSpending() {
	if !v.checkReportAccess() {
		return
	}
	p := v.parseSpendQuery()
	var by []wire.Dimension
	for d := range strings.SplitSeq(cmp.Or(v.r.URL.Query().Get("by"), "day,operation"), ",") {
		by = append(by, wire.Dimension(d))
	}
	var report wire.Report
	if p.Refusal == nil {
		report, p.Refusal = v.readFullReport(p.newReportRequest(by...))
	}
	if p.Refusal != nil {
		v.renderRefusal(p.Refusal)
		return
	}
	name := []string{"spend", string(p.Task), p.From(), p.To(), "by"}
	for _, d := range by {
		name = append(name, string(d))
	}
	_, _ = (&download{w: v.w, name: name}).Write(sheet.Report(&report, by))
}
