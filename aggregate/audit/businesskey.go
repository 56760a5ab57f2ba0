package audit

import (
	"maps"
	"reflect"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// keyRecord is the audit's record of the effects that currently hold one business key.
type keyRecord struct {
	Holds map[events.EffectID]keyHold `json:"holds,omitempty"`
}

// A keyHold records that an effect holds a business key, and for how long.
type keyHold struct {
	Until events.Instant `json:"until,omitzero"` // zero if the hold never expires
	// Contradicted is the log position of the most recent evidence that contradicted the effect's
	// outcome.
	Contradicted events.Position `json:"contradicted,omitzero"`
}

func (e *effectRecord) qualifiedBusinessKey() string {
	b := &e.Prepared.Binding
	return string(e.Tenant) + "\x00" + string(b.Operation) + "\x00" + b.BusinessKey
}

// businessKeySpec returns the business key declaration of an effect's contract, or the zero value
// if there is none.
func (a *Audit) businessKeySpec(e *effectRecord) operation.Unique {
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil && c.Unique != nil {
		return *c.Unique
	}
	return operation.Unique{}
}

// checkBusinessKey recomputes an effect's business key from the logged payload or, if the payload
// is protected, from its exposed fields.
func (a *Audit) checkBusinessKey(e *effectRecord, c *contract, payload operation.Payload) {
	if c.Unique == nil && e.Prepared.Binding.BusinessKey == "" {
		return
	}
	key, err := c.BusinessKey(payload)
	a.check(ruleContracts, err == nil && key == e.Prepared.Binding.BusinessKey, ContractMismatch, "the business key does not match "+
		"the key computed from the payload")
	e.PreparedIn = a.at
}

// businessKeyStatus describes the other effects that currently hold e's business key:
//   - `held` is true if there is at least one such effect.
//   - `byNamed` is true if the effect with the ID `named` is one of them.
//   - `retaken` is true if the outcome of any of them was contradicted after e was prepared.
func (a *Audit) businessKeyStatus(e *effectRecord, named events.EffectID) (held, byNamed, retaken bool) {
	if e.Prepared.Binding.BusinessKey == "" {
		return false, false, false
	}
	if k := a.keys.get(e.qualifiedBusinessKey()); k != nil {
		for id, h := range k.Holds {
			if id != e.ID && (h.Until == 0 || a.now < h.Until) {
				held, byNamed, retaken = true, byNamed || id == named, retaken || e.PreparedIn.Less(h.Contradicted)
			}
		}
	}
	return held, byNamed, retaken
}

// approvedDuplicateID returns the ID of the earlier effect that an approver has allowed e to
// duplicate, or "" if e's permit does not include such an approval.
func (a *Audit) approvedDuplicateID(e *effectRecord) events.EffectID {
	if e.Permit == nil || e.Permit.Authorization.Kind != events.AuthorizationApproval || !a.businessKeySpec(e).Approval {
		return ""
	}
	return e.Permit.Authorization.Lifts.OrZero().DuplicateOf
}

// isDuplicate reports whether e can be terminated as a duplicate because another effect holds its
// business key.
func (a *Audit) isDuplicate(e *effectRecord) bool {
	held, approved, retaken := a.businessKeyStatus(e, a.approvedDuplicateID(e))
	return retaken || held && !approved && !e.Admitted
}

// auditBusinessKey checks that an event is consistent with the current holders of the effect's
// business key, and then updates the set of holders. The event must already have been applied to
// the effect's record.
func (a *Audit) auditBusinessKey(ev *events.Event, e *effectRecord) {
	if d, ok := ev.Data.(events.Completed); ok && d.ZeroCost {
		a.check(ruleBudget, e.Prepared.Binding.BusinessKey != "" && d.Outcome == events.OutcomeFailed && len(d.Cost) == 0 && !d.CostInvalid,
			CostMismatch, "\"zero_cost\" can be set only for a failed job that has a business key and incurred no cost")
	}
	if e.Prepared.Binding.BusinessKey == "" {
		return
	}
	switch ev.Type {
	case events.TypePermitted, events.TypeAdmitted, events.TypeDispatched:
		held, approved, retaken := a.businessKeyStatus(e, a.approvedDuplicateID(e))
		a.check(ruleUnique, !held || approved || ev.Type == events.TypeDispatched, DuplicateBusinessKey,
			"the effect has the same business key as another effect, and was not approved as a duplicate of that effect")
		a.check(ruleUnique, !retaken, DuplicateBusinessKey, "the business key belongs to another effect again, because new "+
			"evidence contradicted that effect's recorded outcome")
	}
	if slices.Contains([]events.Type{events.TypeAdmitted, events.TypeUnknown, events.TypeSettled, events.TypeCompleted, events.TypeContradicted}, ev.Type) {
		a.updateBusinessKeyHold(ev, e)
	}
}

// updateBusinessKeyHold acquires or releases the effect's business key in response to an event,
// following the rules in section 7 of the specification.
func (a *Audit) updateBusinessKeyHold(ev *events.Event, e *effectRecord) {
	name := e.qualifiedBusinessKey()
	k := a.keys.get(name)
	if k == nil {
		k = &keyRecord{}
		a.keys.set(name, k)
	}
	if k.Holds == nil {
		k.Holds = map[events.EffectID]keyHold{}
	}
	maps.DeleteFunc(k.Holds, func(_ events.EffectID, h keyHold) bool { return h.Until != 0 && h.Until <= a.now })
	h := keyHold{Contradicted: k.Holds[e.ID].Contradicted}
	if d, ok := ev.Data.(events.Contradicted); ok {
		h.Contradicted, e.LateSuccess = a.at, e.LateSuccess || d.Outcome == events.OutcomeSucceeded
	}
	outcome, free := e.finalOutcome()
	if within := a.businessKeySpec(e).Within; within > 0 && outcome != events.OutcomeUnknown && (outcome == events.OutcomeSucceeded || e.LateSuccess) {
		h.Until = a.now.Add(within)
	}
	k.Holds[e.ID] = h
	if h.Contradicted == (events.Position{}) && (outcome == events.OutcomeNoEffect || outcome == events.OutcomeFailed && free) {
		delete(k.Holds, e.ID)
	}
	a.keys.markChanged(name, k)
}

// finalOutcome returns the effect's final outcome and reports whether its cost was zero. For an
// accepted job, the final outcome is the outcome of the job. The outcome is unknown until the
// effect has been settled and any such job has completed.
func (e *effectRecord) finalOutcome() (outcome events.Outcome, free bool) {
	switch {
	case e.Completed != nil:
		return e.Completed.Outcome, e.Completed.ZeroCost
	case e.Settled == nil || e.isAccepted():
		return events.OutcomeUnknown, false
	}
	free = !e.Settled.CostInvalid
	for _, amount := range e.Settled.Cost {
		free = free && amount == 0
	}
	return e.Settled.Outcome, free
}

// checkPermitOverrides checks that a permit overrides exactly the limits and business keys that are
// listed in the approver's signed statement.
func (a *Audit) checkPermitOverrides(p *events.Permit) {
	var signed policy.Statement
	if p.Statement != "" {
		// Ignore the error, because an invalid statement is reported by the signature check.
		signed, _ = policy.ParseStatement(p.Statement)
	}
	if p.Authorization.Lifts != nil || signed.Lifts != nil {
		a.check(ruleDigests, p.Authorization.Kind == events.AuthorizationApproval && reflect.DeepEqual(p.Authorization.Lifts, signed.Lifts),
			SignatureInvalid, "the permit and the approver's signed statement override different limits or duplicate checks")
	}
}
