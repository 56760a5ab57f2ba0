package aggregate

import (
	"slices"
	"strconv"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks a new effect and its approval against soft limits and business keys.

// Some of the controls that the ledger's owner configures, such as soft limits and business keys,
// make an effect wait for approval even if the policy allows the effect. The approver's signed
// statement lists the controls that the approval lifts (overrides), and the permit records the same
// list.
//
// The controls are checked three times: when the effect is prepared, when it is approved and when
// it is admitted. Only the last check is atomic with the admission. If that check finds that the
// effect violates a control that its permit does not lift, the effect is refused. It cannot go back
// for another approval, because an effect never gets a second permit.

// A controlsResult is the result of checking a new effect against controls such as soft limits and
// business keys. Only effects that the policy has not denied are checked.
type controlsResult struct {
	refusal events.Reason // if set, the effect is refused for this reason
	waits   bool          // the effect needs an approval even if the policy allows it
}

// applyControls applies the owner's controls, such as soft limits and business keys, to a new
// effect.
func (tx *draft) applyControls(e *Effect, producer events.User) controlsResult {
	if tx.s.isAlreadySentAt(e, tx.in.At) {
		return controlsResult{refusal: events.ReasonDuplicate}
	}
	return tx.applyLoggedControls(e, producer)
}

// applyLoggedControls is the part of [draft.applyControls] that ignores the keys that were already sent.
func (tx *draft) applyLoggedControls(e *Effect, producer events.User) controlsResult {
	if tx.s.hasRival(e, forRequest, tx.in.At) {
		return controlsResult{refusal: events.ReasonDuplicate}
	}
	if !tx.s.hasRival(e, forAdmission, tx.in.At) {
		return controlsResult{waits: len(tx.s.findLiftableLimits(e, tx.in.At)) > 0}
	}
	// If the contract allows duplicates, the duplicate waits for approval, unless a policy
	// explicitly forbids requesting approval for it.
	if asked, _ := tx.s.evaluateApprovalRequest(e, producer); !tx.s.allowsDuplicates(e) || !asked.Allow && len(asked.Determining) > 0 {
		return controlsResult{refusal: events.ReasonDuplicate}
	}
	return controlsResult{waits: true}
}

// evaluateApprovalRequest evaluates the policy for the action request_approval.
func (s *State) evaluateApprovalRequest(e *Effect, producer events.User) (policy.Decision, policy.Request) {
	contract := s.contract(&e.Prepared.Binding).Contract
	return s.authorize(policy.ActionRequestApproval, producer, contract, s.policyContext(e, contract))
}

// requiredLifts returns the controls that an approval of e must override at the given time.
func (s *State) requiredLifts(e *Effect, at events.Instant) (needed events.Lifts) {
	if others := s.rivals(e, forAdmission, at); len(others) > 0 && s.allowsDuplicates(e) {
		needed.DuplicateOf = others[0].EffectID
		for i := 0; i < len(others) && s.Format() >= formatWithNamedHolders; i++ {
			needed.Holders = append(needed.Holders, others[i].EffectID)
		}
	}
	needed.Limits = s.findLiftableLimits(e, at)
	return needed
}

// liftedControls returns the controls that the effect's permit overrides.
func (e *Effect) liftedControls() events.Lifts {
	if e.Permit == nil {
		return events.Lifts{}
	}
	return e.Permit.Authorization.Lifts.OrZero()
}

// isLiftable reports whether every override listed in the signed statement is allowed for e.
func (s *State) isLiftable(e *Effect, signed policy.Statement) bool {
	if signed.Lifts == nil {
		return true
	}
	lifts := signed.Lifts
	if lifts.DuplicateOf != "" || len(lifts.Holders) > 0 {
		isInvalid := func(id events.EffectID) bool {
			_, err := ulid.ParseStrict(string(id))
			return err != nil
		}
		if isInvalid(lifts.DuplicateOf) || slices.ContainsFunc(lifts.Holders, isInvalid) || !s.allowsDuplicates(e) {
			return false
		}
	}
	if slices.ContainsFunc(lifts.Limits, func(l events.LiftedLimit) bool { return !l.IsSoft() }) {
		return false
	}
	return signed.Decision == policy.DecisionApprove
}

// checkLifts checks an approval of e against controls such as soft limits and business keys. If e
// is a duplicate and its contract does not allow duplicates, e is refused. If the signed statement
// does not override every control that blocks e, checkLifts returns an error and e keeps waiting
// for approval.
func (tx *draft) checkLifts(e *Effect, signed policy.Statement) *wire.Error {
	if !tx.s.allowsDuplicates(e) && tx.s.isUnapprovedDuplicate(e, tx.in.At) {
		tx.terminateEffect(e, events.SystemActor, events.ReasonDuplicate)
		return RefusalError(events.ReasonDuplicate)
	}
	if len(signed.Lifts.OrZero().Limits) > 0 && !tx.s.canRequestApproval(e) {
		return wire.FieldError(wire.ApprovalInvalid, "statement", "the statement overrides a soft limit, but the policy does "+
			"not allow the \"request_approval\" action for this effect; review the pending effect again and sign its "+
			"current statement")
	}
	lifted, needed := signed.Lifts.OrZero(), tx.s.requiredLifts(e, tx.in.At)
	if i := slices.IndexFunc(needed.Holders, func(h events.EffectID) bool { return !lifted.Names(h) }); i >= 0 {
		return wire.FieldError(wire.ApprovalInvalid, "statement", "the statement does not name effect "+string(needed.Holders[i])+
			", which holds the same business key, so this approval would repeat the action once more; review the pending effect "+
			"again, and sign its current statement only if that is intended")
	}
	if !lifted.Covers(needed) {
		return wire.FieldError(wire.ApprovalInvalid, "statement", "the statement is missing a limit or duplicate check that "+
			"the approval needs to override; review the pending effect again and sign its current statement")
	}
	return nil
}

// liftQuorums returns the quorums that the owner currently requires for overriding the given
// controls.
func (s *State) liftQuorums(e *Effect, lifts events.Lifts) (all []policy.Quorum) {
	add := func(control, group string, count int) {
		if group != "" || count > 0 {
			all = append(all, policy.Quorum{Policy: control, Group: group, Count: max(count, 1)})
		}
	}
	if lifts.DuplicateOf != "" {
		if u := s.unique(e); u != nil {
			add("business key", u.Approvers, u.Approvals)
		}
	}
	if len(lifts.Limits) == 0 {
		return all
	}
	for _, task := range s.taskWithAncestors(e.Tenant, e.TaskID()) {
		for _, l := range task.Limits {
			if lifts.HasLimit(task.ID, l.TaskLimit) {
				add("limit "+l.String()+" of task "+string(task.ID), l.Approvers, l.Approvals)
			}
		}
	}
	return all
}

// describeDuplicate explains why a duplicate needs an approval, or returns "" if the effect is not
// a duplicate. The text must not contain a semicolon, which separates the reasons for an approval.
func describeDuplicate(p *wire.Pending) string {
	d := p.Duplicate
	if d == nil {
		return ""
	}
	reason := "this effect duplicates effect " + string(d.EffectID) + ", which has the same business key"
	if d.Others > 0 {
		reason += " (" + strconv.Itoa(d.Others+1) + " effects hold that key)"
	}
	if d.Revoked {
		reason = "an earlier step was revoked, and its work may have been done by hand: " + reason
	}
	if d.Unsettled {
		reason = "an earlier effect has not been settled and may still take effect: " + reason
	}
	if !d.Approvable {
		reason += ", and the operation does not allow duplicates, so this effect will be refused even if it is approved"
	}
	return reason
}
