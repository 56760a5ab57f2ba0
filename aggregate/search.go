package aggregate

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Search matches effects by a substring of their resource, step, run, business key or references:
// those of the provider, and those that an operator cited as evidence. Strings are normalized like
// business keys, so matching is case-insensitive. The zero Search matches every effect.
// In a [State.ListedView], it also matches the directory and the short arguments.
type Search struct{ term string }

// SearchFor returns a Search for the given text.
func SearchFor(text string) Search { return Search{operation.NormalizeKey(text)} }

// String returns the normalized text.
func (s Search) String() string { return s.term }

// Matches reports whether any searchable field of x contains the search text.
func (s Search) Matches(x *wire.Effect) bool {
	return s.term == "" || s.occursIn(x.Resource) || s.occursIn(string(x.CausalID)) || s.occursIn(string(x.RunID)) || s.occursIn(x.ProviderRef) ||
		s.occursIn(x.BusinessKey) || x.Completion != nil && (s.occursIn(x.Completion.ProviderRef) || s.occursIn(x.Completion.Evidence.Reference)) ||
		s.occursIn(x.Directory) || s.occursIn(x.ShortArguments) ||
		x.Evidence != nil && s.occursIn(x.Evidence.Reference) ||
		slices.ContainsFunc(x.Corrections, func(c wire.Correction) bool { return s.occursIn(c.Evidence.Reference) }) ||
		slices.ContainsFunc(x.Contradicted, func(c events.Contradicted) bool { return s.occursIn(c.ProviderRef) || s.occursIn(c.Evidence.Reference) })
}

// OtherReferences returns the references that a [Search] finds in addition to the provider
// references of the effect's settlement and completion.
func (e *Effect) OtherReferences() (all []string) {
	if e.Settled != nil {
		all = append(all, e.Settled.Evidence.Reference)
	}
	if e.Completion != nil {
		all = append(all, e.Completion.Evidence.Reference)
	}
	for _, c := range e.Corrections {
		all = append(all, c.Evidence.Reference)
	}
	for _, c := range e.Contradicted {
		all = append(all, c.ProviderRef, c.Evidence.Reference)
	}
	return slices.DeleteFunc(all, func(ref string) bool { return ref == "" })
}

func (s Search) occursIn(text string) bool {
	return text != "" && strings.Contains(operation.NormalizeKey(text), s.term)
}

// ListedCost returns the cost by which lists filter an effect. It is the current cost of a settled
// effect, and the maximum cost of any other. The caller must not modify the result.
func (e *Effect) ListedCost() events.Amounts {
	if e.State == wire.StateSettled {
		return e.currentCost()
	}
	return e.Prepared.Binding.MaxCost
}
