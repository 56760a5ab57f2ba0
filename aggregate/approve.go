package aggregate

import (
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide records an approval of a waiting effect, and issues the permit once all required approvals
// are present. The signature must cover exactly the effect's binding.
func (c Approve) decide(t *draft) *wire.Error {
	e, user, refusal := t.findApprovableEffect(c.Caller, c.EffectID)
	if refusal != nil {
		return refusal
	}
	c.Signed = c.Signed.By(t.signingKeys(user, c.Signed))
	statement, refusal := t.verifyStatement(c.Caller, user, e, c.Signed, policy.DecisionApprove)
	if refusal != nil {
		return refusal
	}
	e = t.recordLapse(e)
	switch {
	case e.State == wire.StateRefused:
		return RefusalError(e.Refused.Reason)
	case e.Permit != nil && e.Permit.Authorization.Kind == events.AuthorizationApproval:
		// The effect has already been approved, and a permit is issued only once.
		t.d.Repeat = true
		return nil
	case e.State != wire.StatePrepared:
		return notWaitingError()
	}
	if reason := t.s.endReason(e, t.in.At); reason != "" {
		t.terminateEffect(e, events.SystemActor, reason)
		return RefusalError(reason)
	}
	if refusal := t.checkLifts(e, statement); refusal != nil {
		return refusal
	}
	votes := t.s.ballotWithLifts(e, t.in.At, statement.Lifts.OrZero())
	if refusal := votes.checkEligible(user); refusal != nil {
		return refusal
	}
	if !votes.isCompleteWith(user) {
		t.recordApproval(e, c, user, votes)
		return nil
	}
	if t.requestCredential(c.Credential, t.s.contract(&e.Prepared.Binding).Contract) {
		return nil
	}
	permit := t.buildApprovalPermit(e, c, statement)
	permit.Authorization.Approvals = votes.otherStatementDigests(user)
	e = t.emitEffectEvent(e, c.Actor(), events.Permitted{Permit: *permit})
	if e.Prepared.OnPermit == events.OnPermitAdmit {
		_ = t.consumePermit(e, e.Actor()) // if admission is refused, consumePermit records the refusal
	}
	return nil
}

// computeAdmitError returns the reason why an approved effect cannot be admitted, or nil if it can.
// Log format 1 does not record the reason, so the reason is recomputed whenever the permit is
// applied to the state.
func (s *State) computeAdmitError(e *Effect) *wire.AdmitError {
	if e.Permit.Authorization.Kind != events.AuthorizationApproval || e.Prepared.OnPermit != events.OnPermitAdmit {
		return nil
	}
	_, refusal := (&draft{s: s}).buildAdmittedEvent(e)
	if refusal == nil {
		return nil
	}
	return &wire.AdmitError{Code: refusal.Code, Message: prefixField(refusal.Field, refusal.Message)}
}

// buildApprovalPermit builds the permit for a verified approval.
func (t *draft) buildApprovalPermit(e *Effect, c Approve, statement policy.Statement) *events.Permit {
	producer, _ := t.s.User(e.Actor())
	contract := t.s.contract(&e.Prepared.Binding).Contract
	seen := t.s.policyContext(e, contract)
	decision, request := t.s.authorize(policy.ActionRequestApproval, producer, contract, seen)
	if !decision.Allow { // the policy has changed and allows the commit without approval
		decision, request = t.s.authorize(policy.ActionCommit, producer, contract, seen)
	}
	permit := t.buildPermit(e, t.s.taskWithAncestors(e.Tenant, e.TaskID()), c.Credential, events.Authorization{
		V: events.Format, Kind: events.AuthorizationApproval, PolicyRevision: t.s.rules.revision, PolicySHA256: t.s.rules.digest,
		CedarRequest: request.JSON(), Determining: decision.Determining, Decision: "allow", Errors: t.s.policyErrors(e),
		Approver: c.Actor(), StatementSHA256: statement.SHA256(), Lifts: statement.Lifts.OrZero().OrNil(),
	})
	permit.Statement, permit.Signature, permit.PublicKey = c.Signed.Statement, c.Signed.Signature, c.Signed.PublicKey
	permit.WebAuthn, permit.Batch = c.Signed.WebAuthn, c.Signed.Batch
	return permit
}

// decide handles an approver's denial by refusing the effect, which must be waiting for approval.
func (c Deny) decide(t *draft) *wire.Error {
	e, user, refusal := t.findApprovableEffect(c.Caller, c.EffectID)
	if refusal != nil {
		return refusal
	}
	c.Signed = c.Signed.By(t.signingKeys(user, c.Signed))
	if _, err := t.verifyStatement(c.Caller, user, e, c.Signed, policy.DecisionDeny); err != nil {
		return err
	}
	e = t.recordLapse(e)
	switch {
	case e.State == wire.StateRefused && e.Refused.Reason == events.ReasonApprovalDenied:
		t.d.Repeat = true
		return nil
	case e.State == wire.StateRefused:
		return RefusalError(e.Refused.Reason)
	case e.State != wire.StatePrepared:
		return notWaitingError()
	}
	if refusal := t.s.ballot(e, t.in.At).checkEligible(user); refusal != nil {
		return refusal
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	t.emitEffectEvent(e, c.Actor(), events.Refused{Reason: events.ReasonApprovalDenied, Detail: c.Reason, By: c.Actor(),
		Statement: c.Signed.Statement, Signature: c.Signed.Signature, PublicKey: c.Signed.PublicKey,
		WebAuthn: c.Signed.WebAuthn, Batch: c.Signed.Batch})
	return nil
}

// maxApprovers limits the number of approvers that a reply lists.
const maxApprovers = 16

// eligibleApprovers returns the users who can provide an approval that the effect is waiting for.
// It returns at most maxApprovers users.
func (s *State) eligibleApprovers(e *Effect, b ballot, at events.Instant) (out []events.Actor) {
	for _, u := range s.Users() {
		if u.Role == events.RoleApprover && u.Tenant == e.Tenant && !u.Expired(s.wallNow(at)) && !e.wasRequestedBy(u) && len(out) < maxApprovers &&
			b.isEligible(u) && !b.isWaitingForOthers(u) {
			out = append(out, events.ActorOf(u.Tenant, u.Principal))
		}
	}
	return out
}

// AwaitedApprovers returns the users whose signature would bring a waiting effect closer to its
// permit. Unlike the approvers in a view, they exclude the members of a group that has signed.
func (s *State) AwaitedApprovers(e *Effect, at events.Instant) (out []events.User) {
	if e.State != wire.StatePrepared {
		return nil
	}
	b := s.ballot(e, at)
	for _, u := range s.Users() {
		if u.Role != events.RoleApprover || u.Tenant != e.Tenant || u.Expired(s.wallNow(at)) || e.wasRequestedBy(u) || !b.isEligible(u) {
			continue
		}
		isNeededBy := func(q policy.Quorum) bool { return q.Includes(u) && b.count(q) < q.Count }
		if b.isCompleteWith(u) || !b.hasSigned(u) && slices.ContainsFunc(b.quorums, isNeededBy) {
			out = append(out, u)
		}
	}
	return out
}

func notWaitingError() *wire.Error {
	return wire.NewError(wire.IllegalTransition, "the effect is not waiting for approval")
}

func (t *draft) findApprovableEffect(c Caller, id events.EffectID) (*Effect, events.User, *wire.Error) {
	user, refusal := t.requireUser(c, events.RoleApprover)
	if refusal != nil {
		return nil, user, refusal
	}
	e, refusal := t.findTenantEffect(c, id)
	if refusal == nil && e.wasRequestedBy(user) {
		refusal = wire.NewError(wire.SelfApproval, "you cannot approve or deny your own effect")
	}
	return e, user, refusal
}

// verifyStatement checks a signed decision against the effect, field by field. The statement must
// not predate the effect.
func (t *draft) verifyStatement(c Caller, user events.User, e *Effect, signed policy.Signed, decision string) (policy.Statement, *wire.Error) {
	got, err := policy.Verify(signed, t.signingKeys(user, signed), t.s.buildApprovalStatement(e, decision, c.Actor(), t.in.At), e.CreatedAt)
	if err != nil {
		return got, wire.FieldError(wire.ApprovalInvalid, "statement", err.Error())
	}
	if !t.s.isLiftable(e, got) {
		return got, wire.FieldError(wire.ApprovalInvalid, "statement", "the statement's \"lifts\" field contains a limit or "+
			"duplicate check that cannot be overridden by this decision")
	}
	return got, nil
}

// buildApprovalStatement builds the statement that an approver signs.
func (s *State) buildApprovalStatement(e *Effect, decision string, approver events.Actor, issued events.Instant) policy.Statement {
	b := &e.Prepared.Binding
	return policy.Statement{V: events.Format, LedgerID: s.head.LedgerID, EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest,
		Operation: b.Operation, Resource: b.Resource, MaxCost: b.MaxCost, ExpiresAt: b.ExpiresAt, Decision: decision, Approver: approver, IssuedAt: issued}
}
