package projector

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// listIndexKeys returns the key of a live effect in each list index, in the same order as
// `listTables`. If e is nil, all of the keys are nil.
func listIndexKeys(e *aggregate.Effect) [len(listTables)][]byte {
	var rows [len(listTables)][]byte
	if e == nil {
		return rows
	}
	for i, prefix := range [...][]byte{
		creationIndexPrefix(e.Tenant), statePrefix(e.Tenant, e.State), operationPrefix(e.Tenant, e.Operation()), taskPrefix(e.Tenant, e.TaskID()),
	} {
		rows[i] = append(prefix, e.ID...)
	}
	return rows
}

// updateListRows updates the list indexes when an effect's record changes from `old` to `now`.
func updateListRows(b *pebble.Batch, old, now *aggregate.Effect) error {
	from, to := listIndexKeys(old), listIndexKeys(now)
	for i := range listTables {
		// The row of a terminal effect in the creation-time index contains a summary of the effect.
		// The summary may have changed, so rewrite that row even if its key is the same.
		summed := listTables[i] == tableByCreation && now != nil && now.State.Terminal()
		if bytes.Equal(from[i], to[i]) && !summed {
			continue
		}
		if from[i] != nil && !bytes.Equal(from[i], to[i]) {
			if err := b.Delete(from[i], nil); err != nil {
				return err
			}
		}
		if to[i] != nil {
			var value []byte
			if listTables[i] == tableByCreation {
				value = encodeSummary(now)
			}
			if err := b.Set(to[i], value, nil); err != nil {
				return err
			}
		}
	}
	return updateContradictedRow(b, old, now)
}

// updateSecondaryRows replaces a record's old secondary index rows with its new ones.
func updateSecondaryRows(b *pebble.Batch, old, now []aggregate.Key) error {
	for _, k := range old {
		if !slices.Contains(now, k) {
			if err := b.Delete(recordKey(k), nil); err != nil {
				return err
			}
		}
	}
	for _, k := range now {
		if !slices.Contains(old, k) {
			if err := b.Set(recordKey(k), nil, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeRecord adds the record with key k to the batch. If the record does not exist in s,
// writeRecord deletes its row instead.
func writeRecord(b *pebble.Batch, s *aggregate.State, k aggregate.Key, d *dictionaries) error {
	var err error
	if !s.UseRecord(k, func(value []byte) {
		d.pack(value, func(value []byte) { err = b.Set(recordKey(k), value, nil) })
	}) {
		err = b.Delete(recordKey(k), nil)
	}
	return err
}

// writeEvent adds to b the lookup rows that can be derived from the event alone. The event's
// position is stored separately.
func writeEvent(b *pebble.Batch, ev *events.Event) error {
	id := []byte(ev.EffectID)
	switch d := ev.Data.(type) {
	case events.Prepared:
		name := Name{ev.Tenant, d.Context.RunID, d.Context.CausalID}
		if err := b.Set(nameKey(name), id, nil); err != nil {
			return err
		}
		if err := b.Set(nameByEffectKey(ev.EffectID), name.encode(), nil); err != nil {
			return err
		}
		// An idempotency key points to the first attempt that has it.
		if r := d.Binding.Retry; r != nil && r.KeyEffectID != ev.EffectID {
			return nil
		}
		return b.Set(idempotencyKey(d.Binding.IdempotencyKey), id, nil)
	case events.Admitted:
		return b.Set(intentKey(ev.IntentSHA256), id, nil)
	default: // other events do not need lookup rows
		return nil
	}
}
