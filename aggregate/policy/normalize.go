package policy

import (
	"encoding/json/v2"
	"strconv"
	"strings"
	"unicode"

	"github.com/cedar-policy/cedar-go/types"
	"golang.org/x/text/unicode/norm"

	"github.com/effectd/effectd/events"
)

// isPrintableASCII reports whether s contains only printable ASCII, which needs no escaping.
func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] >= 0x7f {
			return false
		}
	}
	return true
}

// Legible escapes s for display to an approver. It writes a `\u{…}` escape in place of invisible
// characters, unusual spaces, unassigned code points and sequences that are not in Unicode's
// composed form (NFC). This ensures that different strings also look different, unless they contain
// lookalike letters from other scripts.
func Legible(s string) string {
	if isPrintableASCII(s) {
		return s
	}
	var out strings.Builder
	for len(s) > 0 {
		n := norm.NFC.NextBoundaryInString(s, true)
		if n <= 0 {
			n = len(s)
		}
		part := s[:n]
		s = s[n:]
		composed := norm.NFC.IsNormalString(part)
		for _, r := range part {
			if !isVisible(r) || !composed && r >= 0x7f {
				out.WriteString(`\u{` + strconv.FormatInt(int64(r), 16) + `}`)
			} else {
				out.WriteRune(r)
			}
		}
	}
	return out.String()
}

// isVisible reports whether r has a glyph or is the ordinary space.
func isVisible(r rune) bool {
	return r == ' ' || !events.IsInvisible(r) && unicode.In(r, unicode.L, unicode.M, unicode.N, unicode.P, unicode.S)
}

// isPlainASCII is a fast check for strings that [normalizeText] leaves unchanged.
func isPlainASCII(s string) bool {
	return isPrintableASCII(s) && !strings.HasPrefix(s, " ") && !strings.HasSuffix(s, " ") && !strings.Contains(s, "  ")
}

// normalizeText normalizes s to its visible content. It composes characters (NFC), removes
// invisible characters, and trims and collapses spaces.
func normalizeText(s string) string {
	if isPlainASCII(s) {
		return s
	}
	return strings.Join(strings.Fields(normalizeFragment(s)), " ")
}

// normalizeFragment is like [normalizeText], but is meant for part of a longer string, so it does
// not trim or collapse spaces.
func normalizeFragment(s string) string {
	if isPrintableASCII(s) {
		return s
	}
	return norm.NFC.String(strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r) || unicode.Is(unicode.Z, r):
			return ' '
		case events.IsInvisible(r):
			return -1
		default:
			return r
		}
	}, s))
}

// normalizeTarget is like [normalizeText], but is meant for resource names. Misleading characters
// in a resource name have been percent-encoded (see operation.Contract.Resource), so they are
// decoded before they are normalized.
func normalizeTarget(s string) string {
	var out strings.Builder
	for i := 0; i < len(s); {
		encoded := decodeLeadingRune(s[i:])
		if text := normalizeFragment(encoded); encoded != "" && text != encoded {
			out.WriteString(text)
			i += 3 * len(encoded)
			continue
		}
		out.WriteByte(s[i])
		i++
	}
	return normalizeText(out.String())
}

// decodeLeadingRune decodes the percent-encoded character at the start of s. It returns "" if s
// does not start with one.
func decodeLeadingRune(s string) string {
	var b []byte
	for len(s) >= 3 && s[0] == '%' && len(b) < 4 {
		c, err := strconv.ParseUint(s[1:3], 16, 8)
		if err != nil {
			return ""
		}
		b, s = append(b, byte(c)), s[3:]
		if r := []rune(string(b)); len(r) == 1 && r[0] != unicode.ReplacementChar {
			return string(b)
		}
	}
	return ""
}

// normalizePattern normalizes the literal parts of a pattern.
func normalizePattern(p types.Pattern) types.Pattern {
	parts := splitPattern(p)
	for i, part := range parts {
		if literal, ok := part.(string); ok {
			for literal = normalizeFragment(literal); strings.Contains(literal, "  "); {
				literal = strings.ReplaceAll(literal, "  ", " ")
			}
			parts[i] = literal
		}
	}
	return types.NewPattern(parts...)
}

// patternLiterals returns the literal parts of a pattern.
func patternLiterals(p types.Pattern) []string {
	var out []string
	for _, part := range splitPattern(p) {
		if literal, ok := part.(string); ok {
			out = append(out, literal)
		}
	}
	return out
}

// splitPattern splits a pattern into its literal strings and wildcards, in the form that
// [types.NewPattern] accepts.
func splitPattern(p types.Pattern) []any {
	raw, err := p.MarshalJSON()
	var parts []any
	if err == nil {
		err = json.Unmarshal(raw, &parts)
	}
	if err != nil {
		panic("policy: cannot convert a pattern to JSON: " + err.Error()) // programming error
	}
	for i, part := range parts {
		if literal, ok := part.(map[string]any); ok {
			parts[i], _ = literal["Literal"].(string)
		} else {
			parts[i] = types.Wildcard{}
		}
	}
	return parts
}
