package aggregate

import (
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/wire"
)

// A Search matches effects by a substring of their resource, step, run, provider reference or
// business key. Strings are normalized like business keys, so matching is case-insensitive. The
// zero Search matches every effect.
type Search struct{ term string }

// SearchFor returns a Search for the given text.
func SearchFor(text string) Search { return Search{operation.NormalizeKey(text)} }

// String returns the normalized text.
func (s Search) String() string { return s.term }

// Matches reports whether any searchable field of x contains the search text.
func (s Search) Matches(x *wire.Effect) bool {
	return s.term == "" || s.occursIn(x.Resource) || s.occursIn(string(x.CausalID)) || s.occursIn(string(x.RunID)) || s.occursIn(x.ProviderRef) ||
		s.occursIn(x.BusinessKey) || x.Completion != nil && s.occursIn(x.Completion.ProviderRef)
}

func (s Search) occursIn(text string) bool {
	return strings.Contains(operation.NormalizeKey(text), s.term)
}
