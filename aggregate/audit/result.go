package audit

import (
	"bytes"
	"maps"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// extractEvidence returns the evidence that an event contains, or nil.
func extractEvidence(data events.Data) *events.Evidence {
	switch d := data.(type) {
	case events.Settled:
		return &d.Evidence
	case events.Completed:
		return &d.Evidence
	case events.Contradicted:
		return &d.Evidence
	case events.Corroborated:
		return &d.Evidence
	case events.Spooled:
		return &d.Evidence
	case events.Unknown:
		return d.Evidence
	case events.ReconcileEnded:
		return d.Evidence
	default:
		return nil
	}
}

// checkResult checks the result in an event's evidence, if there is one. The contract must declare
// a result, and the result must be encrypted if and only if the payload is protected.
func (a *Audit) checkResult(e *effectRecord, evidence *events.Evidence) {
	if evidence == nil || len(evidence.Result) == 0 && evidence.ResultSealed == "" {
		return
	}
	a.requireFormat3("a result")
	c := a.rules.lookupContract(&e.Prepared.Binding)
	a.check(ruleContracts, c != nil && c.HasResult(), ContractMismatch, "the evidence contains a result, but the contract "+
		"does not declare one in any of its rules")
	fits := evidence.ResultSealed == "" && len(evidence.Result) <= events.MaxResult
	if e.Prepared.PayloadRef != "" {
		fits = len(evidence.Result) == 0 && len(evidence.ResultSealed) <= events.MaxSealedResult
	}
	a.check(ruleContracts, fits, ContractMismatch, "the result is too large, or its encryption does not match the payload's "+
		"protection setting")
}

// checkRetryRule checks that a settlement is marked as retryable only if the matched contract rule
// allows a retry.
func (a *Audit) checkRetryRule(e *effectRecord, d events.Settled) {
	if !d.Retry && d.RetryAfterMS == 0 {
		return
	}
	a.requireFormat3("a settlement that allows a retry")
	c := a.rules.lookupContract(&e.Prepared.Binding)
	byRule := e.Claim != nil && c != nil && !c.ReadOnly && c.RuleRetries(d.Evidence.Rule) &&
		(d.Reason == events.ReasonClassified || d.Reason == events.ReasonReconciled)
	a.check(ruleContracts, d.Outcome == events.OutcomeNoEffect && d.RetryAfterMS >= 0 && (!d.Retry || byRule), RetryUnfounded,
		"the contract does not allow a retry after this outcome")
}

// checkReferences checks a payload's references to other effects. The referenced effects must
// belong to the same producer, and the binding must contain exactly the values that the contract
// reads from them.
//
// A retry reuses the references of the previous attempt, so [Audit.checkRetry] checks it instead.
func (a *Audit) checkReferences(e *effectRecord, c *contract) {
	b := &e.Prepared.Binding
	if b.Retry != nil {
		return
	}
	want := events.References{}
	for _, r := range c.References(e.exposedFields(c)) {
		named := a.effects.get(string(r.Effect))
		if a.check(ruleContracts, named != nil && named.actor() == e.actor(), ContractMismatch, "payload."+r.Field+" does not refer to an effect of the same producer") &&
			c.ReadsReferences() {
			want[r.Field] = named.buildReference(c.Contract, r.Field)
		}
	}
	if len(want)+len(b.References) == 0 {
		return
	}
	a.check(ruleContracts, maps.EqualFunc(want, b.References, func(x, y events.Reference) bool {
		return x.EffectID == y.EffectID && x.ProviderRef == y.ProviderRef && bytes.Equal(x.Result, y.Result)
	}), ContractMismatch, "the binding's references do not match the effects that the payload refers to")
}

// buildReference builds the reference that a binding should contain if the given payload field
// refers to e. The reference consists of the values that contract c reads from e.
func (e *effectRecord) buildReference(c *operation.Contract, field string) events.Reference {
	r := events.Reference{EffectID: e.ID}
	if e.Settled == nil {
		return r
	}
	providerRef, result := e.Settled.ProviderRef, e.Settled.Evidence.Result
	if d := e.Completed; d != nil {
		if providerRef == "" {
			providerRef = d.ProviderRef
		}
		if len(d.Evidence.Result) > 0 {
			result = d.Evidence.Result
		}
	}
	readsProviderRef, readsResult := c.ReadsReference(field)
	if readsProviderRef {
		r.ProviderRef = providerRef
	}
	if readsResult {
		r.Result = result
	}
	return r
}
