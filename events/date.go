package events

import (
	"errors"
	"regexp"
)

var datePattern = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)

// ParseTime parses a time from a request, flag or configuration file. It accepts the same formats
// as [ParseInstant], plus dates such as 2026-12-01, which are interpreted as midnight UTC.
func ParseTime(s string) (Instant, error) {
	if !datePattern.MatchString(s) {
		return ParseInstant(s)
	}
	at, err := ParseInstant(s + "T00:00:00Z")
	if err != nil {
		return 0, errors.New("must be a valid date between 1970-01-02 and 2200-12-31")
	}
	return at, nil
}
