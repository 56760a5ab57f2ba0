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

// Again is not a dispatch: it asks once more what an effect has asked, under the
// same key, for an attempt that the ledger has authorized (SPEC 9). An error means
// that no complete answer came, which proves nothing about either request. The response
// is then the part that was read, if any.
func Again(ctx context.Context, a Adapter, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error) {
	shot, err := a.Render(sendOf(e, p, c, secret))
	if err != nil {
		return operation.Response{}, aggregate.NotSent(err.Error())
	}
	asked, ok := shot.(exchangeShot)
	if !ok {
		return operation.Response{}, errors.New("the adapter gives no answer that rules could read")
	}
	return asked.ask(ctx, deadline).answer()
}

// answer returns the complete response. Otherwise it returns the partial response, if there is one,
// with an error, which is an [aggregate.NotSent] if provably nothing was sent.
func (x Exchange) answer() (operation.Response, error) {
	if x.Answer == nil && x.Result.Outcome == events.OutcomeNoEffect {
		return operation.Response{}, aggregate.NotSent(x.Result.Evidence.Detail)
	}
	if x.Answer == nil {
		return *cmp.Or(x.Partial, new(operation.Response)), errors.New(x.Result.Evidence.Detail)
	}
	return *x.Answer, nil
}

// sendOf is all that an adapter learns of an effect.
func sendOf(e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool)) Send {
	b := &e.Prepared.Binding
	return Send{EffectID: e.ID, IdempotencyKey: b.IdempotencyKey, Binding: *b, Context: e.Prepared.Context,
		Payload: p, Contract: c, Secret: secret}
}
