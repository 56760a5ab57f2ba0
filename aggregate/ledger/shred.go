package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// shred erases an effect's stored responses and, if the effect is terminal, its protected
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
	// A backup may still have a payload that is gone here, and a restore trusts only the log.
	if found || refusal == nil && x.Prepared.PayloadRef != "" {
		e.recordShred(ctx, state, record, !found)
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
// fail the request, because a repeat adds the records that are missing.
func (e *Endpoints) recordShred(ctx context.Context, state *aggregate.State, c aggregate.RecordShred, isRepeat bool) {
	ctx, last := context.WithoutCancel(ctx), state.Head().Last
	recorded := make(chan struct{})
	go func() {
		defer close(recorded)
		if isRepeat {
			c.Effects = e.withoutRecordedShreds(ctx, c.Effects, last)
		}
		if len(c.Effects) > 0 {
			_, _ = e.ledger.Do(ctx, c.Actor(), c)
		}
	}()
	select {
	case <-recorded:
	case <-time.After(shredRecordWait):
	}
}

// An eventIndex is a [watcher] that also has the positions of each effect's events, as the projection does.
type eventIndex interface {
	AwaitPosition(ctx context.Context, at events.Position) error
	Positions(id events.EffectID, after events.Position) ([]events.Position, error)
	State() *aggregate.State
}

// eventIndexWait limits the wait for an index that lags behind the log.
const eventIndexWait = 5 * time.Second

// withoutRecordedShreds removes the effects for which the log, read at least up to `last`, has an
// erasure since their last change. In doubt it keeps an effect, because a second record does no harm.
func (e *Endpoints) withoutRecordedShreds(ctx context.Context, ids []events.EffectID, last events.Position) []events.EffectID {
	ctx, cancel := context.WithTimeout(ctx, eventIndexWait)
	defer cancel()
	index, hasIndex := e.watcher.(eventIndex)
	if !hasIndex || index.AwaitPosition(ctx, last) != nil {
		return ids
	}
	return slices.DeleteFunc(ids, func(id events.EffectID) bool {
		positions, err := index.Positions(id, events.Position{})
		x := index.State().Reading().Effect(id) // read second, so that it reflects all those events
		// Only an erasure leaves the effect's position as it is.
		return err == nil && x != nil && slices.ContainsFunc(positions, x.Position.Less)
	})
}
