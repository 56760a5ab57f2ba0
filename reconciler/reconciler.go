package reconciler

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Config of a reconciler.
type Config struct {
	Self events.Dispatcher // this node and this life of its process
	Now  func() time.Time
	// Secret returns the value of a secret. For a rotation it is also called with NAME.previous and
	// NAME_PREVIOUS.
	Secret func(name string) (string, bool)
	// CredentialKey makes the fingerprints of secrets. Every node of the ledger has the same.
	CredentialKey []byte
	Asker         asker
	// Payload gives what an effect has sent, wherever it is kept. Nil: what the log holds.
	Payload func(context.Context, *aggregate.Effect) (operation.Payload, error)
	// ResultSealer returns the function that seals the result of a protected effect. If nil, such
	// results are dropped.
	ResultSealer func(context.Context, *aggregate.Effect) (func(events.Raw) string, error)
	// KeepResponse is called for the response to a resubmission if the contract keeps it, before the
	// attempt ends. The outcome is empty if it is unknown, and size is the length of the body. scrub
	// returns the response without secrets, and is slow for a large body. KeepResponse must not
	// block, so it calls scrub in the background. If nil, no response is kept.
	KeepResponse func(e *aggregate.Effect, c *operation.Contract, outcome events.Outcome, size int, scrub func() operation.Response, truncated bool)
	// Tracer makes the spans of attempts. Nil: none.
	Tracer trace.Tracer
}

// asker reaches a service. An error means that no complete response arrived. The response is then
// the part that was read, if any.
type asker interface {
	// Ask sends a read.
	Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error)
	// Again sends what the effect has sent, under the same key.
	Again(ctx context.Context, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error)
}

// decider is the ledger as the reconciler needs it.
type decider interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
	Now() (events.Instant, bool)
}

// marker fsyncs a position outside the stream (SPEC 16).
type marker interface {
	Mark(ctx context.Context, seq uint64, sha events.Digest) error
}

// Reconciler carries out attempts.
type Reconciler struct {
	cfg    Config
	ledger decider
	anchor marker
	// previews holds the slots of each contract, by digest: as many as it has for sends.
	previews sync.Map
}

// New returns a reconciler.
func New(cfg Config, l decider, m marker) *Reconciler {
	if cfg.Payload == nil {
		cfg.Payload = func(_ context.Context, e *aggregate.Effect) (operation.Payload, error) { return e.PlainPayload() }
	}
	if cfg.Tracer == nil {
		cfg.Tracer = noop.Tracer{}
	}
	return &Reconciler{cfg: cfg, ledger: l, anchor: m}
}

// Fingerprint is that of what a send by a contract would show the service now: a permit
// binds it.
func (r *Reconciler) Fingerprint(c *operation.Contract) events.Digest {
	return c.Fingerprint(r.cfg.CredentialKey, r.cfg.Secret)
}

// Credential is the fingerprint of what a resubmission of an effect would show the
// service now.
func (r *Reconciler) Credential(id events.EffectID) events.Digest {
	if e := r.ledger.State().Effect(id); e != nil && e.Claim != nil {
		if c := r.contract(e); c != nil {
			return r.credential(e, c, r.secrets(e, c).Value)
		}
	}
	return ""
}

// secrets returns the values that the effect was sent with or, without a claim, permitted with. They
// are the previous values during a rotation. If they are gone, it returns the current values.
func (r *Reconciler) secrets(e *aggregate.Effect, c *operation.Contract) operation.Held {
	var bound events.Digest
	if e.Claim != nil {
		bound = e.Claim.CredentialSHA256
	} else if e.Permit != nil {
		bound = e.Permit.CredentialSHA256
	}
	held, _ := c.HoldBound(r.cfg.CredentialKey, bound, r.cfg.Secret, r.ledger.State().DeclaresSecret)
	return held
}

// credential is the fingerprint in the form that the claim has it in: those of the first
// log format have no key.
func (r *Reconciler) credential(e *aggregate.Effect, c *operation.Contract, secret func(string) (string, bool)) events.Digest {
	if first := c.Credential(secret); first == e.Claim.CredentialSHA256 {
		return first
	}
	return c.Fingerprint(r.cfg.CredentialKey, secret)
}

// sameAccount reports whether a query shows the service the secrets that the effect was sent
// with, or permitted for: another account knows nothing of it.
func (r *Reconciler) sameAccount(e *aggregate.Effect, c *operation.Contract, held operation.Held) bool {
	switch {
	case !c.AsksWithSecrets():
		return true
	case e.Claim != nil:
		return r.credential(e, c, held.Value) == e.Claim.CredentialSHA256
	default: // it may have been sent by another copy of the ledger
		return e.Permit == nil || e.Permit.CredentialSHA256 == "" || e.Permit.CredentialSHA256 == c.Fingerprint(r.cfg.CredentialKey, held.Value)
	}
}

// contract is that of an effect's binding; nil if the log does not have it.
func (r *Reconciler) contract(e *aggregate.Effect) *operation.Contract {
	b := &e.Prepared.Binding
	if o := r.ledger.State().Operation(b.Operation, b.OperationVersion); o != nil && o.Contract.Digest == b.OperationDigest {
		return o.Contract
	}
	return nil
}

// Attempt carries out an attempt that the log has started, and returns the
// effect as it then stands.
func (r *Reconciler) Attempt(ctx context.Context, id events.EffectID, attempt events.AttemptID) (*wire.Effect, error) {
	e := r.ledger.State().Effect(id)
	end := aggregate.EndAttempt{EffectID: id, AttemptID: attempt}
	if e != nil {
		if a := e.Running(); a != nil && a.AttemptID == attempt && a.Dispatcher == r.cfg.Self {
			traced, span := ledger.StartSpan(ctx, r.cfg.Tracer, "reconcile", e, r.cfg.Now(), trace.WithSpanKind(trace.SpanKindClient))
			end.Result, end.NotFound, end.Unanswered = r.attempt(traced, e, a)
			ledger.Concludes(span, end.Result.Outcome, end.Result.Reason)
			span.End()
		}
	}
	// The end of an attempt is bookkeeping: it outlives the request.
	o, err := r.ledger.Do(context.WithoutCancel(ctx), events.SystemActor, end)
	if err != nil {
		return nil, err
	}
	if o.Refusal != nil {
		return nil, o.Refusal
	}
	now := o.State.Effect(id)
	if now == nil {
		return nil, wire.NewError(wire.LedgerUnavailable, "the effect cannot be read at present: ask for it again")
	}
	v := o.State.View(now, o.At)
	told(v, &end)
	return v, nil
}

// told has the reply say what an inconclusive attempt saw, also where the state of the
// ledger does not keep it.
func told(v *wire.Effect, end *aggregate.EndAttempt) {
	for i := range v.Attempts {
		if a := &v.Attempts[i]; a.AttemptID == end.AttemptID && a.Result == events.AttemptInconclusive && a.Evidence == nil {
			a.Evidence = &end.Result.Evidence
		}
	}
}
