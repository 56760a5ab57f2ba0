package rehearsal

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// OpenTask returns a command that opens a task. The task expires one day after [Start].
func (w *World) OpenTask(c aggregate.Caller, id, parent events.TaskID, budgets events.Amounts, holders ...aggregate.Caller) aggregate.OpenTask {
	cmd := aggregate.OpenTask{Caller: c, ExpiresAt: Start.Add(24 * time.Hour),
		Request: wire.TaskOpenRequest{TaskID: id, Parent: parent, Budgets: budgets}}
	for _, h := range holders {
		cmd.Request.Holders = append(cmd.Request.Holders, h.Actor())
	}
	return cmd
}

// Sealed returns a sealed context that contains only a run ID and a causal ID.
func Sealed(run events.RunID, causal events.CausalID) wire.SealedContext {
	return wire.SealedContext{RunID: &run, CausalID: &causal}
}

// Prepare returns a command that prepares an effect in the task "t".
func Prepare(c aggregate.Caller, o events.OperationName, payload string, run events.RunID, causal events.CausalID) aggregate.Prepare {
	return PrepareAs(c, wire.PrepareRequest{TaskID: "t", Operation: o, Payload: events.Raw(payload), SealedContext: Sealed(run, causal)})
}

// Submit is like [Prepare], but also admits the effect.
func Submit(c aggregate.Caller, o events.OperationName, payload string, run events.RunID, causal events.CausalID) aggregate.Prepare {
	cmd := Prepare(c, o, payload, run, causal)
	cmd.Admit = true
	return cmd
}

// PrepareAs converts a request from caller c into a Prepare command, in the same way as the API
// endpoint does.
func PrepareAs(c aggregate.Caller, r wire.PrepareRequest) aggregate.Prepare {
	raw, err := events.Canonicalize(r.Payload)
	if err != nil {
		panic(err)
	}
	r.Payload = raw
	if r.Precondition != nil {
		if r.Precondition, err = events.Canonicalize(r.Precondition); err != nil {
			panic(err)
		}
	}
	parsed, err := operation.ParsePayload(raw)
	if err != nil {
		panic(err)
	}
	cmd := aggregate.Prepare{Caller: c, Request: r, RequestSHA256: r.Digest(), Payload: parsed}
	if r.ExpiresAt != "" {
		if cmd.ExpiresAt, err = events.ParseInstant(r.ExpiresAt); err != nil {
			panic(err)
		}
	}
	return cmd
}

// Admit returns a command that admits an effect, using the sealed context that the effect was
// prepared with.
func (w *World) Admit(c aggregate.Caller, id events.EffectID) aggregate.Admit {
	r := wire.AdmitRequest{EffectID: id}
	if e := w.State.Effect(id); e != nil {
		ctx := e.Prepared.Context
		r.BindingDigest, r.SealedContext = e.Prepared.BindingDigest, Sealed(ctx.RunID, ctx.CausalID)
		for _, f := range []struct {
			sealed string
			to     **string
		}{{ctx.Service, &r.Service}, {ctx.Session, &r.Session}, {ctx.Process, &r.Process}, {ctx.HostBinding, &r.HostBinding}, {ctx.Subject, &r.Subject}} {
			if f.sealed != "" {
				*f.to = &f.sealed
			}
		}
	}
	return aggregate.Admit{Caller: c, Request: r}
}

// buildStatement builds an approval statement as the specification describes it, independently of
// the verification code.
func (w *World) buildStatement(c aggregate.Caller, id events.EffectID, decision string) map[string]any {
	text := map[string]any{"v": 1, "ledger_id": LedgerID, "effect_id": id, "decision": decision, "approver": c.Actor(), "issued_at": w.At}
	if e := w.State.Effect(id); e != nil {
		b := e.Prepared.Binding
		text["binding_digest"], text["operation"], text["resource"] = e.Prepared.BindingDigest, b.Operation, b.Resource
		text["max_cost"], text["expires_at"] = b.MaxCost, b.ExpiresAt
		if p := w.State.Pending(c, e, w.At); p != nil && p.Lifts != nil && decision == "approve" {
			text["lifts"] = p.Lifts // sign the overrides that an approver would be shown
		}
	}
	return text
}

// Signed returns a signed statement about an effect. The `changes` functions modify the statement
// before it is signed.
func (w *World) Signed(c aggregate.Caller, id events.EffectID, decision string, changes ...func(map[string]any)) policy.Signed {
	statement := w.buildStatement(c, id, decision)
	for _, change := range changes {
		change(statement)
	}
	text := string(events.CanonicalOf(statement))
	signature, public := sign(c, text)
	return policy.Signed{Statement: text, Signature: signature, PublicKey: public}
}

// Approve returns a signed approval of an effect.
func (w *World) Approve(c aggregate.Caller, id events.EffectID) aggregate.Approve {
	return aggregate.Approve{Caller: c, EffectID: id, Signed: w.Signed(c, id, "approve")}
}

// Deny returns a signed denial of an effect.
func (w *World) Deny(c aggregate.Caller, id events.EffectID) aggregate.Deny {
	return aggregate.Deny{Caller: c, EffectID: id, Signed: w.Signed(c, id, "deny")}
}

// AddToken returns a command that gives a user the bearer token with the given secret.
func (w *World) AddToken(c aggregate.Caller, secret string) aggregate.AddToken {
	user, _ := w.State.User(c.Actor())
	sha := events.DigestBytes([]byte(secret))
	return aggregate.AddToken{Token: events.Token{ID: events.TokenID(sha), SHA256: sha, User: c.Actor()}, UserID: user.Identity()}
}

// Nonce returns the claim nonce that tests use for an effect.
func Nonce(id events.EffectID) string { return "nonce of " + string(id) }

// intentDigest returns an effect's intent digest, or "" if the effect does not exist.
func (w *World) intentDigest(id events.EffectID) events.Digest {
	if e := w.State.Effect(id); e != nil {
		return e.IntentSHA256()
	}
	return ""
}

// Claim returns a command that claims an effect.
func (w *World) Claim(id events.EffectID) aggregate.ClaimEffect {
	return aggregate.ClaimEffect{EffectID: id, IntentSHA256: w.intentDigest(id), NonceSHA256: aggregate.DigestNonce(Nonce(id)), DeadlineMS: 2000,
		Dispatcher: w.Dispatcher(), CredentialSHA256: credentialFingerprint}
}

// Dispatcher returns the dispatcher identity of the simulated node's current incarnation.
func (w *World) Dispatcher() events.Dispatcher {
	return events.Dispatcher{Node: Node, Incarnation: w.Life}
}

// Abandon returns a command that settles an effect that cannot be sent because a secret is missing.
func (w *World) Abandon(id events.EffectID) aggregate.Abandon {
	return aggregate.Abandon{EffectID: id, IntentSHA256: w.intentDigest(id), Detail: "a secret is missing"}
}

// Report returns a command that reports the result of sending a claimed effect. An empty outcome
// simulates a timeout.
func (w *World) Report(id events.EffectID, o events.Outcome, cost events.Amounts) aggregate.Report {
	r := aggregate.Result{Outcome: o, Reason: events.ReasonClassified, Cost: cost, Evidence: events.Evidence{Source: "adapter", At: w.At, Status: 200}}
	if o == events.OutcomeUnknown {
		r.Reason = events.ReasonTimeout
	}
	return aggregate.Report{EffectID: id, IntentSHA256: w.intentDigest(id), Nonce: Nonce(id), Result: r}
}

// Start returns a command that starts a reconciliation attempt.
func (w *World) Start(c aggregate.Caller, id events.EffectID, m events.Method) aggregate.StartAttempt {
	return aggregate.StartAttempt{Caller: c, EffectID: id, Method: m, Dispatcher: w.Dispatcher(),
		CredentialSHA256: credentialFingerprint}
}

// End returns a command that ends an effect's latest reconciliation attempt with the given outcome.
func (w *World) End(id events.EffectID, o events.Outcome, notFound bool) aggregate.EndAttempt {
	end := aggregate.EndAttempt{EffectID: id, NotFound: notFound, Result: aggregate.Result{Outcome: o, Reason: events.ReasonReconciled,
		Evidence: events.Evidence{Source: "query", At: w.At, Status: 200}}}
	if e := w.State.Effect(id); e != nil && len(e.Attempts) > 0 {
		end.AttemptID = e.Attempts[len(e.Attempts)-1].AttemptID
	}
	return end
}

// Settle returns an operator's signed settlement of an unknown effect, with evidence.
func (w *World) Settle(c aggregate.Caller, id events.EffectID, o events.Outcome) aggregate.SettleByOperator {
	return w.SettleAt(c, id, o, nil)
}

// SettleAt is like [World.Settle], and also states a cost unless it is nil.
func (w *World) SettleAt(c aggregate.Caller, id events.EffectID, o events.Outcome, cost events.Amounts) aggregate.SettleByOperator {
	document := events.CanonicalOf(map[string]any{"who": c.Actor(), "source": "the service's books", "reference": "ticket 7"})
	cmd := aggregate.SettleByOperator{Caller: c, EffectID: id, Outcome: o, Cost: cost, Evidence: events.Evidence{Named: document, Reference: "ticket 7"}}
	text := map[string]any{"v": 1, "ledger_id": LedgerID, "effect_id": id, "outcome": o,
		"evidence_sha256": events.DigestBytes(document), "operator": c.Actor(), "issued_at": w.At}
	if e := w.State.Effect(id); e != nil {
		text["binding_digest"] = e.Prepared.BindingDigest
	}
	if cost != nil {
		text["cost"] = cost
	}
	statement := string(events.CanonicalOf(text))
	signature, public := sign(c, statement)
	cmd.Signed = &policy.Signed{Statement: statement, Signature: signature, PublicKey: public}
	return cmd
}
