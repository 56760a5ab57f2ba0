package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Again resubmits an effect's request with the same idempotency key, as part of a reconciliation
// attempt that the ledger has authorized (see section 9 of the specification). It does not require
// a claim.
//
// If no complete response arrives, Again returns an error along with any partial response. Such an
// error does not prove anything about the outcome of the original request.
func Again(ctx context.Context, a Adapter, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error) {
	shot, err := renderExactly(a, newSend(e, p, c, secret))
	if err != nil {
		return operation.Response{}, aggregate.NotSent(err.Error())
	}
	exchanger, ok := shot.(exchangeShot)
	if !ok {
		return operation.Response{}, errors.New("this adapter does not return a response, so the contract's rules cannot be applied")
	}
	return exchanger.roundTrip(ctx, deadline).response()
}

// response returns the complete response. If no complete response arrived, it returns an error
// along with any partial response. The error is an [aggregate.NotSent] if the request is known not
// to have been sent.
func (x Exchange) response() (operation.Response, error) {
	if x.Answer == nil && x.Result.Outcome == events.OutcomeNoEffect {
		return operation.Response{}, aggregate.NotSent(x.Result.Evidence.Detail)
	}
	if x.Answer == nil {
		return *cmp.Or(x.Partial, new(operation.Response)), errors.New(x.Result.Evidence.Detail)
	}
	return *x.Answer, nil
}

// newSend builds the [Send] value that an adapter needs in order to render an effect's request.
func newSend(e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool)) Send {
	b := &e.Prepared.Binding
	return Send{EffectID: e.ID, IdempotencyKey: b.IdempotencyKey, Binding: *b, Context: e.Prepared.Context,
		Payload: p, Contract: c, Secret: secret}
}
