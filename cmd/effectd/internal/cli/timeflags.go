package cli

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/base/timezone"
)

// This file parses the values of flags that accept a time or a duration.

// ParseExpiry parses the value of --expires, which is either a time or a duration. A duration is
// not converted to an absolute time, so that running the same command again produces an identical
// request.
func ParseExpiry(text string, now time.Time) (at string, inMS int64, err error) {
	if d, err := duration.Parse(text); err == nil {
		if d < time.Millisecond {
			return "", 0, clierr.Usage("--expires must be at least 1ms, got "+text, "for example, --expires 1h")
		}
		return "", d.Milliseconds(), nil
	}
	at, err = ParseTime("expires", text, now, 1)
	return at, 0, err
}

// ParseTime parses an absolute time or a duration, and returns the time in wire format. A duration
// is added to the current time if sign is 1, and subtracted from it if sign is -1. If text is
// empty, ParseTime returns an empty string.
func ParseTime(flag, text string, now time.Time, sign time.Duration) (string, error) {
	if text == "" {
		return "", nil
	}
	if d, err := duration.Parse(text); err == nil {
		return events.InstantOf(now.Add(sign * d)).String(), nil
	}
	text = toRFC3339(text)
	at, err := events.ParseTime(text)
	if err != nil {
		forms := err.Error() + ", a date such as 2026-01-31"
		return "", clierr.Usage("--"+flag+": "+explainBadTime(text, forms), "for example, --"+flag+" 1h or --"+flag+" "+now.UTC().Format(time.RFC3339))
	}
	if datePattern.MatchString(text) {
		return at.String(), nil
	}
	return text, nil
}

// ParsePastTime is like [ParseTime] for the bound of a period in the past. A date means the start of
// that day in the zone. A time without an offset is accepted only if the zone is not UTC, the default.
func ParsePastTime(flag, text string, now time.Time, zone *time.Location) (string, error) {
	if at, err := timezone.ParseTime(text, zone); err == nil && datePattern.MatchString(text) {
		return at.String(), nil
	}
	for _, layout := range []string{"2006-01-02T15:04", "2006-01-02T15:04:05"} {
		if at, err := time.ParseInLocation(layout, toRFC3339(text), zone); err == nil && zone != time.UTC {
			text = at.Format(time.RFC3339)
		}
	}
	return ParseTime(flag, text, now, -1)
}

// ParseZone parses the value of --timezone, which is UTC if it is empty.
func ParseZone(name string) (*time.Location, error) {
	zone, err := timezone.Load(name)
	if err != nil {
		return nil, clierr.Usage("--timezone: "+Sanitize(err.Error()), "for example, --timezone Europe/Berlin")
	}
	return zone, nil
}

// WarnAboutMinutes warns if a flag for a long period has a value such as 6m.
func (e *Env) WarnAboutMinutes(flag, text string) {
	if warning := duration.MinutesWarning(text); warning != "" {
		e.Note("warning: --%s: %s", flag, warning)
	}
}

// ParseReplayPoint parses a point in the log's history, given as a log position, an absolute time,
// or a duration before the current time.
func ParseReplayPoint(name, text string, now time.Time) (replay.Point, error) {
	if d, err := duration.Parse(text); err == nil && !digitsPattern.MatchString(text) {
		return replay.AsOf(events.InstantOf(now.Add(-d))), nil
	}
	p, err := replay.ParsePoint(toRFC3339(text))
	if err != nil {
		return p, clierr.Usage(name+": "+explainBadTime(text, err.Error()), "for example, "+name+" 1042.0, "+name+" 1h, or "+name+" "+now.UTC().Format(time.RFC3339))
	}
	return p, nil
}

var digitsPattern = regexp.MustCompile(`^[0-9.]+$`)

// toRFC3339 converts a time from the format that is displayed in tables to the RFC 3339 format that
// is used in requests.
func toRFC3339(text string) string {
	if day, clock, ok := strings.Cut(text, " "); ok && len(day) == len(time.DateOnly) {
		return day + "T" + clock
	}
	return text
}

var (
	datePattern            = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
	timeWithoutZonePattern = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?$`)
	quantityPattern        = regexp.MustCompile(`^[0-9][0-9.,]* *[a-zA-Zµ]*$`)
)

// explainBadTime explains why text is neither a time nor a duration. `forms` lists the accepted
// forms other than a duration.
func explainBadTime(text, forms string) string {
	switch {
	case datePattern.MatchString(text):
		return text + " is not a valid date: expected a date in YYYY-MM-DD format, after 1970-01-01 and before the year 2201"
	case timeWithoutZonePattern.MatchString(text):
		if len(text) == len("2006-01-02T15:04") {
			text += ":00"
		}
		return "the time zone is missing; for UTC, write " + text + "Z"
	case quantityPattern.MatchString(text) && !digitsPattern.MatchString(text):
		if _, err := duration.Parse(text); err != nil {
			return err.Error()
		}
	}
	return forms + ", or a duration such as 12h or 30d"
}

// DurationMapper decodes a duration flag.
type DurationMapper struct{}

// Decode implements [kong.Mapper].
func (DurationMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("duration", &text); err != nil {
		return err
	}
	d, err := duration.Parse(text)
	if err != nil {
		return err
	}
	if d < 0 {
		return fmt.Errorf("%s is negative", text)
	}
	target.SetInt(int64(d))
	return nil
}

// TerminalWaitTimeout is the default timeout for `--wait terminal`. It is long enough for a send
// that uses the default timeout to finish, but may be too short if the operation's contract sets a
// longer timeout.
const TerminalWaitTimeout = 2 * operation.DefaultTimeout
