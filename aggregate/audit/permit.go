package audit

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// checkPermitted checks a `permitted` event. It re-evaluates the policy that is recorded in the log
// and, if the permit came from an approval, verifies the approver's signature.
func (a *Audit) checkPermitted(ev *events.Event, e *effectRecord, d events.Permitted) {
	p, auth := d.Permit, &d.Permit.Authorization
	a.checkFreshID(string(p.ID), "the permit ID")
	a.check(ruleDigests, p.BindingDigest == e.Prepared.BindingDigest && p.EffectID == e.ID, DigestMismatch, "the permit belongs to a different effect or binding")
	a.check(ruleDigests, p.V == events.Format && auth.V == events.Format, UnknownVersion, "the permit or its authorization has an unknown version")
	a.check(ruleDigests, auth.PolicySHA256 == a.rules.digest, DigestMismatch, "\"policy_sha256\" does not match the digest "+
		"of the active policy")
	a.check(ruleAuthority, auth.PolicyRevision == a.rules.revision && auth.Decision == "allow", Unauthorized, "the permit's authorization is not an "+
		"\"allow\" decision made under the active policy revision")
	a.check(ruleAuthority, maps.Equal(p.MaxCost, e.Prepared.Binding.MaxCost), Unauthorized, "the permit's \"max_cost\" differs from the "+
		"maximum cost in the effect's binding")
	c := a.rules.lookupContract(&e.Prepared.Binding)
	a.check(ruleAuthority, p.CredentialSHA256 == "" || a.head.Format >= 2 && c != nil && c.ShowsSecrets(), Unauthorized, "the permit is tied to a credential, which "+
		"requires log format 2 and a registered operation that sends a secret")
	a.check(ruleAuthority, p.QueryCredentialSHA256 == "" || c != nil && c.HasQuerySecrets(), Unauthorized, "the permit records the secrets "+
		"of a query, but the operation's query has no secrets of its own")
	a.checkPermitExpiry(e, &p)
	a.checkLedgerRetryPermit(e, &p)
	a.checkPermitOverrides(&p)
	if len(auth.Lifts.OrZero().Limits) > 0 {
		a.check(ruleBudget, a.rules.allows(policy.ActionRequestApproval, e.actor(), e), LimitOverdrawn, "the permit overrides a soft limit, but the "+
			"policy recorded in the log does not allow the \"request_approval\" action")
	}
	a.check(ruleAuthority, a.lapseReason(e) == "", Unauthorized, "the permit was issued after the effect had lost its authorization")
	switch auth.Kind {
	case events.AuthorizationPolicy:
		a.check(ruleAuthority, ev.Actor == events.SystemActor, Unauthorized, "the permit was authorized by the policy, but "+
			"was issued by an actor other than the ledger")
		a.reevaluatePolicy(e, auth, "commit")
	case events.AuthorizationApproval:
		a.reevaluatePolicy(e, auth, "request_approval", "commit")
		a.checkApproval(ev, e, &p)
	default:
		a.check(ruleAuthority, false, Unauthorized, "the permit's authorization is of an unknown kind")
	}
	a.checkQuorums(e, &p)
	a.checkEarlierApprovals(ruleAuthority, e, &p)
	e.Permit, e.fields = &p, nil
}

// checkPermitExpiry checks that a permit expires no later than section 11 of the specification
// allows.
func (a *Audit) checkPermitExpiry(e *effectRecord, p *events.Permit) {
	latest := min(e.Prepared.Binding.ExpiresAt, a.tokenEnd(e))
	if ttl := a.rules.limits.PermitTTLMS; ttl > 0 {
		latest = min(latest, a.now.Add(time.Duration(ttl)*time.Millisecond))
	}
	if u := a.rules.users[e.actor()]; u.ExpiresAt != 0 {
		latest = min(latest, u.ExpiresAt)
	}
	_, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for _, t := range tasks {
		latest = min(latest, t.Expires)
	}
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil && c.Idempotency != nil && c.Idempotency.Retention > 0 {
		latest = min(latest, a.now.Add(c.Idempotency.Retention))
	}
	a.check(ruleAuthority, p.ExpiresAt > a.now && p.ExpiresAt <= latest, Unauthorized, "the permit's expiry is in the past or later "+
		"than allowed")
}

// reevaluatePolicy evaluates the policy again to confirm the decision that is recorded in auth.
func (a *Audit) reevaluatePolicy(e *effectRecord, auth *events.Authorization, actions ...string) {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	if c == nil {
		a.check(ruleAuthority, false, Unauthorized, "the policy decision cannot be checked, because the contract is not registered")
		return
	}
	for _, action := range actions {
		r := a.rules.buildPolicyRequest(action, e.actor(), e, c)
		if !bytes.Equal(r.JSON(), auth.CedarRequest) {
			continue
		}
		d := a.rules.policy.DecideIn(a.rules.format, r)
		if action == policy.ActionCommit {
			a.rules.commits[e.ID] = d.Allow
		}
		a.check(ruleAuthority, d.Allow, Unauthorized, "the policy recorded in the log does not allow the "+action+" action")
		a.check(ruleAuthority, slices.Equal(d.Determining, auth.Determining), Unauthorized, "the permit does not list the policies that "+
			"actually determined the decision")
		return
	}
	a.check(ruleAuthority, false, Unauthorized, "the policy request recorded in the permit does not match the effect")
}

// checkApproval checks that a permit's approval was signed by a registered approver, and that it
// covers exactly the effect's binding.
func (a *Audit) checkApproval(ev *events.Event, e *effectRecord, p *events.Permit) {
	u, ok := a.checkRole(p.Authorization.Approver, e.Tenant, events.RoleApprover)
	a.check(ruleAuthority, ev.Actor == p.Authorization.Approver && !e.wasRequestedBy(u), Unauthorized, "the effect was approved by its own "+
		"producer or the operator who retried it, or the event's actor is not the approver")
	a.check(ruleDigests, p.Authorization.StatementSHA256 == events.DigestBytes([]byte(p.Statement)), DigestMismatch, "\"statement_sha256\" does not match the "+
		"digest of the signed statement")
	if ok {
		a.checkApproverEligible(e, u, p.Authorization.Lifts)
		a.verifyStatement(e, u, extractApproval(p), policy.DecisionApprove)
	}
}

// extractApproval returns the signed approval in a permit.
func extractApproval(p *events.Permit) policy.Signed {
	return policy.Signed{Statement: p.Statement, Signature: p.Signature, PublicKey: p.PublicKey, WebAuthn: p.WebAuthn, Batch: p.Batch}
}

// verifyStatement checks a statement field by field, and verifies the signature with the approver's
// logged key.
func (a *Audit) verifyStatement(e *effectRecord, u events.User, s policy.Signed, decision string) {
	signed, err := policy.Verify(s, a.signingKeys(u, s.PublicKey), a.expectedStatement(e, events.ActorOf(u.Tenant, u.Principal), decision), e.Since)
	if signed.Lifts != nil {
		a.requireFormat3("a statement that overrides a limit or duplicate check")
	}
	a.check(ruleAuthority, err == nil, SignatureInvalid, "the statement is not signed by the approver, or does not match this effect")
}

// expectedStatement returns the statement that an approver would sign for an effect at the current
// time.
func (a *Audit) expectedStatement(e *effectRecord, approver events.Actor, decision string) policy.Statement {
	b := &e.Prepared.Binding
	return policy.Statement{V: events.Format, LedgerID: a.head.Ledger, EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, Operation: b.Operation,
		Resource: b.Resource, MaxCost: b.MaxCost, ExpiresAt: b.ExpiresAt, Decision: decision, Approver: approver, IssuedAt: a.now}
}

// checkRefused checks that the reason recorded in a `refused` event really applies to the effect.
func (a *Audit) checkRefused(ev *events.Event, e *effectRecord, d events.Refused) {
	a.checkRefusalDetails(e, d)
	switch d.Reason {
	case events.ReasonApprovalDenied:
		if u, ok := a.checkRole(ev.Actor, e.Tenant, events.RoleApprover); ok {
			a.checkDenierEligible(e, u)
			a.verifyStatement(e, u, policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn, Batch: d.Batch}, policy.DecisionDeny)
		}
	case events.ReasonContextMismatch:
		a.check(ruleTransitions, ev.Actor == events.SystemActor, ReasonUnfounded, "a context mismatch was recorded by an actor "+
			"other than the ledger")
	default:
		a.checkEndReason(ev, e, d.Reason)
	}
}

// checkRefusalDetails recomputes which policies refuse the effect and why, and checks that the
// event records the same result.
func (a *Audit) checkRefusalDetails(e *effectRecord, d events.Refused) {
	var want *events.Refusal
	c := a.rules.lookupContract(&e.Prepared.Binding)
	if _, known := a.rules.users[e.actor()]; known && c != nil && a.head.Format >= 3 && d.Reason == events.ReasonPolicyDenied {
		approvable := e.Permit == nil || e.Permit.Authorization.Kind == events.AuthorizationApproval
		want = a.rules.policy.Refusal(a.rules.buildPolicyRequest(policy.ActionCommit, e.actor(), e, c), approvable)
	}
	if d.Refusal != nil {
		a.requireFormat3("including policy details in a refusal")
	}
	if want != nil || d.Refusal != nil {
		a.check(ruleAuthority, reflect.DeepEqual(want, d.Refusal), ReasonUnfounded, "the policy IDs and reasons in the refusal "+
			"do not match the policies that forbid the effect")
	}
}

// checkEndReason checks that an effect that ended before it was claimed really qualifies for the
// reason that the event records.
func (a *Audit) checkEndReason(ev *events.Event, e *effectRecord, reason events.Reason) {
	ok := false
	switch reason {
	case events.ReasonWithdrawn, events.ReasonSuperseded:
		ok = ev.Actor == e.actor() && a.isOwnedByCurrentUser(e)
	case events.ReasonRevoked, events.ReasonReissued:
		a.checkRole(ev.Actor, e.Tenant, events.RoleOperator)
		ok = true
	case events.ReasonPolicyDenied:
		ok = ev.Actor == events.SystemActor && a.isDenied(e)
		a.noteDenial(e)
	case events.ReasonTokenRemoved:
		ok = ev.Actor == events.SystemActor && a.hasLostToken(e)
	case events.ReasonCredentialChanged:
		ok = ev.Actor == events.SystemActor && e.Admitted && e.Permit != nil && e.Permit.CredentialSHA256 != ""
	case events.ReasonContradicted:
		ok = ev.Actor == events.SystemActor && a.isStepContradicted(e)
	case events.ReasonDuplicate:
		ok = ev.Actor == events.SystemActor && a.isDuplicate(e)
	case events.ReasonKeyOutdated:
		ok = ev.Actor == events.SystemActor && a.isKeyOutdated(e)
	case events.ReasonLimitExceeded:
		ok = ev.Actor == events.SystemActor && a.hasDoubtedLimit(e)
	case events.ReasonUnsendable:
		ok = ev.Actor == events.SystemActor && e.Admitted
	case events.ReasonExpired, events.ReasonTaskClosed, events.ReasonOperationRetired, events.ReasonRunCancelled, events.ReasonConditionUnmet:
		ok = ev.Actor == events.SystemActor && a.lapseReason(e) == reason || reason == events.ReasonExpired && a.lapseReason(e) != ""
		ok = ok || reason == events.ReasonExpired && e.Stage == stagePrepared && a.tokenEnd(e) <= a.now
	}
	a.check(ruleTransitions, ok, ReasonUnfounded, "the effect ended with the reason "+string(reason)+", but the log does not support that reason")
}
