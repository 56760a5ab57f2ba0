package aggregate

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// resolveReferences resolves the effects that the payload refers to, and returns the values that
// the contract reads from them. It fails if such an effect was collected or is not visible to the
// caller. A retry reuses the values of the previous attempt.
func (t *draft) resolveReferences(c Prepare, contract *operation.Contract) (events.References, *wire.Error) {
	if c.previous != nil {
		return c.previous.Prepared.Binding.References, nil
	}
	var all events.References
	for _, r := range contract.References(contract.Exposed(c.Payload)) {
		named := t.s.Effect(r.Effect)
		if !t.s.MaySee(c.Caller, named) {
			return nil, wire.FieldError(wire.UnknownEffect, "payload/"+r.Field, "the value does not refer to one of your "+
				"effects, or that effect has been garbage-collected")
		}
		if !contract.ReadsReferences() {
			continue
		}
		value := events.Reference{EffectID: named.ID}
		readsProviderRef, readsResult := contract.ReadsReference(r.Field)
		if readsProviderRef {
			value.ProviderRef = named.ProviderRef()
		}
		if readsResult && named.Settled != nil {
			// This is nil if the result is stored encrypted.
			value.Result = named.resultEvidence().Result
		}
		if all == nil {
			all = events.References{}
		}
		all[r.Field] = value
	}
	return all, nil
}

// referencedViews returns views of the effects that the payload of e refers to.
func (s *State) referencedViews(e *Effect, contract *operation.Contract, at events.Instant) (out []wire.Referenced) {
	for _, r := range contract.References(contract.ExposedOf(e.Prepared)) {
		shown := wire.Referenced{Field: r.Field, EffectID: r.Effect}
		if named := s.Effect(r.Effect); named != nil {
			x := s.View(named, at)
			shown.State, shown.Operation, shown.Resource, shown.Outcome, shown.Cost, shown.ProviderRef = x.State, x.Operation, x.Resource, x.Outcome, x.Charged, x.ProviderRef
		}
		if bound := e.Prepared.Binding.References[r.Field].ProviderRef; bound != "" {
			// Show the value from the binding, because that is what will be sent.
			shown.ProviderRef = bound
		}
		out = append(out, shown)
	}
	return out
}
