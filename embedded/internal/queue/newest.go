package queue

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// AddRequestToEffect wraps the handler of `effect.get`. If a step has an effect, but its newest queued
// request was denied, it adds that denial to the effect. A request with `wait` first waits until the
// step has no queued request, because that may yet be denied, or start another attempt.
func (q *Queue) AddRequestToEffect(get endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		began := time.Now()
		reply, refusal := get(ctx, r)
		effect := effectIn(reply, refusal)
		if effect == nil {
			return reply, refusal
		}
		request, _ := wire.Decode[wire.GetRequest](r.Body) // the handler has accepted it
		producer := aggregate.Caller{Tenant: effect.Tenant, Principal: effect.Principal}
		if request.RunID == "" || !q.canSeeRequests(aggregate.Caller(r.Caller), producer) {
			return reply, refusal
		}
		newest, err := q.awaitNewestRequest(ctx, q.newRequestQuery(producer, request), request, began)
		if err != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "a queued request for this step was denied, and the node cannot check "+
				"whether that is the newest request; retry the same request, or get the step's effect by its ID, "+string(effect.EffectID))
		}
		// A request that has left the queue since the first read may have started another attempt.
		mayBeOutdated := isWaiting(request) || newest.Denial != nil
		if mayBeOutdated && refusal == nil {
			reply, refusal = get(ctx, r)
			effect = effectIn(reply, refusal)
			if effect == nil {
				return reply, refusal
			}
		}
		status := q.statusBeside(effect, newest)
		if status == nil {
			return reply, refusal
		}
		withStatus := *effect
		withStatus.Request = status
		if refusal == nil {
			return &withStatus, nil
		}
		timeout := *refusal
		timeout.Effect = &withStatus
		return nil, &timeout
	}
}

// effectIn returns the effect in a reply of `effect.get`, or in its timeout error, or nil.
func effectIn(reply any, refusal *wire.Error) *wire.Effect {
	if refusal != nil {
		return refusal.Effect
	}
	effect, _ := reply.(*wire.Effect)
	return effect
}

// canSeeRequests reports whether a caller may read the status of a producer's queued requests.
func (q *Queue) canSeeRequests(caller, producer aggregate.Caller) bool {
	user, _ := q.Store.NewestState().User(caller.Actor())
	return caller == producer || wire.DenialsRead.Spec().Allows(user.Role)
}

// awaitNewestRequest describes a step's newest request. If the caller waits, it blocks while that request
// is queued. The projection then contains the decisions of the requests that it has seen.
func (q *Queue) awaitNewestRequest(ctx context.Context, query intake.Query, request wire.GetRequest, began time.Time) (intake.Newest, error) {
	waiting, cancel := context.WithDeadline(ctx, began.Add(wire.WaitFor(request.TimeoutMS)))
	defer cancel()
	for wasQueued := false; ; wasQueued = true {
		newest, err := q.findNewestRequest(ctx, query, isWaiting(request), wasQueued)
		if !newest.IsQueued || !isWaiting(request) || waiting.Err() != nil {
			return newest, err
		}
		q.Intake.AwaitDecision(waiting, query)
	}
}

func (q *Queue) findNewestRequest(ctx context.Context, query intake.Query, withQueue, wasQueued bool) (intake.Newest, error) {
	if q.Store.Log == nil {
		return intake.Newest{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestStatusTimeout)
	defer cancel()
	newest, err := q.Intake.FindNewest(ctx, query, withQueue)
	if err != nil || newest.IsQueued {
		return newest, err
	}
	if wasQueued || newest.Denial != nil {
		_ = q.Store.AwaitEndOfLog(ctx) // like any read, this one shows its position if it is behind
	}
	return newest, nil
}

// statusBeside returns the status to report beside a step's effect, or nil.
func (q *Queue) statusBeside(effect *wire.Effect, newest intake.Newest) *wire.RequestStatus {
	d := newest.Denial
	switch {
	case newest.IsQueued:
		return &wire.RequestStatus{State: wire.RequestQueued}
	case d == nil:
		return nil
	case d.Code == wire.BindingMismatch:
		return q.deniedStatus(d)
	case d.Replaces != "" && !q.isReplaced(effect, d.Replaces):
		return q.deniedStatus(d) // whatever the step has done since, it did with the uncorrected payload
	case effect.Advice == wire.AdviceDone, effect.Advice == wire.AdviceAccepted, effect.Advice == wire.AdviceWait && !effect.IsBeingQueried():
		return nil // another request has done what the denied retry asked for
	case d.RetryOf == cmp.Or(effect.LatestAttempt, effect.EffectID):
		return q.deniedStatus(d)
	}
	return nil // the step has a newer attempt than the one that the request named
}

// isReplaced reports whether the given attempt of an effect's step, or a retry of it, has been replaced.
func (q *Queue) isReplaced(effect *wire.Effect, attempt events.EffectID) bool {
	s := q.Store.Projection.State().Reading()
	step := s.Causal(effect.Tenant, effect.RunID, effect.CausalID)
	return step != nil && s.HasSuperseded(step, attempt)
}

// FindNewest describes the newest request that a producer has published for a step, which may still be queued.
func (q *Queue) FindNewest(ctx context.Context, producer aggregate.Caller, step wire.GetRequest) (intake.Newest, error) {
	return q.findNewestRequest(ctx, q.newRequestQuery(producer, step), true, false)
}
