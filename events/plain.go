package events

import (
	"bytes"
	"slices"
)

// isPlainJSON is a quick check for JSON that is already canonical. It reports whether b is a single
// canonical value without white space, in which all strings are unescaped ASCII and all numbers are
// integers of at most 15 digits. If it returns false, b may still be canonical. The check is ten
// times faster than reformatting b, and most values pass it.
func isPlainJSON(b []byte) bool {
	rest, ok := skipPlainValue(b, MaxDepth)
	return ok && len(rest) == 0
}

// sortPlainObject returns the canonical form of an object that would pass [isPlainJSON] if its own
// members were sorted, as most requests would. It returns false for any other input.
func sortPlainObject(b []byte) (Raw, bool) {
	type member struct{ name, text []byte }
	members := make([]member, 0, 16)
	rest, more := cutByte(b, '{')
	for more {
		name, after, hasName := cutPlainString(rest)
		after, hasColon := cutByte(after, ':')
		after, hasValue := skipPlainValue(after, MaxDepth-1)
		if !hasName || !hasColon || !hasValue {
			return nil, false
		}
		members = append(members, member{name, rest[:len(rest)-len(after)]})
		rest, more = cutByte(after, ',')
	}
	if len(members) == 0 || string(rest) != "}" {
		return nil, false
	}
	slices.SortFunc(members, func(x, y member) int { return bytes.Compare(x.name, y.name) })
	sorted := append(make(Raw, 0, len(b)), '{')
	for i, m := range members {
		if i > 0 && bytes.Equal(m.name, members[i-1].name) {
			return nil, false
		}
		sorted = append(append(sorted, m.text...), ',')
	}
	sorted[len(sorted)-1] = '}'
	return sorted, true
}

func skipPlainValue(b []byte, depth int) (rest []byte, ok bool) {
	if len(b) == 0 {
		return nil, false
	}
	switch c := b[0]; {
	case c == '"':
		_, rest, ok = cutPlainString(b)
		return rest, ok
	case c == '{' && depth > 0:
		return skipPlainObject(b[1:], depth-1)
	case c == '[' && depth > 0:
		return skipPlainArray(b[1:], depth-1)
	case c == '-' || c >= '0' && c <= '9':
		return skipPlainInteger(b)
	}
	for _, word := range []string{"true", "false", "null"} {
		if rest, ok := bytes.CutPrefix(b, []byte(word)); ok {
			return rest, true
		}
	}
	return nil, false
}

func skipPlainObject(b []byte, depth int) (rest []byte, ok bool) {
	if b, ok := cutByte(b, '}'); ok {
		return b, true
	}
	for last := []byte(nil); ; {
		name, rest, ok := cutPlainString(b)
		if !ok || last != nil && bytes.Compare(name, last) <= 0 {
			return nil, false
		}
		last = name
		rest, ok = cutByte(rest, ':')
		if !ok {
			return nil, false
		}
		rest, ok = skipPlainValue(rest, depth)
		if !ok {
			return nil, false
		}
		b, ok = cutByte(rest, ',')
		if !ok {
			return cutByte(rest, '}')
		}
	}
}

func skipPlainArray(b []byte, depth int) (rest []byte, ok bool) {
	if b, ok := cutByte(b, ']'); ok {
		return b, true
	}
	for {
		rest, ok := skipPlainValue(b, depth)
		if !ok {
			return nil, false
		}
		b, ok = cutByte(rest, ',')
		if !ok {
			return cutByte(rest, ']')
		}
	}
}

func cutPlainString(b []byte) (text, rest []byte, ok bool) {
	b, ok = cutByte(b, '"')
	if !ok {
		return nil, nil, false
	}
	if i := plainPrefixLen(b); i < len(b) && b[i] == '"' {
		return b[:i], b[i+1:], true
	}
	return nil, nil, false
}

func skipPlainInteger(b []byte) (rest []byte, ok bool) {
	digits := bytes.TrimPrefix(b, []byte("-"))
	n := 0
	for n < len(digits) && digits[n] >= '0' && digits[n] <= '9' {
		n++
	}
	zero := n > 0 && digits[0] == '0'
	ok = n > 0 && n <= 15 && (!zero || n == 1 && len(digits) == len(b))
	if n < len(digits) && bytes.IndexByte([]byte(".eE"), digits[n]) >= 0 {
		ok = false
	}
	return digits[n:], ok
}

func cutByte(b []byte, c byte) (rest []byte, ok bool) {
	if len(b) == 0 || b[0] != c {
		return b, false
	}
	return b[1:], true
}
