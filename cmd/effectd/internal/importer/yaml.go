package importer

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// An object is a decoded JSON object. A mapping is like an object, but preserves key order.
type (
	object        = map[string]any
	orderedObject []member
	member        struct {
		name  string
		value any
	}
)

const (
	lineWidth = 100
	// maxBlockDepth limits the nesting of block-style YAML, so that indentation does not use up the
	// file's size limit.
	maxBlockDepth = 4
)

// A yamlWriter writes JSON values as YAML. Unlike a general-purpose encoder, it quotes every string
// that is not a plain word, so the contents of a string can never change the structure of the
// document (invariant I3).
type yamlWriter struct{ bytes.Buffer }

func (w *yamlWriter) writeMembers(depth int, m orderedObject) {
	for _, m := range m {
		w.writeMember(depth, m.name, m.value)
	}
}

func (w *yamlWriter) writeMember(depth int, name string, value any) {
	w.WriteString(strings.Repeat("  ", depth) + formatScalar(name) + ":")
	line := formatFlow(value)
	if o, ok := value.(object); ok && len(line) > lineWidth && depth < maxBlockDepth {
		w.WriteString("\n")
		w.writeMembers(depth+1, sortedMembers(o))
		return
	}
	w.WriteString(" " + line + "\n")
}

// sortedMembers returns the members of an object sorted by name, except that "type" comes first.
func sortedMembers(o object) (out orderedObject) {
	rank := func(name string) string { return map[bool]string{false: "+" + name}[name == "type"] }
	for _, name := range slices.SortedFunc(maps.Keys(o), func(a, b string) int { return cmp.Compare(rank(a), rank(b)) }) {
		out = append(out, member{name, o[name]})
	}
	return out
}

// formatFlow formats a value on one line, in YAML flow style.
func formatFlow(value any) string {
	var parts []string
	switch v := value.(type) {
	case object:
		return formatFlow(sortedMembers(v))
	case orderedObject:
		for _, m := range v {
			parts = append(parts, formatScalar(m.name)+": "+formatFlow(m.value))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case []any:
		for _, item := range v {
			parts = append(parts, formatFlow(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case string:
		return formatScalar(v)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case bool:
		return strconv.FormatBool(v)
	}
	return "null"
}

var (
	plainWordPattern  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]*$`)
	yamlReservedWords = strings.Fields("true false null yes no on off y n nan inf")
)

// formatScalar formats a string as a YAML scalar, quoting it unless it is a plain word.
func formatScalar(s string) string {
	switch {
	case plainWordPattern.MatchString(s) && !slices.Contains(yamlReservedWords, strings.ToLower(s)):
		return s
	case strings.Contains(s, `"`) && !strings.ContainsFunc(s, func(r rune) bool { return r == '\'' || !unicode.IsPrint(r) }):
		return "'" + s + "'"
	}
	return quote(s)
}

// quote returns a double-quoted string that is valid in both YAML and CEL.
func quote(s string) string {
	out := []byte{'"'}
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			out = append(out, '\\', byte(r))
		case r == '\n':
			out = append(out, `\n`...)
		case unicode.IsPrint(r):
			out = append(out, string(r)...)
		case r <= 0xffff:
			out = fmt.Appendf(out, `\u%04x`, r)
		default:
			out = fmt.Appendf(out, `\U%08x`, r)
		}
	}
	return string(append(out, '"'))
}
