package ledger

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// shred erases an effect's stored responses and, if the effect is terminal, its protected
// payload. The log can still be verified.
func (e *Endpoints) shred(ctx context.Context, c aggregate.Caller, r wire.EffectReasonRequest) (any, *wire.Error) {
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
	ctx = context.WithoutCancel(ctx)
	found, refusal := e.erase(ctx, c, attempts, r.Reason, state.Head().Last)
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

// erase erases the data of attempts, and then records that. It fails unless it has done both, and a
// repeat does what is missing. `last` is an entry that the log has.
func (e *Endpoints) erase(ctx context.Context, c aggregate.Caller, attempts []*aggregate.Effect, reason string, last events.Position) (found bool, _ *wire.Error) {
	var ids []events.EffectID
	var failure, doubt error
	isOnlyDeleted := false
	for _, attempt := range attempts {
		shredded, err := e.payloads.Shred(ctx, attempt, c.Actor(), reason)
		switch {
		case errors.Is(err, sealed.ErrUnproven):
			doubt = err
		case errors.Is(err, sealed.ErrAlreadyDeleted):
			isOnlyDeleted = true
		default:
			failure = cmp.Or(failure, err)
		}
		found, ids = found || shredded, append(ids, attempt.ID)
	}
	unrecorded := ids
	if failure == nil && (!found || doubt != nil) {
		unrecorded = e.withoutRecordedShreds(ctx, slices.Clone(ids), last)
	}
	switch {
	case errors.Is(failure, sealed.ErrInterrupted), failure == nil && doubt != nil && len(unrecorded) > 0:
		return found, wire.NewError(wire.IllegalTransition, cmp.Or(failure, doubt).Error()+". Its ciphertext may remain in that server's files until "+
			"their other messages have expired, and effectd cannot reach it there. No erasure was recorded, so a backup may keep the payload until it expires")
	case failure != nil:
		return found, wire.NewError(wire.LedgerUnavailable, "the erasure is not finished, so repeat it later: "+failure.Error())
	case found:
		return true, e.recordShred(ctx, aggregate.RecordShred{Caller: c, Effects: ids, AlreadyDeleted: isOnlyDeleted})
	case len(unrecorded) > 0 && attempts[0].Prepared.PayloadRef != "":
		// A backup may still have a payload that is gone here, and a restore trusts only the log.
		return false, e.recordShred(ctx, aggregate.RecordShred{Caller: c, Effects: unrecorded, AlreadyDeleted: isOnlyDeleted})
	}
	return false, nil
}

// recordShred records an erasure that has already happened, and waits until the history shows it.
func (e *Endpoints) recordShred(ctx context.Context, c aggregate.RecordShred) *wire.Error {
	o, refusal := e.do(ctx, c.Caller, c)
	if refusal != nil && c.AlreadyDeleted {
		return wire.NewError(refusal.Code, "the log has not recorded the shred, so a backup can bring the payload back: "+refusal.Message)
	}
	if refusal != nil {
		return wire.NewError(refusal.Code, "the data is erased, but the log has not recorded the erasure, so a backup can bring the payload back; "+
			"repeat this command once the ledger writes: "+refusal.Message)
	}
	if index, hasIndex := e.watcher.(eventIndex); hasIndex {
		ctx, cancel := context.WithTimeout(ctx, eventIndexWait)
		defer cancel()
		_ = index.AwaitPosition(ctx, o.State.Head().Last) // the record is durable anyway
	}
	return nil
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
