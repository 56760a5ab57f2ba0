package spelling

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
)

// SplitName returns the ways to split a step's name that may have the given number of columns. A name
// that was typed, or that one cell holds, does not escape its slashes. So Nord A/S/INV-3 has several.
//
// A name's parts are its columns. With only one column, the text is split at its slashes.
func SplitName(name string, columns int) [][]string {
	columns = max(columns, 2)
	all := splitColumns(name, -1)
	extra := len(all) - columns
	if extra <= 0 {
		return [][]string{all}
	}
	slashesFirst := append([]string{strings.Join(all[:extra+1], "/")}, all[extra+1:]...)
	return [][]string{all, splitColumns(name, columns), slashesFirst}
}

var columnUnescaper = strings.NewReplacer("%25", "%", "%2F", "/")

// splitColumns is like [strings.SplitN], for a name in which all columns but the last are escaped.
func splitColumns(name string, n int) []string {
	columns := strings.SplitN(name, "/", n)
	for i := range len(columns) - 1 {
		columns[i] = columnUnescaper.Replace(columns[i])
	}
	return columns
}

// A Template splits the business keys of one `unique.key`.
type Template struct{ literals []string }

var templateValue = regexp.MustCompile(`\$\{[^}]*\}`)

// ParseTemplate reads the text of `unique.key`.
func ParseTemplate(text string) Template {
	return Template{templateValue.Split(operation.NormalizeKey(text), -1)}
}

// Split returns the ways to split a business key. It uses the slashes if the template has a single
// value, or if the key is from another template.
func (t Template) Split(key string) [][]string {
	if len(t.literals) > 2 {
		rest, hasPrefix := strings.CutPrefix(key, t.literals[0])
		rest, hasSuffix := strings.CutSuffix(rest, t.literals[len(t.literals)-1])
		if values := t.Values(rest); hasPrefix && hasSuffix && values != nil {
			return [][]string{values}
		}
	}
	return SplitName(strings.ReplaceAll(key, "%2f", "%2F"), 0)
}

// Values returns the unescaped values in a key without its constant beginning and end, or nil if the
// template does not separate them.
func (t Template) Values(key string) (values []string) {
	for i := 1; i < len(t.literals)-1; i++ {
		value, rest, found := strings.Cut(key, t.literals[i])
		if !found || value == "" {
			return nil
		}
		if plain, err := url.PathUnescape(value); err == nil {
			value = plain
		}
		values, key = append(values, strings.TrimSpace(value)), rest
	}
	return append(values, key)
}

// IsAmbiguous reports whether a key may have other readings without escapes, because a value has a % or a
// character of a separator.
func (t Template) IsAmbiguous(key string) bool {
	if len(t.literals) < 3 {
		return false
	}
	separators, constant := t.literals[1:len(t.literals)-1], strings.Join(t.literals, "")
	return slices.Contains(separators, "") || strings.ContainsFunc(strings.Join(separators, "")+"%", func(r rune) bool {
		return strings.Count(key, string(r)) > strings.Count(constant, string(r))
	})
}
