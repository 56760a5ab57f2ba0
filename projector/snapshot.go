package projector

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/effectd/effectd/aggregate"
)

// A snapshot pairs a state with the stored rows at the same position (P4). It is valid only during
// the [Projection.snapshot] callback.
type snapshot struct {
	state *aggregate.State
	rows  *pebble.Snapshot
}

// snapshot calls f with the published state, or a later one, and the matching rows.
func (p *Projection) snapshot(f func(snapshot) error) error {
	return p.read(func(db *pebble.DB) (err error) {
		s, err := p.takeSnapshot(db)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.rows.Close()) }()
		return f(s)
	})
}

// takeSnapshot stores the backlog so that the rows match the state, and returns both.
func (p *Projection) takeSnapshot(db *pebble.DB) (snapshot, error) {
	p.storing.Lock()
	defer p.storing.Unlock()
	if err := p.storeLocked(db); err != nil {
		return snapshot{}, err
	}
	return snapshot{state: p.stored, rows: db.NewSnapshot()}, nil
}
