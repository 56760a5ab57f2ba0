package cli

import (
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
)

// FormatTime formats a time in both absolute and relative form.
func FormatTime(at events.Instant, now time.Time) string {
	if at.IsZero() {
		return ""
	}
	text := display.Time(at)
	if d := at.Time().Sub(now); d >= 0 {
		return text + "  in " + words.Duration(d)
	} else {
		return text + "  " + words.Duration(-d) + " ago"
	}
}

// FormatUsage formats usage as "used of limit", or as just the used amount if there is no limit.
func FormatUsage(used, limit int64, format func(int64) string) string {
	if limit <= 0 {
		return format(used)
	}
	return format(used) + " of " + format(limit)
}

// TruncateTo shortens text that is wider than maxRunes when sanitized, and marks the cut.
func TruncateTo(text string, maxRunes int) string {
	if runes := []rune(Sanitize(text)); len(runes) > maxRunes {
		return string(runes[:maxRunes-1]) + "…"
	}
	return text
}
