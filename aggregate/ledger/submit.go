package ledger

import (
	"bytes"
	"cmp"
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A watcher monitors the projection and waits until an effect satisfies a condition. It never
// returns an older version of the effect than the caller has already seen. It continues with
// the attempts that the ledger or an operator makes.
type watcher interface {
	Await(ctx context.Context, seen *wire.Effect, done func(*wire.Effect) bool) (*wire.Effect, error)
}

// serveSubmit is the handler of `effect.submit`.
func (e *Endpoints) serveSubmit(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	isDecoded := false
	reply, refusal := endpoint.Decoded(func(ctx context.Context, c aggregate.Caller, request wire.SubmitRequest) (any, *wire.Error) {
		isDecoded = true
		return e.submit(ctx, c, request)
	})(ctx, r)
	if !isDecoded {
		correction := malformed.Correction(r.Body)
		if correction.Replaces == "" && bytes.Contains(r.Body, []byte(`"replaces"`)) {
			return nil, wire.FieldError(refusal.Code, refusal.Field, refusal.Message+"; nothing was replaced or stopped")
		}
		return nil, e.stopAfterRefusal(ctx, aggregate.Caller(r.Caller), correction, refusal)
	}
	return reply, refusal
}

// submit prepares and admits an effect, and replies when the effect reaches the state that the
// caller is waiting for.
//
// If the effect requires approval, the ledger normally admits it as soon as it is approved. That
// does not happen for an effect that was created by an earlier prepare request, so submit admits
// such an effect explicitly.
func (e *Endpoints) submit(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest) (any, *wire.Error) {
	cmd, refusal := e.buildPrepareCommand(ctx, c, r, true)
	if refusal != nil {
		return nil, e.stopAfterRefusal(ctx, c, r, refusal)
	}
	ctx, cancel := context.WithTimeout(ctx, wire.WaitFor(r.TimeoutMS))
	defer cancel()
	o, refusal := e.submitAfterResult(ctx, &cmd)
	if refusal != nil {
		return nil, refusal
	}
	cmd.Decided = true
	v, refusal := o.awaitedReply(r.Wait)
	if refusal != nil || o.Frozen {
		return toHandlerResult(v, refusal)
	}
	awaited := wire.Awaited(r.Wait)
	v, refusal = e.await(ctx, v, func(v *wire.Effect) bool { return awaited(v) || v.State == wire.StatePermitted })
	// The effect was created by an earlier prepare request and has now been approved, so submit the
	// command again to admit it.
	if refusal == nil && !awaited(v) {
		o, refusal = e.submitPrepare(ctx, &cmd)
		if refusal == nil {
			v, refusal = o.effectReply()
		}
		if refusal == nil {
			v, refusal = e.await(ctx, v, awaited)
		}
	}
	if refusal != nil {
		return nil, refusal
	}
	return v, errorIfRefused(v)
}

// awaitedReply is like [Outcome.effectReply], but a wait for the result continues with the attempt that has
// retried the effect. The entry of a repeat can also have the effect's result and its retry.
func (o Outcome) awaitedReply(wait string) (*wire.Effect, *wire.Error) {
	v, refusal := o.effectReply()
	if refusal != nil || wait != wire.WaitTerminal || v.LatestAttempt == "" || o.Collected != nil {
		return v, refusal
	}
	o.EffectID = cmp.Or(o.State.Reading().RetriedAs(v.Tenant, v.RunID, v.CausalID), o.EffectID)
	return o.effectReply()
}

// await blocks until the effect satisfies the given condition.
func (e *Endpoints) await(ctx context.Context, v *wire.Effect, done func(*wire.Effect) bool) (*wire.Effect, *wire.Error) {
	if done(v) {
		return v, nil
	}
	later, err := e.watcher.Await(ctx, v, done)
	if later != nil {
		later.Repeat = v.Repeat
	}
	if err != nil {
		timeout := wire.NewError(wire.WaitTimeout, "timed out waiting for the effect, which is still in progress; retry the "+
			"same request to keep waiting")
		timeout.Effect = later
		return nil, timeout
	}
	return later, nil
}

// errorIfRefused returns the error for a submitted effect that was refused. It returns nil for a
// garbage-collected effect, because the refusal reason is no longer known.
func errorIfRefused(v *wire.Effect) *wire.Error {
	if v.State != wire.StateRefused || v.Reason == "" {
		return nil
	}
	return v.RefusalError()
}
