package ledger

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A reconciler contacts external services to fetch previews and to reconcile effects.
type reconciler interface {
	// Preview fetches the contract's preview, with a timeout.
	Preview(ctx context.Context, c *operation.Contract, p aggregate.Prepare) aggregate.Reading
	// Attempt carries out an authorized reconciliation attempt.
	Attempt(ctx context.Context, id events.EffectID, attempt events.AttemptID) (*wire.Effect, error)
	// CurrentCredential returns the fingerprints of the secrets that are currently configured for
	// the contract.
	CurrentCredential(c *operation.Contract) aggregate.Credential
	// Credential returns the fingerprint of the secrets that a resubmission would use.
	Credential(id events.EffectID) events.Digest
}

// payloadStore stores protected payloads outside the log.
type payloadStore interface {
	// Seal performs the next step of encrypting and storing a protected payload. See
	// [aggregate.Sealing] for the steps.
	Seal(ctx context.Context, c aggregate.Prepare) (aggregate.Sealing, *wire.Error)
	Open(ctx context.Context, e *aggregate.Effect) (operation.Payload, error)
	IsGone(ctx context.Context, e *aggregate.Effect) bool
	// Shred erases an effect's payload, and reports whether the payload still existed.
	Shred(ctx context.Context, e *aggregate.Effect, by events.Actor, reason string) (bool, error)
}

// decider is the subset of [Ledger] that the endpoints use.
type decider interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error)
	State() *aggregate.State
	Now() (at events.Instant, trusted bool)
	ConfirmClock()
	Full() string
}

// Endpoints implements the request handlers that submit commands to the ledger on behalf of
// principals.
type Endpoints struct {
	ledger     decider
	watcher    watcher
	attempts   reconciler
	payloads   payloadStore
	dispatcher events.Dispatcher

	evaluations evaluationLimiter
	signs       *signsOfLife
}

// NewEndpoints returns the endpoints that submit commands to ledger l. Requests that wait for an
// effect to change use the watcher w.
func NewEndpoints(l decider, w watcher, a reconciler, p payloadStore, d events.Dispatcher) *Endpoints {
	return &Endpoints{ledger: l, watcher: w, attempts: a, payloads: p, dispatcher: d, signs: &signsOfLife{}}
}

// Serve returns the handler for each verb that this package implements.
func (e *Endpoints) Serve() map[wire.Verb]endpoint.Serve {
	return map[wire.Verb]endpoint.Serve{
		wire.TaskOpen:          endpoint.Decoded(e.openTask),
		wire.TaskAmend:         endpoint.Decoded(e.amendTask),
		wire.TaskCloseVerb:     endpoint.Decoded(e.closeTask),
		wire.EffectPrepare:     endpoint.Decoded(e.prepare),
		wire.EffectAdmit:       endpoint.Decoded(e.admit),
		wire.EffectSubmit:      e.serveSubmit,
		wire.EffectWithdraw:    endpoint.Decoded(e.withdraw),
		wire.PermitApprove:     endpoint.Decoded(e.approve),
		wire.PermitDeny:        endpoint.Decoded(e.deny),
		wire.PermitRevoke:      endpoint.Decoded(e.revoke),
		wire.EffectReconcile:   endpoint.Decoded(e.reconcile),
		wire.EffectSettle:      endpoint.Decoded(e.settle),
		wire.EffectAcknowledge: endpoint.Decoded(e.acknowledge),
		wire.EffectRetry:       endpoint.Decoded(e.retry),
		wire.EffectDismiss:     endpoint.Decoded(e.dismiss),
		wire.DenialDismiss:     endpoint.Decoded(e.dismissDenials),
		wire.EffectCorrect:     endpoint.Decoded(e.correct),
		wire.LedgerPause:       endpoint.Decoded(e.pause),
		wire.LedgerResume:      endpoint.Decoded(e.resume),
		wire.RunCancel:         endpoint.Decoded(e.cancelRun),
		wire.RunFinish:         endpoint.Decoded(e.finishRun),
		wire.LedgerConfirm:     endpoint.Decoded(e.confirmClock),
		wire.PayloadShred:      endpoint.Decoded(e.shred),
	}
}

// do submits a command and waits for the outcome. It ignores context cancellation, because the
// writer always replies within a bounded time. If the command is refused, the error includes the
// effect's current view.
func (e *Endpoints) do(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (Outcome, *wire.Error) {
	o, err := e.ledger.Do(context.WithoutCancel(ctx), c.Actor(), cmd)
	if err != nil {
		return o, toWireError(err)
	}
	if o.Refusal != nil {
		refusal := *o.Refusal
		refusal.Effect = o.effectView()
		if v := refusal.Effect; v != nil && v.State == wire.StateRefused && *o.Refusal == *wire.RefusalError(v.Reason) {
			return o, v.RefusalError()
		}
		return o, &refusal
	}
	return o, nil
}

// currentState returns a state that includes whatever the caller has been told. Reads and waits are
// answered from the projection, which can apply an entry before the writer has its acknowledgment.
// If the writer cannot answer, its last state is the best that is known.
func (e *Endpoints) currentState(ctx context.Context) *aggregate.State {
	if o, err := e.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{}); err == nil && o.State != nil {
		return o.State
	}
	return e.ledger.State()
}

func toWireError(err error) *wire.Error {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e
	}
	return wire.NewError(wire.LedgerUnavailable, "the ledger could not process the request")
}

// effectView returns the API representation of the effect that the command applied to, or nil if
// there is none.
func (o Outcome) effectView() *wire.Effect {
	if o.EffectID == "" {
		return nil
	}
	if o.Collected != nil {
		v := o.State.CollectedView(o.Collected)
		v.Repeat = o.Repeat
		return v
	}
	state := o.State.Reading()
	e := state.Effect(o.EffectID)
	if e == nil {
		return nil
	}
	v := state.View(e, o.At)
	if state.Unread() != nil { // the advice could overlook another attempt
		return nil
	}
	v.Repeat, v.VersionKept = o.Repeat, o.VersionKept
	if o.AdmitError != nil && v.State == wire.StatePermitted {
		v.AdmitError = o.AdmitError
	}
	return v
}

// effectReply is like [Outcome.effectView], but returns an error instead of nil if the effect's
// record cannot be read.
func (o Outcome) effectReply() (*wire.Effect, *wire.Error) {
	if v := o.effectView(); v != nil {
		return v, nil
	}
	return nil, newUnreadableOutcomeError()
}

// newUnreadableOutcomeError returns the error for a decision whose record cannot be read back, for
// example because the store failed after the decision.
func newUnreadableOutcomeError() *wire.Error {
	return wire.NewError(wire.CommitUnknown, "the request may have been committed, but its result cannot be read right now; "+
		"retry the same request")
}

// toHandlerResult converts an effect and a refusal into a handler's return values. If the request
// was refused, the reply body is nil.
func toHandlerResult(v *wire.Effect, refusal *wire.Error) (any, *wire.Error) {
	if refusal != nil {
		return nil, refusal
	}
	return v, nil
}

// parseRequestedExpiry returns the absolute expiry that a request specifies, or zero if it has none.
// A duration is resolved by the decision, because only the decision has the entry's timestamp.
func parseRequestedExpiry(at string) (events.Instant, *wire.Error) {
	if at == "" {
		return 0, nil
	}
	end, err := events.ParseTime(at)
	if err != nil {
		return 0, wire.FieldError(wire.InvalidRequest, "expires_at", err.Error())
	}
	return end, nil
}

func (e *Endpoints) prepare(ctx context.Context, c aggregate.Caller, r wire.PrepareRequest) (any, *wire.Error) {
	cmd, refusal := e.buildPrepareCommand(ctx, c, wire.SubmitRequest{PrepareRequest: r}, false)
	if refusal != nil {
		return nil, refusal
	}
	o, refusal := e.submitPrepare(ctx, &cmd)
	if refusal != nil {
		return nil, refusal
	}
	return toHandlerResult(o.effectReply())
}

// buildPrepareCommand builds the [aggregate.Prepare] command for a request. It computes the digests
// and evaluates the payload in advance, so that the writer does not have to. If the ledger is full,
// it refuses the request unless the request repeats an earlier one.
func (e *Endpoints) buildPrepareCommand(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, admit bool) (aggregate.Prepare, *wire.Error) {
	cmd := aggregate.Prepare{Caller: c, Request: r.PrepareRequest, RequestSHA256: r.Digest(), Admit: admit, Retry: r.Retry, RetryOf: r.RetryOf,
		Replaces: r.Replaces, NoRevert: r.NoRevert, RunPrefix: r.RunPrefix,
		TokenID: endpoint.TokenID(ctx), Traceparent: tracecontext.Of(ctx), Tracestate: tracecontext.StateOf(ctx)}
	if refusal := e.refuseIfFull(cmd); refusal != nil {
		return cmd, refusal
	}
	if refusal := e.evaluate(&cmd); refusal != nil {
		return cmd, refusal
	}
	var refusal *wire.Error
	cmd.ExpiresAt, refusal = parseRequestedExpiry(r.ExpiresAt)
	if refusal != nil {
		return cmd, refusal
	}
	if e.ledger.State().Protects(r.Operation) {
		// Compute the digests early to save a round trip through the writer. An error here matters
		// only if the decision turns out to need the digests.
		if s, refusal := e.payloads.Seal(ctx, cmd); refusal == nil {
			cmd.Sealing = s
		}
	}
	if o := e.ledger.State().Operation(r.Operation, r.Version); o != nil {
		cmd.Credential = e.credentialFingerprint(o.Contract)
	}
	return cmd, nil
}

// refuseIfFull refuses a new request while the ledger is full. It never refuses a request that may
// be a repeat of an earlier one.
func (e *Endpoints) refuseIfFull(cmd aggregate.Prepare) *wire.Error {
	why := e.ledger.Full()
	if why == "" {
		return nil
	}
	state := e.ledger.State().Reading()
	now, _ := e.ledger.Now()
	known, retries := state.Repeated(cmd, now)
	switch {
	case state.Unread() != nil:
		return newUnreadableRecordError()
	case known == nil || retries:
		return wire.NewError(wire.CapacityExhausted, why)
	}
	return nil
}

func newUnreadableRecordError() *wire.Error {
	return newUnavailableError("a record that this request depends on cannot be read right now; nothing was written")
}

// credentialFingerprint returns the credential fingerprint to record in a permit for the contract.
func (e *Endpoints) credentialFingerprint(c *operation.Contract) aggregate.Credential {
	if !c.ShowsSecrets() && !c.HasQuerySecrets() {
		return aggregate.Credential{}
	}
	return e.attempts.CurrentCredential(c)
}

// Protects reports whether requests for an operation may contain protected payloads. If o is empty,
// it checks all operations.
func (e *Endpoints) Protects(o events.OperationName) bool { return e.ledger.State().Protects(o) }

func (e *Endpoints) admit(ctx context.Context, c aggregate.Caller, r wire.AdmitRequest) (any, *wire.Error) {
	return e.doAndReply(ctx, c, aggregate.Admit{Caller: c, Request: r, TokenID: endpoint.TokenID(ctx)})
}

func (e *Endpoints) withdraw(ctx context.Context, c aggregate.Caller, r wire.EffectReasonRequest) (any, *wire.Error) {
	return e.doAndReply(ctx, c, aggregate.Withdraw{Caller: c, EffectID: r.EffectID, Reason: r.Reason})
}

func (e *Endpoints) doAndReply(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, cmd)
	if refusal != nil {
		return nil, refusal
	}
	return toHandlerResult(o.effectReply())
}

// reconcile authorizes and runs one reconciliation attempt, and then replies with the updated
// effect.
func (e *Endpoints) reconcile(ctx context.Context, c aggregate.Caller, r wire.ReconcileRequest) (any, *wire.Error) {
	start := aggregate.StartAttempt{Caller: c, EffectID: r.EffectID, Method: r.Method, DeadlineMS: r.DeadlineMS, Dispatcher: e.dispatcher}
	if r.Method == events.MethodResubmitSameKey {
		start.CredentialSHA256 = e.attempts.Credential(r.EffectID)
	}
	o, refusal := e.do(ctx, c, start)
	if refusal != nil {
		return nil, refusal
	}
	if o.AttemptID == "" {
		return toHandlerResult(o.effectReply())
	}
	v, err := e.attempts.Attempt(ctx, o.EffectID, o.AttemptID)
	if err != nil {
		return nil, toWireError(err)
	}
	return v, nil
}

// confirmClock handles an operator's confirmation that the wall clock is correct.
func (e *Endpoints) confirmClock(ctx context.Context, c aggregate.Caller, _ wire.EmptyRequest) (any, *wire.Error) {
	if u, ok := e.ledger.State().User(c.Actor()); !ok || u.Role != events.RoleOperator {
		return nil, wire.NewError(wire.Forbidden, "only an operator can confirm the clock")
	}
	e.ledger.ConfirmClock()
	o, refusal := e.do(ctx, c, aggregate.ReadBarrier{}) // makes the writer log the offset
	if refusal != nil {
		return nil, refusal
	}
	at, trusted := e.ledger.Now()
	return wire.ClockReply{Time: at, ClockTrusted: trusted, ClockOffsetMS: o.State.Head().Clock.Latest().OffsetMS}, nil
}
