package events

import (
	"bytes"
	"fmt"
	"regexp"
	"time"
)

// Instant is a point in ledger time, in nanoseconds since the Unix epoch. The zero Instant means
// "not set". An Instant is encoded as RFC 3339 in UTC, with up to nanosecond precision.
type Instant int64

// InstantOf converts a wall-clock time to an Instant.
func InstantOf(t time.Time) Instant { return Instant(t.UnixNano()) }

// Time returns i as a time.Time in UTC.
func (i Instant) Time() time.Time { return time.Unix(0, int64(i)).UTC() }

// Add returns the instant i+d.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns the duration from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// IsZero reports whether i is unset.
func (i Instant) IsZero() bool { return i == 0 }

func (i Instant) String() string { return string(i.appendRFC3339(make([]byte, 0, 32))) }

// AppendText appends i in RFC 3339 format, in UTC.
func (i Instant) AppendText(dst []byte) ([]byte, error) { return i.appendRFC3339(dst), nil }

// appendRFC3339 appends i to dst in the [time.RFC3339Nano] format. It is three times faster than
// the `time` package, and relies on the fact that every Instant has a four-digit year.
func (i Instant) appendRFC3339(dst []byte) []byte {
	t := i.Time()
	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	nanos := t.Nanosecond()
	text := [...]byte{4: '-', 7: '-', 10: 'T', 13: ':', 16: ':', 19: '.', 28: '0' + byte(nanos%10)}
	two := func(at, n int) { text[at], text[at+1] = '0'+byte(n)/10, '0'+byte(n)%10 }
	two(0, year/100)
	two(2, year%100)
	two(5, int(month))
	two(8, day)
	two(11, hour)
	two(14, minute)
	two(17, second)
	two(20, nanos/1e7)
	two(22, nanos/1e5%100)
	two(24, nanos/1e3%100)
	two(26, nanos/10%100)
	end := len(text)
	for text[end-1] == '0' {
		end--
	}
	if nanos == 0 {
		end-- // drop the decimal point
	}
	return append(append(dst, text[:end]...), 'Z')
}

// MarshalText formats i as RFC 3339, in UTC.
func (i Instant) MarshalText() ([]byte, error) { return i.AppendText(make([]byte, 0, 32)) }

// UnmarshalText accepts only the exact output of MarshalText.
func (i *Instant) UnmarshalText(b []byte) error {
	t, err := time.Parse(time.RFC3339Nano, string(b))
	if err != nil {
		return fmt.Errorf("time: must be an RFC 3339 timestamp in UTC")
	}
	if y := t.Year(); y < 1970 || y > 2200 {
		return fmt.Errorf("time: the year must be between 1970 and 2200")
	}
	*i = InstantOf(t)
	if !bytes.Equal(i.appendRFC3339(make([]byte, 0, 32)), b) {
		return fmt.Errorf("time: must be an RFC 3339 timestamp in UTC, written in its shortest form")
	}
	return nil
}

var rfc3339Pattern = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$`)

// ParseInstant parses a time from a request. It accepts any RFC 3339 time after the epoch, with at
// most nanosecond precision.
func ParseInstant(s string) (Instant, error) {
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil || !rfc3339Pattern.MatchString(s) { // time.Parse is more lenient than RFC 3339
		return 0, fmt.Errorf("must be an RFC 3339 time with at most nanosecond precision")
	}
	if y := t.UTC().Year(); y < 1970 || y > 2200 || t.Equal(time.Unix(0, 0)) {
		return 0, fmt.Errorf("must be after 1970-01-01T00:00:00Z and before the year 2201")
	}
	return InstantOf(t), nil
}
