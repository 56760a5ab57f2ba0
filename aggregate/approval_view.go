package aggregate

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file builds an approver's view of a pending effect, with the reasons why it needs approval.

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
	p.Tool, p.Guarded = s.toolOf(e)
	if p.Tool != "" && contract.MCP != nil {
		p.Directory = contract.MCP.Dir
	}
	changes, byPolicy := s.describeEarlierChanges(e, p.Replaces), s.approvalReason(producer, contract, seen)
	if p.Guarded {
		byPolicy = joinReasons(guardedCallOf(e).DescribeUnmatchedAsk(), byPolicy)
	}
	var revocation string
	revocation, p.Revoked = s.describeRevocation(e)
	p.Reason = joinReasons(describeDenial(p), revocation, describeDuplicate(p), describeOtherRequests(p), changes, formatExceededLimits(p), describeEarlierCalls(p), byPolicy)
	if p.Reason == "" {
		byPolicy = "the current policy allows this effect without approval"
		p.Reason = byPolicy
	}
	p.ShortReason = new(joinReasons(revocation, changes, byPolicy))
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

// The rest of this file shows an approver the other requests for the work of a pending effect.

// replacedRequest describes the attempt that the request of the pending effect e has replaced, or nil.
func (s *State) replacedRequest(c Caller, e *Effect, at events.Instant) *wire.OtherRequest {
	if e.Prepared.Binding.Retry == nil {
		return nil
	}
	superseded := s.step(e.causalRecord()).superseded()
	if len(superseded) == 0 {
		return nil
	}
	id := superseded.latest().EffectID
	if other := s.Effect(id); other != nil {
		return s.otherRequest(c, e, other, at)
	}
	return &wire.OtherRequest{EffectID: id, Principal: e.Principal, Collected: true}
}

// waitingRequests describes the waiting rivals of the pending effect e.
func (s *State) waitingRequests(c Caller, e *Effect, at events.Instant) (all []wire.OtherRequest) {
	for _, r := range s.rivals(e, forApprover, at) {
		if r.kind == rivalWaiting {
			all = append(all, *s.otherRequest(c, e, s.Effect(r.EffectID), at))
		}
	}
	return all
}

func (s *State) otherRequest(c Caller, e, other *Effect, at events.Instant) *wire.OtherRequest {
	v := &wire.OtherRequest{EffectID: other.ID, Principal: other.Principal, Newer: e.PreparedIn.Less(other.PreparedIn),
		Changes: s.changedFields(e, other), MaxCost: other.Prepared.Binding.MaxCost}
	approver, _ := s.User(c.Actor())
	hasWaited := other.Permit == nil || other.Permit.Authorization.Kind == events.AuthorizationApproval
	wasShown := hasWaited && s.ballot(other, at).isEligible(approver)
	if wasShown || s.MaySee(c, other) {
		return v
	}
	v.Hidden, v.MaxCost = true, nil
	for i := range v.Changes {
		v.Changes[i].Other = nil
	}
	return v
}

func (s *State) changedFields(e, other *Effect) []wire.FieldChange {
	fields := func(x *Effect) map[string]any {
		return s.contract(&x.Prepared.Binding).Contract.ExposedOf(x.Prepared)
	}
	return compareFields(fields(e), fields(other))
}

// describeEarlierChanges names the fields that earlier replacements have changed, so that a second
// replacement cannot hide them from the approver. It returns "" if there are none.
func (s *State) describeEarlierChanges(e *Effect, last *wire.OtherRequest) string {
	if last == nil {
		return ""
	}
	all := slices.Clone(last.Changes)
	for earlier := s.previousAttempt(e); earlier != nil; earlier = s.previousAttempt(earlier) {
		for _, change := range s.changedFields(e, earlier) {
			if !slices.ContainsFunc(all, func(c wire.FieldChange) bool { return c.Field == change.Field }) {
				all = append(all, change)
			}
		}
	}
	if len(all) == len(last.Changes) {
		return ""
	}
	return "an earlier attempt also differed in " + listChangedFields(all[len(last.Changes):])
}

// compareFields returns the fields that differ, ordered by name.
func compareFields(fields, others map[string]any) (changes []wire.FieldChange) {
	encode := func(from map[string]any, name string) events.Raw {
		if value, isSet := from[name]; isSet {
			return events.CanonicalOf(&value)
		}
		return nil
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(fields)), maps.Keys(others))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if value, other := encode(fields, name), encode(others, name); !bytes.Equal(value, other) {
			changes = append(changes, wire.FieldChange{Field: name, Value: value, Other: other})
		}
	}
	return changes
}

func listChangedFields(changes []wire.FieldChange) string {
	names := make([]string, len(changes))
	for i, change := range changes {
		names[i] = change.Field
	}
	return strings.Join(names, ", ")
}

// describeOtherRequests returns a reason for the replaced attempt and for each waiting rival, or "".
func describeOtherRequests(p *wire.Pending) string {
	describe := func(x *wire.OtherRequest) string {
		if len(x.Changes) == 0 {
			return "effect " + string(x.EffectID)
		}
		return "effect " + string(x.EffectID) + ", which differs in " + listChangedFields(x.Changes)
	}
	var reasons []string
	if p.Replaces != nil {
		reasons = append(reasons, "this request replaces "+describe(p.Replaces))
	}
	for i := range p.Rivals {
		age := "an older"
		if p.Rivals[i].Newer {
			age = "a newer"
		}
		reasons = append(reasons, age+" request with the same business key is also waiting: "+describe(&p.Rivals[i]))
	}
	return strings.Join(reasons, "; ")
}
