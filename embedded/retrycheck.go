package embedded

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// deferToNewerRequest wraps the handler of `effect.retry`, so that an operator does not send a request that
// its producer has tried to correct. The log knows neither queued nor denied requests.
func (n *Node) deferToNewerRequest(retry endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		request, _ := wire.Decode[wire.RetryRequest](r.Body) // the handler refuses an invalid one
		s := n.newestState().Reading()
		e := s.Effect(request.EffectID)
		if s.Unread() != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read the effect; repeat the request")
		}
		if !s.MaySee(aggregate.Caller(r.Caller), e) || s.Verdict(e.ID, aggregate.Conditions{}, n.ledger.Instant()).Superseded != nil {
			return retry(ctx, r)
		}
		step := wire.GetRequest{RunID: e.Prepared.Context.RunID, CausalID: e.FirstCausalID()}
		switch newest, err := n.findNewestRequest(ctx, n.newRequestQuery(producerOf(e), step), true, false); {
		case err != nil:
			return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read the queued requests of this step; repeat the request")
		case newest.IsQueued:
			return nil, wire.NewError(wire.IllegalTransition, "the effect cannot be retried yet, because its producer has queued "+
				"another request for the step, which may correct it; wait until that is decided")
		case newest.Denial != nil && attention.IsOpenDenial(n.newestState().Reading(), newest.Denial):
			return nil, wire.NewError(wire.IllegalTransition, "the effect cannot be retried, because its producer has since queued a different "+
				"request for the step, which was denied; if the earlier request is right, first run effectd dismiss --cause denied --reason TEXT")
		}
		if refusal := n.readCorrectionsOf(ctx, s, e); refusal != nil {
			return nil, refusal
		}
		return retry(ctx, r)
	}
}

// deferToCorrections wraps the handler of `effect.reconcile`, because a resubmission sends the old request
// without a claim.
func (n *Node) deferToCorrections(reconcile endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		request, _ := wire.Decode[wire.ReconcileRequest](r.Body) // the handler refuses an invalid one
		if request.Method != events.MethodResubmitSameKey {
			return reconcile(ctx, r)
		}
		s := n.newestState().Reading()
		e := s.Effect(request.EffectID)
		if s.Unread() != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "the node cannot read the effect; repeat the request")
		}
		if s.MaySee(aggregate.Caller(r.Caller), e) {
			if refusal := n.readCorrectionsOf(ctx, s, e); refusal != nil {
				return nil, refusal
			}
		}
		return reconcile(ctx, r)
	}
}

// readCorrectionsOf lets the queued corrections of e's producer stop their old requests. It returns a
// refusal if one that could stop e is unread.
func (n *Node) readCorrectionsOf(ctx context.Context, s *aggregate.State, e *aggregate.Effect) *wire.Error {
	if !isCorrectable(s, e) || n.ledger.Distrusted() != "" { // the handler reports an untrusted ledger
		return nil
	}
	reading, cancel := context.WithTimeout(ctx, requestStatusTimeout)
	defer cancel()
	n.sending.gate.await(reading) // for the restored requests
	err := cmp.Or(reading.Err(), n.queue.intake.LogStopsOf(reading, producerOf(e)))
	if _, hold := n.sending.gate.current(); hold != nil && hold.covers(e, n.ledger.Instant()) {
		err = cmp.Or(err, hold.damage, hold.queues.Err)
	}
	if err != nil {
		return wire.NewError(wire.LedgerUnavailable, "nothing was sent, because the node has not read the request queue to its end, and "+
			"the rest may have a correction of this step ("+err.Error()+"); repeat the request")
	}
	return nil
}

// readCorrectionsFirst makes `ledger.resume` wait until the queued corrections have stopped their old
// requests, which would otherwise be sent first.
func (n *Node) readCorrectionsFirst(resume endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reading, cancel := context.WithTimeout(ctx, wire.DefaultWait)
		defer cancel()
		if err := n.queue.intake.LogStops(reading, r.Caller.Tenant); err != nil && n.ledger.Distrusted() == "" {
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

// readEarlierCorrections makes a direct replacement follow those that are already queued. Otherwise a return to the
// current payload would pass for a repeat, and the correction that it takes back would be applied afterward.
func (n *Node) readEarlierCorrections(submit endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if !hasReplaces(r.Body) {
			return submit(ctx, r)
		}
		reading, cancel := context.WithTimeout(ctx, earlierCorrectionsTimeout)
		defer cancel()
		err := n.queue.intake.LogStops(reading, r.Caller.Tenant)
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
