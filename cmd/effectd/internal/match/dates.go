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
	timeOfDay   = regexp.MustCompile(`,?[ T]\d\d?:.*`)
	dateLayouts = []string{"2006-1-2", "2006/1/2", "2006.1.2", "2006.1.2.", "20060102", "2.1.2006", "2.1.06", "2/1/2006", "1/2/2006", "2/1/06", "1/2/06", "2-1-2006",
		"1-2-2006", "2 Jan 2006", "2 Jan 06", "2-Jan-2006", "2-Jan-06", "Jan 2, 2006", "2 January 2006", "January 2, 2006",
		"2006 1 2", "2. 1. 2006", "2006. 1. 2.", "2006年1月2日", "2006년 1월 2일", "2Jan2006", "2/Jan/2006", "Jan 2 2006", "20060102150405"}
)

func looksLikeDate(cell string) bool {
	_, isDate := latestReading(cell)
	return isDate
}

// latestReading returns the last day that a cell can mean. It excludes plain digits, which may be an account number.
func latestReading(cell string) (latest time.Time, isDate bool) {
	if !strings.ContainsAny(cell, "-./ 年") {
		return latest, false
	}
	text := dayOf(cell)
	for _, layout := range dateLayouts {
		if day, err := time.Parse(layout, text); err == nil && isPlausible(day) && day.After(latest) {
			latest = day
		}
	}
	return latest, !latest.IsZero()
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

var fullYear = regexp.MustCompile(`\b(19[7-9]|20\d)\d\b`)

// endOfYear returns the last time that a date with one year in it can mean, or zero.
func endOfYear(cell string) events.Instant {
	years := fullYear.FindAllString(cell, 2)
	if len(years) != 1 {
		return 0
	}
	year, _ := time.Parse("2006", years[0])
	return events.InstantOf(year.AddDate(1, 0, 0).Add(lastZone))
}

func isPlausible(t time.Time) bool { return t.Year() >= 1970 && t.Year() <= 2200 }

// readTime reads a time whose zone is known. A full hour is not exact, because exports pad a day with one.
func (d dateReader) readTime(cell string) (_ time.Time, isExact bool) {
	const unixDigits, unixMilliDigits = 10, 13
	if n, err := strconv.ParseInt(cell, 10, 64); err == nil && len(cell) == unixMilliDigits {
		return time.UnixMilli(n), true
	} else if err == nil {
		return time.Unix(n, 0), len(cell) == unixDigits
	}
	at, err := time.Parse(time.RFC3339, strings.Replace(cell, " ", "T", 1))
	if err != nil && d.isUTC {
		at, err = time.Parse(time.DateTime, cell)
	}
	return at, err == nil && at.Minute()+at.Second() > 0
}
