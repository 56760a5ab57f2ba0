package audit

import (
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
	case events.Returned:
		return &d.Evidence
	case events.EvidenceDeferred:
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
