// Package timezone loads the time zones that users name, and finds where their days begin.
package timezone

import (
	"fmt"
	"time"
	// A machine without a time zone database must give the same results as the other nodes.
	_ "time/tzdata"

	"github.com/effectd/effectd/events"
)

// Load returns the time zone with an IANA name, or UTC if the name is empty. It refuses names that
// refer to the machine's local zone, because their meaning would depend on which node replies.
func Load(name string) (*time.Location, error) {
	if name == "" {
		return time.UTC, nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" || name[0] < 'A' || name[0] > 'Z' {
		return nil, fmt.Errorf("unknown time zone %q; use an IANA name such as Europe/Berlin, America/New_York or UTC", name)
	}
	return zone, nil
}

// StartOfDay returns the first instant of a day in a zone. The arguments are normalized as in
// [time.Date]. Unlike that function, it is correct where a clock change skips or repeats midnight.
func StartOfDay(year int, month time.Month, day int, zone *time.Location) time.Time {
	date := time.Date(year, month, day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	at := time.Date(year, month, day, 0, 0, 0, 0, zone)
	if _, end := at.ZoneBounds(); at.Format(time.DateOnly) < date {
		return end
	}
	if before := at.Add(-time.Nanosecond); before.Format(time.DateOnly) == date {
		_, offset := before.Zone()
		return time.Date(year, month, day, 0, 0, -offset, 0, time.UTC).In(zone)
	}
	return at
}

// ParseTime is like [events.ParseTime], but a date without a time is the start of that day in a zone.
func ParseTime(text string, zone *time.Location) (events.Instant, error) {
	at, err := events.ParseTime(text)
	if err != nil || len(text) != len(time.DateOnly) {
		return at, err
	}
	year, month, day := at.Time().Date()
	return events.InstantOf(StartOfDay(year, month, day, zone)), nil
}
