package correction

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// readTimeout limits how long a command waits for its producer's corrections to be read.
const readTimeout = 10 * time.Second

// A Guard wraps the handlers of the commands that could overtake a queued correction (invariant C3).
type Guard struct {
	Gate  *Gate
	Queue *intake.Intake
	State func() *aggregate.State // the newest that the node has
	// FindNewest describes the newest request that a producer has published for a step.
	FindNewest func(ctx context.Context, producer aggregate.Caller, step wire.GetRequest) (intake.Newest, error)
	// IsOpenDenial reports whether a denial still needs attention.
	IsOpenDenial func(*aggregate.State, *wire.Denial) bool
}

// DeferToNewerRequest wraps the handler of `effect.retry`, so that an operator does not send a request that
// its producer has tried to correct. The log knows neither queued nor denied requests.
func (g *Guard) DeferToNewerRequest(retry endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		request, _ := wire.Decode[wire.RetryRequest](r.Body) // the handler refuses an invalid one
		s := g.State().Reading()
		e := s.Effect(request.EffectID)
		if s.Unread() != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read the effect; repeat the request")
		}
		if !s.MaySee(aggregate.Caller(r.Caller), e) || s.Verdict(e.ID, aggregate.Conditions{}, g.Gate.Ledger.Instant()).Superseded != nil {
			return retry(ctx, r)
		}
		step := wire.GetRequest{RunID: e.Prepared.Context.RunID, CausalID: e.FirstCausalID()}
		switch newest, err := g.FindNewest(ctx, producerOf(e), step); {
		case err != nil:
			return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read the queued requests of this step; repeat the request")
		case newest.IsQueued:
			return nil, wire.NewError(wire.IllegalTransition, "the effect cannot be retried yet, because its producer has queued "+
				"another request for the step, which may correct it; wait until that is decided")
		case newest.Denial != nil && g.IsOpenDenial(g.State().Reading(), newest.Denial):
			return nil, wire.NewError(wire.IllegalTransition, "the effect cannot be retried, because its producer has since queued a different "+
				"request for the step, which was denied; if the earlier request is right, first run effectd dismiss --cause denied --reason TEXT")
		}
		if refusal := g.readCorrectionsOf(ctx, s, e); refusal != nil {
			return nil, refusal
		}
		return retry(ctx, r)
	}
}

// DeferToCorrections wraps the handler of `effect.reconcile`, because a resubmission sends the old request
// without a claim.
func (g *Guard) DeferToCorrections(reconcile endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		request, _ := wire.Decode[wire.ReconcileRequest](r.Body) // the handler refuses an invalid one
		if request.Method != events.MethodResubmitSameKey {
			return reconcile(ctx, r)
		}
		s := g.State().Reading()
		e := s.Effect(request.EffectID)
		if s.Unread() != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read the effect; repeat the request")
		}
		if s.MaySee(aggregate.Caller(r.Caller), e) {
			if refusal := g.readCorrectionsOf(ctx, s, e); refusal != nil {
				return nil, refusal
			}
		}
		return reconcile(ctx, r)
	}
}

// readCorrectionsOf lets the queued corrections of e's producer stop their old requests. It returns a
// refusal if one that could stop e is unread.
func (g *Guard) readCorrectionsOf(ctx context.Context, s *aggregate.State, e *aggregate.Effect) *wire.Error {
	if !isCorrectable(s, e) || g.Gate.Ledger.Distrusted() != "" { // the handler reports an untrusted ledger
		return nil
	}
	reading, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	g.Gate.Await(reading) // for the restored requests
	err := cmp.Or(reading.Err(), g.Queue.LogStopsOf(reading, producerOf(e)))
	if _, hold := g.Gate.current(); hold != nil && hold.covers(e, g.Gate.Ledger.Instant()) {
		err = cmp.Or(err, hold.damage, hold.queues.Err)
	}
	if err != nil {
		return wire.NewError(wire.LedgerUnavailable, "nothing was sent, because the node has not read the request queue to its end, and "+
			"the rest may have a correction of this step ("+err.Error()+"); repeat the request")
	}
	return nil
}

// ReadCorrectionsFirst makes `ledger.resume` wait until the queued corrections have stopped their old
// requests, which would otherwise be sent first.
func (g *Guard) ReadCorrectionsFirst(resume endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reading, cancel := context.WithTimeout(ctx, wire.DefaultWait)
		defer cancel()
		if err := g.Queue.LogStops(reading, r.Caller.Tenant); err != nil && g.Gate.Ledger.Distrusted() == "" {
			refusal := wire.NewError(wire.LedgerUnavailable, "nothing was resumed, because the node has not read the request queue to its "+
				"end, and the rest may have corrections ("+err.Error()+"); repeat the request to continue reading")
			if reading.Err() != nil { // only the time was too short
				refusal.RetryAfterMS = 1
			}
			return nil, refusal
		}
		return resume(ctx, r)
	}
}

// earlierCorrectionsTimeout limits how long the queue delays a direct correction.
const earlierCorrectionsTimeout = 2 * time.Second

// ReadEarlierCorrections makes a direct replacement follow those that are already queued. Otherwise a return to the
// current payload would pass for a repeat, and the correction that it takes back would be applied afterward.
func (g *Guard) ReadEarlierCorrections(submit endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if !hasReplaces(r.Body) {
			return submit(ctx, r)
		}
		reading, cancel := context.WithTimeout(ctx, earlierCorrectionsTimeout)
		defer cancel()
		err := g.Queue.LogStops(reading, r.Caller.Tenant)
		reply, refusal := submit(ctx, r) // an unreadable queue must not keep a correction from stopping its request
		e, _ := reply.(*wire.Effect)
		if refusal != nil && refusal.Code == wire.WaitTimeout {
			e = refusal.Effect
		}
		if err != nil && e != nil && e.Repeat && !e.State.Terminal() {
			return nil, wire.NewError(wire.LedgerUnavailable, "the request has changed nothing, and has not taken back any queued "+
				"correction, because the node has not read the request queue to its end; repeat the request")
		}
		return reply, refusal
	}
}

func hasReplaces(body []byte) bool {
	if !bytes.Contains(body, []byte("replaces")) && !bytes.Contains(body, []byte(`\u00`)) { // the usual case needs no decoding
		return false
	}
	request, _ := wire.Decode[wire.SubmitRequest](body) // the handler refuses an invalid one
	return request.Replaces != ""
}
