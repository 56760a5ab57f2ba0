package aggregate

import (
	"bytes"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// policyPermit asks the owner's policy: a permit; or what an approval is asked
// for; or neither.
func (t *draft) policyPermit(user events.User, e *Effect, parsed operation.Payload, chain []*Task, secrets Credential) (permit *events.Permit, waits *policy.Request) {
	contract := t.s.contract(&e.Prepared.Binding).Contract
	c := t.s.policyContext(e, contract)
	if e.Prepared.PayloadRef == "" && bytes.Equal(parsed.Raw(), e.Prepared.Payload) { // it need not be parsed again
		c.Payload, c.Exposed = contract.Exposed(parsed), nil
	}
	decision, request := t.s.ask(policy.ActionCommit, user, contract, c)
	if !decision.Allow {
		if asked, request := t.s.ask(policy.ActionRequestApproval, user, contract, c); asked.Allow {
			return nil, &request
		}
		return nil, nil
	}
	return t.permit(e, chain, secrets, events.Authorization{
		V: events.Format, Kind: events.AuthorizationPolicy, PolicyRevision: t.s.rules.revision, PolicySHA256: t.s.rules.digest,
		CedarRequest: request.JSON(), Determining: decision.Determining, Decision: "allow", Errors: t.s.loggable(decision.Failed),
	}), nil
}

// permit builds the one-use authority for exactly this effect and binding.
func (t *draft) permit(e *Effect, chain []*Task, secrets Credential, a events.Authorization) *events.Permit {
	expires := e.Prepared.Binding.ExpiresAt
	if ttl := t.s.head.Limits.PermitTTLMS; ttl > 0 {
		expires = min(expires, t.in.At.Add(time.Duration(ttl)*time.Millisecond))
	}
	if user, _ := t.s.User(e.Actor()); user.ExpiresAt != 0 { // it may be earlier than when the effect was prepared
		expires = min(expires, user.ExpiresAt)
	}
	for _, task := range chain {
		expires = min(expires, task.ExpiresAt)
	}
	contract := t.s.contract(&e.Prepared.Binding).Contract
	if i := contract.Idempotency; i != nil && i.Retention > 0 {
		expires = min(expires, t.in.At.Add(i.Retention))
	}
	return &events.Permit{V: events.Format, ID: events.PermitID(t.id()), EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, CredentialSHA256: t.bound(secrets, contract),
		Authorization: a, MaxCost: e.Prepared.Binding.MaxCost, ExpiresAt: expires}
}

// policyContext is what policy sees of an effect: exposed payload fields only.
func (s *State) policyContext(e *Effect, contract *operation.Contract) policy.Context {
	b, versions := &e.Prepared.Binding, s.versions(contract.Name)
	return policy.Context{Target: b.Resource, Task: b.TaskID, Version: b.OperationVersion, MaxCost: b.MaxCost, Auth: e.Prepared.Context.Auth, Subject: e.Prepared.Context.Subject,
		Exposed: func() map[string]any { return contract.ExposedOf(e.Prepared) }, Lacks: versions.Lack, Free: versions.Free, Supports: s.supports(contract)}
}
