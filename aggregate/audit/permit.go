package audit

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// permitted asks the logged policy again, and checks an approval's signature.
func (a *Audit) permitted(ev *events.Event, e *life, d events.Permitted) {
	p, auth := d.Permit, &d.Permit.Authorization
	a.freshID(string(p.ID), "the permit's id")
	a.check(ruleDigests, p.BindingDigest == e.Prepared.BindingDigest && p.EffectID == e.ID, DigestMismatch, "the permit is for another effect or binding")
	a.check(ruleDigests, p.V == events.Format && auth.V == events.Format, UnknownVersion, "permit or authorization of an unknown version")
	a.check(ruleDigests, auth.PolicySHA256 == a.rules.digest, DigestMismatch, "policy_sha256 is not that of the policy in force")
	a.check(ruleAuthority, auth.PolicyRevision == a.rules.revision && auth.Decision == "allow", Unauthorized, "not a decision of the policy in force")
	a.check(ruleAuthority, maps.Equal(p.MaxCost, e.Prepared.Binding.MaxCost), Unauthorized, "the permit is for another cost")
	c := a.rules.bound(&e.Prepared.Binding)
	a.check(ruleAuthority, p.CredentialSHA256 == "" || a.head.Format >= 2 && c != nil && c.ShowsSecrets(), Unauthorized, "the permit binds a secret that no send shows")
	a.permitExpiry(e, &p)
	a.check(ruleAuthority, a.lapsed(e) == "", Unauthorized, "the effect was over when it was permitted")
	switch auth.Kind {
	case events.AuthorizationPolicy:
		a.check(ruleAuthority, ev.Actor == events.SystemActor, Unauthorized, "a policy permit is issued by the ledger itself")
		a.asksPolicy(e, auth, "commit")
	case events.AuthorizationApproval:
		a.asksPolicy(e, auth, "request_approval", "commit")
		a.approved(ev, e, &p)
	default:
		a.check(ruleAuthority, false, Unauthorized, "an authorization of an unknown kind")
	}
	e.Permit, e.fields = &p, nil
}

// permitExpiry checks the earliest of all that bounds a permit (SPEC 11).
func (a *Audit) permitExpiry(e *life, p *events.Permit) {
	latest := e.Prepared.Binding.ExpiresAt
	if ttl := a.rules.limits.PermitTTLMS; ttl > 0 {
		latest = min(latest, a.now.Add(time.Duration(ttl)*time.Millisecond))
	}
	if u := a.rules.users[e.actor()]; u.ExpiresAt != 0 {
		latest = min(latest, u.ExpiresAt)
	}
	_, tasks := a.books.chain(e.Tenant, e.Prepared.Binding.TaskID)
	for _, t := range tasks {
		latest = min(latest, t.Expires)
	}
	if c := a.rules.bound(&e.Prepared.Binding); c != nil && c.Idempotency != nil && c.Idempotency.Retention > 0 {
		latest = min(latest, a.now.Add(c.Idempotency.Retention))
	}
	a.check(ruleAuthority, p.ExpiresAt > a.now && p.ExpiresAt <= latest, Unauthorized, "the permit outlives what bounds it")
}

// asksPolicy decides again what the authorization says was decided.
func (a *Audit) asksPolicy(e *life, auth *events.Authorization, actions ...string) {
	c := a.rules.bound(&e.Prepared.Binding)
	if c == nil {
		a.check(ruleAuthority, false, Unauthorized, "no contract, so nothing was decided")
		return
	}
	for _, action := range actions {
		r := a.rules.request(action, e.actor(), e, c)
		if !bytes.Equal(r.JSON(), auth.CedarRequest) {
			continue
		}
		d := a.rules.policy.DecideIn(a.rules.format, r)
		if action == policy.ActionCommit {
			a.rules.commits[e.ID] = d.Allow
		}
		a.check(ruleAuthority, d.Allow, Unauthorized, "the logged policy does not allow "+action)
		a.check(ruleAuthority, slices.Equal(d.Determining, auth.Determining), Unauthorized, "other policies determine the decision")
		return
	}
	a.check(ruleAuthority, false, Unauthorized, "the policy was asked something else")
}

// approved checks that a registered approver signed exactly this binding.
func (a *Audit) approved(ev *events.Event, e *life, p *events.Permit) {
	u, ok := a.role(p.Authorization.Approver, e.Tenant, events.RoleApprover)
	a.check(ruleAuthority, ev.Actor == p.Authorization.Approver && !e.own(u), Unauthorized, "approved by its producer, or recorded for another approver")
	a.check(ruleDigests, p.Authorization.StatementSHA256 == events.DigestBytes([]byte(p.Statement)), DigestMismatch, "statement_sha256 is not that of the statement")
	if ok {
		a.signed(e, u, approvalOf(p), policy.DecisionApprove)
	}
}

// approvalOf is what an approver signed for a permit.
func approvalOf(p *events.Permit) policy.Signed {
	return policy.Signed{Statement: p.Statement, Signature: p.Signature, PublicKey: p.PublicKey, WebAuthn: p.WebAuthn, Batch: p.Batch}
}

// signed checks a statement, field by field, and its signature by the key that the
// log has for the approver.
func (a *Audit) signed(e *life, u events.User, s policy.Signed, decision string) {
	_, err := policy.Verify(s, a.signs(u, s.PublicKey), a.statement(e, events.ActorOf(u.Tenant, u.Principal), decision), e.Since)
	a.check(ruleAuthority, err == nil, SignatureInvalid, "the statement is not signed by the approver, or not about this effect")
}

// statement is what an approver signs about an effect, at the present time.
func (a *Audit) statement(e *life, approver events.Actor, decision string) policy.Statement {
	b := &e.Prepared.Binding
	return policy.Statement{V: events.Format, LedgerID: a.head.Ledger, EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, Operation: b.Operation,
		Resource: b.Resource, MaxCost: b.MaxCost, ExpiresAt: b.ExpiresAt, Decision: decision, Approver: approver, IssuedAt: a.now}
}

// refused checks that an effect ended for the reason that is given.
func (a *Audit) refused(ev *events.Event, e *life, d events.Refused) {
	switch d.Reason {
	case events.ReasonApprovalDenied:
		if u, ok := a.role(ev.Actor, e.Tenant, events.RoleApprover); ok {
			a.signed(e, u, policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn, Batch: d.Batch}, policy.DecisionDeny)
		}
	case events.ReasonContextMismatch:
		a.check(ruleTransitions, ev.Actor == events.SystemActor, ReasonUnfounded, "only the ledger itself compares contexts")
	default:
		a.founded(ev, e, d.Reason)
	}
}

// founded checks the reason for which an effect ended before its claim.
func (a *Audit) founded(ev *events.Event, e *life, reason events.Reason) {
	ok := false
	switch reason {
	case events.ReasonWithdrawn:
		ok = ev.Actor == e.actor() && a.owned(e)
	case events.ReasonRevoked:
		a.role(ev.Actor, e.Tenant, events.RoleOperator)
		ok = true
	case events.ReasonPolicyDenied:
		ok = ev.Actor == events.SystemActor && a.denied(e)
	case events.ReasonCredentialChanged:
		ok = ev.Actor == events.SystemActor && e.Admitted && e.Permit != nil && e.Permit.CredentialSHA256 != ""
	case events.ReasonContradicted:
		ok = ev.Actor == events.SystemActor && a.isStepContradicted(e)
	case events.ReasonUnsendable:
		ok = ev.Actor == events.SystemActor && e.Admitted
	case events.ReasonExpired, events.ReasonTaskClosed, events.ReasonOperationRetired, events.ReasonRunCancelled:
		ok = ev.Actor == events.SystemActor && a.lapsed(e) == reason || reason == events.ReasonExpired && a.lapsed(e) != ""
	}
	a.check(ruleTransitions, ok, ReasonUnfounded, "the effect did not end for the reason "+string(reason))
}
