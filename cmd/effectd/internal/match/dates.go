package match

import (
	"errors"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
)

// A dateOrder holds the layouts that the dates of a column can have.
type dateOrder []string

// findDateOrder returns the layouts that fit the most cells of a column.
func findDateOrder(f *table.File, column int) (order dateOrder) {
	all := dateOrder{"2006-1-2", "2006/1/2", "20060102", "2.1.2006", "2.1.06", "2/1/2006", "1/2/2006", "2/1/06", "1/2/06"}
	fits, most := map[string]int{}, 0
	for row, err := range f.Rows() {
		if err != nil {
			break // reported when the rows are read
		}
		for _, layout := range all {
			if _, err := parseDay(layout, row.Cells[column]); err == nil {
				fits[layout]++
				most = max(most, fits[layout])
			}
		}
	}
	for _, layout := range all {
		if fits[layout] == most {
			order = append(order, layout)
		}
	}
	return order
}

func parseDay(layout, cell string) (time.Time, error) {
	if i := strings.IndexAny(cell, " T"); i >= 0 {
		cell = cell[:i]
	}
	return time.Parse(layout, cell)
}

// latest returns the time at which a cell's day has ended in every time zone.
func (order dateOrder) latest(cell string) (events.Instant, error) {
	var day time.Time
	for _, layout := range order {
		reading, err := parseDay(layout, cell)
		if err != nil {
			continue
		}
		if !day.IsZero() && !day.Equal(reading) {
			return 0, errors.New("can be read with the day or the month first; save the dates as in 2026-01-31")
		}
		day = reading
	}
	if day.Year() < 1970 || day.Year() > 2200 {
		return 0, errors.New("is not a date in the column's form, such as 2026-01-31 or 31.01.2026")
	}
	return events.InstantOf(day.Add(36 * time.Hour)), nil
}
