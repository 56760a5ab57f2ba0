package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

// watcher waits on the projection until an effect satisfies a condition. The returned view is never
// older than the view that the caller has already seen.
type watcher interface {
	Await(ctx context.Context, seen *wire.Effect, done func(*wire.Effect) bool) (*wire.Effect, error)
}

// submit prepares and admits an effect, and replies when the effect reaches the state that the
// caller is waiting for. A submitted effect is admitted automatically on approval. An effect that
// was created by an earlier prepare request is admitted explicitly here.
func (e *Endpoints) submit(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest) (any, *wire.Error) {
	cmd, refusal := e.prepareCommand(ctx, c, r, true)
	if refusal != nil {
		return nil, refusal
	}
	ctx, cancel := context.WithTimeout(ctx, wire.WaitFor(r.TimeoutMS))
	defer cancel()
	o, refusal := e.bind(ctx, &cmd)
	if refusal != nil {
		return nil, refusal
	}
	cmd.Decided = true
	v, refusal := o.effectReply()
	if refusal != nil || o.Frozen {
		return toHandlerResult(v, refusal)
	}
	awaited := wire.Awaited(r.Wait)
	v, refusal = e.await(ctx, v, func(v *wire.Effect) bool { return awaited(v) || v.State == wire.StatePermitted })
	// the effect was created by a prepare request and has since been approved
	if refusal == nil && !awaited(v) {
		if o, refusal = e.bind(ctx, &cmd); refusal == nil {
			v, refusal = o.effectReply()
		}
		if refusal == nil {
			v, refusal = e.await(ctx, v, awaited)
		}
	}
	if refusal != nil {
		return nil, refusal
	}
	return v, refusalOf(v)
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

// refusalOf returns the error for a submitted effect that was refused. It returns nil for a
// garbage-collected effect, because the refusal reason is no longer known.
func refusalOf(v *wire.Effect) *wire.Error {
	if v.State != wire.StateRefused || v.Reason == "" {
		return nil
	}
	return v.RefusalError()
}
