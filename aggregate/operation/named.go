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

// Bounds of what evidence keeps of an answer, in bytes.
const (
	maxRef     = 512     // of a provider's reference
	maxInvalid = 128     // of a cost that is none
	maxNamed   = 8 << 10 // of all named values, encoded
	minSecret  = 4       // shorter secrets are not looked for: they are everywhere
)

// naming collects the values that a rule names.
type naming struct {
	ProviderRef string              `json:"provider_ref,omitzero"`
	Cost        map[events.Unit]any `json:"cost,omitempty"`
	Audit       map[string]string   `json:"audit,omitempty"`
	Cleanup     map[string]bool     `json:"cleanup,omitempty"`
}

func (n *naming) cost(unit events.Unit, value any) {
	if n.Cost == nil {
		n.Cost = map[events.Unit]any{}
	}
	n.Cost[unit] = value
}

// invalid keeps what the service said in place of a cost, as text.
func (n *naming) invalid(unit events.Unit, value ref.Val, scrub func(string) string) {
	said, err := textOf(value)
	if said = scrub(said); err != nil || len(said) > maxInvalid {
		n.cost(unit, nil)
		return
	}
	n.cost(unit, said)
}

// raw is canonical JSON of at most [maxNamed] bytes, nil when nothing is named.
func (n *naming) raw() events.Raw {
	if n.ProviderRef == "" && n.Cost == nil && n.Audit == nil && n.Cleanup == nil {
		return nil
	}
	out := events.CanonicalOf(n)
	if len(out) > maxNamed {
		return nil
	}
	return out
}

var errRef = errors.New("not a reference")

// refOf is the name that the service gives the effect: text with a letter or a digit
// in it, or a whole number from 1, which stands here as exactly as in the answer. What
// a service says in place of a name (null, "", 0, false) is none. It is never shortened.
func refOf(v ref.Val, scrub func(string) string) (string, error) {
	out := ""
	switch v := v.(type) {
	case types.String:
		out = string(v)
	case types.Int:
		if v >= 1 {
			out = strconv.FormatInt(int64(v), 10)
		}
	case types.Uint, types.Double: // 7.0 is 7; beyond 2^53 nobody knows which one is meant
		if n, ok := amountOf(v); ok && n >= 1 {
			out = strconv.FormatInt(n, 10)
		}
	}
	if !recordable(out) {
		return "", errRef
	}
	return scrub(out), nil
}

// recordable reports whether a text says something: it has a letter or a digit, and is
// not longer than evidence keeps.
func recordable(s string) bool {
	says := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsNumber(r) }
	return len(s) <= maxRef && utf8.ValidString(s) && strings.ContainsFunc(s, says)
}
