package projector

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/effectd/effectd/aggregate"
)

// A snapshot holds a state and the stored rows, both as of the same log position (invariant P4). It
// is valid only until the callback passed to [Projection.withSnapshot] returns.
type snapshot struct {
	state *aggregate.State
	rows  *pebble.Snapshot

	droppedChanges uint64 // see [Projection.droppedChanges]
	concernChanges uint64
	lastUnindexed  uint64 // the newest entry that the indexes of fields and topics lack, or 0
}

// withSnapshot calls f with a consistent snapshot of the state and the stored rows. The snapshot is
// at least as recent as the currently published state.
func (p *Projection) withSnapshot(f func(snapshot) error) error {
	return p.read(func(db *pebble.DB) (err error) {
		s, err := p.takeSnapshot(db)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.rows.Close()) }()
		return f(s)
	})
}

// takeSnapshot writes any pending changes to the store so that the rows match the state, and then
// returns a snapshot of both.
func (p *Projection) takeSnapshot(db *pebble.DB) (snapshot, error) {
	p.storing.Lock()
	defer p.storing.Unlock()
	if err := p.storeLocked(db); err != nil {
		return snapshot{}, err
	}
	return snapshot{state: p.stored, rows: db.NewSnapshot(), droppedChanges: p.droppedChanges, concernChanges: p.concernChanges,
		lastUnindexed: p.unindexed.newest()}, nil
}
