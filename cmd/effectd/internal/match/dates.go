package match

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
)

// A span holds the earliest and the latest time that a date can mean. It is zero without a date.
//
// A day counts in every time zone, and a time with a zone counts to within [clockTolerance].
type span struct{ earliest, latest events.Instant }

const (
	clockTolerance = 5 * time.Minute
	// A day begins this much earlier than in UTC in the first time zone, and ends this much later in the last.
	firstZone, lastZone = 14 * time.Hour, 12 * time.Hour
)

var (
	// dateColumns are in order of preference.
	dateColumns = []string{"booking date", "posting date", "buchungstag", "buchungsdatum", "transaction date", "payment date", "date", "datum",
		"created date (utc)", "created (utc)", "created utc", "created", "created at", "timestamp", "value date", "wertstellung"}
	otherDate   = regexp.MustCompile(`(?i)invoice|order|due|birth|expir|period|statement|rechnung|fällig`)
	timeOfDay   = regexp.MustCompile(`,?[ T]\d\d?:.*`)
	dateLayouts = []string{"2006-1-2", "2006/1/2", "2006.1.2", "2006.1.2.", "20060102", "2.1.2006", "2.1.06", "2/1/2006", "1/2/2006", "2/1/06", "1/2/06", "2-1-2006",
		"1-2-2006", "2 Jan 2006", "2 Jan 06", "2-Jan-2006", "2-Jan-06", "Jan 2, 2006", "2 January 2006", "January 2, 2006"}
)

// findDateColumn returns the column of the booking date, by its name or else by its first cell, or -1.
func findDateColumn(f *table.File, keys []int) int {
	for _, name := range dateColumns {
		if i, err := f.Column(name); err == nil && !slices.Contains(keys, i) {
			return i
		}
	}
	var first table.Row
	for first = range f.Rows() {
		break
	}
	for i, name := range f.Columns[:min(len(f.Columns), len(first.Cells))] {
		if !slices.Contains(keys, i) && !otherDate.MatchString(name) && looksLikeDate(first.Cells[i]) {
			return i
		}
	}
	return -1
}

// looksLikeDate excludes plain digits, which may be an account number.
func looksLikeDate(cell string) bool {
	return strings.ContainsAny(cell, "-./ ") && slices.ContainsFunc(dateLayouts, func(layout string) bool {
		_, err := time.Parse(layout, dayOf(cell))
		return err == nil
	})
}

func dayOf(cell string) string { return timeOfDay.ReplaceAllString(cell, "") }

// A dateReader reads the dates of one column.
type dateReader struct {
	layouts []string
	isUTC   bool
}

// newDateReader keeps the layouts that fit the most days of a column. If some of them put a day after
// now and others do not, it keeps the others.
func newDateReader(f *table.File, column int, now time.Time) dateReader {
	days := map[string]bool{}
	for row, err := range f.Rows() {
		if err != nil {
			continue // reported when the rows are read
		}
		days[dayOf(row.Cells[column])] = true
	}
	fits, isFuture, most := map[string]int{}, map[string]bool{}, 0
	for text := range days {
		for _, layout := range dateLayouts {
			if day, err := time.Parse(layout, text); err == nil {
				fits[layout]++
				most = max(most, fits[layout])
				isFuture[layout] = isFuture[layout] || day.After(now.Add(maxBookingDelay))
			}
		}
	}
	layouts := slices.DeleteFunc(slices.Clone(dateLayouts), func(l string) bool { return fits[l] < most })
	if past := slices.DeleteFunc(slices.Clone(layouts), func(l string) bool { return isFuture[l] }); len(past) > 0 {
		layouts = past
	}
	return dateReader{layouts, strings.HasSuffix(strings.TrimSuffix(normalize(f.Columns[column]), ")"), "utc")}
}

func (d dateReader) read(cell string) (span, error) {
	if at, isExact := d.readTime(cell); isExact && isPlausible(at) {
		return span{events.InstantOf(at.Add(-clockTolerance)), events.InstantOf(at.Add(clockTolerance))}, nil
	}
	var day time.Time
	for _, layout := range d.layouts {
		reading, err := time.Parse(layout, dayOf(cell))
		if err != nil {
			continue
		}
		if !day.IsZero() && !day.Equal(reading) {
			return span{}, errors.New("can be read with the day or the month first; save the dates as in 2026-01-31")
		}
		day = reading
	}
	if !isPlausible(day) {
		return span{}, errors.New("is not a date in the column's form, such as 2026-01-31 or 31.01.2026")
	}
	return span{events.InstantOf(day.Add(-firstZone)), events.InstantOf(day.Add(24*time.Hour + lastZone))}, nil
}

func isPlausible(t time.Time) bool { return t.Year() >= 1970 && t.Year() <= 2200 }

// readTime reads a time whose zone is known. A full hour is not exact, because exports pad a day with one.
func (d dateReader) readTime(cell string) (_ time.Time, isExact bool) {
	const unixDigits = 10
	if seconds, err := strconv.ParseInt(cell, 10, 64); err == nil {
		return time.Unix(seconds, 0), len(cell) == unixDigits
	}
	at, err := time.Parse(time.RFC3339, strings.Replace(cell, " ", "T", 1))
	if err != nil && d.isUTC {
		at, err = time.Parse(time.DateTime, cell)
	}
	return at, err == nil && at.Minute()+at.Second() > 0
}
