package main

import (
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
)

// Aliases for commonly used formatting functions.
var (
	describeState         = words.State
	describeEvidence      = words.Evidence
	describeAttempt       = words.Attempt
	formatGuarantees      = words.Guarantees
	ownReservationAmounts = words.OwnLines
	formatDuration        = words.Duration
	formatNumber          = words.Number
	formatClockTime       = display.Time
	formatSize            = display.Size
	shellQuote            = display.ShellWord
)

func formatCount[N int | int64 | uint64](n N, one, many string) string {
	return words.Count(n, one, many)
}

// formatTime formats a time in both absolute and relative form.
func formatTime(at events.Instant, now time.Time) string {
	if at.IsZero() {
		return ""
	}
	text := formatClockTime(at)
	if d := at.Time().Sub(now); d >= 0 {
		return text + "  in " + formatDuration(d)
	} else {
		return text + "  " + formatDuration(-d) + " ago"
	}
}

// formatAge formats the time elapsed since the given instant for display in a table.
func formatAge(at events.Instant, now time.Time) string {
	if at.IsZero() {
		return ""
	}
	return formatDuration(max(0, now.Sub(at.Time())))
}

// formatUsage formats usage as "used of limit", or as just the used amount if there is no limit.
func formatUsage(used, limit int64, format func(int64) string) string {
	if limit <= 0 {
		return format(used)
	}
	return format(used) + " of " + format(limit)
}

func formatYesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
