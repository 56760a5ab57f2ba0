package aggregate

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file computes the parts of a binding: the sealed context, the expiry, the required
// guarantees and the idempotency key. It also attaches previews, settles an inconclusive read-only
// send, and explains a denial by the policy.

// authentication describes how a caller was authenticated: by the bearer token with the given ID
// or, if the ID is empty, by the NATS server.
func authentication(tokenID string) events.Auth {
	if tokenID != "" {
		return events.Auth{Source: events.AuthToken, Strength: "bearer", TokenID: tokenID}
	}
	return events.Auth{Source: events.AuthNKey, Strength: "signature"}
}

// hasOtherAuthSource reports whether a caller was authenticated in another way than when e was
// prepared. The source of an effect that was prepared before log format 4 is not known.
func (s *State) hasOtherAuthSource(e *Effect, tokenID string) bool {
	return !e.PreparedIn.Less(s.head.Format4From) && authentication(tokenID).Source != e.Prepared.Context.Auth.Source
}

// checkToken refuses a request whose bearer token has been revoked or has expired since the node
// checked it.
func (tx *draft) checkToken(c Caller, id string) *wire.Error {
	if id == "" {
		return nil
	}
	if token, known := tx.s.Token(id); !known || token.User != c.Actor() || token.Expired(tx.s.wallNow(tx.in.At)) {
		return wire.NewError(wire.Unauthenticated, "the token has expired or was revoked")
	}
	return nil
}

// sealContext builds an effect's sealed context. The caller's identity comes from the user list,
// and the provenance fields, such as the run ID, come from the request.
func (s *State) sealContext(u events.User, tokenID string, c wire.SealedContext) events.Context {
	ctx := events.Context{V: events.Format, Tenant: u.Tenant, Principal: u.Principal,
		Auth: authentication(tokenID), RunID: *c.RunID, CausalID: *c.CausalID}
	ctx.Auth.UserID = u.Identity()
	for _, f := range []struct {
		to   *string
		from *string
	}{{&ctx.Service, c.Service}, {&ctx.Session, c.Session}, {&ctx.Process, c.Process}, {&ctx.HostBinding, c.HostBinding}, {&ctx.Subject, c.Subject}} {
		if f.from != nil {
			*f.to = *f.from
		}
	}
	return ctx
}

// differingContextFields returns the names of the fields in which the request's context c differs
// from the sealed context ctx. A field that is present in only one of them counts as a difference.
func differingContextFields(ctx *events.Context, c wire.SealedContext) (names []string) {
	for _, f := range []struct {
		name, sealed string
		given        *string
	}{
		{"run_id", string(ctx.RunID), (*string)(c.RunID)}, {"causal_id", string(ctx.CausalID), (*string)(c.CausalID)},
		{"service", ctx.Service, c.Service}, {"session", ctx.Session, c.Session}, {"process", ctx.Process, c.Process},
		{"host_binding", ctx.HostBinding, c.HostBinding}, {"subject", ctx.Subject, c.Subject},
	} {
		isSame := f.given == nil
		if f.sealed != "" {
			isSame = f.given != nil && *f.given == f.sealed
		}
		if !isSame {
			names = append(names, f.name)
		}
	}
	return names
}

// missingContextError returns the error for an admission without any context. Such a request claims
// no other context, so it does not end the effect. Every sealed context has a run and a step.
func missingContextError(sealedFields []string) *wire.Error {
	return wire.FieldError(wire.InvalidRequest, "run_id", "is required; the request has no context, so nothing was changed; "+
		"send it again with "+quoteFields(sealedFields)+" as they were when the effect was prepared")
}

// contextMismatchError returns the error for an admission that has ended its effect. It names the
// fields but not their values, which the caller has to prove that it knows.
func contextMismatchError(fields []string, hasOtherSource bool) *wire.Error {
	if hasOtherSource {
		fields = append(fields, "auth.source")
	}
	refusal := RefusalError(events.ReasonContextMismatch)
	refusal.Message += ", in " + quoteFields(fields)
	if hasOtherSource {
		refusal.Message += " (a key instead of a token, or the reverse)"
	}
	return refusal
}

func quoteFields(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(name)
	}
	return strings.Join(quoted, " and ")
}

// requestedExpiry returns the expiry that a request sets, or zero. The duration of a queued request is
// measured from the time when it was queued.
func (c Prepare) requestedExpiry(at events.Instant) events.Instant {
	if ms := c.Request.ExpiresInMS; ms > 0 {
		return cmp.Or(c.Queued, at).Add(time.Duration(ms) * time.Millisecond)
	}
	return c.ExpiresAt
}

// contractExpiry returns the latest expiry that the contract allows. With `keep_trying`, the time in the
// queue counts, so the result can be in the past.
func (c Prepare) contractExpiry(contract *operation.Contract, at events.Instant) events.Instant {
	if contract.KeepTrying && c.Queued != 0 {
		at = min(at, c.Queued)
	}
	return at.Add(contract.Lifetime(c.Request.Precondition != nil))
}

// limitExpiry returns the earliest of the given time, the producer's expiry and those of the tasks.
func limitExpiry(at events.Instant, producer events.User, chain []*Task) events.Instant {
	if producer.ExpiresAt != 0 {
		at = min(at, producer.ExpiresAt)
	}
	for _, task := range chain {
		at = min(at, task.ExpiresAt)
	}
	return at
}

// requiredGuarantees returns the sorted union of the guarantees that are required by a request, its
// task and the task's ancestors. As a result, a child task always requires at least the guarantees
// that its ancestors do.
func requiredGuarantees(request []events.Guarantee, chain []*Task) []events.Guarantee {
	all := slices.Clone(request)
	for _, task := range chain {
		all = append(all, task.Require...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// describeMissingGuarantees lists the required guarantees that a contract does not provide, and the
// tasks that require them.
func describeMissingGuarantees(c *operation.Contract, lacks []events.Guarantee, chain []*Task) string {
	parts := make([]string, len(lacks))
	for i, g := range lacks {
		parts[i] = string(g)
		for _, task := range chain {
			if slices.Contains(task.Require, g) {
				parts[i] += " (required by task " + string(task.ID) + ")"
				break
			}
		}
	}
	return fmt.Sprintf("%s v%d does not guarantee %s", c.Name, c.Version, strings.Join(parts, ", "))
}

// stepKey returns the idempotency key that a step has after the given number of changes. It derives
// from the ledger, the run and the step, so a ledger that was restored, moved or copied reuses the original
// key, even for a request that is missing from its log.
func (s *State) stepKey(tenant events.Tenant, run events.RunID, first events.CausalID, changes int) events.IdempotencyKey {
	return hashIdempotencyKey(struct {
		V          int             `json:"v"`
		LedgerID   events.LedgerID `json:"ledger_id"`
		Tenant     events.Tenant   `json:"tenant"`
		RunID      events.RunID    `json:"run_id"`
		CausalID   events.CausalID `json:"causal_id"`
		KeyChanges int             `json:"key_changes,omitzero"`
	}{2, s.head.LedgerID, tenant, run, first, changes})
}

// stepKeys returns every idempotency key that the step of an attempt with the key `own` can have. The
// missing history of a gap may have sent any of them.
func (s *State) stepKeys(own events.IdempotencyKey, tenant events.Tenant, run events.RunID, first events.CausalID) []string {
	keys := []string{string(own)}
	if s.Format() < formatWithReplacements {
		return keys
	}
	for changes := range events.MaxStepKeys {
		if key := s.stepKey(tenant, run, first, changes); key != own {
			keys = append(keys, string(key))
		}
	}
	return keys
}

func (s *State) stepKeysOf(e *Effect) []string {
	return s.stepKeys(e.Prepared.Binding.IdempotencyKey, e.Tenant, e.Prepared.Context.RunID, e.FirstCausalID())
}

func hashIdempotencyKey(body any) events.IdempotencyKey {
	return events.IdempotencyKey("ek_" + string(events.DigestOf(body)))
}

// Reading contains a service's preview of an effect that is being prepared (specification section
// 13). If the effect passes all other checks and will be reviewed before it is committed,
// [State.Decide] sets [Decision.Preview] to ask its caller to fetch the preview.
type Reading struct {
	By     events.Digest // digest of the contract that defines the preview
	At     events.Instant
	Shown  events.Raw
	SHA256 events.Digest // digest of the response
	Failed string        // why there is no preview
}

// attachPreview attaches the preview to the effect's `prepared` event. If the preview is
// unavailable, it attaches the reason instead, and the effect proceeds because the reviewer will
// see that reason.
//
// If the preview has not been fetched yet, attachPreview returns the contract that defines the
// preview, so that the caller can fetch it.
func (c Prepare) attachPreview(tx *draft, user events.User, e *Effect) *operation.Contract {
	contract := tx.s.contract(&e.Prepared.Binding).Contract
	if contract.Preview == nil {
		return nil
	}
	r := c.Reading
	if allowed, _ := tx.s.authorize(policy.ActionPreview, user, contract, tx.s.policyContext(e, contract)); !allowed.Allow {
		r = Reading{By: contract.Digest, At: tx.in.At, Failed: NotPreviewed}
	}
	if r.By != contract.Digest {
		return contract
	}
	e.Prepared.Preview, e.Prepared.Previewed = r.Shown, &events.Previewed{At: r.At, SHA256: r.SHA256, Failed: r.Failed}
	if r.Failed == "" {
		e.Prepared.Previewed.Guarantees, e.Prepared.Previewed.CheckedAgain = contract.Preview.Guarantees, contract.Preview.CheckedAgain
	}
	return nil
}

// NotPreviewed is the reason recorded when the policy forbids the preview.
const NotPreviewed = "the policy does not allow the producer to preview this effect"

// isReadOnly reports whether the effect's contract declares the operation read-only (specification
// section 13).
func (s *State) isReadOnly(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.ReadOnly
}

// settleReadOnly settles a claimed read-only effect whose send was inconclusive. The outcome is
// no_effect, because the contract states that the operation changes nothing. The reason records why
// the send was inconclusive.
func (tx *draft) settleReadOnly(e *Effect, why events.Reason, evidence events.Evidence, auditIncomplete bool) {
	tx.settleWithEvidence(e, events.SystemActor, Result{Outcome: events.OutcomeNoEffect, Reason: why, Evidence: evidence},
		settleOptions{auditIncomplete: auditIncomplete})
}

// policyRefusal returns the policies that forbid e, together with their reasons. It returns nil if
// no policy forbids the effect.
func (tx *draft) policyRefusal(e *Effect) *events.Refusal {
	if tx.isEvaluating(e) {
		return tx.verdict.refusal
	}
	return tx.s.forbiddingPolicies(e)
}

// isEvaluating reports whether this decision has prepared e, and so has the policy's verdict on it.
func (tx *draft) isEvaluating(e *Effect) bool { return tx.verdict != nil && tx.d.EffectID == e.ID }

// forbiddingPolicies is [draft.policyRefusal] for an effect that was prepared earlier.
func (s *State) forbiddingPolicies(e *Effect) *events.Refusal {
	user, known := s.User(e.Actor())
	op := s.contract(&e.Prepared.Binding)
	if !known || op == nil {
		return nil
	}
	_, request := s.authorize(policy.ActionCommit, user, op.Contract, s.policyContext(e, op.Contract))
	return s.rules.policy.Refusal(request, e.Permit == nil || e.Permit.Authorization.Kind == events.AuthorizationApproval)
}

// refusalView returns the explanation for an effect that the policy or an approver refused, or nil
// if there is none.
func refusalView(d *events.Refused) *events.Refusal {
	hasCause := d.Reason == events.ReasonPolicyDenied && d.Detail != ""
	if hasCause || d.Reason == events.ReasonApprovalDenied {
		return &events.Refusal{Policies: []string{}, Reason: d.Detail}
	}
	return d.Refusal
}

// addDenialCause shows why an admitted effect ended as policy_denied, in the members that explain a
// refused effect.
func addDenialCause(d *events.Settled, v *wire.Effect) {
	if cause, found := strings.CutPrefix(d.Evidence.Detail, neverClaimed+": "); found && d.Reason == events.ReasonPolicyDenied {
		v.Detail, v.Refusal = cause, &events.Refusal{Policies: []string{}, Reason: cause}
	}
}
