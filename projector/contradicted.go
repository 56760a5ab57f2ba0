package projector

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Contradicted returns the tenant's effects whose recorded outcome is contradicted by later
// evidence, newest first. Collected effects are omitted.
func (p *Projection) Contradicted(t events.Tenant) (ids []events.EffectID, err error) {
	err = p.withSnapshot(func(s snapshot) error {
		return scanNewestFirst(s.rows, []span{{prefix: contradictedPrefix(t)}}, func(id events.EffectID, _ []byte) bool {
			ids = append(ids, id)
			return true
		})
	})
	return ids, err
}

func contradictedPrefix(t events.Tenant) []byte { return makeKey(tableContradicted, string(t)) }

// updateContradictedRow updates an effect's row in the index of contradicted effects, given the
// effect's old and new records, either of which may be nil. Once added, the row stays in the index
// until the effect is collected.
func updateContradictedRow(b *pebble.Batch, old, now *aggregate.Effect) error {
	switch {
	case now != nil && len(now.Contradicted) > 0:
		return b.Set(append(contradictedPrefix(now.Tenant), now.ID...), nil, nil)
	case old != nil && len(old.Contradicted) > 0:
		return b.Delete(append(contradictedPrefix(old.Tenant), old.ID...), nil)
	}
	return nil
}
