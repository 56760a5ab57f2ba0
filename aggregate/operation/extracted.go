package operation

import (
	"errors"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/effectd/effectd/events"
)

// Size limits, in bytes, for the response values that are stored as evidence.
const (
	maxProviderRefLen = 512     // provider reference
	maxInvalidCostLen = 128     // string form of a cost value that is not valid
	maxExtractedBytes = 8 << 10 // total size of the extracted values after JSON encoding
	// Secrets shorter than minSecretLen are not scrubbed, because they would match too much
	// unrelated text.
	minSecretLen = 4
)

// extractedValues collects the values that a rule extracts from a response.
type extractedValues struct {
	ProviderRef string              `json:"provider_ref,omitzero"`
	Cost        map[events.Unit]any `json:"cost,omitempty"`
	Audit       map[string]string   `json:"audit,omitempty"`
	Cleanup     map[string]bool     `json:"cleanup,omitempty"`
}

func (x *extractedValues) setCost(unit events.Unit, value any) {
	if x.Cost == nil {
		x.Cost = map[events.Unit]any{}
	}
	x.Cost[unit] = value
}

// setInvalidCost records an invalid cost value as a string.
func (x *extractedValues) setInvalidCost(unit events.Unit, value ref.Val, scrub func(string) string) {
	text, err := toTemplateText(value)
	text = scrub(text)
	if err != nil || len(text) > maxInvalidCostLen {
		x.setCost(unit, nil)
		return
	}
	x.setCost(unit, text)
}

// canonicalJSON returns the values as canonical JSON. It returns nil if there are none or if they
// exceed [maxExtractedBytes] bytes.
func (x *extractedValues) canonicalJSON() events.Raw {
	if x.ProviderRef == "" && x.Cost == nil && x.Audit == nil && x.Cleanup == nil {
		return nil
	}
	out := events.CanonicalOf(x)
	if len(out) > maxExtractedBytes {
		return nil
	}
	return out
}

var errInvalidProviderRef = errors.New("not a reference")

// toProviderRef converts v to a provider reference, which is the service's own ID for the effect.
// The value must be either a string that contains at least one letter or digit, or a positive
// integer that is represented exactly. Placeholders such as null, "", 0 and false are rejected. An
// ID that is too long is also rejected rather than truncated.
func toProviderRef(v ref.Val, scrub func(string) string) (string, error) {
	out := ""
	switch v := v.(type) {
	case types.String:
		out = string(v)
	case types.Int:
		if v >= 1 {
			out = strconv.FormatInt(int64(v), 10)
		}
	case types.Uint, types.Double:
		// 7.0 is converted to 7, but a double above 2^53 is rejected as imprecise
		if n, ok := toAmount(v); ok && n >= 1 {
			out = strconv.FormatInt(n, 10)
		}
	}
	if !isRecordable(out) {
		return "", errInvalidProviderRef
	}
	return scrub(out), nil
}

// isRecordable reports whether s contains a letter or digit and is short enough to store as
// evidence.
func isRecordable(s string) bool {
	isAlphanumeric := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsNumber(r) }
	return len(s) <= maxProviderRefLen && utf8.ValidString(s) && strings.ContainsFunc(s, isAlphanumeric)
}
