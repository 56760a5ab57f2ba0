package duration

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "90s": 90 * time.Second, "6m": 6 * time.Minute, "30d": 30 * Day, "1.5d": 36 * time.Hour,
		"1d12h": 36 * time.Hour, "12h1d": 36 * time.Hour, "-1d1ms": -Day - time.Millisecond, "106751d": 106751 * Day,
	} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("Parse(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestErrorGivesTheTextToWrite(t *testing.T) {
	for text, want := range map[string]string{
		"6M": "days: 180d", "6mo": "days: 180d", "1 month": "days: 30d", "1y": "days: 365d", "2Y": "days: 730d", "2w": "days: 14d",
		"30D": "write 30d", "30 days": "write 30d", "5min": "write 5m", "30": "30d for days", "1,5h": "decimal point",
		"106752d": "too long", "106751d24h": "too long", "99999999999999999999h": "too long",
		"": "not a valid", "d": "not a valid", "1d-1h": "not a valid", "1d2": "not a valid", "1.2.3d": "not a valid", "6 m": "m (minutes)",
	} {
		if d, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, %v, want an error with %q", text, d, err, want)
		}
	}
}

func TestFormattedDurationCanBeTypedBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		step := rapid.SampledFrom([]time.Duration{1, time.Second, time.Minute, time.Hour, Day}).Draw(t, "step")
		d := time.Duration(rapid.Int64().Draw(t, "n")) / step * step
		if got, err := Parse(Format(d)); got != d || err != nil {
			t.Fatalf("Parse(%q) = %v, %v, want %v", Format(d), got, err, d)
		}
		if got, err := time.ParseDuration(FormatWithoutDays(d)); got != d || err != nil {
			t.Fatalf("time.ParseDuration(%q) = %v, %v, want %v", FormatWithoutDays(d), got, err, d)
		}
	})
}

func TestMinutesWarning(t *testing.T) {
	if got := MinutesWarning("6m"); !strings.Contains(got, "6 minutes") || !strings.Contains(got, "180d") {
		t.Errorf("warning for 6m = %q, want the minutes and the days", got)
	}
	for _, text := range []string{"360s", "6ms", "1h6m", "90m", "0m", "6d", "month", ""} {
		if got := MinutesWarning(text); got != "" {
			t.Errorf("warning for %q = %q, want none", text, got)
		}
	}
}

// An accepted duration survives formatting, and has the value of its terms with 24 hours in a day.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"90s", "1.5h", "30d", "-1d12h", "+.5d1ns", "106751d", "106752d", "1w", "6 months", "1,5h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := Parse(text)
		if err != nil {
			if _, err := time.ParseDuration(text); err == nil {
				t.Fatalf("Parse refuses %q, which time.ParseDuration accepts", text)
			}
			return
		}
		for _, shown := range []string{Format(d), FormatWithoutDays(d)} {
			if got, err := Parse(shown); got != d || err != nil {
				t.Errorf("Parse(%q) = %v, %v; want %v", shown, got, err, d)
			}
		}
		// Repeating each term of days 24 times as hours gives a text that the standard library reads.
		inHours := daysPattern.ReplaceAllStringFunc(text, func(term string) string {
			return strings.Repeat(strings.TrimSuffix(term, "d")+"h", 24)
		})
		if want, err := time.ParseDuration(inHours); d != want || err != nil {
			t.Errorf("Parse(%q) = %v, want %v, %v", text, d, want, err)
		}
	})
}

var daysPattern = regexp.MustCompile(`[0-9.]+d`)
