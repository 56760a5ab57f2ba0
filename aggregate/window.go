package aggregate

import (
	"sort"
	"time"

	"github.com/effectd/effectd/events"
)

// windowEnd is like [usageExpiryTime] in ledger time. A calendar window follows the wall clock.
func (s *State) windowEnd(w events.Window, zone *events.Zone, from events.Instant) events.Instant {
	offset := s.head.Clock.Offset()
	return usageExpiryTime(w, zone, from.Add(-offset)).Add(offset)
}

// usageExpiryTime returns the time at which an effect's cost stops counting against a limit, given
// the effect's [State.usageTime]. For a calendar window, this is the end of the calendar
// period. A rolling window is divided into buckets, and the cost stops counting one window length
// after the end of the bucket that contains that time.
func usageExpiryTime(w events.Window, zone *events.Zone, from events.Instant) events.Instant {
	if length, rolls := w.Rolling(); rolls {
		bucket := events.Instant(length / events.WindowBuckets)
		return (from - from%bucket + bucket).Add(length)
	}
	offsets := currentAndLaterOffsets(zone, from)
	next := nextCalendarBoundary(w, from.Add(offsetDuration(offsets[0])).Time())
	// an hour that repeats when the clock is set back counts as two windows
	if w == events.WindowHour {
		return next.Add(-offsetDuration(offsets[0]))
	}
	// The period ends as soon as the local clock reaches the boundary or, because of an offset
	// change, jumps past it.
	for len(offsets) > 1 && next.Add(-offsetDuration(offsets[0])) >= offsets[1].From {
		offsets = offsets[1:]
		if next.Add(-offsetDuration(offsets[0])) < offsets[0].From {
			return offsets[0].From
		}
	}
	return next.Add(-offsetDuration(offsets[0]))
}

// nextCalendarBoundary returns the start of the next calendar period. Both the argument and the
// result are local wall-clock times represented as UTC.
func nextCalendarBoundary(w events.Window, wall time.Time) events.Instant {
	year, month, day := wall.Date()
	hour := 0
	switch w {
	case events.WindowHour:
		hour = wall.Hour() + 1
	case events.WindowWeek:
		day += 7 - (int(wall.Weekday())+6)%7
	case events.WindowMonth:
		month, day = month+1, 1
	default:
		day++
	}
	return events.InstantOf(time.Date(year, month, day, hour, 0, 0, 0, time.UTC))
}

func offsetDuration(o events.ZoneOffset) time.Duration { return time.Duration(o.Seconds) * time.Second }

var utcOffsets = []events.ZoneOffset{{}}

// currentAndLaterOffsets returns the UTC offset that is in effect in the zone at the given time,
// followed by all of the zone's later offsets.
func currentAndLaterOffsets(zone *events.Zone, at events.Instant) []events.ZoneOffset {
	if zone == nil || len(zone.Offsets) == 0 {
		return utcOffsets
	}
	later := sort.Search(len(zone.Offsets), func(i int) bool { return zone.Offsets[i].From > at })
	return zone.Offsets[max(later-1, 0):]
}

// zoneMargin is a duration longer than any calendar window. Time zone offsets are recorded for this
// long before and after the task's lifetime, so that they cover the first and last windows
// completely.
const zoneMargin = 32 * 24 * time.Hour

// buildZone returns a time zone that lists every UTC offset needed by a task in the given
// location, where `from` and `until` are the start and end of the task's lifetime.
func buildZone(location *time.Location, from, until events.Instant) *events.Zone {
	const lastYear = 2200 // the log cannot store later times
	zone := &events.Zone{Name: location.String()}
	for at := max(from.Add(-zoneMargin), 1).Time().In(location); at.Before(until.Add(zoneMargin).Time()) && at.UTC().Year() <= lastYear; {
		_, seconds := at.Zone()
		if n := len(zone.Offsets); n == 0 || zone.Offsets[n-1].Seconds != int64(seconds) {
			zone.Offsets = append(zone.Offsets, events.ZoneOffset{From: events.InstantOf(at), Seconds: int64(seconds)})
		}
		_, end := at.ZoneBounds()
		if end.IsZero() {
			break
		}
		// Make sure that the loop advances. On the last day of a leap year, ZoneBounds can return
		// an end time that is the start of that same day.
		if !end.After(at) {
			end = at.Add(time.Hour)
		}
		at = end
	}
	return zone
}
