package main

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
)

// This file parses times and durations in flags.

// expiry reads when something ends: a time, or how long it lives. The latter is sent as it is,
// so that the same command is the same request.
func expiry(text string, now time.Time) (at string, inMS int64, err error) {
	if d, err := time.ParseDuration(text); err == nil {
		if d < time.Millisecond {
			return "", 0, clierr.Usage("--expires: "+text+" is no time to live", "for example --expires 1h")
		}
		return "", d.Milliseconds(), nil
	}
	at, err = moment("expires", text, now, 1)
	return at, 0, err
}

// moment reads a time, or a length of time from now (sign 1) or before (−1), as
// the wire writes times. Empty stays empty.
func moment(flag, text string, now time.Time, sign time.Duration) (string, error) {
	if text == "" {
		return "", nil
	}
	if d, err := time.ParseDuration(text); err == nil {
		return events.InstantOf(now.Add(sign * d)).String(), nil
	}
	text = asShown(text)
	at, err := events.ParseTime(text)
	if err != nil {
		return "", clierr.Usage("--"+flag+": "+notTime(text, err), "for example --"+flag+" 1h, or --"+flag+" "+now.UTC().Format(time.RFC3339))
	}
	if day.MatchString(text) {
		return at.String(), nil // nodes of earlier versions accept no dates
	}
	return text, nil
}

// pointOf reads where a flag or argument points to: a position, a time, or how long
// ago.
func pointOf(name, text string, now time.Time) (replay.Point, error) {
	if d, err := time.ParseDuration(text); err == nil && !digits.MatchString(text) {
		return replay.AsOf(events.InstantOf(now.Add(-d))), nil
	}
	p, err := replay.ParsePoint(asShown(text))
	if err != nil {
		return p, clierr.Usage(name+": "+notTime(text, err), "for example "+name+" 1042.0, "+name+" 1h, or "+name+" "+now.UTC().Format(time.RFC3339))
	}
	return p, nil
}

var digits = regexp.MustCompile(`^[0-9.]+$`)

// asShown takes a time as the tables show it for one as requests have it.
func asShown(text string) string {
	if day, clock, ok := strings.Cut(text, " "); ok && len(day) == len(time.DateOnly) {
		return day + "T" + clock
	}
	return text
}

var (
	day     = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
	noZone  = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?$`)
	measure = regexp.MustCompile(`^[0-9][0-9.,]* *[a-zµ]*$`)
)

// notTime says why a text is neither a time nor a length of time.
func notTime(text string, err error) string {
	switch {
	case day.MatchString(text):
		return text + " is not a valid date: want YEAR-MONTH-DAY, after 1970-01-01 and before 2201"
	case noZone.MatchString(text):
		if len(text) == len("2006-01-02T15:04") {
			text += ":00"
		}
		return "the time lacks its zone: " + text + "Z is UTC"
	case measure.MatchString(text) && !digits.MatchString(text):
		return notLength(text)
	}
	return err.Error() + ", or a length of time such as 10m"
}

// notLength says why a text is no length of time.
func notLength(text string) string {
	number := strings.TrimRight(text, "abcdefghijklmnopqrstuvwxyzµ ")
	unit := strings.TrimSpace(text[len(number):])
	days, err := strconv.Atoi(number)
	switch {
	case unit == "" && digits.MatchString(text):
		return text + " has no unit: " + text + "s are seconds, " + text + "m minutes, " + text + "h hours"
	case strings.Contains(number, ","):
		return text + " has a comma: a fraction has a point, such as 1.5h"
	case unit == "d" && err == nil && days < 1000:
		return fmt.Sprintf("%s: the longest unit is the hour: %dh", text, 24*days)
	}
	return text + " is no length of time: its units are s, m and h, such as 30s, 10m or 24h"
}

// lengths reads a length of time.
type lengths struct{}

// Decode implements [kong.Mapper].
func (lengths) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("length of time", &text); err != nil {
		return err
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("%s", notLength(text))
	}
	if d < 0 {
		return fmt.Errorf("%s is less than no time", text)
	}
	target.SetInt(int64(d))
	return nil
}
