package console

import (
	"time"

	"github.com/effectd/effectd/events/wire"
)

// A spendChart is a column chart of spending over time. Positions and sizes are percentages of the
// plot area, so that the chart can scale to any screen without scaling its labels.
type spendChart struct {
	Ticks   []chartTick // ticks of the vertical axis, highest first
	Columns []spendColumn
}

type chartTick struct {
	Label string
	Y     float64
}

// A spendColumn is the chart column for one day or month.
type spendColumn struct {
	wire.Spending
	Date  string
	Label string // label on the horizontal axis; empty for most columns
	// X and Width are the column's horizontal position and width, and Middle is the position of its
	// label. The bar for the held amount is stacked on top of the bar for the spent amount.
	X, Width, Middle             float64
	SpentY, SpentH, HeldY, HeldH float64
}

const (
	maxDailyColumns = 92
	maxDateLabels   = 5 // the maximum number of labels that fit on a phone screen
	maxTickSteps    = 5
)

// Step returns the period that each chart column covers for this range.
func (r dateRange) Step() wire.Dimension {
	if r.to.Before(r.from.AddDate(0, 0, maxDailyColumns)) {
		return wire.ByDay
	}
	return wire.ByMonth
}

// newSpendChart builds a chart from rows, which must all have the same unit and be grouped by
// r.Step. The label function formats an amount for the vertical axis.
func newSpendChart(r dateRange, rows []wire.ReportRow, label func(int64) string) (c spendChart) {
	sums := map[string]wire.Spending{}
	for i := range rows {
		date := rows[i].Label(r.Step())
		sum := sums[date]
		sum.Unit = rows[i].Unit
		sum.Add(rows[i].Spending)
		sums[date] = sum
	}
	first, months, days, dateLayout, labelLayout := r.from, 0, 1, time.DateOnly, "Jan 2"
	if r.Step() == wire.ByMonth {
		first, months, days, dateLayout, labelLayout = r.from.AddDate(0, 0, 1-r.from.Day()), 1, 0, "2006-01", "Jan 2006"
	}
	var highest int64
	for at := first; !at.After(r.to); at = at.AddDate(0, months, days) {
		date := at.Format(dateLayout)
		c.Columns = append(c.Columns, spendColumn{Spending: sums[date], Date: date, Label: at.Format(labelLayout)})
		highest = max(highest, sums[date].Spent+sums[date].Held)
	}

	step := tickStep(highest)
	top := max(1, (highest+step-1)/step) * step
	percent := func(n int64) float64 { return 100 * float64(n) / float64(top) }
	for n := top; n >= 0; n -= step {
		c.Ticks = append(c.Ticks, chartTick{label(n), 100 - percent(n)})
	}
	pitch := 100 / float64(len(c.Columns))
	labelEvery := (len(c.Columns) + maxDateLabels - 1) / maxDateLabels
	for i := range c.Columns {
		col := &c.Columns[i]
		col.Middle, col.Width = pitch*(float64(i)+0.5), min(0.75*pitch, 12)
		col.X, col.SpentH, col.HeldH = col.Middle-col.Width/2, percent(col.Spent), percent(col.Held)
		col.SpentY, col.HeldY = 100-col.SpentH, 100-col.SpentH-col.HeldH
		if i%labelEvery != 0 || col.Middle > 94 { // a label at the right edge would be cut off
			col.Label = ""
		}
	}
	return c
}

// tickStep returns the distance between the ticks of the vertical axis. It is the smallest round
// number for which maxTickSteps steps add up to at least n.
func tickStep(n int64) int64 {
	for power := int64(1); ; power *= 10 {
		for _, step := range []int64{power, 2 * power, 5 * power} {
			if step*maxTickSteps >= n {
				return step
			}
		}
	}
}
