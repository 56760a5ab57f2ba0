package projector

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// An evictedClaim is what the store has of an effect that was claimed while it was not in memory. The state has just
// decoded that record, but its cache would have dropped it by the time the effect's rows are replaced.
type evictedClaim struct {
	effect *aggregate.Effect
	leads  []aggregate.Key
}

// noteEvictedClaims must be called with the state before the entry.
func (b *backlog) noteEvictedClaims(s *aggregate.State, entry *events.Stored) {
	if s.EvictedBacklog() == 0 {
		return
	}
	if b.claims == nil {
		b.claims = map[events.EffectID]evictedClaim{}
	}
	s = s.Reading()
	for i := range entry.Events {
		id := entry.Events[i].EffectID
		if entry.Events[i].Type != events.TypeDispatched || s.InMemory(id) {
			continue
		}
		c := evictedClaim{s.Effect(id), s.Leads(aggregate.Key{Kind: aggregate.KindEffect, ID: string(id)})}
		if c.effect != nil && s.Unread() == nil {
			b.claims[id] = c
		}
	}
}

// storedRecord returns the index rows that a changed record has in the stored state `from`, and the record itself if
// it is an effect.
func (p *Projection) storedRecord(from *aggregate.State, k aggregate.Key) ([]aggregate.Key, *aggregate.Effect) {
	if k.Kind != aggregate.KindEffect {
		return from.Leads(k), nil
	}
	if c, isKnown := p.claims[events.EffectID(k.ID)]; isKnown {
		return c.leads, c.effect
	}
	return from.Leads(k), from.Effect(events.EffectID(k.ID))
}
