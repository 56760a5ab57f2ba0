package aggregate

import (
	"slices"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Some of the owner's controls, such as soft limits and business keys, make an effect wait for
// approval even if the policy allows the effect. The approver's signed statement lists the controls
// that the approval lifts (overrides), and the permit records the same list.
//
// The controls are checked when the effect is prepared, approved and admitted. Only the last check
// is atomic with the admission. If the effect then violates a control that the permit does not
// lift, the effect is refused, because an effect never gets a second permit.

// A controlsResult is the result of applying the owner's controls to a new effect that the policy
// does not deny.
type controlsResult struct {
	refusal events.Reason // if set, the effect is refused for this reason
	waits   bool          // the effect needs an approval even if the policy allows it
}

// applyControls applies the owner's controls, such as soft limits and business keys, to a new
// effect.
func (t *draft) applyControls(e *Effect, producer events.User) controlsResult {
	if len(t.s.otherHolders(e, t.in.At)) == 0 {
		return controlsResult{waits: len(t.s.liftableLimits(e, t.in.At)) > 0}
	}
	// If the contract allows duplicates, the effect may wait for approval unless a policy
	// explicitly forbids requesting one.
	if asked, _ := t.s.requestApproval(e, producer); !t.s.allowsDuplicates(e) || !asked.Allow && len(asked.Determining) > 0 {
		return controlsResult{refusal: events.ReasonDuplicate}
	}
	return controlsResult{waits: true}
}

// requestApproval evaluates the policy for the action request_approval.
func (s *State) requestApproval(e *Effect, producer events.User) (policy.Decision, policy.Request) {
	contract := s.contract(&e.Prepared.Binding).Contract
	return s.authorize(policy.ActionRequestApproval, producer, contract, s.policyContext(e, contract))
}

// liftsFor returns the controls that an approval of e must override at the given time.
func (s *State) liftsFor(e *Effect, at events.Instant) (needed events.Lifts) {
	if others := s.otherHolders(e, at); len(others) > 0 && s.allowsDuplicates(e) {
		needed.DuplicateOf = others[0].EffectID
	}
	needed.Limits = s.liftableLimits(e, at)
	return needed
}

// lifted returns the controls that the effect's permit overrides.
func (e *Effect) lifted() events.Lifts {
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
	if first := signed.Lifts.DuplicateOf; first != "" {
		if _, err := ulid.ParseStrict(string(first)); err != nil || !s.allowsDuplicates(e) {
			return false
		}
	}
	if slices.ContainsFunc(signed.Lifts.Limits, func(l events.LiftedLimit) bool { return !l.IsSoft() }) {
		return false
	}
	return s.Format() >= 3 && signed.Decision == policy.DecisionApprove
}

// checkLifts applies the owner's controls to an approval of e. It ends e if e is a duplicate that
// no approval can allow. If the statement does not override every control that blocks e, the effect
// keeps waiting.
func (t *draft) checkLifts(e *Effect, signed policy.Statement) *wire.Error {
	if !t.s.allowsDuplicates(e) && t.s.isUnapprovedDuplicate(e, t.in.At) {
		t.end(e, events.SystemActor, events.ReasonDuplicate)
		return RefusalError(events.ReasonDuplicate)
	}
	if len(signed.Lifts.OrZero().Limits) > 0 && !t.s.mayRequestApproval(e) {
		return wire.FieldError(wire.ApprovalInvalid, "statement", "the statement overrides a soft limit, but the policy does "+
			"not allow the \"request_approval\" action for this effect; review the pending effect again and sign its "+
			"current statement")
	}
	if !signed.Lifts.OrZero().Covers(t.s.liftsFor(e, t.in.At)) {
		return wire.FieldError(wire.ApprovalInvalid, "statement", "the statement does not list every limit or duplicate "+
			"check that this approval must override; review the pending effect again and sign its current statement")
	}
	return nil
}

// liftReason explains why a duplicate needs an approval, or returns "".
func liftReason(p *wire.Pending) string {
	d := p.Duplicate
	if d == nil {
		return ""
	}
	reason := "this effect duplicates effect " + string(d.EffectID) + ", which has the same business key"
	if d.Unsettled {
		reason = "an earlier effect has not been settled and may still take effect: " + reason
	}
	if !d.Approvable {
		reason += "; the operation does not allow duplicates, so approving this effect will cause it to be refused"
	}
	return reason
}
