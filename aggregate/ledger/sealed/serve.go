package sealed

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A Reader serves an effect's sealed results and stored responses to operators and to the effect's
// producer. Approvers and auditors cannot read this data. An approver reads only the payloads of
// [Reader.OpenPending].
type Reader struct {
	Store *Store
	// must return a state at least as recent as the one used to build replies
	State func() *aggregate.State
	Now   func() events.Instant
}

const (
	// maxResponseWriteLag is how long to wait for another node to finish storing a service's
	// response. It is measured from the time of the effect's last event.
	maxResponseWriteLag = 2 * time.Second
	// resultDecryptTimeout is the maximum time that a reply waits for a result to be decrypted.
	resultDecryptTimeout = 2 * time.Second
)

// checkRole returns the caller's role, and reports whether that role may read sealed data.
func (r Reader) checkRole(c endpoint.Caller) (events.Role, bool) {
	user, _ := r.State().User(events.ActorOf(c.Tenant, c.Principal))
	return user.Role, user.Role == events.RoleOperator || user.Role == events.RoleProducer
}

// ServeResponse returns the handler for `effect.response` requests. The handler calls `get`, the
// `effect.get` handler, to look up the effect and to check that the caller is allowed to see it.
func (r Reader) ServeResponse(get endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, request endpoint.Request) (any, *wire.Error) {
		role, allowed := r.checkRole(request.Caller)
		if !allowed {
			return nil, wire.NewError(wire.Forbidden, "only operators and the effect's producer can read the response")
		}
		if _, refusal := wire.Decode[wire.ResponseRequest](request.Body); refusal != nil {
			return nil, refusal
		}
		reply, refusal := get(ctx, request) // a ResponseRequest is a valid GetRequest
		e, ok := reply.(*wire.Effect)
		if refusal != nil || !ok {
			return nil, refusal
		}
		if role == events.RoleProducer {
			e = r.followRetries(e)
		}
		kept, err := r.read(ctx, request.Tenant, e)
		switch {
		case errors.Is(err, errNoResponse):
			return nil, wire.NewError(wire.NoResponse, "no response is stored for this effect. The response may never have "+
				"been received or stored, or it may have expired or been shredded. For effects that succeed or have a "+
				"protected payload, responses are stored only if the operation sets \"return_response\"")
		case err != nil:
			return nil, wire.NewError(wire.LedgerUnavailable, "cannot read the stored response: "+err.Error())
		case role == events.RoleProducer && !kept.Returned:
			return nil, wire.NewError(wire.Forbidden, "only an operator can read this response, because the operation does "+
				"not set \"return_response\"")
		}
		return kept.buildReply(), nil
	}
}

// followRetries identifies the attempt whose response answers the request that created e.
func (r Reader) followRetries(e *wire.Effect) *wire.Effect {
	if e.LatestAttempt == "" {
		return e
	}
	state := r.State()
	id := cmp.Or(state.RetriedAs(e.Tenant, e.RunID, e.CausalID), e.EffectID)
	if later := state.Effect(id); later != nil {
		return state.View(later, r.Now())
	}
	return &wire.Effect{EffectID: id}
}

// read returns an effect's stored response. It waits briefly if another node may still be writing
// the response.
func (r Reader) read(ctx context.Context, tenant events.Tenant, e *wire.Effect) (storedResponse, error) {
	for deadline := min(e.UpdatedAt, r.Now()).Add(maxResponseWriteLag); ; {
		kept, err := r.Store.responses.read(ctx, tenant, e.EffectID)
		if !errors.Is(err, errNoResponse) || len(r.State().Head().Nodes) < 2 || r.Now() > deadline || !wait.For(ctx, maxResponseWriteLag/20) {
			return kept, err
		}
	}
}

// OpenResults wraps a handler so that the effect in its reply includes the decrypted result. If
// decryption fails, the reply omits the result and is otherwise unchanged.
func (r Reader) OpenResults(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, request endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, request)
		view, _ := reply.(*wire.Effect)
		if view == nil || view.Evidence == nil || view.Result != nil || !r.State().Protects(view.Operation) {
			return reply, refusal
		}
		e := r.State().Reading().Effect(view.EffectID)
		if _, allowed := r.checkRole(request.Caller); !allowed || e == nil || e.SealedResult() == "" {
			return reply, refusal
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resultDecryptTimeout)
		defer cancel()
		result, err := r.Store.OpenResult(ctx, e, e.SealedResult())
		if errors.Is(err, ErrAway) {
			r.Store.log.Warn("cannot decrypt a sealed result", "effect_id", e.ID, "error", err)
		}
		opened := *view // modify a copy, because the view may be shared with other callers
		opened.Result = result
		return &opened, refusal
	}
}
