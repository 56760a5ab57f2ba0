package operation

import (
	"regexp"
	"strings"

	"github.com/goccy/go-yaml/token"
)

var (
	leadingZeroPattern = regexp.MustCompile(`^[+-]?0[0-9_]`)
	// thousandsPattern matches numbers that appear to use a dot as a thousands separator, such as
	// 20.000 and 1.500. It matches only numbers that end in zero, because an author who really
	// means a fraction such as 1.125 has no other way to write it.
	thousandsPattern = regexp.MustCompile(`^[+-]?[1-9][0-9]{0,2}\.[0-9]{2}0$`)
)

// Ambiguity explains why YAML may parse a scalar differently than the author intended. It returns
// "" if the scalar is unambiguous. All configuration file parsers use this check.
func Ambiguity(t *token.Token) string {
	switch t.Type {
	case token.IntegerType, token.OctetIntegerType, token.FloatType:
		if leadingZeroPattern.MatchString(t.Value) {
			return t.Value + " is ambiguous in YAML: write it without leading zeros or separators, or quote it if it is a string"
		}
		if thousandsPattern.MatchString(t.Value) {
			return t.Value + " is ambiguous in YAML: write either " + strings.ReplaceAll(t.Value, ".", "") + " or " +
				strings.TrimSuffix(strings.TrimRight(t.Value, "0"), ".") + ", depending on which number you mean"
		}
	case token.StringType:
		if countInnerTabs(t.Origin) > strings.Count(t.Value, "\t") {
			return "YAML drops tabs inside an unquoted string: use a space, or put the string in single quotes"
		}
	default:
	}
	return ""
}

// countInnerTabs counts the tabs that are neither at the start nor at the end of a line.
func countInnerTabs(source string) (n int) {
	for line := range strings.Lines(source) {
		n += strings.Count(strings.TrimSpace(line), "\t")
	}
	return n
}
