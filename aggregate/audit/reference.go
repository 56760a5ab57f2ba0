package audit

import (
	"cmp"
	"encoding/json/v2"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// checkReferences checks a payload's references to other effects. The referenced effects must
// belong to the same producer, and the binding must contain exactly the values that the contract
// reads from them.
//
// A retry reuses the references of the previous attempt, so [Audit.checkRetry] checks it instead.
func (a *Audit) checkReferences(e *effectRecord, c *contract) {
	b := &e.Prepared.Binding
	if b.Retry != nil && !b.Retry.Replaces {
		return
	}
	want := events.References{}
	for _, r := range c.References(e.exposedFields(c)) {
		named := a.effects.get(string(r.Effect))
		if !a.check(ruleContracts, named != nil && named.actor() == e.actor(), ContractMismatch, "payload."+r.Field+" does not refer to an effect of the same producer") {
			continue
		}
		if c.ReadsReferences() || c.ReliesOnReferences() {
			want[r.Field] = c.BoundValues(r.Field, named.referenceValues())
		}
		if c.ReliesOnReferences() {
			a.checkRelianceOnGap(e, c, named)
			e.ReliesOn = append(e.ReliesOn, referencedEffect{named.ID, named.Prepared.Context.RunID})
		}
	}
	if len(want)+len(b.References) == 0 {
		return
	}
	a.check(ruleContracts, events.DigestOf(want) == events.DigestOf(b.References), ContractMismatch, "the binding's references do "+
		"not match the effects that the payload refers to")
}

// referenceValues returns every value that a contract can read from e at this point of the log.
func (e *effectRecord) referenceValues() events.Reference {
	b := &e.Prepared.Binding
	r := events.Reference{EffectID: e.ID, Operation: b.Operation, Resource: b.Resource}
	if e.Settled == nil {
		return r
	}
	r.ProviderRef, r.Result = cmp.Or(e.Settled.ProviderRef, e.Corroborated), e.Settled.Evidence.Result
	if d := e.Completed; d != nil {
		r.ProviderRef = cmp.Or(r.ProviderRef, d.ProviderRef)
		if len(d.Evidence.Result) > 0 {
			r.Result = d.Evidence.Result
		}
	}
	r.ProviderRef = cmp.Or(r.ProviderRef, e.UnclearRef, e.ReturnedRef)
	if e.isRetryable() {
		return r
	}
	if outcome, _ := e.finalOutcome(); outcome != events.OutcomeUnknown {
		r.Outcome = outcome
	}
	r.Cost = zeroAmounts(b.MaxCost)
	for unit, amount := range e.Charged {
		if unit != aggregate.UnitEffects && amount != 0 {
			r.Cost[unit] = amount
		}
	}
	return r
}

// A referencedEffect identifies an effect and its run, whose record outlives the effect's.
type referencedEffect struct {
	ID  events.EffectID `json:"id"`
	Run events.RunID    `json:"run"`
}

// markRevised records that e was contradicted, corrected, returned or replaced.
func (a *Audit) markRevised(e *effectRecord) {
	if r := a.lookupRun(e); r != nil {
		if r.Revised == nil {
			r.Revised = map[events.EffectID]bool{}
		}
		r.Revised[e.ID] = true
	}
}

// markReliedOn notes the claim of e in the effects that it relies on, and in those that can be returned and whose
// reference it sends, unless e is a notice.
func (a *Audit) markReliedOn(e *effectRecord) {
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil && c.Notice {
		return
	}
	for _, on := range e.ReliesOn {
		if named := a.effects.get(string(on.ID)); named != nil {
			named.ReliedOn = true
		}
	}
	for _, r := range e.Prepared.Binding.References {
		if named := a.effects.get(string(r.EffectID)); named != nil && r.ProviderRef != "" && a.hasReturnRule(named) {
			named.ReliedOn = true
		}
	}
}

// reliesOnRevised reports whether e relies on an effect that has been revised, or sends the reference of one that
// has been returned since e's request.
func (a *Audit) reliesOnRevised(e *effectRecord) bool {
	for _, r := range e.Prepared.Binding.References {
		if named := a.effects.get(string(r.EffectID)); named != nil && r.ProviderRef != "" && e.At.Less(named.ReturnedIn) {
			return true
		}
	}
	return slices.ContainsFunc(e.ReliesOn, func(on referencedEffect) bool {
		r := a.runs.get(runKey(e.Tenant, on.Run))
		return r != nil && r.Revised[on.ID]
	})
}

// checkReferencedIDs checks that each of a binding's references is to the effect that the payload
// names. It needs neither the contract nor the other effects, which a passport does not have.
func (a *Audit) checkReferencedIDs(d *events.Prepared) {
	if len(d.Binding.References) == 0 {
		return
	}
	kept := d.Payload
	if d.PayloadRef != "" {
		kept = d.Exposed
	}
	var fields map[string]any
	err := json.Unmarshal(kept, &fields)
	for _, field := range slices.Sorted(maps.Keys(d.Binding.References)) {
		a.check(ruleDigests, err == nil && fields[field] == string(d.Binding.References[field].EffectID), DigestMismatch,
			"the binding has a reference to an effect that the payload does not name")
	}
}

// hasFormat4Values reports whether any reference has a member that log format 4 added.
func hasFormat4Values(all events.References) bool {
	for _, r := range all {
		if r.Operation != "" || r.Resource != "" || r.Outcome != "" || len(r.Cost) > 0 {
			return true
		}
	}
	return false
}
