package aggregate

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// This file finds effects by their provider reference: those that webhooks identify by it, and those that were undone.

// referenceRowID returns the ID of the row that indexes the effect by its provider reference (see
// [KindReference]), or "" if there is no such row. e may be nil.
func (e *Effect) referenceRowID() string {
	if e == nil || e.ProviderRef() == "" {
		return ""
	}
	if !e.FoundByReference && !e.WasUndone {
		return ""
	}
	return referencePrefix(e.Operation(), e.ProviderRef()) + string(e.ID)
}

// collectedRowSuffix tells the row of a collected effect from the one that its collection deletes.
const collectedRowSuffix = "\x00"

func referencePrefix(name events.OperationName, reference string) string {
	return string(name) + "\x00" + string(events.DigestBytes([]byte(reference)))[:32]
}

func (s *State) indexReference(before, after *Effect) {
	if row := before.referenceRowID(); row != "" {
		s.references.Delete(row)
	}
	if row := after.referenceRowID(); row != "" {
		s.references.Set(row, after.ID)
	}
}

// indexedWithReference returns the live and collected effects that have a row for a provider reference.
func (s *State) indexedWithReference(name events.OperationName, reference string) (all []events.EffectID) {
	prefix := referencePrefix(name, reference)
	s.references.Ascend(prefix, func(row string, id events.EffectID) bool {
		if strings.HasPrefix(row, prefix) {
			all = append(all, id)
		}
		return strings.HasPrefix(row, prefix)
	})
	for r := range s.scanRows(KindReference, prefix) {
		id, ok := strings.CutPrefix(r.ID, prefix)
		if !ok {
			break
		}
		all = append(all, events.EffectID(strings.TrimSuffix(id, collectedRowSuffix)))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// EffectsWithReference returns the effects of the named operation that have the given provider
// reference. An effect can be found only if its contract uses the provider reference to match
// webhooks to effects.
func (s *State) EffectsWithReference(name events.OperationName, reference string) (found []*Effect) {
	for _, id := range s.indexedWithReference(name, reference) {
		if e := s.Effect(id); e != nil && e.FoundByReference && e.ProviderRef() == reference {
			found = append(found, e)
		}
	}
	return found
}

// CollectedWithReference returns at least the collected effects with a provider reference that could have been
// returned. It may include live ones.
func (s *State) CollectedWithReference(name events.OperationName, reference string) []events.EffectID {
	all, prefix := s.indexedWithReference(name, reference), referencePrefix(name, reference)
	s.causal.Scan(func(_ string, c *Causal) bool {
		if strings.HasPrefix(c.ReferenceRow, prefix) {
			all = append(all, c.EffectID)
		}
		return true
	})
	return all
}

// showsUndoneAction reports whether a query for e has found the success or the return of another effect that was
// undone, as one for an invoice does after that invoice's first payment has come back.
func (s *State) showsUndoneAction(e *Effect, r Result) bool {
	showsAction := r.isReturn() || r.Outcome == events.OutcomeSucceeded
	if !showsAction || r.ProviderRef == "" || e.hasSuccessWith(r.ProviderRef) {
		return false
	}
	return slices.ContainsFunc(s.indexedWithReference(e.Operation(), r.ProviderRef), func(id events.EffectID) bool {
		other := s.Effect(id)
		return other != nil && other.Tenant == e.Tenant && other.isUndone() && other.SentID() != e.SentID()
	})
}
