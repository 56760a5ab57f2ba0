package queue

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// requestStatusTimeout limits how long one search of the queue and the denials may take.
const requestStatusTimeout = 10 * time.Second

// AddRequestStatus wraps the handler of `effect.get`. If a producer's step has no effect, it adds
// the status of the request that the producer published, and waits while that request is queued.
func (q *Queue) AddRequestStatus(get endpoint.Serve) endpoint.Serve {
	isUnknown := func(refusal *wire.Error) bool { return refusal != nil && refusal.Code == wire.UnknownEffect }
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		began := time.Now()
		reply, refusal := get(ctx, r)
		if !isUnknown(refusal) {
			return reply, refusal
		}
		caller := aggregate.Caller(r.Caller)
		request, _ := wire.Decode[wire.GetRequest](r.Body) // the handler has accepted it
		if user, _ := q.Store.NewestState().User(caller.Actor()); user.Role != events.RoleProducer || request.RunID == "" {
			return nil, refusal
		}
		query, waits := q.newRequestQuery(caller, request), isWaiting(request)
		waiting, cancel := context.WithDeadline(ctx, began.Add(wire.WaitFor(request.TimeoutMS)))
		defer cancel()
		for {
			status, err := q.findRequest(ctx, query)
			isQueued := status != nil && status.State == wire.RequestQueued
			switch {
			// Reads keep working on an untrusted ledger, and on a single node whose streams have failed.
			case err != nil && (q.Ledger.Distrusted() != "" || !waits && !q.Connections.IsShared()):
				return nil, refusal
			case err != nil:
				return nil, wire.NewError(wire.LedgerUnavailable, "this node has no effect for the step, and cannot check the request queue; "+
					"retry the same request")
			case isQueued && (!waits || waiting.Err() != nil):
				return nil, status.Refusal()
			case isQueued:
				q.Intake.AwaitDecision(waiting, query)
			}
			reply, refusal = get(waiting, r)
			switch {
			case !isUnknown(refusal), status == nil:
				return reply, refusal
			case !isQueued:
				return nil, status.Refusal()
			}
		}
	}
}

func isWaiting(r wire.GetRequest) bool { return r.Wait != "" && r.Wait != wire.WaitNone }

// newRequestQuery selects the requests that a producer has published for the step that r names.
func (q *Queue) newRequestQuery(producer aggregate.Caller, r wire.GetRequest) intake.Query {
	return intake.Query{Caller: producer, RunID: r.RunID, CausalID: r.CausalID,
		IsOwn: func(queued events.Instant) bool {
			s := q.Store.NewestState()
			return s.IsRequester(producer.Actor(), s.Head().Clock.PastLedgerTime(queued, q.Ledger.Instant()))
		}}
}

// findRequest returns the status of a published request. Unless the request is queued, it then
// waits for the projection to reach the end of the log, where a later request may have been
// accepted.
func (q *Queue) findRequest(ctx context.Context, query intake.Query) (*wire.RequestStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestStatusTimeout)
	defer cancel()
	if q.Store.Log == nil {
		return nil, eventlog.ErrUnavailable
	}
	isQueued, d, err := q.Intake.Find(ctx, query)
	if err != nil {
		return nil, err
	}
	if isQueued {
		return &wire.RequestStatus{State: wire.RequestQueued}, nil
	}
	if err := q.Store.AwaitEndOfLog(ctx); err != nil || d == nil {
		return nil, err
	}
	status := q.deniedStatus(d)
	if d.Code == wire.BindingMismatch && d.Field != "retry_of" && d.Field != "replaces" { // the step has an effect that the caller cannot see
		status.Advice = wire.AdviceAskOperator
	}
	return status, nil
}

// deniedStatus returns the status of a denied request.
func (q *Queue) deniedStatus(d *wire.Denial) *wire.RequestStatus {
	status := &wire.RequestStatus{State: wire.RequestDenied, Code: d.Code, Field: d.Field, Message: d.Message}
	if q.isInDoubt(d) {
		status.Advice = wire.AdviceAskOperator
	}
	return status
}

// isInDoubt reports whether the step of a denied request may have taken effect in history that the
// log lacks. The denial's code does not matter: the cause may have been removed in that history.
func (q *Queue) isInDoubt(d *wire.Denial) bool {
	head := q.Store.Projection.State().Head()
	gap, queued := head.Gap, head.Clock.PastLedgerTime(d.QueuedAt, d.Time)
	return q.Ledger.Distrusted() != "" || gap != nil && (!gap.Confirmed || min(queued, d.Time) < gap.Since)
}
