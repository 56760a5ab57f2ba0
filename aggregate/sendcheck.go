package aggregate

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// A sendKind is one of the ways in which an effect's request can reach the service.
type sendKind uint8

const (
	byClaim sendKind = iota
	// A resubmission may be the first request that arrives, so it needs everything that a claim
	// needs. Only the permit and the binding may have expired. In their place, an operator authorizes
	// the resubmission, and the service must still retain the idempotency key.
	byResubmission
	// A retry is a new effect with the same request. It gets its own permit and business key.
	byRetry
)

// sendRefusal returns the reason why e's request may not go to the service in the given way, or ""
// if it may (invariant A16). Approvals, admissions, claims, resubmissions, the sweep and the hints
// in views all call it. It does not check pauses, which only delay an effect. Admission reserves
// budgets and limits, so it checks a limit only if a wrong clock may have misled the admission.
func (s *State) sendRefusal(e *Effect, kind sendKind, at events.Instant) events.Reason {
	if kind == byClaim && at >= e.ExpiresAt() {
		return events.ReasonExpired
	}
	if reason := s.closeReason(e, at); reason != "" {
		return reason
	}
	if kind != byClaim {
		switch run := s.Run(e.Tenant, e.Prepared.Context.RunID); {
		case run == nil:
		case run.Outcome == events.RunOutcomeCancelled:
			return events.ReasonRunCancelled
		case run.Outcome != "" && kind == byRetry:
			return events.ReasonRunFinished
		}
	}
	if kind == byResubmission && e.StepEnded != nil {
		return e.StepEnded.Reason
	}
	if kind == byClaim && e.retriedBy() == events.SystemActor && s.isTokenRemoved(e) {
		return events.ReasonTokenRemoved
	}
	authorized := e
	if kind == byRetry {
		authorized = e.asNewRequest()
	}
	if s.isForbidden(authorized, at) || s.isApprovalRevoked(authorized, at) {
		return events.ReasonPolicyDenied
	}
	// The missing history may have settled the effect, and then performed its action under a new step.
	if kind == byResubmission && s.precedesGap(e) {
		return events.ReasonHistoryMissing
	}
	if kind != byRetry && e.Prepared.Binding.Retry != nil && s.isContradicted(s.step(e.causalRecord())) {
		return events.ReasonContradicted
	}
	if s.isAlreadySent(e) {
		return events.ReasonDuplicate
	}
	if reason := s.keyRefusal(e, kind, at); reason != "" {
		return reason
	}
	if kind == byClaim && s.isOverLimitByConfirmedClock(e, at) {
		return events.ReasonLimitExceeded
	}
	return ""
}

// asNewRequest returns e without its permit and its history.
func (e *Effect) asNewRequest() *Effect {
	return &Effect{Tenant: e.Tenant, Principal: e.Principal, Prepared: e.Prepared}
}

// endReason returns the reason why an unclaimed effect must end, or "" if it is still authorized.
func (s *State) endReason(e *Effect, at events.Instant) events.Reason {
	return s.sendRefusal(e, byClaim, at)
}

// keyRefusal is the part of [State.sendRefusal] that concerns the business key.
func (s *State) keyRefusal(e *Effect, kind sendKind, at events.Instant) events.Reason {
	key, computed := s.currentKey(e)
	if !computed {
		return events.ReasonKeyOutdated
	}
	switch {
	case kind == byRetry && s.hasRival(e, forRetry, at), kind == byResubmission && s.hasRival(e, forResubmission, at):
		return events.ReasonDuplicate
	case kind == byRetry: // it gets the current key
	case key != "" && key != e.BusinessKey():
		return events.ReasonKeyOutdated
	case s.hasRival(e, forClaim, at):
		return events.ReasonDuplicate
	}
	return ""
}

// isApprovalRevoked reports whether the effect's approver, or the passkey that signed the approval,
// has been removed, or whether too few approvals are left. Removing a stolen key therefore stops
// every unsent effect that was approved with that key.
func (s *State) isApprovalRevoked(e *Effect, at events.Instant) bool {
	if s.Format() < formatWithRevokedApprovals || e.Permit == nil || e.Permit.Authorization.Kind != events.AuthorizationApproval {
		return false
	}
	u, known := s.User(e.Permit.Authorization.Approver)
	return !known || u.Role != events.RoleApprover || u.Expired(at) || !s.rules.hasSigningKey(u, e.Permit.PublicKey, e.Permit.WebAuthn != nil) ||
		s.lacksQuorum(e, u, at)
}

// isForbidden reports whether the current rules no longer allow an effect.
func (s *State) isForbidden(e *Effect, at events.Instant) bool {
	user, known := s.User(e.Actor())
	op := s.contract(&e.Prepared.Binding)
	if !known || user.Expired(at) || op == nil || !s.Owned(e) {
		return true
	}
	c := s.policyContext(e, op.Contract)
	if allowed, _ := s.authorize(policy.ActionCommit, user, op.Contract, c); allowed.Allow {
		return false
	}
	waitsOrApproved := e.Permit == nil || e.Permit.Authorization.Kind == events.AuthorizationApproval
	approval, _ := s.authorize(policy.ActionRequestApproval, user, op.Contract, c)
	return !waitsOrApproved || !approval.Allow
}

// lapseReason is like [State.endReason], but returns only reasons that are permanent, which makes
// them safe to report in queries before they are recorded in the log. It ignores the policy,
// because a policy change could be reverted before the log records that the effect has ended.
func (s *State) lapseReason(e *Effect, at events.Instant) events.Reason {
	if at >= e.ExpiresAt() {
		return events.ReasonExpired
	}
	return s.closeReason(e, at)
}

// closeReason returns the reason why the effect's task, operation, run or references no longer
// authorize the effect, or "" if they all still do. It ignores the effect's own expiry.
func (s *State) closeReason(e *Effect, at events.Instant) events.Reason {
	chain := s.taskWithAncestors(e.Tenant, e.TaskID())
	if len(chain) == 0 || !chain[0].Holds(e.Actor()) || wasHolderRemovedAfter(chain, e.Actor(), e.PreparedIn) {
		return events.ReasonTaskClosed
	}
	if reason := s.taskEndReason(chain, at); reason != "" {
		return reason
	}
	if op := s.contract(&e.Prepared.Binding); op != nil && op.Retired {
		return events.ReasonOperationRetired
	}
	if run := s.Run(e.Tenant, e.Prepared.Context.RunID); run != nil && run.Cancelled {
		return events.ReasonRunCancelled
	}
	if s.reliesOnRevised(e) {
		return events.ReasonConditionUnmet
	}
	return ""
}
