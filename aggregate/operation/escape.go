package operation

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"
)

// This file contains the functions that escape values for substitution into templates. Escaping
// prevents a value from changing the structure of the URL, header or resource that contains it
// (invariant O3).

func escapePath(s string) (string, error)  { return url.PathEscape(s), nil }
func escapeQuery(s string) (string, error) { return url.QueryEscape(s), nil }

// escapeHeaderValue returns s unchanged for use in a header value. It returns an error if s
// contains a control character other than a tab, because headers have no way to escape such
// characters.
func escapeHeaderValue(s string) (string, error) {
	for i := range len(s) {
		if c := s[i]; c < ' ' && c != '\t' || c == 0x7f {
			return "", errors.New("the value contains a control character, which is not allowed in a header")
		}
	}
	return s, nil
}

// escapeSegment percent-encodes characters that could change a path's structure or mislead a
// reader: the separator, the percent sign, control characters and invisible formatting characters.
func escapeSegment(s string) (string, error) {
	if !utf8.ValidString(s) {
		return "", errors.New("the value is not valid UTF-8")
	}
	clean := true
	for _, r := range s {
		clean = clean && !isDeceptive(r)
	}
	if clean {
		return s, nil
	}
	var out strings.Builder
	for _, r := range s {
		if !isDeceptive(r) {
			out.WriteRune(r)
			continue
		}
		for _, b := range []byte(string(r)) {
			fmt.Fprintf(&out, "%%%02X", b)
		}
	}
	return out.String(), nil
}

// isDeceptive reports whether r could mislead a person who reads a path, in which case
// [escapeSegment] must encode it.
//
// The characters are listed explicitly because Go's Unicode tables change between releases, and
// every program that reads the log must compute the same resource (invariant O1).
func isDeceptive(r rune) bool {
	switch {
	case r == '/', r == '%':
		return true
	case r < ' ', r >= 0x7f && r <= 0xa0, r == 0xad:
		return true
	case r == 0x61c, r == 0x180e, r >= 0x200b && r <= 0x200f, r >= 0x2028 && r <= 0x202e, r >= 0x2060 && r <= 0x206f:
		return true
	case r == 0xfeff, r >= 0xfff9 && r <= 0xfffb, r >= 0xe0000 && r <= 0xe007f:
		return true
	default:
		return false
	}
}

// A segmentChecker validates the segments of a path while the path is being rendered. A segment
// that contains a substituted value must not be empty, "." or "..". A nil segmentChecker performs
// no checks.
type segmentChecker struct {
	isURL    bool // the text is a URL, so its path ends at the first "?"
	start    int  // offset of the current segment
	hasValue bool // the current segment contains a substituted value
	ended    bool // the end of the path has been reached
}

func (c *segmentChecker) recordSubstitution() {
	if c != nil {
		c.hasValue = true
	}
}

// scanLiteral scans out[from:], the literal text that was just appended, and checks each path
// segment that ends within that text.
func (c *segmentChecker) scanLiteral(out []byte, from int) error {
	if c == nil {
		return nil
	}
	for i := from; i < len(out); i++ {
		query := c.isURL && out[i] == '?'
		if c.ended || out[i] != '/' && !query {
			continue
		}
		if err := c.checkSegment(out[:i]); err != nil {
			return err
		}
		c.start, c.hasValue, c.ended = i+1, false, query
	}
	return nil
}

func (c *segmentChecker) finish(out []byte) error {
	if c == nil || c.ended {
		return nil
	}
	return c.checkSegment(out)
}

var errInvalidPathSegment = errors.New(`a path segment is empty, "." or ".."`)

func (c *segmentChecker) checkSegment(out []byte) error {
	if !c.hasValue {
		return nil
	}
	segment, err := url.PathUnescape(string(out[c.start:]))
	if err != nil {
		segment = string(out[c.start:])
	}
	if segment == "" || segment == "." || segment == ".." {
		return errInvalidPathSegment
	}
	return nil
}
