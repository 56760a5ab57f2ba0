package main

import (
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
)

// Short names for the formats that most commands use.
var (
	eventWords     = words.Event
	stateWords     = words.State
	evidenceWords  = words.Evidence
	attemptWords   = words.Attempt
	guaranteeWords = words.Guarantees
	amountsText    = words.Amounts
	ownLines       = words.OwnLines
	duration       = words.Duration
	number         = words.Number
	clockTime      = display.Time
	size           = display.Size
	shellWord      = display.ShellWord
)

func count[N int | int64 | uint64](n N, one, many string) string { return words.Count(n, one, many) }

// when is a time with how far it is from now.
func when(at events.Instant, now time.Time) string {
	if at.IsZero() {
		return ""
	}
	text := clockTime(at)
	if d := at.Time().Sub(now); d >= 0 {
		return text + "  in " + duration(d)
	} else {
		return text + "  " + duration(-d) + " ago"
	}
}

// age is how long ago, for a column.
func age(at events.Instant, now time.Time) string {
	if at.IsZero() {
		return ""
	}
	return duration(max(0, now.Sub(at.Time())))
}

// of is what is used of a limit, if there is one.
func of(used, limit int64, words func(int64) string) string {
	if limit <= 0 {
		return words(used)
	}
	return words(used) + " of " + words(limit)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
