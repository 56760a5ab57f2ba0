package aggregate

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides whether, and until when, an unknown effect may be sent again with the same
// idempotency key, and whether a running attempt is still authorized.

// checkResubmitAuthority checks that the effect is still authorized and that the operator may
// resubmit it. It runs when the resubmission is authorized, and again just before it is sent.
func (s *State) checkResubmitAuthority(e *Effect, operator events.User, at events.Instant) *wire.Error {
	o := s.contract(&e.Prepared.Binding)
	if o == nil {
		return wire.NewError(wire.ReconciliationUnsupported, "the effect's contract is not registered")
	}
	if allowed, _ := s.authorize(policy.ActionResubmit, operator, o.Contract, s.policyContext(e, o.Contract)); !allowed.Allow {
		return wire.FieldError(wire.PolicyDenied, "method", `the owner's policy does not allow resubmitting this effect; the policy must explicitly permit Action::"resubmit", because a resubmission can cause the action to happen if the original request never reached the service`)
	}
	instead := "; settle the effect with evidence"
	if e.isQueryable(o.Contract) {
		instead = "; reconcile the effect with the \"query\" method, or settle it with evidence"
	}
	if s.hasUncertainKeyAge(e) {
		return wire.FieldError(wire.ReconciliationUnsupported, "method", "the clock may have been wrong when the effect was sent, so the "+
			"service may have forgotten its idempotency key"+instead)
	}
	switch reason := s.sendRefusal(e, byResubmission, at); reason {
	case "":
		return pausedError(s.PauseOf(e))
	case events.ReasonPolicyDenied:
		if cause := s.explainEnd(e, reason, at); cause != "" {
			return wire.FieldError(wire.PolicyDenied, "method", "the effect is no longer authorized, because "+cause+instead)
		}
		return wire.FieldError(wire.PolicyDenied, "method", "the owner's policy no longer allows the effect, or the effect no longer "+
			"has the approvers that it needs"+instead)
	case events.ReasonDuplicate:
		if s.isAlreadySent(e) {
			return wire.FieldError(wire.DuplicateEffect, "method", "the ledger's owner has recorded the effect's key as already sent"+instead)
		}
		return wire.FieldError(wire.DuplicateEffect, "method", "another effect with the same business key may have happened, or "+
			"has been approved in place of this one"+instead)
	case events.ReasonHistoryMissing:
		return wire.FieldError(wire.ReconciliationUnsupported, "method", "the effect is older than a gap in the ledger's history, in "+
			"which another effect may have replaced it"+instead)
	default:
		refusal := RefusalError(reason)
		return wire.FieldError(refusal.Code, "method", refusal.Message+instead)
	}
}

// isResubmittable reports whether an operator who has the policy's permission could resubmit e now,
// provided that the operation's secrets have not changed.
func (s *State) isResubmittable(e *Effect, at events.Instant) bool {
	op := s.contract(&e.Prepared.Binding)
	return e.State == wire.StateUnknown && e.Claim != nil && op != nil && e.Running() == nil && e.countedAttempts() < MaxAttempts &&
		checkResubmittable(e, op.Contract, at.Add(DefaultAttemptDeadline), e.Claim.CredentialSHA256) == nil &&
		s.sendRefusal(e, byResubmission, at) == "" && s.PauseOf(e) == nil && !s.hasUncertainKeyAge(e)
}

// ResubmissionDeadline returns the time before which a resubmission of e must start to get the default
// deadline, or zero if it is too late or e cannot be resubmitted. It also reports whether the idempotency key
// sets that time, rather than the expiry of a task or a user.
//
// It skips the expensive checks of the policy and the business key, which
// [State.ResubmissionPrerequisites] performs. Neither considers a running attempt or the operation's secrets.
func (s *State) ResubmissionDeadline(e *Effect, at events.Instant) (deadline events.Instant, isKeyExpiry bool) {
	if e.State != wire.StateUnknown || e.Claim == nil || e.Unknown.Reason == events.ReasonHistoryMissing {
		return 0, false
	}
	keyExpiry := e.Claim.IdempotencyUntil.Add(-resubmitMargin)
	if at >= keyExpiry || e.StepEnded != nil || e.isDisputed() || e.countedAttempts() >= MaxAttempts || s.precedesGap(e) || s.hasUncertainKeyAge(e) {
		return 0, false
	}
	op := s.contract(&e.Prepared.Binding)
	if op == nil || op.Retired || op.Contract.Reconcile == nil || !op.Contract.Reconcile.ResubmitSameKey {
		return 0, false
	}
	end := s.authorityEnd(e, at, keyExpiry)
	deadline = end.Add(-DefaultAttemptDeadline)
	if at >= deadline {
		return 0, false
	}
	return deadline, end == keyExpiry
}

// authorityEnd returns the time at which e's tasks, producer or approvers stop authorizing it, or `limit` if
// that is earlier.
func (s *State) authorityEnd(e *Effect, at, limit events.Instant) events.Instant {
	end := limit
	for _, task := range s.taskWithAncestors(e.Tenant, e.TaskID()) {
		if task.Closed != nil {
			return at
		}
		end = min(end, task.ExpiresAt)
	}
	if producer, _ := s.User(e.Actor()); producer.ExpiresAt != 0 {
		end = min(end, producer.ExpiresAt)
	}
	if e.Permit == nil || e.Permit.Authorization.Kind != events.AuthorizationApproval {
		return end
	}
	for _, name := range append(approverNames(e.Approvals), e.Permit.Authorization.Approver) {
		if approver, _ := s.User(name); approver.Expired(end) && s.isApprovalRevoked(e, approver.ExpiresAt) {
			end = approver.ExpiresAt
		}
	}
	return end
}

// ResubmissionPrerequisites reports whether an effect that has a [State.ResubmissionDeadline] is still
// authorized. If so, it returns [wire.AfterPolicy] unless the policy permits one of the given users to
// resubmit the effect, and [wire.AfterResume] if the effect is paused.
func (s *State) ResubmissionPrerequisites(e *Effect, by []Caller, at events.Instant) (after []wire.Prerequisite, isAuthorized bool) {
	op := s.contract(&e.Prepared.Binding)
	if op == nil || s.sendRefusal(e, byResubmission, at) != "" {
		return nil, false
	}
	isPermitted := func(c Caller) bool {
		user, _ := s.User(c.Actor())
		if user.Role != events.RoleOperator || user.Tenant != e.Tenant || user.Expired(at) || e.isOwnedBy(user) {
			return false
		}
		return !slices.ContainsFunc([]string{policy.ActionResubmit, policy.ActionReconcile}, func(action string) bool {
			decision, _ := s.authorize(action, user, op.Contract, s.policyContext(e, op.Contract))
			return !decision.Allow
		})
	}
	if !slices.ContainsFunc(by, isPermitted) {
		after = append(after, wire.AfterPolicy)
	}
	if s.PauseOf(e) != nil {
		after = append(after, wire.AfterResume)
	}
	return after, true
}

// checkResubmittable checks that the effect's contract and original claim allow it to be
// resubmitted with the same idempotency key before the deadline.
func checkResubmittable(e *Effect, c *operation.Contract, deadline events.Instant, credential events.Digest) *wire.Error {
	switch {
	case !c.Supports()["resubmit_same_key"]:
		return wire.FieldError(wire.ReconciliationUnsupported, "method", "the operation does not support resubmitting an "+
			"effect with the same idempotency key")
	case e.Claim == nil || e.Unknown.Reason == events.ReasonHistoryMissing:
		return wire.FieldError(wire.ReconciliationUnsupported, "method", "another copy of the ledger may have sent the "+
			"effect; query the service instead")
	case e.Claim.CredentialSHA256 != credential:
		return wire.FieldError(wire.ReconciliationUnsupported, "method", "the operation's secrets have changed since the effect was sent")
	case deadline.Add(resubmitMargin) >= e.Claim.IdempotencyUntil:
		return wire.FieldError(wire.IdempotencyWindowExpired, "method", "the idempotency key may have expired at the service")
	}
	return nil
}

// checkNoResubmissionUnderway refuses an operator's statement that nothing was paid while the request
// of a resubmission may still be open. The ledger or a settlement can end an attempt, but cannot
// recall its request.
func (s *State) checkNoResubmissionUnderway(e *Effect, at events.Instant) *wire.Error {
	for _, a := range slices.Backward(e.Attempts) {
		if a.Method != events.MethodResubmitSameKey {
			continue
		}
		isCutShort := a.Result == events.AttemptSuperseded
		if a.Result == events.AttemptInconclusive {
			isCutShort = a.Evidence == nil || a.Evidence.Source == "ledger" // the state of log format 1 does not say who ended it
		}
		mayStillArrive := isCutShort && at < a.Deadline && !s.hasIncarnationEnded(a.Dispatcher)
		if a.Result == "" || mayStillArrive {
			return wire.NewError(wire.AttemptInProgress, "a resubmission may be on its way to the service until "+s.head.Clock.WallTime(a.Deadline).String()+
				", and can still perform the action; check the service's records again once it has ended")
		}
	}
	return nil
}

// Revoked explains why the running attempt is no longer authorized, or returns "" if the attempt is
// still authorized. An automatic attempt is authorized by the contract and is never revoked.
func (s *State) Revoked(e *Effect, at events.Instant) string {
	a := e.Running()
	if a == nil || a.AuthorizedBy == events.SystemActor {
		return ""
	}
	operator, known := s.User(a.AuthorizedBy)
	if !known || operator.Expired(at) || operator.Role != events.RoleOperator || !s.isOwnerSince(a.AuthorizedBy, a.Started) {
		return "the user who authorized the attempt is no longer an operator"
	}
	if a.Method != events.MethodResubmitSameKey {
		return ""
	}
	if refusal := s.checkResubmitAuthority(e, operator, at); refusal != nil {
		return refusal.Message
	}
	return ""
}
