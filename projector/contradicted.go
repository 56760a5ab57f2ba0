package projector

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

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
