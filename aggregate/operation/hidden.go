package operation

import (
	"cmp"
	"slices"
	"strconv"
)

// minHiddenDigits is the minimum number of digits that a number must have in order to be scrubbed.
// Shorter numbers would match too much unrelated text.
const minHiddenDigits = 8

// Hidden returns the values of the payload fields that the contract does not expose, formatted as
// they might appear in a response. The result is sorted longest first, because one value can
// contain another. It omits strings shorter than four bytes and numbers shorter than eight digits.
func (c *Contract) Hidden(p Payload) []string {
	var out []string
	if fields, ok := p.value.(map[string]any); ok {
		for name, v := range fields {
			if !slices.Contains(c.Exposes, name) {
				out = appendHiddenValues(out, v)
			}
		}
	} else {
		out = appendHiddenValues(out, p.value)
	}
	slices.SortFunc(out, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	return slices.Compact(out)
}

func appendHiddenValues(out []string, v any) []string {
	switch v := v.(type) {
	case string:
		if len(v) >= minSecretLen {
			out = append(out, v)
		}
	case int64:
		if s := strconv.FormatInt(v, 10); len(s) >= minHiddenDigits {
			out = append(out, s)
		}
	case []any:
		for _, item := range v {
			out = appendHiddenValues(out, item)
		}
	case map[string]any:
		for _, item := range v {
			out = appendHiddenValues(out, item)
		}
	}
	return out
}
