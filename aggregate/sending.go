package aggregate

import (
	"cmp"
	"maps"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Sending
//
// Several dispatchers can see the same admitted effect, and its authority can end while it waits. A
// dispatcher therefore sends only after the log has recorded its claim, which makes the effect
// dispatched. The claim has a deadline, and the digest of a nonce with which that dispatcher later
// reports the result.
//
// For example, two nodes claim the same refund. The first wins, and the second finds that the
// effect is no longer admitted. Had the owner changed the policy to forbid the refund in the
// meantime, the first claim would have settled it as no_effect instead. A pause, a hold or a
// retry's delay only postpones the claim.
//
// An effect is claimed at most once (A3). A claim, a resubmission and a retry pass the same checks,
// apart from the differences in [State.sendRefusal] (A16), so a new reason not to send belongs
// there. One of those checks is that an approved effect still has its approvers (A15).
//
// The chapter has no other file. This one also answers an executor that asks whether its effect is
// still authorized, and selects an operation's [Pacing]. Package dispatcher does the waiting and
// the sending. See "May this be sent?" in specification section 5, and section 8.
//
// Replay: Apply reaches [State.sendRefusal] and everything that it calls, including the policy, as
// well as [State.lapseReason], [State.PacingOf], [State.trackRate] and [Claim.deadline]. A check
// that only a new claim must pass belongs in [ClaimEffect.decide], which Apply does not reach.
// aggregate/audit rechecks claims in its admit.go and effect.go, and the reasons for ending an
// effect in its permit.go, which need the same change.

// decide grants the exclusive right to send the effect. Only an admitted effect gets it, and no command
// returns an effect to that state, so there is never a second claim (invariant A3).
//
// It checks the effect's authorization again, as [State.sendRefusal] lists. It does not check the budget, which is
// already reserved, or whether the run has finished. It checks the limits only after a confirmation of the clock.
func (c ClaimEffect) decide(tx *draft) *wire.Error {
	e := tx.s.Effect(c.EffectID)
	if e == nil || e.Admission == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	tx.d.EffectID = e.ID
	isSpent := e.IsCall() && e.Prepared.Binding.Retry != nil && tx.s.hasWon(c.NonceSHA256, tx.s.step(e.causalRecord()))
	if e.State != wire.StateAdmitted || isSpent {
		tx.d.Repeat = true
		return nil
	}
	if tx.s.hasIncarnationEnded(c.Dispatcher) {
		// A claim by this dispatcher would be treated as orphaned immediately, even though the node
		// would still be sending the effect.
		return wire.NewError(wire.NotDispatching, "this process is not recorded in the log yet, or a newer process has taken "+
			"over as this node")
	}
	if reason := tx.s.endReason(e, tx.in.At); reason != "" {
		tx.terminateEffect(e, events.SystemActor, reason)
		return nil
	}
	if refusal := pausedError(tx.s.PauseOf(e)); refusal != nil {
		return refusal
	}
	if c.AfterResultOf != "" {
		if earlier := tx.s.Effect(c.AfterResultOf); earlier != nil && earlier.State == wire.StateDispatched {
			return wire.NewError(wire.WaitTimeout, "the result of the previous send is not recorded yet")
		}
	}
	isResourceTest := c.ResourceTest && tx.s.holdAfter(e) > 0
	if refusal := cmp.Or(tx.s.delayRefusal(e, tx.in.At), tx.s.holdRefusal(e, isResourceTest, tx.in.At)); refusal != nil {
		return refusal
	}
	if e.hasDifferentCredential(c.CredentialSHA256) {
		tx.endForCredential(e)
		return nil
	}
	claim := events.Dispatched{Dispatcher: c.Dispatcher, NonceSHA256: c.NonceSHA256, Receipt: e.Admission.Receipt,
		DeadlineMS: c.DeadlineMS, CredentialSHA256: c.CredentialSHA256, ResourceTest: isResourceTest}
	if e.IsCall() {
		claim.Process = c.Process
	}
	if i := tx.s.contract(&e.Prepared.Binding).Contract.Idempotency; i != nil && i.Retention > 0 {
		firstClaim := tx.in.At
		if r := e.Prepared.Binding.Retry; r != nil && r.FirstClaimAt != 0 {
			firstClaim = r.FirstClaimAt
		}
		claim.IdempotencyUntil = firstClaim.Add(i.Retention)
	}
	tx.emitEffectEvent(e, events.SystemActor, claim)
	tx.d.Claimed = true
	return nil
}

// hasIncarnationEnded reports whether the log contains a later incarnation of the dispatcher's
// node. Only one process at a time can use a data directory, so a later incarnation proves that the
// dispatcher has exited.
func (s *State) hasIncarnationEnded(d events.Dispatcher) bool {
	_, ended := s.incarnationEndTime(d)
	return ended
}

// incarnationEndTime returns the time by which an incarnation had provably exited. It returns false
// if the log contains no proof of the exit.
func (s *State) incarnationEndTime(d events.Dispatcher) (events.Instant, bool) {
	now, known := s.head.Nodes[d.Node]
	return now.Since, known && now.Incarnation != d.Incarnation
}

// deadline returns the time by which the claimed send must finish.
func (c *Claim) deadline() events.Instant {
	return c.At.Add(time.Duration(c.DeadlineMS) * time.Millisecond)
}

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
	if len(e.Deferred) > 0 || e.MayBeReturned {
		return events.ReasonContradicted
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

// Authority reports whether the effect that an executor is working on is still authorized. If the
// request does not contain the claim's nonce, the effect is reported as nonexistent.
func (s *State) Authority(t events.Tenant, o events.OperationName, r wire.AuthorityRequest, at events.Instant) (*wire.Authority, *wire.Error) {
	e := s.Effect(r.EffectID)
	if e == nil || e.Claim == nil || e.Tenant != t || e.Operation() != o || DigestNonce(r.Claim) != e.Claim.NonceSHA256 {
		return nil, wire.NoSuchEffect()
	}
	chain, run := s.taskWithAncestors(t, e.TaskID()), s.Run(t, e.Prepared.Context.RunID)
	a := &wire.Authority{EffectID: e.ID, Deadline: e.Claim.deadline(), Position: s.head.Last,
		Claim: e.State == wire.StateDispatched && at < e.Claim.deadline(),
		Task:  len(chain) > 0 && s.taskEndReason(chain, at) == "",
		Run:   run != nil && !run.Cancelled && run.Outcome == ""}
	a.Reason = s.closeReason(e, at)
	switch {
	case !a.Claim:
		a.Reason = events.ReasonExpired
	case a.Reason != "":
	case !a.Run:
		a.Reason = events.ReasonRunFinished
	case s.isForbidden(e, at):
		a.Reason = events.ReasonPolicyDenied
	}
	a.Stands = a.Reason == ""
	return a, nil
}

// Pacing is the set of settings that decide when an admitted effect is sent.
type Pacing struct {
	Rate        operation.Rate
	HoldAfter   int64                     // 0 if failed sends never hold the effect
	PerResource *operation.ResourcePacing // nil if the resources are not paced separately
	// IsPaced is true if the effect can wait for the rate, a hold, a connection or a delay that the
	// service requests. Only the leader sends such an effect.
	IsPaced bool
	// WaitsForService is true if `on_unreachable: wait` or a `hold_after` applies to the effect.
	WaitsForService bool
}

// PacingOf returns the pacing of the effects that are bound to the contract version `own`. The
// `rate`, `hold_after` and `per_resource` of the newest unretired version take precedence, where that
// version sets them, so that a correction applies to the whole backlog.
func (s *State) PacingOf(own *operation.Contract) Pacing {
	newest := own
	if o := s.Operation(own.Name, 0); o != nil {
		newest = o.Contract
	}
	p := Pacing{Rate: cmp.Or(newest.Rate, own.Rate), HoldAfter: cmp.Or(newest.HoldAfter, own.HoldAfter),
		PerResource: cmp.Or(newest.PerResource, own.PerResource)}
	p.IsPaced = own.HonorsRetryAfter() || p.Rate.Count > 0 || p.HoldAfter > 0 || p.PerResource != nil
	p.WaitsForService = own.WaitsIfUnreachable || p.HoldAfter > 0
	return p
}

// trackRate updates [Head.NextByRate] for the claim of e.
func (s *State) trackRate(e *Effect) {
	op := s.contract(&e.Prepared.Binding)
	if s.Format() < formatWithRateInState || op == nil {
		return
	}
	if rate := s.PacingOf(op.Contract).Rate; rate.Count > 0 {
		next := map[events.OperationName]events.Instant{} // the old map is shared with other branches
		maps.Copy(next, s.head.NextByRate)
		next[e.Operation()] = e.Claim.At.Add(rate.Interval())
		s.head.NextByRate = next
	}
}
