package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// shred overwrites an effect's stored responses and, if the effect is terminal, its protected
// payload. The log can still be verified.
func (e *Endpoints) shred(ctx context.Context, c aggregate.Caller, r wire.EffectReasonRequest) (_ any, refusal *wire.Error) {
	state := e.currentState(ctx).Reading()
	if u, ok := state.User(c.Actor()); !ok || u.Role != events.RoleOperator {
		return nil, wire.NewError(wire.Forbidden, "only an operator can shred payloads")
	}
	x := state.Effect(r.EffectID)
	var attempts []*aggregate.Effect // a step's attempts with the same payload share one protected copy
	if x != nil && x.Prepared.PayloadRef != "" {
		state.EachSealed(map[string]bool{x.Prepared.PayloadRef: true}, func(a *aggregate.Effect) { attempts = append(attempts, a) })
	}
	switch {
	case state.Unread() != nil:
		return nil, newUnreadableRecordError()
	case x == nil || x.Tenant != c.Tenant:
		return nil, wire.FieldError(wire.UnknownEffect, "effect_id", "no such effect; the node itself erases the protected payload of a collected one")
	case x.Prepared.PayloadRef == "":
		attempts = append(attempts, x)
	case !x.State.Terminal():
		return nil, wire.NewError(wire.IllegalTransition, "the effect has not finished, and may still need its payload")
	case slices.ContainsFunc(attempts, func(a *aggregate.Effect) bool { return !a.State.Terminal() }):
		return nil, wire.NewError(wire.IllegalTransition, "another attempt of this step has not finished, and may still need the payload")
	}
	found, record := false, aggregate.RecordShred{Caller: c}
	for _, attempt := range attempts {
		shredded, err := e.payloads.Shred(context.WithoutCancel(ctx), attempt, c.Actor(), r.Reason)
		if err != nil {
			refusal = wire.NewError(wire.LedgerUnavailable, "the payload cannot be shredded right now; retry later")
			break
		}
		found, record.Effects = found || shredded, append(record.Effects, attempt.ID)
	}
	if found {
		e.recordShred(ctx, record)
	}
	if refusal != nil {
		return nil, refusal
	}
	if !found && x.Prepared.PayloadRef == "" {
		return nil, wire.NewError(wire.IllegalTransition,
			"nothing to shred: this effect has no stored response, and its payload is unprotected, which means that it is "+
				"stored in the log and cannot be erased")
	}
	at, _ := e.ledger.Now()
	v := state.View(x, at)
	v.Repeat = !found
	return v, nil
}

// shredRecordWait is how long a reply is held back, so that the history usually shows the erasure.
const shredRecordWait = 500 * time.Millisecond

// recordShred records an erasure that has already happened. A log that is slow or unavailable does not
// fail the request, and the node's own log still has the erasure.
func (e *Endpoints) recordShred(ctx context.Context, c aggregate.RecordShred) {
	recorded := make(chan struct{})
	go func() {
		defer close(recorded)
		_, _ = e.ledger.Do(context.WithoutCancel(ctx), c.Actor(), c)
	}()
	select {
	case <-recorded:
	case <-time.After(shredRecordWait):
	}
}
