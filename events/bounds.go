package events

import (
	"bytes"
	"errors"
	"math"
	"strconv"
)

// findBoundsViolation scans JSON for a value that is nested too deeply, or a number that a float64
// cannot represent precisely enough to be hashed. It returns a description and the offset of the
// first such problem, or "" if there is none.
//
// It does not check the syntax, so its result is meaningless for malformed input. The parser
// rejects such input anyway.
func findBoundsViolation(raw []byte, depth int) (problem string, offset int) {
	for i, level := 0, 0; i < len(raw); {
		switch c := raw[i]; {
		case c == '"':
			i += jsonStringLen(raw[i:])
		case c == '{' || c == '[':
			level++
			if level > depth {
				return "nested more than " + strconv.Itoa(depth) + " levels deep", i
			}
			i++
		case c == '}' || c == ']':
			level--
			i++
		case c == '-' || c >= '0' && c <= '9':
			n, exponent := jsonNumberLen(raw[i:])
			// A number with at most 15 characters and no exponent is always within bounds.
			if n > 15 || exponent {
				if problem := describeNumberProblem(string(raw[i : i+n])); problem != "" {
					return problem, i
				}
			}
			i += n
		default:
			i++
		}
	}
	return "", 0
}

// jsonStringLen returns the length of the JSON string at the start of b, including the quotes.
func jsonStringLen(b []byte) int {
	for i := 1; ; {
		n := bytes.IndexByte(b[i:], '"')
		if n < 0 {
			return len(b)
		}
		i += n + 1
		backslashes := 0
		for j := i - 2; j > 0 && b[j] == '\\'; j-- {
			backslashes++
		}
		if backslashes%2 == 0 {
			return i
		}
	}
}

// jsonValueLen returns the length of the JSON value at the start of b. The result is meaningless
// for malformed input.
func jsonValueLen(b []byte) int {
	for i, level := 0, 0; i < len(b); {
		switch b[i] {
		case '"':
			i += jsonStringLen(b[i:])
			continue
		case '{', '[':
			level++
		case '}', ']':
			if level == 0 {
				return i
			}
			level--
		case ',':
			if level == 0 {
				return i
			}
		}
		i++
	}
	return len(b)
}

// jsonNumberLen returns the length of the JSON number at the start of b.
func jsonNumberLen(b []byte) (n int, exponent bool) {
	for n < len(b) {
		switch c := b[n]; {
		case c == 'e' || c == 'E':
			exponent = true
		case c >= '0' && c <= '9' || c == '-' || c == '+' || c == '.':
		default:
			return n, exponent
		}
		n++
	}
	return n, exponent
}

func describeNumberProblem(s string) string {
	f, err := strconv.ParseFloat(s, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return "number is too large to represent"
	case math.Abs(f) > float64(MaxAmount): // every double of this size is an integer
		return "integer beyond ±(2^53−1)"
	}
	return ""
}
