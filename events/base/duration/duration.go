// Package duration reads and writes the durations that people type in flags, forms, settings,
// operation files and limits. The grammar is that of [time.ParseDuration] plus the unit d, which is
// always 24 hours. The package is pure.
package duration

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Day is the length of the unit d.
const Day = 24 * time.Hour

var (
	syntaxPattern = regexp.MustCompile(`^[-+]?(([0-9]+\.?[0-9]*|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h|d))+$`)
	termPattern   = regexp.MustCompile(`([0-9.]+)([^0-9.]+)`)
)

// Parse reads a duration such as 90s, 1.5h, 30d or 1d12h. An error repeats the text and, where
// possible, gives the text to write instead. The caller checks the range, including the sign.
func Parse(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if !syntaxPattern.MatchString(text) {
		return 0, errors.New(explain(text))
	}
	var total time.Duration
	for _, term := range termPattern.FindAllStringSubmatch(text, -1) {
		unit, factor := term[2], time.Duration(1)
		if unit == "d" {
			unit, factor = "h", 24
		}
		d, err := time.ParseDuration(term[1] + unit)
		if err != nil || d > (math.MaxInt64-total)/factor {
			return 0, fmt.Errorf("%s is too long; the maximum is 106751d", text)
		}
		total += d * factor
	}
	if text[0] == '-' {
		return -total, nil
	}
	return total, nil
}

// Format returns a short text that [Parse] reads as d, such as 30d, 2d12h or 1m30s.
func Format(d time.Duration) string {
	if d <= -2*Day && d != math.MinInt64 {
		return "-" + Format(-d)
	}
	if d < 2*Day {
		return FormatWithoutDays(d)
	}
	text := strconv.FormatInt(int64(d/Day), 10) + "d"
	if d%Day != 0 {
		text += FormatWithoutDays(d % Day)
	}
	return text
}

// FormatWithoutDays is like [Format], but its largest unit is h, which every release can read.
func FormatWithoutDays(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// maxLikelyMonths is the largest number that a person is likely to write as a number of months.
const maxLikelyMonths = 36

// MinutesWarning returns a warning that states how a text such as 6m was read, or "" if the text
// cannot be mistaken for a number of months. Call it where minutes are an unlikely unit.
func MinutesWarning(text string) string {
	if problem, advice := MinutesWarningParts(text); problem != "" {
		return problem + "; " + advice
	}
	return ""
}

// MinutesWarningParts is like [MinutesWarning], but returns the advice separately.
func MinutesWarningParts(text string) (problem, advice string) {
	number, isMinutes := strings.CutSuffix(text, "m")
	n, err := strconv.Atoi(number)
	if !isMinutes || err != nil || n < 1 || n > maxLikelyMonths {
		return "", ""
	}
	plural := "s"
	if n == 1 {
		plural = ""
	}
	return fmt.Sprintf("%s is read as %d minute%s", text, n, plural),
		fmt.Sprintf("for %d month%s, write %dd, or write %ds to keep it", n, plural, n*daysPerMonth, n*60)
}
