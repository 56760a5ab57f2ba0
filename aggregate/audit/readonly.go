package audit

import (
	"maps"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// isReadOnly reports whether the effect's contract sets `read_only: true`.
func (a *Audit) isReadOnly(e *effectRecord) bool {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	return c != nil && c.ReadOnly
}

// checkNoEffectCost checks the cost that was charged for a `no_effect` outcome. A read-only effect
// that has been claimed spends 1 from the `effects` budget, and any other effect spends nothing. If
// the contract is not available, for example when verifying a passport, either cost is accepted.
func (a *Audit) checkNoEffectCost(e *effectRecord, d events.Settled) {
	isEmpty := len(d.Cost) == 0
	isOneRead := e.Claim != nil && maps.Equal(d.Cost, events.Amounts{aggregate.UnitEffects: 1})
	switch {
	case a.rules.lookupContract(&e.Prepared.Binding) == nil && isOneRead && len(d.Overrun) == 0:
	case a.isReadOnly(e) && e.Claim != nil:
		a.check(ruleBudget, isOneRead && len(d.Overrun) == 0, CostMismatch, "a claimed read-only effect must be charged "+
			"exactly 1 against the \"effects\" budget")
	default:
		a.check(ruleBudget, isEmpty && len(d.Overrun) == 0, CostMismatch, "the outcome is \"no_effect\", but a cost was charged")
	}
}

// checkLostSend checks that an effect that was settled with the reason `dispatcher_lost` is
// read-only. Any other effect must become unknown when its dispatcher is lost.
func (a *Audit) checkLostSend(e *effectRecord, d events.Settled) {
	if d.Reason == events.ReasonDispatcherLost {
		a.check(ruleContracts, a.isReadOnly(e) && d.Outcome == events.OutcomeNoEffect, ContractMismatch,
			"the effect was settled even though its response was lost, but its contract does not set \"read_only\"")
	}
}

// isInconclusiveRead reports whether a read-only effect was settled because its send proved nothing.
// The evidence can then name a rule whose required values were missing.
func (a *Audit) isInconclusiveRead(e *effectRecord, d events.Settled) bool {
	return d.Outcome == events.OutcomeNoEffect && d.Reason == events.ReasonUnclassified && a.isReadOnly(e)
}

// checkUnknownRead checks the reason why a read-only effect became unknown. The only valid reason
// is that part of the ledger's history is missing.
func (a *Audit) checkUnknownRead(e *effectRecord, d events.Unknown) {
	if a.isReadOnly(e) {
		a.check(ruleContracts, d.Reason == events.ReasonHistoryMissing, ContractMismatch, "a read-only effect that receives no "+
			"response must be settled as \"no_effect\"")
	}
}
