package reconciler

import (
	"cmp"
	"context"
	"log/slog"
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

// Config configures a [Reconciler].
type Config struct {
	// WallClock reads the clock that ledger time is based on. If it is nil, the reconciler assumes that
	// the log has the whole offset between the two.
	WallClock func() events.Instant

	Self events.Dispatcher // this node and its incarnation
	Now  func() time.Time
	// Secret returns the value of a secret. To support secret rotation, it is also called with the
	// names NAME.previous and NAME_PREVIOUS.
	Secret func(name string) (string, bool)
	// CredentialKey is the key that is used to compute the fingerprints of secrets. All nodes of a
	// ledger share the same key.
	CredentialKey []byte
	Asker         serviceClient
	// Pacer makes queries and resubmissions share their operation's rate with its sends. If Pacer is
	// nil, they do not wait.
	Pacer pacer
	// HasRoomForRetry reports whether the ledger has the space for the attempt after the given one. If it
	// is nil, no query waits for space.
	HasRoomForRetry func(events.EffectID) bool
	// Payload returns an effect's payload. If Payload is nil, the reconciler can use only payloads
	// that are stored in the log.
	Payload func(context.Context, *aggregate.Effect) (operation.Payload, error)
	// ResultSealer returns a function that encrypts the result of an effect with a protected
	// payload. If ResultSealer is nil, the results of such effects are dropped.
	ResultSealer func(context.Context, *aggregate.Effect) (func(events.Raw) string, error)
	// ReferenceConcealer returns the [operation.Input.ConcealReference] of an effect whose payload is gone. If
	// ReferenceConcealer is nil, such an effect is not queried.
	ReferenceConcealer func(context.Context, *aggregate.State, *aggregate.Effect) (func(string) string, error)
	// KeepResponse stores the response to a resubmission. It is called before the attempt ends, and
	// only if the contract retains responses. If KeepResponse is nil, responses are not stored.
	//
	// The `outcome` argument is empty if the outcome is unknown, and `size` is the length of the
	// body. The `scrub` callback returns the response with its secrets removed. Scrubbing a large
	// body is slow and KeepResponse must not block, so it should call `scrub` in the background.
	KeepResponse func(e *aggregate.Effect, c *operation.Contract, outcome events.Outcome, size int, scrub func() operation.Response, truncated bool)
	// Tracer creates spans for attempts. If nil, tracing is disabled.
	Tracer trace.Tracer
	Logger *slog.Logger // may be nil
}

// pacer is the subset of the dispatcher that enforces an operation's rate.
type pacer interface {
	// AwaitTurn waits until another request is allowed. A zero deadline means that there is none.
	AwaitTurn(ctx context.Context, c *operation.Contract, deadline time.Time) error
	// AwaitSend is called once after each turn, immediately before the request is sent.
	AwaitSend(ctx context.Context, c *operation.Contract)
	// Delay holds back later requests for as long as the service has asked.
	Delay(c *operation.Contract, delay time.Duration)
	// TakeResourceTurn returns zero if the effect's resource allows another request, and otherwise a time to wait.
	TakeResourceTurn(e *aggregate.Effect) time.Duration
	// DelayResource reports whether it has applied the delay to the resource, so that Delay is not needed.
	DelayResource(e *aggregate.Effect, delay time.Duration) bool
}

// delayRequests passes on the delay that a response about e has requested.
func (r *Reconciler) delayRequests(e *aggregate.Effect, c *operation.Contract, delay time.Duration) {
	if !r.cfg.Pacer.DelayResource(e, delay) {
		r.cfg.Pacer.Delay(c, delay)
	}
}

type unpaced struct{}

func (unpaced) AwaitTurn(context.Context, *operation.Contract, time.Time) error { return nil }
func (unpaced) AwaitSend(context.Context, *operation.Contract)                  {}
func (unpaced) Delay(*operation.Contract, time.Duration)                        {}
func (unpaced) TakeResourceTurn(*aggregate.Effect) time.Duration                { return 0 }
func (unpaced) DelayResource(*aggregate.Effect, time.Duration) bool             { return false }

// serviceClient sends requests to a service. If no complete response arrives, its methods return an
// error along with any partial response.
type serviceClient interface {
	// Ask sends a read-only request.
	Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error)
	// Again resends the effect's request with the same idempotency key.
	Again(ctx context.Context, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error)
}

// ledgerClient is the subset of the ledger that the reconciler uses.
type ledgerClient interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
	Now() (events.Instant, bool)
	// Adopted returns a channel that is closed when the state changes.
	Adopted() <-chan struct{}
	// LateReportTime returns when the ledger received a late report of a send, or zero.
	LateReportTime(events.EffectID) events.Instant
}

// An anchorWriter durably records a log position outside the stream (specification section 16).
type anchorWriter interface {
	Mark(ctx context.Context, seq uint64, sha events.Digest) error
}

// A Reconciler runs reconciliation attempts and fetches previews.
type Reconciler struct {
	cfg    Config
	ledger ledgerClient
	anchor anchorWriter
	// previews maps each contract's digest to a semaphore that limits concurrent preview requests
	// to the contract's concurrency setting.
	previews sync.Map
}

// New returns a reconciler.
func New(cfg Config, l ledgerClient, m anchorWriter) *Reconciler {
	if cfg.Payload == nil {
		cfg.Payload = func(_ context.Context, e *aggregate.Effect) (operation.Payload, error) { return e.PlainPayload() }
	}
	if cfg.Tracer == nil {
		cfg.Tracer = noop.Tracer{}
	}
	if cfg.Pacer == nil {
		cfg.Pacer = unpaced{}
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Reconciler{cfg: cfg, ledger: l, anchor: m}
}

// CurrentCredential returns the fingerprints that a permit under contract c would record right now: of
// the secrets to send, and of those that only the query uses. It reads the secrets once, and names a
// missing one.
func (r *Reconciler) CurrentCredential(c *operation.Contract) aggregate.Credential {
	return aggregate.CurrentCredential(c, r.cfg.CredentialKey, r.cfg.Secret)
}

// Credential returns the fingerprint of the secrets that would be used if the given effect were
// resubmitted right now.
func (r *Reconciler) Credential(id events.EffectID) events.Digest {
	if e := r.ledger.State().Effect(id); e != nil && e.Claim != nil {
		if c := r.boundContract(e); c != nil {
			return r.credentialFingerprint(e, c, r.resolveSecrets(e, c).Value)
		}
	}
	return ""
}

// resolveSecrets returns the secret values that the effect was sent with or, if the effect was
// never claimed, the values that its permit was issued for. While a secret is being rotated, these
// can be the secret's previous values. If the original values are no longer available, the current
// values are returned instead.
func (r *Reconciler) resolveSecrets(e *aggregate.Effect, c *operation.Contract) operation.Held {
	var bound events.Digest
	if e.Claim != nil {
		bound = e.Claim.CredentialSHA256
	} else if e.Permit != nil {
		bound = e.Permit.CredentialSHA256
	}
	declared := r.ledger.State().DeclaresSecret
	held, _ := c.HoldBound(r.cfg.CredentialKey, bound, r.cfg.Secret, declared)
	if e.Permit != nil {
		held = c.HoldQuery(held, r.cfg.CredentialKey, e.Permit.QueryCredentialSHA256, r.cfg.Secret, declared)
	}
	return held
}

// credentialFingerprint returns the fingerprint of the given secrets, computed in the same way as
// the fingerprint in the effect's claim. The method varies because claims in log format 1 use an
// unkeyed fingerprint.
func (r *Reconciler) credentialFingerprint(e *aggregate.Effect, c *operation.Contract, secret func(string) (string, bool)) events.Digest {
	if first := c.Credential(secret); first == e.Claim.CredentialSHA256 {
		return first
	}
	return c.Fingerprint(r.cfg.CredentialKey, secret)
}

// boundContract returns the contract that an effect is bound to, or nil if the contract is not in
// the log.
func (r *Reconciler) boundContract(e *aggregate.Effect) *operation.Contract {
	b := &e.Prepared.Binding
	if o := r.ledger.State().Operation(b.Operation, b.OperationVersion); o != nil && o.Contract.Digest == b.OperationDigest {
		return o.Contract
	}
	return nil
}

// Attempt runs a reconciliation attempt and returns the updated effect. The start of the attempt
// must already have been recorded in the log.
func (r *Reconciler) Attempt(ctx context.Context, id events.EffectID, attempt events.AttemptID) (*wire.Effect, error) {
	return r.attempt(ctx, id, attempt, false)
}

// attempt implements [Reconciler.Attempt]. If hasTurn is set, the caller has already waited for the
// turn of the attempt's first request.
func (r *Reconciler) attempt(ctx context.Context, id events.EffectID, attempt events.AttemptID, hasTurn bool) (*wire.Effect, error) {
	e := r.ledger.State().Effect(id)
	end := aggregate.EndAttempt{EffectID: id, AttemptID: attempt}
	if e != nil {
		if a := e.Running(); a != nil && a.AttemptID == attempt && a.Dispatcher == r.cfg.Self {
			end = r.runTraced(ctx, e, a, hasTurn)
		}
	}
	// Record the end of the attempt even if the request was canceled.
	o, err := r.ledger.Do(context.WithoutCancel(ctx), events.SystemActor, end)
	if err != nil {
		return nil, err
	}
	if o.Refusal != nil {
		return nil, o.Refusal
	}
	now := o.State.Effect(id)
	if now == nil {
		return nil, wire.NewError(wire.LedgerUnavailable, "the effect cannot be read right now; look it up again later")
	}
	v := o.State.View(now, o.At)
	addEvidence(v, &end)
	return v, nil
}

// runTraced performs an attempt in a span, and returns the command that ends the attempt.
func (r *Reconciler) runTraced(ctx context.Context, e *aggregate.Effect, a *aggregate.Attempt, hasTurn bool) aggregate.EndAttempt {
	ctx, span := ledger.StartSpan(ctx, r.cfg.Tracer, "reconcile", e, r.cfg.Now(), trace.WithSpanKind(trace.SpanKindClient))
	defer span.End()
	end := r.performAttempt(ctx, e, a, hasTurn)
	end.EffectID, end.AttemptID = e.ID, a.AttemptID
	ledger.Concludes(span, end.Result.Outcome, end.Result.Reason)
	return end
}

// addEvidence adds the evidence from an inconclusive attempt to the reply, in case the ledger's
// state has not retained that evidence.
func addEvidence(v *wire.Effect, end *aggregate.EndAttempt) {
	for i := range v.Attempts {
		if a := &v.Attempts[i]; a.AttemptID == end.AttemptID && a.Result == events.AttemptInconclusive && a.Evidence == nil {
			a.Evidence = &end.Result.Evidence
		}
	}
}
