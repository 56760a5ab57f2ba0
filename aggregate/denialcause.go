package aggregate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// This file explains why an effect that the ledger had accepted is no longer authorized. The text is
// for every reader of the effect, so it names only the effect's own producer, approvers and groups,
// and the policies that a refusal of the same request would name.

// explainEnd returns the cause of ending an accepted effect for the given reason, or "" if the reason
// needs no explanation. Log formats before 5 record none.
func (s *State) explainEnd(e *Effect, reason events.Reason, at events.Instant) string {
	switch {
	case s.Format() < 5:
		return ""
	case reason == events.ReasonPolicyDenied:
		return s.explainDenial(e, at)
	case reason == events.ReasonLimitExceeded:
		return "it was admitted before the clock was confirmed, and one of its limits is now exceeded"
	case reason == events.ReasonExpired && e.Permit != nil:
		// A permit expires with its approver.
		if u, _ := s.User(e.Permit.Authorization.Approver); u.Expired(at) && u.ExpiresAt == e.Permit.ExpiresAt {
			return "its approver " + string(e.Permit.Authorization.Approver) + " has expired"
		}
	}
	return ""
}

// explainDenial returns the cause for which [State.sendRefusal] returns policy_denied.
func (s *State) explainDenial(e *Effect, at events.Instant) string {
	producer := "its producer " + string(e.Actor())
	switch u, known := s.User(e.Actor()); {
	case !known:
		return producer + " was removed"
	case !s.Owned(e):
		return producer + " was replaced by another user with the same name"
	case u.Expired(at):
		return producer + " has expired"
	case s.isForbidden(e, at) && u.Role != events.RoleProducer:
		return producer + " no longer has the producer role"
	case s.isForbidden(e, at):
		return s.explainForbidden(e, u)
	}
	return s.explainRevokedApproval(e, at)
}

// explainForbidden explains why the policy no longer allows an effect of a valid producer.
func (s *State) explainForbidden(e *Effect, producer events.User) string {
	op := s.contract(&e.Prepared.Binding)
	if op == nil {
		return ""
	}
	revision := fmt.Sprintf("policy revision %d", s.rules.revision)
	if approval, _ := s.authorize(policy.ActionRequestApproval, producer, op.Contract, s.policyContext(e, op.Contract)); approval.Allow {
		return revision + " requires an approval, which the effect does not have"
	}
	refusal := s.forbiddingPolicies(e)
	if refusal == nil {
		return revision + " no longer permits the effect for " + string(e.Actor())
	}
	text := revision + " forbids the effect (" + strings.Join(refusal.Policies, ", ") + ")"
	if refusal.Reason != "" {
		text += ": " + refusal.Reason
	}
	return text
}

// maxNamedApprovers limits an explanation, so that it fits in the space that is reserved for it.
const maxNamedApprovers = 3

// explainRevokedApproval names the approvers whose approvals of a permitted effect no longer count.
func (s *State) explainRevokedApproval(e *Effect, at events.Instant) string {
	if e.Permit == nil {
		return ""
	}
	auth, b := &e.Permit.Authorization, s.ballot(e, at)
	counted := slices.DeleteFunc(slices.Clone(e.Approvals), func(a Approval) bool { return !slices.Contains(auth.Approvals, a.StatementSHA256) })
	var causes []string
	for _, a := range append(counted, Approval{Approver: auth.Approver, PublicKey: e.Permit.PublicKey, Passkey: e.Permit.WebAuthn != nil}) {
		if cause := s.explainLostApproval(a, b, at); cause != "" {
			causes = append(causes, "its approver "+string(a.Approver)+" "+cause)
		}
	}
	if more := len(causes) - maxNamedApprovers; more > 0 {
		causes = append(causes[:maxNamedApprovers], fmt.Sprintf("%d more of its approvals no longer count", more))
	}
	if len(causes) == 0 {
		// The rules ask for more than they did, or an approver has left one of several groups.
		names := e.ApprovedBy()
		return "the approvals of " + joinActors(names[:min(len(names), maxNamedApprovers)], len(names)) +
			" no longer meet the required number and groups of approvers"
	}
	return strings.Join(causes, ", and ")
}

// explainLostApproval returns what happened to an approver, or "" if the approval still counts.
func (s *State) explainLostApproval(a Approval, b ballot, at events.Instant) string {
	switch u, known := s.User(a.Approver); {
	case !known:
		return "was removed"
	case u.Role != events.RoleApprover:
		return "no longer has the approver role"
	case u.Expired(at):
		return "has expired"
	case !s.rules.hasSigningKey(u, a.PublicKey, a.Passkey):
		return "no longer has the key or passkey that signed the approval"
	case !b.isEligible(u):
		return "is no longer in a group that may approve the effect"
	}
	return ""
}

// joinActors lists the first names out of a total.
func joinActors(names []events.Actor, total int) string {
	parts := make([]string, len(names))
	for i, name := range names {
		parts[i] = string(name)
	}
	if total > len(names) {
		parts = append(parts, fmt.Sprintf("%d more", total-len(names)))
	}
	return strings.Join(parts, " and ")
}
