package aggregate

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Pending returns an approver's view of an effect at the given ledger time. The view includes the
// statements that the approver signs to approve or deny the effect. Pending returns nil unless the
// effect is waiting for approval and the caller is eligible to approve it.
func (s *State) Pending(c Caller, e *Effect, at events.Instant) *wire.Pending {
	approver, votes, isEligible := s.ballotFor(c, e, at)
	if !isEligible {
		return nil
	}
	producer, _ := s.User(e.Actor())
	contract := s.contract(&e.Prepared.Binding).Contract
	seen := s.policyContext(e, contract)
	approval := s.buildApprovalStatement(e, policy.DecisionApprove, c.Actor(), at)
	approval.Lifts = s.requiredLifts(e, at).OrNil()
	p := &wire.Pending{EffectID: e.ID, Operation: e.Operation(), Resource: e.Prepared.Binding.Resource, Principal: e.Principal, Subject: e.Prepared.Context.Subject, Exposed: exposedFields(seen),
		Approvals: approverNames(votes.approvals), Needed: votes.approvalsNeeded(), Quorums: votes.progress(), Signed: votes.isWaitingForOthers(approver),
		References: s.referencedViews(e, contract, at), Preview: e.Prepared.Preview, Previewed: e.Prepared.Previewed,
		BusinessKey: e.BusinessKey(), Duplicate: s.pendingDuplicate(c, e, at), Lifts: approval.Lifts, Limits: s.describeExceededLimits(e, at),
		Denied: s.earlierDenial(c, e, at), Earlier: s.earlierCalls(c, e, at), Budget: s.budgetChange(e), ExpiresAt: e.ExpiresAt(),
		Replaces: s.replacedRequest(c, e, at), Rivals: s.waitingRequests(c, e, at),
		BlockedBy: s.forecastRefusal(e, at), PermitMS: s.PermitExpiry(e, c.Actor(), at).Sub(at).Milliseconds(),
		Statement:     approval.Text(),
		DenyStatement: s.buildApprovalStatement(e, policy.DecisionDeny, c.Actor(), at).Text()}
	if p.Tool, p.Guarded = s.toolOf(e); p.Tool != "" && contract.MCP != nil {
		p.Directory = contract.MCP.Dir
	}
	changes, byPolicy := s.describeEarlierChanges(e, p.Replaces), s.approvalReason(producer, contract, seen)
	p.Reason = joinReasons(describeDenial(p), describeDuplicate(p), describeOtherRequests(p), changes, formatExceededLimits(p), describeEarlierCalls(p), byPolicy)
	if p.Reason == "" {
		byPolicy = "the current policy allows this effect without approval"
		p.Reason = byPolicy
	}
	p.ShortReason = new(joinReasons(changes, byPolicy))
	return p
}

func joinReasons(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(r string) bool { return r == "" }), "; ")
}

// ballotFor returns the ballot of e if e is waiting for approval and the caller may approve it.
func (s *State) ballotFor(c Caller, e *Effect, at events.Instant) (approver events.User, votes ballot, isEligible bool) {
	approver, known := s.User(c.Actor())
	if e == nil || e.State != wire.StatePrepared || e.Tenant != c.Tenant || !known || e.wasRequestedBy(approver) || s.endReason(e, at) != "" {
		return approver, votes, false
	}
	votes = s.ballot(e, at)
	return approver, votes, votes.isEligible(approver)
}

// CanSign reports whether [State.Pending] would return a view that the caller has not signed. It is
// much cheaper than building that view.
func (s *State) CanSign(c Caller, e *Effect, at events.Instant) bool {
	approver, votes, isEligible := s.ballotFor(c, e, at)
	return isEligible && !votes.isWaitingForOthers(approver)
}

func exposedFields(seen policy.Context) events.Raw {
	fields := seen.Fields()
	if fields == nil {
		return events.Raw("{}")
	}
	return events.CanonicalOf(fields)
}

// approvalReason explains why the policy requires an approval, or returns "" if no approval is
// required. The explanation comes from the policies that determined the decision. If those policies
// do not state a reason, it lists their names instead.
func (s *State) approvalReason(producer events.User, contract *operation.Contract, seen policy.Context) string {
	commit, _ := s.authorize(policy.ActionCommit, producer, contract, seen)
	if commit.Allow {
		return ""
	}
	if failed := ErrorWords(s.loggableErrors(commit.Failed)); failed != "" {
		return failed
	}
	approval, _ := s.authorize(policy.ActionRequestApproval, producer, contract, seen)
	if reason := s.rules.policy.Reason(slices.Concat(commit.Determining, approval.Determining)); reason != "" {
		return reason
	}
	if len(commit.Determining) > 0 {
		return "approval is required by " + formatPolicyNames(commit.Determining)
	}
	return "the producer is allowed to request approval under " + formatPolicyNames(approval.Determining)
}

// formatPolicyNames formats policy IDs so that they cannot be mistaken for approver names.
func formatPolicyNames(ids []string) string {
	if len(ids) == 0 {
		return "no policy"
	}
	noun := "the policy"
	if len(ids) > 1 {
		noun = "the policies"
	}
	return noun + ` "` + strings.Join(ids, `", "`) + `"`
}

// ErrorWords describes the policies that could not be evaluated. It returns "" if there are none.
func ErrorWords(errors []events.PolicyError) string {
	out := make([]string, len(errors))
	for i, e := range errors {
		out[i] = e.Policy + " cannot be evaluated: " + e.Says
	}
	return strings.Join(out, "; ")
}

// budgetChange returns the task's available budget before and after the effect is admitted.
func (s *State) budgetChange(e *Effect) map[events.Unit]wire.BudgetChange {
	chain, out := s.taskWithAncestors(e.Tenant, e.TaskID()), map[events.Unit]wire.BudgetChange{}
	for u, amount := range requiredAmounts(e) {
		before := availableBudget(chain, u)
		out[u] = wire.BudgetChange{Before: before, After: before - amount}
	}
	return out
}
