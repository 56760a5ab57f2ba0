package projector

import (
	"cmp"
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// get handles `effect.get` requests. If the request specifies a state to wait for, get blocks until
// the effect, or the attempt with which it was retried for its producer, reaches that state.
func (q *Queries) get(ctx context.Context, c aggregate.Caller, r wire.GetRequest) (any, *wire.Error) {
	ctx, cancel := context.WithTimeout(ctx, wire.WaitFor(r.TimeoutMS))
	defer cancel()
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, r.TimeoutMS); refusal != nil {
		return nil, refusal
	}
	if refusal := q.checkSharedStep(c, r); refusal != nil {
		return nil, refusal
	}
	id, err := q.resolveID(c.Tenant, r)
	if err != nil {
		return nil, newUnavailableError(err)
	}
	v, refusal := q.getVisibleEffect(ctx, c, id)
	if refusal != nil {
		return nil, refusal
	}
	wait := cmp.Or(r.Wait, wire.WaitNone)
	done := wire.Awaited(wait)
	mayFollow := wait != wire.WaitNone && v.LatestAttempt != ""
	if done(v) && !mayFollow {
		return v, nil
	}
	later, err := q.projection.Await(ctx, v, done)
	switch {
	case err == nil:
		return later, nil
	case !errors.Is(err, context.DeadlineExceeded):
		return nil, newUnavailableError(err)
	}
	timeout := wire.NewError(wire.WaitTimeout, "the effect is still in progress; retry the same request to keep waiting")
	timeout.Effect = later
	return nil, timeout
}

// checkSharedStep returns an error if r has `run_prefix`, and its step belongs to another run.
func (q *Queries) checkSharedStep(c aggregate.Caller, r wire.GetRequest) *wire.Error {
	if r.RunPrefix == "" {
		return nil
	}
	state := q.projection.State().Reading()
	refusal := state.CheckSharedStep(aggregate.SharedStep{Caller: c, RunPrefix: r.RunPrefix, RunID: r.RunID, CausalID: r.CausalID}, q.projection.now(state))
	if err := state.Unread(); err != nil {
		return newUnavailableError(err)
	}
	return refusal
}

// resolveID returns the ID of the effect that r identifies, or "" if there is none.
func (q *Queries) resolveID(tenant events.Tenant, r wire.GetRequest) (events.EffectID, error) {
	switch {
	case r.EffectID != "":
		return r.EffectID, nil
	case r.IntentSHA256 != "":
		return q.projection.EffectOfIntent(r.IntentSHA256)
	case r.IdempotencyKey != "":
		return q.KeyOwner(events.IdempotencyKey(r.IdempotencyKey))
	}
	if named := q.projection.State().Causal(tenant, r.RunID, r.CausalID); named != nil {
		return named.EffectID, nil
	}
	return "", nil
}

// KeyOwner returns the ID of the effect that an idempotency key refers to, or "" if there is none.
// If the step has been retried, that effect is one of the step's attempts.
func (q *Queries) KeyOwner(key events.IdempotencyKey) (events.EffectID, error) {
	first, err := q.projection.EffectOfIdempotencyKey(key)
	if err != nil || first == "" {
		return "", err
	}
	name, err := q.projection.NameOf(first)
	if err != nil {
		return "", err
	}
	state := q.projection.State().Reading()
	if c := state.Causal(name.Tenant, name.RunID, name.CausalID); c != nil {
		first = state.KeyOwner(c)
	}
	return first, state.Unread()
}

// AttemptsWithKey returns the effects that evidence with an idempotency key can be about: first its
// [Queries.KeyOwner], and then the claimed attempts with that key that a replacement has superseded.
func (q *Queries) AttemptsWithKey(key events.IdempotencyKey) ([]events.EffectID, error) {
	owner, err := q.KeyOwner(key)
	if err != nil || owner == "" {
		return nil, err
	}
	name, err := q.projection.NameOf(owner)
	if err != nil {
		return nil, err
	}
	all, state := []events.EffectID{owner}, q.projection.State().Reading()
	if c := state.Causal(name.Tenant, name.RunID, name.CausalID); c != nil {
		for _, id := range state.ClaimedWithKey(c) {
			if id != owner && state.HasSuperseded(c, id) {
				all = append(all, id)
			}
		}
	}
	return all, state.Unread()
}

// Collected returns the record that remains of a collected effect. It returns nil if the effect is
// live or does not exist.
func (q *Queries) Collected(id events.EffectID) (*aggregate.Causal, error) {
	state := q.projection.State().Reading()
	c, err := q.projection.findCollectedRecord(state, id)
	return c, errors.Join(err, state.Unread())
}

// getVisibleEffect returns the caller's view of an effect. If the caller is not allowed to see the
// effect, getVisibleEffect returns a not-found error (invariant P7).
func (q *Queries) getVisibleEffect(ctx context.Context, c aggregate.Caller, id events.EffectID) (*wire.Effect, *wire.Error) {
	state := q.projection.State()
	if e := state.Effect(id); e != nil {
		if !state.MaySee(c, e) {
			return nil, wire.NoSuchEffect()
		}
		at := q.projection.now(state)
		v := state.View(e, at)
		v.DuplicateOf = state.DuplicateOf(c, e, at)
		state.ExplainClosed(c, e, v, at)
		return v, nil
	}
	left, err := q.projection.findCollectedRecord(state, id)
	if err != nil {
		return nil, newUnavailableError(err)
	}
	if left == nil || left.Tenant != c.Tenant {
		return nil, wire.NoSuchEffect()
	}
	e, err := q.reconstructCollectedEffect(ctx, id)
	if err != nil {
		return nil, newUnavailableError(err)
	}
	if !state.MaySee(c, e) {
		return nil, wire.NoSuchEffect()
	}
	return state.CollectedView(left), nil
}

// reconstructCollectedEffect rebuilds a collected effect from its `prepared` event, so that access
// checks give the same result as they did before the effect was collected.
func (q *Queries) reconstructCollectedEffect(ctx context.Context, id events.EffectID) (*aggregate.Effect, error) {
	at, err := q.projection.Positions(id, events.Position{})
	if err != nil {
		return nil, err
	}
	if len(at) == 0 {
		return nil, errEventMissing
	}
	first, _, err := readRecord(ctx, q.log, at[0])
	if err != nil {
		return nil, err
	}
	if e := requestOf(first.Event); e != nil {
		return e, nil
	}
	return nil, errEventMissing
}
