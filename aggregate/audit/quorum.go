package audit

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// approval is the audit's record of an Approved event.
type approval struct {
	By        events.Actor  `json:"by"`
	UserID    string        `json:"user_id"`
	Key       string        `json:"key"`
	Passkey   bool          `json:"passkey,omitzero"`
	Statement events.Digest `json:"statement"`
	Lifts     *events.Lifts `json:"lifts,omitzero"`
}

// addApproval records an approval, replacing any earlier approval by the same user.
func (e *effectRecord) addApproval(by events.Actor, d events.Approved) {
	e.Approvals = append(slices.DeleteFunc(e.Approvals, func(x approval) bool { return x.UserID == d.UserID }),
		approval{By: by, UserID: d.UserID, Key: d.PublicKey, Passkey: d.WebAuthn != nil, Statement: events.DigestBytes([]byte(d.Statement)),
			Lifts: parseApprovalLifts(d)})
}

// parseApprovalLifts returns the soft limits and duplicate checks that an approval's signed
// statement overrides, or nil if it does not override any.
func parseApprovalLifts(d events.Approved) *events.Lifts {
	// The error can be ignored here, because the signature check reports invalid statements.
	signed, _ := policy.ParseStatement(d.Statement)
	return signed.Lifts
}

func extractSignedStatement(d events.Approved) policy.Signed {
	return policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn, Batch: d.Batch}
}

// checkPartialApproval checks an approval that leaves the effect waiting for further approvals.
func (a *Audit) checkPartialApproval(ev *events.Event, e *effectRecord, d events.Approved) {
	a.requireFormat3("an approval that does not immediately result in a permit")
	a.checkAuthority(e)
	if u, ok := a.checkRole(ev.Actor, e.Tenant, events.RoleApprover); ok {
		a.check(ruleAuthority, d.UserID == u.Identity() && !e.wasRequestedBy(u), Unauthorized, "the effect was approved by its own "+
			"producer or the operator who retried it, or \"user_id\" does not match the approver")
		a.checkApproverEligible(e, u, parseApprovalLifts(d))
		a.verifyStatement(e, u, extractSignedStatement(d), policy.DecisionApprove)
		_, again := a.findValidApprovers(e, parseApprovalLifts(d))[u.Identity()]
		a.check(ruleTransitions, !again && a.describeUnmetQuorum(e, u, parseApprovalLifts(d)) != "", IllegalTransition, "the approver had already approved this "+
			"effect, or no permit was issued even though this was the last required approval")
	}
	e.addApproval(ev.Actor, d)
}

// requiredQuorums returns the quorums that an approval with the given overrides needs: those of the
// policy, and one for each overridden soft limit or business key that names its approvers.
func (a *Audit) requiredQuorums(e *effectRecord, lifts *events.Lifts) []quorum {
	var all []quorum
	for _, q := range a.rules.policyQuorums(e) {
		all = append(all, quorum{"policy " + q.Policy, q.Group, q.Count})
	}
	if lifts == nil || a.head.Format < 4 {
		return all
	}
	a.eachLimit(e, func(id events.TaskID, _ *task, l limit) {
		if namesApprovers(l.Terms) && lifts.HasLimit(id, l.Terms) {
			all = append(all, quorum{fmt.Sprintf("the limit %s of task %s", l.Terms, id), l.Terms.Approvers, max(l.Terms.Approvals, 1)})
		}
	})
	if u := a.businessKeySpec(e); liftsKey(*lifts) && (u.Approvers != "" || u.Approvals != 0) {
		all = append(all, quorum{"the business key", u.Approvers, max(u.Approvals, 1)})
	}
	return all
}

// A quorum is a number of distinct approvers from one group, or from any group if group is empty.
type quorum struct {
	of    string // describes the control that requires the quorum
	group string
	count int
}

// policyQuorums returns the quorums that the logged policy requires for an effect.
func (r *rules) policyQuorums(e *effectRecord) []policy.Quorum {
	if !r.hasQuorums {
		return nil
	}
	c := r.lookupContract(&e.Prepared.Binding)
	if c == nil {
		return nil
	}
	return r.policy.Quorums(r.policy.DecideIn(r.format, r.buildPolicyRequest(policy.ActionCommit, e.actor(), e, c)))
}

// checkApproverEligible checks that an approver belongs to one of the groups whose approval the
// effect requires. The check passes if no group is required.
func (a *Audit) checkApproverEligible(e *effectRecord, u events.User, lifts *events.Lifts) {
	if quorums := a.requiredQuorums(e, lifts); len(quorums) > 0 {
		a.check(ruleAuthority, slices.ContainsFunc(quorums, func(q quorum) bool { return isMember(u, q.group) }), Unauthorized,
			"the approver does not belong to any of the groups whose approval the effect requires")
	}
}

// checkDenierEligible is like [Audit.checkApproverEligible] for a denial. A denial lists no
// overrides, so the approvers of any control that applies to the effect may sign it.
func (a *Audit) checkDenierEligible(e *effectRecord, u events.User) {
	if len(a.rules.policyQuorums(e)) == 0 {
		return
	}
	var all events.Lifts
	a.eachLimit(e, func(id events.TaskID, _ *task, l limit) {
		all.Limits = append(all.Limits, events.LiftedLimit{TaskLimit: l.Terms, TaskID: id})
	})
	if len(a.rivals(e)) > 0 || a.isOvertaken(e) || a.mayHaveRemovedRival(e) {
		all.DuplicateOf = e.ID // any ID selects the approvers of duplicates
	}
	a.checkApproverEligible(e, u, &all)
}

func isMember(u events.User, group string) bool {
	return group == "" || slices.Contains(u.Groups, group)
}

// findValidApprovers returns the users whose approvals of e still count, keyed by user identity. An
// approval counts if it is still valid and overrides every limit and duplicate check listed in
// `lifts`.
func (a *Audit) findValidApprovers(e *effectRecord, lifts *events.Lifts) map[string]events.User {
	all := map[string]events.User{}
	for _, x := range e.Approvals {
		u := a.rules.users[x.By]
		if u.Role == events.RoleApprover && u.Identity() == x.UserID && !u.Expired(a.now) && a.rules.hasSigningKey(u, x.Key, x.Passkey) &&
			x.Lifts.OrZero().Covers(lifts.OrZero()) {
			all[x.UserID] = u
		}
	}
	return all
}

// describeUnmetQuorum returns a description of a quorum that e has not reached, or "" if e has
// reached every quorum. It counts the approval by `last`, and each earlier approval that is still
// valid and covers the overrides in `lifts`.
func (a *Audit) describeUnmetQuorum(e *effectRecord, last events.User, lifts *events.Lifts) string {
	quorums := a.requiredQuorums(e, lifts)
	if len(quorums) == 0 {
		return ""
	}
	signers := a.findValidApprovers(e, lifts)
	signers[last.Identity()] = last
	for _, q := range quorums {
		n := 0
		for _, u := range signers {
			if isMember(u, q.group) {
				n++
			}
		}
		if n < q.count {
			return fmt.Sprintf("%s requires %d distinct eligible approvers, but the effect has %d", q.of, q.count, n)
		}
	}
	return ""
}

// checkQuorums checks that an approval-based permit has enough distinct approvers. The check runs
// when the permit is issued, and again at admission and at claim time. Since log format 4, it also
// runs at a resubmission.
func (a *Audit) checkQuorums(e *effectRecord, p *events.Permit) {
	applies := a.head.Format >= 4 || a.rules.hasQuorums && e.Claim == nil
	if applies && p != nil && p.Authorization.Kind == events.AuthorizationApproval {
		missing := a.describeUnmetQuorum(e, a.rules.users[p.Authorization.Approver], p.Authorization.Lifts)
		a.check(ruleAuthority, missing == "", TooFewApprovers, missing)
	}
}

// checkEarlierApprovals checks that every approval listed in a permit was recorded earlier, and
// that no two of the approvals come from the same user. The check relies only on the effect's own
// events, so it also works for a passport.
func (a *Audit) checkEarlierApprovals(r ruleID, e *effectRecord, p *events.Permit) {
	names, keys := map[events.Actor]bool{p.Authorization.Approver: true}, map[string]bool{p.PublicKey: true}
	for _, digest := range p.Authorization.Approvals {
		i := slices.IndexFunc(e.Approvals, func(x approval) bool { return x.Statement == digest })
		ok := i >= 0 && p.Authorization.Kind == events.AuthorizationApproval && !names[e.Approvals[i].By] && !keys[e.Approvals[i].Key] &&
			e.Approvals[i].Lifts.OrZero().Covers(p.Authorization.Lifts.OrZero())
		if a.check(r, ok, TooFewApprovers, "the permit lists an invalid approval: the approval repeats an approver, is "+
			"missing from the log, or lacks a required override of a limit or duplicate check") {
			names[e.Approvals[i].By], keys[e.Approvals[i].Key] = true, true
		}
	}
}

// checkPassportApproval verifies the signature of an approval in a passport, using the public key
// that the approval itself specifies. See [Audit.checkPassportPermit] for the limits of this check.
func (a *Audit) checkPassportApproval(ev *events.Event, e *effectRecord, d events.Approved) {
	signed := extractSignedStatement(d)
	_, err := policy.Verify(signed, signed.Named(), a.expectedStatement(e, ev.Actor, policy.DecisionApprove), e.Since)
	a.check(ruleDigests, err == nil, SignatureInvalid, "an approval's signature does not match its public key, or the "+
		"approval does not match this effect")
	e.addApproval(ev.Actor, d)
}

// checkPassportDenial is like [Audit.checkPassportApproval], but verifies an approver's signed
// denial.
func (a *Audit) checkPassportDenial(ev *events.Event, e *effectRecord, d events.Refused) {
	if d.Reason != events.ReasonApprovalDenied {
		return
	}
	signed := policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn, Batch: d.Batch}
	_, err := policy.Verify(signed, signed.Named(), a.expectedStatement(e, ev.Actor, policy.DecisionDeny), e.Since)
	a.check(ruleDigests, err == nil, SignatureInvalid, "the denial's signature does not match its public key, or the denial "+
		"does not match this effect")
}
