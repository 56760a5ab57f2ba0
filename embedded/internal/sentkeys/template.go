package sentkeys

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/effectd/effectd/aggregate/operation"
)

// A template is the unique.key of one version. It must escape values as [operation.Contract.BusinessKey]
// does, which existing logs keep from changing.
type template struct {
	pattern *regexp.Regexp
	// literals has the normalized text before each value and after the last. It is nil if that text is not known.
	literals []string
	escapers []*strings.Replacer // for each value
}

// maxSplitSteps bounds the search for the values in one line.
const maxSplitSteps = 100 * maxReadings

const celString = `"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'`

var (
	// expression also matches "$${", which is literal text.
	expression = regexp.MustCompile(`\$\$\{|\$\{(?:` + celString + `|\{(?:` + celString + `|[^{}])*\}|[^}])*\}`)

	errIntricate = errors.New("cannot be divided into the values of unique.key, whose expressions have nested maps or comments; " +
		"list its idempotency key instead")
)

func newTemplate(u *operation.Unique) template {
	t, literals := template{pattern: u.Pattern()}, splitLiterals(u.Key)
	var quoted []string
	for i, literal := range literals {
		quoted = append(quoted, regexp.QuoteMeta(operation.NormalizeKey(literal)))
		// The bars keep the spaces at both ends from being trimmed.
		barred := operation.NormalizeKey("|" + literal + "|")
		t.literals = append(t.literals, barred[1:len(barred)-1])
		if i > 0 {
			t.escapers = append(t.escapers, newEscaper(literal, i == len(literals)-1))
		}
	}
	if strings.Join(quoted, "(.+)") != t.pattern.String() {
		t.literals = nil
	}
	return t
}

// splitLiterals returns the text around the expressions of a template.
func splitLiterals(key string) (literals []string) {
	start := 0
	for _, at := range expression.FindAllStringIndex(key, -1) {
		if key[at[0]:at[1]] != "$${" {
			literals, start = append(literals, key[start:at[0]]), at[1]
		}
	}
	literals = append(literals, key[start:])
	for i, literal := range literals {
		literals[i] = strings.ReplaceAll(literal, "$${", "${")
	}
	return literals
}

// newEscaper returns the escaper of a value that is followed by the given text.
func newEscaper(next string, isLast bool) *strings.Replacer {
	if isLast || next == "" {
		return strings.NewReplacer()
	}
	c := rune(next[0])
	if c >= utf8.RuneSelf || c == '%' || unicode.IsLetter(c) || unicode.IsDigit(c) {
		return strings.NewReplacer()
	}
	return strings.NewReplacer("%", "%25", string(c), fmt.Sprintf("%%%02x", c))
}

func (t template) fits(text string) bool { return t.pattern.FindString(text) == text }

// readings returns the business keys of all values that give a normalized line when they are joined
// without escapes.
func (t template) readings(text string) ([]string, error) {
	if t.literals == nil {
		return nil, errIntricate
	}
	keys, err := t.split(text, t.literals)
	if len(keys) > 0 || err != nil {
		return keys, err
	}
	// The pattern also accepts a line that lacks the template's spaces.
	trimmed := slices.Clone(t.literals)
	for i, literal := range trimmed {
		trimmed[i] = strings.TrimSpace(literal)
	}
	return t.split(text, trimmed)
}

// split returns the key of each way to find the given literals in a line, with a value between each two.
func (t template) split(text string, literals []string) ([]string, error) {
	keys, steps, last := map[string]bool{}, 0, len(literals)-1
	// search continues a key with the value that precedes literals[i]. It reports false at a bound.
	var search func(key, rest string, i int) bool
	search = func(key, rest string, i int) bool {
		for end := 1; end <= len(rest); end++ {
			if i == last {
				end = len(rest)
			} else if !strings.HasPrefix(rest[end:], literals[i]) || end == len(rest) || !utf8.RuneStart(rest[end]) {
				continue
			}
			steps++
			if steps > maxSplitSteps || len(keys) > maxReadings {
				return false
			}
			value := strings.TrimSpace(rest[:end])
			if value == "" {
				continue
			}
			longer := key + t.escapers[i-1].Replace(value) + t.literals[i]
			if i == last {
				keys[operation.NormalizeKey(longer)] = true
			} else if !search(longer, rest[end+len(literals[i]):], i+1) {
				return false
			}
		}
		return true
	}
	values, hasStart := strings.CutPrefix(text, strings.TrimLeftFunc(literals[0], unicode.IsSpace))
	values, hasEnd := strings.CutSuffix(values, strings.TrimRightFunc(literals[last], unicode.IsSpace))
	if last > 0 && hasStart && hasEnd && !search(t.literals[0], values, 1) {
		return nil, errTooManyReadings
	}
	return slices.Sorted(maps.Keys(keys)), nil
}
