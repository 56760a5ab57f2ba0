package projector

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// Included returns an effect's events, their log positions and the effect's admission receipt,
// provided that c is allowed to see the effect. It does not compute the inclusion proofs, so the
// calling code must add them.
func (q *Queries) Included(ctx context.Context, c aggregate.Caller, r wire.InclusionRequest) (*wire.Inclusion, *wire.Error) {
	before := q.projection.currentFailedReadCount()
	found, refusal := q.findIncludedEvents(ctx, c, r)
	if q.projection.currentFailedReadCount() != before {
		return nil, newUnavailableError(ErrUnread)
	}
	return found, refusal
}

func (q *Queries) findIncludedEvents(ctx context.Context, c aggregate.Caller, r wire.InclusionRequest) (*wire.Inclusion, *wire.Error) {
	if refusal := q.awaitMinPosition(ctx, "", 0); refusal != nil {
		return nil, refusal
	}
	v, refusal := q.getVisibleEffect(ctx, c, r.EffectID)
	if refusal != nil {
		return nil, refusal
	}
	positions, err := q.projection.Positions(r.EffectID, events.Position{})
	if err != nil {
		return nil, newUnavailableError(err)
	}
	out := &wire.Inclusion{V: events.Format, LedgerID: q.projection.State().Head().LedgerID, EffectID: r.EffectID, Complete: !r.Receipt, Receipt: v.Receipt}
	for _, at := range positions {
		e, err := eventlog.Seen(ctx, q.log, at.Seq)
		if errors.Is(err, eventlog.ErrUntrusted) {
			q.node.Distrust(err.Error())
			return nil, wire.NewError(wire.LedgerUntrusted, err.Error())
		}
		if err == nil && at.Index >= len(e.Events) {
			err = errEventMissing
		}
		if err != nil {
			return nil, newUnavailableError(err)
		}
		if e.Events[at.Index].EffectID != r.EffectID {
			continue // skip the Collected event, because it also lists other effects
		}
		if d, claimed := e.Events[at.Index].Data.(events.Dispatched); claimed {
			// this copy of the receipt is available even after the effect is collected
			out.Receipt = &d.Receipt
		}
		if _, admitted := e.Events[at.Index].Data.(events.Admitted); r.Receipt && !admitted {
			continue
		}
		out.Events = append(out.Events, wire.Included{Position: at, SHA256: events.DigestBytes(checkpoint.Bodies(&e)[at.Index]), EntrySHA256: e.SHA256, EntryTime: e.Time})
	}
	if len(out.Events) == 0 {
		return nil, wire.NewError(wire.IllegalTransition, "the effect was not admitted, so it has no receipt")
	}
	return out, nil
}
