package aggregate

import (
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
func (t *draft) recordApproval(e *Effect, c Approve, u events.User, b ballot) {
	if t.d.Repeat = b.hasSigned(u); !t.d.Repeat {
		t.emitEffectEvent(e, c.Actor(), events.Approved{UserID: u.Identity(), Statement: c.Signed.Statement, Signature: c.Signed.Signature,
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
	if p.Approvals = &signed; s.Format() < 3 {
		p.Approvals, p.Needed = nil, 0
	}
}

// checkQuorums rejects a proposed policy if the ledger cannot enforce the policy's @approvals or
// @approvers annotations.
func (s *State) checkQuorums(p *policy.Policy) *wire.Error {
	if p.HasQuorums() && s.Format() < 3 {
		return wire.FieldError(wire.Unsupported, "policy", "the @approvals and @approvers annotations require log format 3; "+
			"run effectd ledger upgrade")
	}
	if err := p.CheckQuorums(); err != nil {
		return wire.FieldError(wire.InvalidRequest, "policy", err.Error())
	}
	return nil
}

// checkGroups returns an error if the user list contains an invalid group, or if it uses groups and
// the log format does not support them.
func (s *State) checkGroups(users []events.User) *wire.Error {
	for _, u := range users {
		if len(u.Groups) > 0 && s.Format() < 3 {
			return wire.FieldError(wire.Unsupported, "users", "user groups require log format 3; run effectd ledger upgrade")
		}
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
