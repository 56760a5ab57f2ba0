package projector

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A collectedReader reads what the log and the permanent rows have about collected effects. Its
// methods return nil if the log cannot be read.
type collectedReader struct {
	snapshot
	readEntry func(seq uint64) (events.Stored, error)
	entry     events.Stored // the entry that was read last
	err       error         // the failures of the store
}

func newCollectedReader(ctx context.Context, s snapshot, l reader) *collectedReader {
	return &collectedReader{snapshot: s, readEntry: func(seq uint64) (events.Stored, error) { return eventlog.Seen(ctx, l, seq) }}
}

func (r *collectedReader) event(at events.Position) *events.Event {
	if r.entry.Seq != at.Seq {
		entry, err := r.readEntry(at.Seq)
		if err != nil {
			return nil
		}
		r.entry = entry
	}
	if at.Index >= len(r.entry.Events) {
		return nil
	}
	return &r.entry.Events[at.Index]
}

// request returns the effect as its `prepared` event describes it, and the positions of its other events.
func (r *collectedReader) request(id events.EffectID) (_ *aggregate.Effect, later []events.Position) {
	positions, err := readPositions(r.rows, id, events.Position{})
	if err != nil || len(positions) == 0 {
		r.err = errors.Join(r.err, err)
		return nil, nil
	}
	return requestOf(r.event(positions[0])), positions[1:]
}

func (r *collectedReader) effect(id events.EffectID) *aggregate.Effect {
	e, _ := r.request(id)
	return e
}

// requestOf returns the part of an effect that access checks read, or nil if ev does not create one.
func requestOf(ev *events.Event) *aggregate.Effect {
	if ev == nil {
		return nil
	}
	d, isPrepared := ev.Data.(events.Prepared)
	if !isPrepared {
		return nil
	}
	return &aggregate.Effect{ID: ev.EffectID, Tenant: ev.Tenant, Principal: d.Context.Principal, Prepared: &d, CreatedAt: ev.Time}
}

// view returns the view of a collected effect, with its request and its cost.
func (r *collectedReader) view(id events.EffectID) *wire.Effect {
	e, later := r.request(id)
	if e == nil {
		return nil
	}
	asked := &e.Prepared.Context
	c := matchCollectedRecord(r.state.Causal(e.Tenant, asked.RunID, asked.CausalID), id)
	if c == nil {
		return nil
	}
	v := r.state.CollectedViewWithRequest(c, e)
	if c.State != wire.StateSettled {
		return v
	}
	chargedAt, isKnown := r.chargeTime(e, later)
	if !isKnown {
		return nil
	}
	v.Charged = r.spent(&charge{tenant: e.Tenant, at: chargedAt}, id)
	return v
}

// chargeTime returns [aggregate.Effect.ChargedAt] of a settled effect.
func (r *collectedReader) chargeTime(e *aggregate.Effect, later []events.Position) (_ events.Instant, isKnown bool) {
	for _, at := range later {
		ev := r.event(at)
		if ev == nil {
			return 0, false
		}
		if ev.Type == events.TypeAdmitted {
			return r.entry.Time, true
		}
	}
	return e.CreatedAt, true
}

func (r *collectedReader) spent(c *charge, id events.EffectID) events.Amounts {
	row, err := getOptional(r.rows, c.key(id))
	var sums spendingSums
	if len(row) > 0 {
		_, row, err = cutGroup(row)
	}
	if err == nil {
		sums, err = readSums(nil, row)
	}
	r.err = errors.Join(r.err, err)
	spent := events.Amounts{}
	for _, sum := range sums {
		if sum.Unit != aggregate.UnitEffects {
			spent[sum.Unit] = sum.Spent
		}
	}
	return spent
}
