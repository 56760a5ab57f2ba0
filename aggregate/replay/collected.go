package replay

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A collectedEffect has the parts of a collected effect that a node reads back from its log.
type collectedEffect struct {
	request *aggregate.Effect
	charged events.Amounts
}

// KeepCollected makes [Moment.List] find the collected effects that have the given exposed fields, as a
// node does. Those effects stay in memory, and the fold's moments must be listed with the same fields.
// Call it before the first entry of a fold that has no checkpoint.
func (f *Fold) KeepCollected(fields wire.FieldFilter) { f.kept.fields = &fields }

// keptEffects are the result of [Fold.KeepCollected]. They only grow, so moments share them.
type keptEffects struct {
	fields *wire.FieldFilter // nil if no effect is kept
	all    []collectedEffect
}

// add keeps the matching effects that an event is about to remove from s.
func (k *keptEffects) add(s *aggregate.State, ev *events.Event) {
	d, isCollection := ev.Data.(events.Collected)
	if !isCollection || k.fields == nil {
		return
	}
	for _, id := range d.Effects {
		if e := s.Effect(id); e != nil && hasFields(s, e, *k.fields) {
			request := &aggregate.Effect{ID: id, Tenant: e.Tenant, Prepared: e.Prepared, CreatedAt: e.CreatedAt}
			k.all = append(k.all, collectedEffect{request, s.View(e, ev.Time).Charged})
		}
	}
}

// covers reports whether the kept effects include every collected one that has the part's fields.
func (k *keptEffects) covers(part Part) bool {
	return k.fields != nil && part.Fields != nil && !part.SelectsNotDone()
}

// view returns the same members as a node's list has for a collected effect.
func (c *collectedEffect) view(s *aggregate.State) *wire.Effect {
	asked := &c.request.Prepared.Context
	record := s.Causal(c.request.Tenant, asked.RunID, asked.CausalID)
	if record == nil || record.EffectID != c.request.ID {
		return nil
	}
	v := s.CollectedViewWithRequest(record, c.request)
	v.Charged = c.charged
	return v
}

// appendIfKept is like [Moment.appendIfMatching] for a collected effect.
func (m Moment) appendIfKept(out []*wire.Effect, part Part, c *collectedEffect) []*wire.Effect {
	v := c.view(m.State)
	if v == nil || !part.includes(m.State, v) || !part.matchesView(m.State, v, c.request) {
		return out
	}
	if part.ShowFields != nil {
		v.Fields = m.State.ShownFields(c.request.Prepared, *part.ShowFields)
	}
	return append(out, v)
}
