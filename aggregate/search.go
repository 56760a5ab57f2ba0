package aggregate

import (
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/wire"
)

// A Search finds effects by a part of their resource, step, run, provider reference or business
// key. It compares text in the normal form of business keys, so it ignores case. The zero Search
// matches every effect.
type Search struct{ term string }

// SearchFor returns the search for a text.
func SearchFor(text string) Search { return Search{operation.NormalizeKey(text)} }

// String returns the normalized text.
func (s Search) String() string { return s.term }

// Matches reports whether x contains the text.
func (s Search) Matches(x *wire.Effect) bool {
	return s.term == "" || s.isIn(x.Resource) || s.isIn(string(x.CausalID)) || s.isIn(string(x.RunID)) || s.isIn(x.ProviderRef) ||
		s.isIn(x.BusinessKey) || x.Completion != nil && s.isIn(x.Completion.ProviderRef)
}

func (s Search) isIn(text string) bool { return strings.Contains(operation.NormalizeKey(text), s.term) }
