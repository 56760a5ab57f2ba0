package projector

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A storeFormat is the version of a store's key space and row encoding. A store with another version is rebuilt.
type storeFormat struct {
	current string
	// withoutCohorts is the format of version 0.6.0, which lists waiting effects like all other open ones.
	withoutCohorts string
}

var (
	projectionFormat = storeFormat{current: "15", withoutCohorts: "14"}
	// for a [Scratch] store, which contains only records and their indexes
	scratchFormat = storeFormat{current: "9", withoutCohorts: "8"}
)

var errOtherFormat = errors.New("the store was created by another version of effectd")

// open makes a store that is not empty readable in the current format.
func (f storeFormat) open(db *pebble.DB, v *viewRegistry, m *storeMonitor) error {
	found, err := get(db, formatVersionKey())
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return errors.New("the store is missing its format version")
	case err != nil:
		return err
	case string(found) != f.current && string(found) != f.withoutCohorts:
		return errOtherFormat
	}
	if err := v.dicts.open(db); err != nil || string(found) == f.current {
		return err
	}
	return f.addCohorts(db, v, m)
}

// addCohorts indexes and counts the waiting effects in one batch. It reads all of them, as every start of version
// 0.6.0 did.
func (f storeFormat) addCohorts(db *pebble.DB, v *viewRegistry, m *storeMonitor) error {
	state, err := aggregate.Restore(v.openView(db, m, 0, ""), 0)
	if err != nil {
		return err
	}
	b := db.NewBatch()
	state.Longest(wire.StateAdmitted, func(e *aggregate.Effect, _ events.Instant) bool {
		old := []aggregate.Key{{Kind: aggregate.KindOpen, ID: string(e.ID)}}
		err = updateSecondaryRows(b, old, state.Leads(aggregate.Key{Kind: aggregate.KindEffect, ID: string(e.ID)}))
		return err == nil
	})
	for _, k := range state.Touched() {
		err = errors.Join(err, writeRecord(b, state, k, v.dicts))
	}
	if err = errors.Join(err, state.Unread(), b.Set(formatVersionKey(), []byte(f.current), nil)); err != nil {
		return err
	}
	return m.runGuarded(func() error { return errors.Join(b.Commit(pebble.NoSync), b.Close()) })
}
