package audit

import (
	"maps"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// isReadOnly reports whether the effect's contract has read_only: true.
func (a *Audit) isReadOnly(e *effectRecord) bool {
	c := a.rules.contractOf(&e.Prepared.Binding)
	return c != nil && c.ReadOnly
}

// checkNoEffectCost checks the cost of a no_effect outcome. A claimed read-only effect spends one
// unit of "effects", and any other effect spends nothing. If the contract is unavailable, as in a
// passport, both costs are accepted.
func (a *Audit) checkNoEffectCost(e *effectRecord, d events.Settled) {
	isFree := len(d.Cost) == 0
	isOneRead := e.Claim != nil && maps.Equal(d.Cost, events.Amounts{aggregate.UnitEffects: 1})
	switch {
	case a.rules.contractOf(&e.Prepared.Binding) == nil && isOneRead && len(d.Overrun) == 0:
	case a.isReadOnly(e) && e.Claim != nil:
		a.check(ruleBudget, isOneRead && len(d.Overrun) == 0, CostMismatch, "a read-only effect that has been claimed must "+
			"spend exactly 1 from the \"effects\" budget")
	default:
		a.check(ruleBudget, isFree && len(d.Overrun) == 0, CostMismatch, "the outcome is \"no_effect\", but a cost was charged")
	}
}

// checkLostSend checks that only read-only effects are settled as a result of a lost dispatcher.
func (a *Audit) checkLostSend(e *effectRecord, d events.Settled) {
	if d.Reason == events.ReasonDispatcherLost {
		a.check(ruleContracts, a.isReadOnly(e) && d.Outcome == events.OutcomeNoEffect, ContractMismatch,
			"the effect was settled even though its response was lost, which is allowed only if the contract sets \"read_only\"")
	}
}

// checkUnknownRead checks that a read-only effect becomes unknown only because of a gap in the
// history.
func (a *Audit) checkUnknownRead(e *effectRecord, d events.Unknown) {
	if a.isReadOnly(e) {
		a.check(ruleContracts, d.Reason == events.ReasonHistoryMissing, ContractMismatch, "a read-only effect that receives no "+
			"response must be settled as \"no_effect\"")
	}
}
