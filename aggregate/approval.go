package aggregate

import (
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Approvals
//
// The policy, a soft limit or a business key can make an effect wait for a person. That consent
// must cover exactly what will be sent, so an approver signs a statement with the digest of the
// effect's binding. Nobody can approve or deny their own effect.
//
// For example, the policy requires two approvers from finance for a refund of USD 1,400. The first
// [Approve] is only recorded, and the second issues the permit. A [Deny] by any eligible approver
// would refuse the effect instead.
//
// A quorum is a number of approvers from a group. A [ballot] has an effect's quorums and the
// approvals that still count. A lift is a soft limit or a duplicate check that the signed statement
// overrides.
//
// An effect gets at most one permit (A2). Its quorums must be met when it is permitted, admitted
// and claimed (A15), so removing an approver can still stop it. Only a lift admits a duplicate
// (A11) or exceeds a soft limit (A12).
//
// approval_lifts.go has the lifts, approval_toolcall.go the rules for repeated and failed tool
// calls, approval_calldigest.go the digest by which those are compared, and approval_view.go what an
// approver sees. Package policy verifies the signatures. See "Approvals" and "Several approvers" in
// specification section 11.
//
// Replay: Apply reaches [Effect.addApproval], [State.ballot] with its
// quorums and required lifts, [State.lacksQuorum], [State.openSameCalls], the handling of tool
// errors, and [exposedFields]. An edit there can change how existing logs are replayed. [Approve],
// [Deny], [draft.applyControls] and [draft.checkLifts] only decide new commands. aggregate/audit
// rechecks approvals in its permit.go and quorum.go, and tool errors in its toolerror.go, which
// need the same change. [State.Pending] only builds a view.

// decide records an approval of a waiting effect, and issues the permit once all required approvals
// are present. The signature must cover exactly the effect's binding.
func (c Approve) decide(tx *draft) *wire.Error {
	e, user, refusal := tx.findApprovableEffect(c.Caller, c.EffectID)
	if refusal != nil {
		return refusal
	}
	c.Signed = c.Signed.By(tx.signingKeys(user, c.Signed))
	statement, refusal := tx.verifyStatement(c.Caller, user, e, c.Signed, policy.DecisionApprove)
	if refusal != nil {
		return refusal
	}
	e = tx.recordLapse(e)
	switch {
	case e.State == wire.StateRefused:
		return RefusalError(e.Refused.Reason)
	case e.Permit != nil && e.Permit.Authorization.Kind == events.AuthorizationApproval:
		// The effect has already been approved, and a permit is issued only once.
		tx.d.Repeat = true
		return nil
	case e.State != wire.StatePrepared:
		return notWaitingError()
	}
	reason := tx.s.endReason(e, tx.in.At)
	if reason == "" && tx.s.tokenEnd(e) <= tx.in.At { // a binding from log format 8 can outlast its token
		reason = events.ReasonExpired
	}
	if reason != "" {
		tx.terminateEffect(e, events.SystemActor, reason)
		return RefusalError(reason)
	}
	if refusal := tx.checkLifts(e, statement); refusal != nil {
		return refusal
	}
	votes := tx.s.ballotWithLifts(e, tx.in.At, statement.Lifts.OrZero())
	if refusal := votes.checkEligible(user); refusal != nil {
		return refusal
	}
	if !votes.isCompleteWith(user) {
		tx.recordApproval(e, c, user, votes)
		return nil
	}
	if tx.requestCredential(c.Credential, tx.s.contract(&e.Prepared.Binding).Contract) {
		return nil
	}
	permit := tx.buildApprovalPermit(e, c, statement)
	permit.Authorization.Approvals = votes.otherStatementDigests(user)
	e = tx.emitEffectEvent(e, c.Actor(), events.Permitted{Permit: *permit})
	if e.Prepared.OnPermit == events.OnPermitAdmit {
		_ = tx.consumePermit(e, e.Actor()) // if admission is refused, consumePermit records the refusal
	}
	return nil
}

// buildApprovalPermit builds the permit for a verified approval.
func (tx *draft) buildApprovalPermit(e *Effect, c Approve, statement policy.Statement) *events.Permit {
	producer, _ := tx.s.User(e.Actor())
	contract := tx.s.contract(&e.Prepared.Binding).Contract
	seen := tx.s.policyContext(e, contract)
	decision, request := tx.s.authorize(policy.ActionRequestApproval, producer, contract, seen)
	if !decision.Allow { // the policy has changed and allows the commit without approval
		decision, request = tx.s.authorize(policy.ActionCommit, producer, contract, seen)
	}
	permit := tx.buildPermit(e, tx.s.taskWithAncestors(e.Tenant, e.TaskID()), c.Credential, events.Authorization{
		V: events.Format, Kind: events.AuthorizationApproval, PolicyRevision: tx.s.rules.revision, PolicySHA256: tx.s.rules.digest,
		CedarRequest: request.JSON(), Determining: decision.Determining, Decision: "allow", Errors: tx.s.policyErrors(e),
		Approver: c.Actor(), StatementSHA256: statement.SHA256(), Lifts: statement.Lifts.OrZero().OrNil(),
	})
	permit.Statement, permit.Signature, permit.PublicKey = c.Signed.Statement, c.Signed.Signature, c.Signed.PublicKey
	permit.WebAuthn, permit.Batch = c.Signed.WebAuthn, c.Signed.Batch
	return permit
}

// decide handles an approver's denial by refusing the effect, which must be waiting for approval.
func (c Deny) decide(tx *draft) *wire.Error {
	e, user, refusal := tx.findApprovableEffect(c.Caller, c.EffectID)
	if refusal != nil {
		return refusal
	}
	c.Signed = c.Signed.By(tx.signingKeys(user, c.Signed))
	if _, err := tx.verifyStatement(c.Caller, user, e, c.Signed, policy.DecisionDeny); err != nil {
		return err
	}
	e = tx.recordLapse(e)
	switch {
	case e.State == wire.StateRefused && e.Refused.Reason == events.ReasonApprovalDenied:
		tx.d.Repeat = true
		return nil
	case e.State == wire.StateRefused:
		return RefusalError(e.Refused.Reason)
	case e.State != wire.StatePrepared:
		return notWaitingError()
	}
	if refusal := tx.s.ballot(e, tx.in.At).checkEligible(user); refusal != nil {
		return refusal
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	tx.emitEffectEvent(e, c.Actor(), events.Refused{Reason: events.ReasonApprovalDenied, Detail: c.Reason, By: c.Actor(),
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

func (tx *draft) findApprovableEffect(c Caller, id events.EffectID) (*Effect, events.User, *wire.Error) {
	user, refusal := tx.requireUser(c, events.RoleApprover)
	if refusal != nil {
		return nil, user, refusal
	}
	e, refusal := tx.findTenantEffect(c, id)
	if refusal == nil && e.wasRequestedBy(user) {
		refusal = wire.NewError(wire.SelfApproval, "you cannot approve or deny your own effect")
	}
	return e, user, refusal
}

// verifyStatement checks a signed decision against the effect, field by field. The statement must
// not predate the effect.
func (tx *draft) verifyStatement(c Caller, user events.User, e *Effect, signed policy.Signed, decision string) (policy.Statement, *wire.Error) {
	got, err := policy.Verify(signed, tx.signingKeys(user, signed), tx.s.buildApprovalStatement(e, decision, c.Actor(), tx.in.At), e.CreatedAt)
	if err != nil {
		return got, wire.FieldError(wire.ApprovalInvalid, "statement", err.Error())
	}
	if !tx.s.isLiftable(e, got) {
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

// An Approval is one approver's signature that was recorded while the effect still needed more
// approvals.
type Approval struct {
	Approver        events.Actor  `json:"approver"`
	UserID          string        `json:"user_id"`
	PublicKey       string        `json:"public_key"`
	Passkey         bool          `json:"passkey,omitzero"`
	StatementSHA256 events.Digest `json:"statement_sha256"`
	// Lifts lists the controls, such as soft limits, that the signed statement overrides.
	Lifts *events.Lifts `json:"lifts,omitzero"`
}

// addApproval applies an Approved event to the effect. It replaces any earlier approval by the same
// user. A user can approve again only if the earlier approval has become invalid.
func (e *Effect) addApproval(by events.Actor, d events.Approved) {
	others := slices.DeleteFunc(slices.Clone(e.Approvals), func(a Approval) bool { return a.UserID == d.UserID })
	// An invalid statement does not override any controls, so the error can be ignored.
	signed, _ := policy.ParseStatement(d.Statement)
	e.Approvals = append(others, Approval{Approver: by, UserID: d.UserID, PublicKey: d.PublicKey, Passkey: d.WebAuthn != nil,
		StatementSHA256: events.DigestBytes([]byte(d.Statement)), Lifts: signed.Lifts})
}

// quorums returns the quorums that the current policy requires for an effect.
func (s *State) quorums(e *Effect) []policy.Quorum {
	if !s.rules.hasQuorums {
		return nil
	}
	op := s.contract(&e.Prepared.Binding)
	if op == nil {
		return nil
	}
	producer, _ := s.User(e.Actor())
	commit, _ := s.authorize(policy.ActionCommit, producer, op.Contract, s.policyContext(e, op.Contract))
	return s.rules.policy.Quorums(commit)
}

// IgnoresQuorums reports whether the policy contains @approvals or @approvers annotations that are
// not enforced because the policy was logged before format 3.
func (s *State) IgnoresQuorums() bool { return s.rules.policy.HasQuorums() && !s.rules.hasQuorums }

// A ballot contains the quorums that an effect requires and the valid approvals that it has
// received. Both are determined by the current policy, controls and user list.
type ballot struct {
	quorums   []policy.Quorum
	approvals []Approval
	signers   []events.User // the user who gave each approval; no user appears twice
}

// ballot returns the ballot of an effect at the given time. The ballot excludes the final approval,
// which is stored in the permit.
func (s *State) ballot(e *Effect, at events.Instant) ballot {
	if e.Permit != nil {
		return s.ballotWithLifts(e, at, e.liftedControls())
	}
	return s.ballotWithLifts(e, at, s.requiredLifts(e, at))
}

// ballotWithLifts returns an effect's ballot, assuming that its permit will override the given
// controls. An approval counts only if its statement lists all of those controls, because an
// approver cannot consent to an override without having seen it.
func (s *State) ballotWithLifts(e *Effect, at events.Instant, lifts events.Lifts) ballot {
	b := ballot{quorums: append(s.quorums(e), s.liftQuorums(e, lifts)...)}
	for _, a := range e.Approvals {
		u, known := s.User(a.Approver)
		if known && u.Identity() == a.UserID && u.Role == events.RoleApprover && !u.Expired(at) && b.isEligible(u) &&
			s.rules.hasSigningKey(u, a.PublicKey, a.Passkey) && a.Lifts.OrZero().Covers(lifts) {
			b.approvals, b.signers = append(b.approvals, a), append(b.signers, u)
		}
	}
	return b
}

// isEligible reports whether an approver may approve or deny the effect.
func (b ballot) isEligible(u events.User) bool {
	return len(b.quorums) == 0 || slices.ContainsFunc(b.quorums, func(q policy.Quorum) bool { return q.Includes(u) })
}

func (b ballot) hasSigned(u events.User) bool {
	return slices.ContainsFunc(b.signers, func(o events.User) bool { return o.Identity() == u.Identity() })
}

// count returns the number of approvals that count toward a quorum.
func (b ballot) count(q policy.Quorum) (n int) {
	for _, u := range b.signers {
		if q.Includes(u) {
			n++
		}
	}
	return n
}

// isCompleteWith reports whether every quorum would be met if u also approved. If u has already
// signed, u is counted only once.
func (b ballot) isCompleteWith(u events.User) bool {
	if !b.hasSigned(u) {
		b.signers = append(slices.Clip(b.signers), u)
	}
	return !slices.ContainsFunc(b.quorums, func(q policy.Quorum) bool { return b.count(q) < q.Count })
}

// isWaitingForOthers reports whether u has already approved and the effect still needs other
// approvers. It returns false if the quorums have since been lowered enough that a new signature
// from u would complete them.
func (b ballot) isWaitingForOthers(u events.User) bool { return b.hasSigned(u) && !b.isCompleteWith(u) }

// approvalsNeeded returns the total number of approvals that the effect needs, including the valid
// approvals so far. It assumes that each future approver belongs to only one of the groups.
func (b ballot) approvalsNeeded() int {
	missing := map[string]int{}
	for _, q := range b.quorums {
		missing[q.Group] = max(missing[q.Group], q.Count-b.count(q))
	}
	inGroups := 0
	for group, n := range missing {
		if group != "" {
			inGroups += n
		}
	}
	return len(b.signers) + max(inGroups, missing[""], 1)
}

// otherStatementDigests returns the statement digests of the approvals by users other than u.
func (b ballot) otherStatementDigests(u events.User) (all []events.Digest) {
	for _, a := range b.approvals {
		if a.UserID != u.Identity() {
			all = append(all, a.StatementSHA256)
		}
	}
	return all
}

func (b ballot) progress() (all []wire.Quorum) {
	for _, q := range b.quorums {
		all = append(all, wire.Quorum{Policy: q.Policy, Group: q.Group, Needed: q.Count, Signed: b.count(q)})
	}
	return all
}

func approverNames(approvals []Approval) []events.Actor {
	names := make([]events.Actor, len(approvals))
	for i, a := range approvals {
		names[i] = a.Approver
	}
	return names
}

// checkEligible returns an error if the approver does not belong to any of the groups whose
// approval the effect requires.
func (b ballot) checkEligible(u events.User) *wire.Error {
	if b.isEligible(u) {
		return nil
	}
	return wire.NotEligible(b.progress())
}

// lacksQuorum reports whether an effect that was permitted by approval no longer has enough valid
// approvals, because the policy, the controls or the users have changed.
func (s *State) lacksQuorum(e *Effect, approver events.User, at events.Instant) bool {
	return (s.rules.hasQuorums || e.Permit.Authorization.Lifts != nil) && !s.ballot(e, at).isCompleteWith(approver)
}

// recordApproval records a verified approval for an effect that will still need more approvals
// afterwards.
func (tx *draft) recordApproval(e *Effect, c Approve, u events.User, b ballot) {
	tx.d.Repeat = b.hasSigned(u)
	if !tx.d.Repeat {
		tx.emitEffectEvent(e, c.Actor(), events.Approved{UserID: u.Identity(), Statement: c.Signed.Statement, Signature: c.Signed.Signature,
			PublicKey: c.Signed.PublicKey, WebAuthn: c.Signed.WebAuthn, Batch: c.Signed.Batch})
	}
}

// addApprovalsToView lists in p the users who have approved the effect, and those who can still
// approve it.
func (s *State) addApprovalsToView(e *Effect, p *wire.Permit, at events.Instant) {
	var signed []events.Actor
	switch {
	case p.State == wire.PermitPendingState:
		b := s.ballot(e, at)
		if who := s.eligibleApprovers(e, b, at); len(who) > 0 {
			p.Approvers = &who
		}
		if quorums := b.progress(); quorums != nil {
			p.Quorums = &quorums
		}
		signed, p.Needed = approverNames(b.approvals), b.approvalsNeeded()
	case p.Kind == events.AuthorizationApproval:
		signed = e.ApprovedBy()
		p.Needed = len(signed)
	case len(e.Approvals) > 0:
		signed = e.ApprovedBy()
	default:
		return
	}
	p.Approvals = &signed
	if s.Format() < formatWithQuorums {
		p.Approvals, p.Needed = nil, 0
	}
}

// checkQuorums rejects a proposed policy if the ledger cannot enforce the policy's @approvals or
// @approvers annotations.
func checkQuorums(p *policy.Policy) *wire.Error {
	if err := p.CheckQuorums(); err != nil {
		return wire.FieldError(wire.InvalidRequest, "policy", err.Error())
	}
	return nil
}

// checkGroups returns an error if the user list contains an invalid group.
func checkGroups(users []events.User) *wire.Error {
	for _, u := range users {
		if err := events.CheckGroups(u.Groups); err != nil {
			return wire.FieldError(wire.InvalidRequest, "users", string(events.ActorOf(u.Tenant, u.Principal))+": groups: "+err.Error())
		}
	}
	return nil
}

// QuorumWords describes quorums, as in "1 from legal and 2 from finance".
func QuorumWords(all []wire.Quorum) string {
	var parts []string
	for _, q := range all {
		part := strconv.Itoa(q.Needed) + " from " + q.Group
		if q.Group == "" {
			part += "any approvers"
		}
		if !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, " and ")
}

// ApprovedBy returns the users who have signed an approval of an effect that is no longer pending,
// oldest first. If the approvals led to a permit, it omits those that did not count.
func (e *Effect) ApprovedBy() []events.Actor {
	if e.Permit == nil || e.Permit.Authorization.Kind != events.AuthorizationApproval {
		return approverNames(e.Approvals)
	}
	counted := slices.DeleteFunc(slices.Clone(e.Approvals), func(a Approval) bool {
		return !slices.Contains(e.Permit.Authorization.Approvals, a.StatementSHA256)
	})
	return append(approverNames(counted), e.Permit.Authorization.Approver)
}
