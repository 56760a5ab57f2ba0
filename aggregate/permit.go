package aggregate

import (
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// permitTTLBeforeFormat5 is the default permit TTL of a ledger that was created before log format 5.
const permitTTLBeforeFormat5 = 5 * time.Minute

// WithDefaultPermitTTL returns the limits with an unset permit TTL replaced by this ledger's
// default. A ledger that was created in log format 5 or later has no default. An older ledger keeps
// its five minutes after an upgrade, because its owner may rely on them.
func (h Head) WithDefaultPermitTTL(limits events.Limits) events.Limits {
	if limits.PermitTTLMS == 0 && h.CreatedIn < 5 {
		limits.PermitTTLMS = permitTTLBeforeFormat5.Milliseconds()
	}
	return limits
}

// issuePolicyPermit returns a permit for a new effect if the policy allows the effect to be
// committed. Otherwise it returns nil.
func (t *draft) issuePolicyPermit(e *Effect, chain []*Task, secrets Credential) *events.Permit {
	decision := t.verdict.commit
	if !decision.Allow {
		return nil
	}
	return t.buildPermit(e, chain, secrets, events.Authorization{
		V: events.Format, Kind: events.AuthorizationPolicy, PolicyRevision: t.s.rules.revision, PolicySHA256: t.s.rules.digest,
		CedarRequest: t.verdict.request, Determining: decision.Determining, Decision: "allow", Errors: t.s.loggableErrors(decision.Failed),
	})
}

// buildPermit builds a single-use permit that is valid only for the given effect and its binding.
func (t *draft) buildPermit(e *Effect, chain []*Task, secrets Credential, a events.Authorization) *events.Permit {
	bound := t.boundCredential(secrets, t.s.contract(&e.Prepared.Binding).Contract)
	return &events.Permit{V: events.Format, ID: events.PermitID(t.nextID()), EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest,
		CredentialSHA256: bound.SHA256, QueryCredentialSHA256: bound.QuerySHA256, Authorization: a, MaxCost: e.Prepared.Binding.MaxCost,
		ExpiresAt: t.s.permitExpiry(e, chain, a.Approver, t.in.At)}
}

// PermitExpiry returns the time at which e expires if the approver completes its approval at the
// given time. The effect must be claimed before then.
func (s *State) PermitExpiry(e *Effect, approver events.Actor, at events.Instant) events.Instant {
	return s.permitExpiry(e, s.taskWithAncestors(e.Tenant, e.TaskID()), approver, at)
}

// permitExpiry returns the expiry of a permit that is issued at the given time. `approver` is empty
// if the policy issues the permit.
func (s *State) permitExpiry(e *Effect, chain []*Task, approver events.Actor, at events.Instant) events.Instant {
	expires := e.Prepared.Binding.ExpiresAt
	if ttl := s.head.Limits.PermitTTLMS; ttl > 0 {
		expires = min(expires, at.Add(time.Duration(ttl)*time.Millisecond))
	}
	// The producer's expiry may have changed since the effect was prepared.
	for _, name := range [...]events.Actor{e.Actor(), approver} {
		if user, _ := s.User(name); user.ExpiresAt != 0 {
			expires = min(expires, user.ExpiresAt)
		}
	}
	for _, task := range chain {
		expires = min(expires, task.ExpiresAt)
	}
	if i := s.contract(&e.Prepared.Binding).Contract.Idempotency; i != nil && i.Retention > 0 {
		expires = min(expires, at.Add(i.Retention))
	}
	return expires
}

// policyContext returns the policy's view of an effect, which includes only exposed payload fields.
func (s *State) policyContext(e *Effect, contract *operation.Contract) policy.Context {
	p := e.Prepared // e need not escape
	b, versions := &p.Binding, s.versions(contract.Name)
	return policy.Context{Target: b.Resource, Task: b.TaskID, Version: b.OperationVersion, MaxCost: b.MaxCost, Auth: e.Prepared.Context.Auth, Subject: e.Prepared.Context.Subject,
		Exposed: func() map[string]any { return contract.ExposedOf(p) }, Lacks: versions.Lack, Free: versions.Free, Supports: contract.GuaranteesIn(s.Format())}
}
