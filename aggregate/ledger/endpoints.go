package ledger

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tracecontext"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// attempts asks services, about unknown effects and about what is not bound yet.
type attempts interface {
	// Preview reads what the contract shows before commitment, in bounded time.
	Preview(ctx context.Context, c *operation.Contract, p aggregate.Prepare) aggregate.Reading
	// Attempt carries out an authorized reconciliation attempt.
	Attempt(ctx context.Context, id events.EffectID, attempt events.AttemptID) (*wire.Effect, error)
	// Fingerprint is that of the secrets that a send by a contract would show now.
	Fingerprint(c *operation.Contract) events.Digest
	// Credential is the fingerprint of what a resubmission would show the service.
	Credential(id events.EffectID) events.Digest
}

// payloads keeps protected payloads outside of the log.
type payloads interface {
	// Seal takes what the rules lack of a payload one step further.
	Seal(ctx context.Context, c aggregate.Prepare) (aggregate.Sealing, *wire.Error)
	// Shred overwrites the payload of an effect; false if there was none any more.
	Shred(ctx context.Context, e *aggregate.Effect, by events.Actor, reason string) (bool, error)
}

// decider is the writer as the endpoints need it.
type decider interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error)
	State() *aggregate.State
	Now() (at events.Instant, trusted bool)
	ConfirmClock()
	Full() string
}

// Endpoints serves the commands of principals.
type Endpoints struct {
	ledger     decider
	watcher    watcher
	attempts   attempts
	payloads   payloads
	dispatcher events.Dispatcher

	evaluations evaluations
}

// NewEndpoints connects a writer to what answers long waits.
func NewEndpoints(l decider, w watcher, a attempts, p payloads, d events.Dispatcher) *Endpoints {
	return &Endpoints{ledger: l, watcher: w, attempts: a, payloads: p, dispatcher: d}
}

// Serve returns what serves each verb of this package.
func (e *Endpoints) Serve() map[wire.Verb]endpoint.Serve {
	return map[wire.Verb]endpoint.Serve{
		wire.TaskOpen:          endpoint.Decoded(e.taskOpen),
		wire.TaskCloseVerb:     endpoint.Decoded(e.taskClose),
		wire.EffectPrepare:     endpoint.Decoded(e.prepare),
		wire.EffectAdmit:       endpoint.Decoded(e.admit),
		wire.EffectSubmit:      endpoint.Decoded(e.submit),
		wire.EffectWithdraw:    endpoint.Decoded(e.withdraw),
		wire.PermitApprove:     endpoint.Decoded(e.approve),
		wire.PermitDeny:        endpoint.Decoded(e.deny),
		wire.PermitRevoke:      endpoint.Decoded(e.revoke),
		wire.EffectReconcile:   endpoint.Decoded(e.reconcile),
		wire.EffectSettle:      endpoint.Decoded(e.settle),
		wire.EffectAcknowledge: endpoint.Decoded(e.acknowledge),
		wire.RunCancel:         endpoint.Decoded(e.runCancel),
		wire.RunFinish:         endpoint.Decoded(e.runFinish),
		wire.LedgerConfirm:     endpoint.Decoded(e.confirmClock),
		wire.PayloadShred:      endpoint.Decoded(e.shred),
	}
}

// do brings a command to its outcome, which a stop does not cut off: the writer
// answers in bounded time. A refusal by the rules carries the effect as it stands.
func (e *Endpoints) do(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (Outcome, *wire.Error) {
	o, err := e.ledger.Do(context.WithoutCancel(ctx), c.Actor(), cmd)
	if err != nil {
		return o, asWire(err)
	}
	if o.Refusal != nil {
		refusal := *o.Refusal
		refusal.Effect = o.effect()
		return o, &refusal
	}
	return o, nil
}

func asWire(err error) *wire.Error {
	var e *wire.Error
	if errors.As(err, &e) {
		return e
	}
	return wire.NewError(wire.LedgerUnavailable, "the ledger could not answer")
}

// effect is the view of the effect that the outcome is about; nil if none.
func (o Outcome) effect() *wire.Effect {
	if o.EffectID == "" {
		return nil
	}
	if o.Collected != nil {
		v := o.State.CollectedView(o.Collected)
		v.Repeat = true
		return v
	}
	e := o.State.Effect(o.EffectID)
	if e == nil {
		return nil
	}
	v := o.State.View(e, o.At)
	v.Repeat = o.Repeat
	return v
}

// shown is the effect that a command was decided about, as an answer.
func (o Outcome) shown() (*wire.Effect, *wire.Error) {
	if v := o.effect(); v != nil {
		return v, nil
	}
	return nil, unshown()
}

// unshown answers for what was decided, and cannot be read since: the store may have failed meanwhile.
func unshown() *wire.Error {
	return wire.NewError(wire.CommitUnknown, "it may have been decided, and cannot be read at present: ask again with the same request")
}

// reply has no answer beside a refusal.
func reply(v *wire.Effect, refusal *wire.Error) (any, *wire.Error) {
	if refusal != nil {
		return nil, refusal
	}
	return v, nil
}

func (e *Endpoints) taskOpen(ctx context.Context, c aggregate.Caller, r wire.TaskOpenRequest) (any, *wire.Error) {
	now, _ := e.ledger.Now()
	at, refusal := expiry(r.ExpiresAt, r.ExpiresInMS, now)
	if refusal != nil {
		return nil, refusal
	}
	return e.task(ctx, c, aggregate.OpenTask{Caller: c, Request: r, ExpiresAt: at})
}

// expiry is the time at which a request wants something to end; zero if it names none.
func expiry(at string, inMS int64, since events.Instant) (events.Instant, *wire.Error) {
	switch {
	case inMS > 0:
		return since.Add(time.Duration(inMS) * time.Millisecond), nil
	case at == "":
		return 0, nil
	}
	end, err := events.ParseTime(at)
	if err != nil {
		return 0, wire.FieldError(wire.InvalidRequest, "expires_at", err.Error())
	}
	return end, nil
}

func (e *Endpoints) taskClose(ctx context.Context, c aggregate.Caller, r wire.TaskCloseRequest) (any, *wire.Error) {
	return e.task(ctx, c, aggregate.CloseTask{Caller: c, TaskID: r.TaskID, Reason: r.Reason})
}

func (e *Endpoints) task(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, cmd)
	if refusal != nil {
		return nil, refusal
	}
	t := o.State.Task(c.Tenant, o.TaskID)
	if t == nil {
		return nil, unshown()
	}
	v := o.State.TaskView(t)
	v.Repeat = o.Repeat
	return v, nil
}

func (e *Endpoints) prepare(ctx context.Context, c aggregate.Caller, r wire.PrepareRequest) (any, *wire.Error) {
	cmd, refusal := e.prepareCommand(ctx, c, wire.SubmitRequest{PrepareRequest: r}, false)
	if refusal != nil {
		return nil, refusal
	}
	o, refusal := e.bind(ctx, &cmd)
	if refusal != nil {
		return nil, refusal
	}
	return reply(o.shown())
}

// prepareCommand computes the digests and evaluates the payload, outside of the writer. If the
// ledger is full, it refuses every request that is not a repeat.
func (e *Endpoints) prepareCommand(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, admit bool) (aggregate.Prepare, *wire.Error) {
	cmd := aggregate.Prepare{Caller: c, Request: r.PrepareRequest, RequestSHA256: r.Digest(), Admit: admit, Retry: r.Retry,
		Traceparent: tracecontext.Of(ctx), Tracestate: tracecontext.StateOf(ctx)}
	if refusal := e.full(cmd); refusal != nil {
		return cmd, refusal
	}
	if refusal := e.evaluate(&cmd); refusal != nil {
		return cmd, refusal
	}
	now, _ := e.ledger.Now()
	var refusal *wire.Error
	if cmd.ExpiresAt, refusal = expiry(r.ExpiresAt, r.ExpiresInMS, now); refusal != nil {
		return cmd, refusal
	}
	if e.ledger.State().Protects(r.Operation) {
		// The rules would ask for it. What forbids it matters only then.
		if s, refusal := e.payloads.Seal(ctx, cmd); refusal == nil {
			cmd.Sealing = s
		}
	}
	if o := e.ledger.State().Operation(r.Operation, r.Version); o != nil {
		cmd.Credential = e.credential(o.Contract)
	}
	return cmd, nil
}

// full refuses a request that is new while there is no room. One that may be known is not said
// to have been refused.
func (e *Endpoints) full(cmd aggregate.Prepare) *wire.Error {
	why := e.ledger.Full()
	if why == "" {
		return nil
	}
	state := e.ledger.State().Reading()
	now, _ := e.ledger.Now()
	known, retries := state.Repeated(cmd, now)
	switch {
	case state.Unread() != nil:
		return unread()
	case known == nil || retries:
		return wire.NewError(wire.CapacityExhausted, why)
	}
	return nil
}

func unread() *wire.Error {
	return unavailable("a record that is needed for it cannot be read at present; nothing was written")
}

// bind has a request for an effect decided, with all that the rules want to know of a
// protected payload, and of the service where it is asked first: here, where only the
// one who asks waits. What is stored for a request that is then refused is nobody's,
// and removed later.
func (e *Endpoints) bind(ctx context.Context, cmd *aggregate.Prepare) (Outcome, *wire.Error) {
	for {
		o, refusal := e.do(ctx, cmd.Caller, *cmd)
		if o.Preview != nil && refusal == nil {
			cmd.Payload = cmd.Payload.WithReferences(o.References)
			cmd.Reading = e.attempts.Preview(context.WithoutCancel(ctx), o.Preview, *cmd)
			continue
		}
		if o.Decision.Credential != nil && refusal == nil { // of a contract that is new
			cmd.Credential = e.credential(o.Decision.Credential)
			continue
		}
		if refusal != nil || !o.Seal {
			return o, refusal
		}
		if o.SealAs != "" {
			cmd.Sealing.PayloadSHA256 = o.SealAs
		}
		if cmd.Sealing, refusal = e.payloads.Seal(context.WithoutCancel(ctx), *cmd); refusal != nil {
			return o, refusal
		}
	}
}

// credential is what a permit binds of the secrets of a contract.
func (e *Endpoints) credential(c *operation.Contract) aggregate.Credential {
	if !c.ShowsSecrets() {
		return aggregate.Credential{}
	}
	return aggregate.Credential{By: c.Digest, SHA256: e.attempts.Fingerprint(c)}
}

// Protects reports whether requests for an operation may hold protected payloads;
// without a name, whether any may.
func (e *Endpoints) Protects(o events.OperationName) bool { return e.ledger.State().Protects(o) }

func (e *Endpoints) admit(ctx context.Context, c aggregate.Caller, r wire.AdmitRequest) (any, *wire.Error) {
	return e.answer(ctx, c, aggregate.Admit{Caller: c, Request: r})
}

func (e *Endpoints) withdraw(ctx context.Context, c aggregate.Caller, r wire.EffectReasonRequest) (any, *wire.Error) {
	return e.answer(ctx, c, aggregate.Withdraw{Caller: c, EffectID: r.EffectID, Reason: r.Reason})
}

func (e *Endpoints) answer(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, cmd)
	if refusal != nil {
		return nil, refusal
	}
	return reply(o.shown())
}

// reconcile authorizes one attempt, has it carried out, and answers with what it
// left.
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
		return reply(o.shown())
	}
	v, err := e.attempts.Attempt(ctx, o.EffectID, o.AttemptID)
	if err != nil {
		return nil, asWire(err)
	}
	return v, nil
}

// confirmClock lets an operator trust the wall clock as it stands.
func (e *Endpoints) confirmClock(_ context.Context, c aggregate.Caller, _ wire.EmptyRequest) (any, *wire.Error) {
	if u, ok := e.ledger.State().User(c.Actor()); !ok || u.Role != events.RoleOperator {
		return nil, wire.NewError(wire.Forbidden, "an operator confirms the clock")
	}
	e.ledger.ConfirmClock()
	at, trusted := e.ledger.Now()
	return wire.ClockReply{Time: at, ClockTrusted: trusted}, nil
}
