package recoverytest

import (
	"context"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

var callContract = sync.OnceValue(func() *operation.Contract {
	return rehearsal.Contract("{name: note, version: 2, timeout: 1h, cost: {usd_cents: '1'}, adapter: {kind: caller}}")
})

// callStep returns a step in which two programs call with one key, and repeat their requests after a crash. Only
// the first may get a grant, and only for a claim that the disk's anchor covers.
func callStep(key string) userStep {
	winner, rival := string(events.DigestOf(key)), string(events.DigestOf("rival "+key))
	var granted *aggregate.Effect
	return func(ctx context.Context, l *simNode) error {
		if err := l.awaitDelivery(ctx); err != nil {
			return err
		}
		if granted != nil && l.anchor.Load().Seq < granted.Claim.Position.Seq {
			l.Fatalf("incarnation %d: the anchor has lost the granted claim of %s", l.incarnations, key)
		}
		for _, secret := range []string{winner, rival, winner} {
			v, err := l.begin(ctx, key, secret)
			if err != nil {
				return err
			}
			if want := secret == winner && !v.State.Terminal(); v.Granted != want {
				l.Fatalf("incarnation %d: granted = %t for %s, want %t", l.incarnations, v.Granted, key, want)
			}
			if v.Granted && granted == nil {
				granted = l.ledger.State().Effect(v.EffectID)
				l.service.charge(v.IdempotencyKey, &granted.Prepared.Binding)
			}
		}
		if !l.crossSeam(seamSend, false) {
			return errCrashed
		}
		return l.do(ctx, rehearsal.Producer.Actor(), aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: granted.ID, Nonce: winner,
			Result: aggregate.Result{Outcome: events.OutcomeSucceeded}})
	}
}

// awaitDelivery waits until the next call would be claimed in its admission's entry.
func (sn *simNode) awaitDelivery(ctx context.Context) error {
	for !sn.sender.CanGrantAfter(sn.ledger.State().Seq()) {
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// begin makes the request effect.begin. A node that has crashed sends no reply.
func (sn *simNode) begin(ctx context.Context, key, secret string) (*wire.Effect, error) {
	serve := ledger.NewEndpoints(sn.ledger, nil, nil, nil, sn.self).ServeCalls(sn.sender)[wire.EffectBegin]
	body := events.CanonicalOf(wire.BeginRequest{Operation: "note", Key: key, TaskID: "t", Payload: events.Raw("{}"), Claim: secret})
	reply, refusal := serve(ctx, endpoint.Request{Caller: endpoint.Caller(rehearsal.Producer), Verb: wire.EffectBegin, Body: body})
	switch {
	case sn.hasCrashed():
		return nil, errCrashed
	case refusal != nil:
		return nil, refusal
	}
	return reply.(*wire.Effect), nil
}
