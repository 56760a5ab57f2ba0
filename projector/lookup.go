package projector

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// EffectOfIntent returns the effect with the given intent digest, or "" if there is none.
func (p *Projection) EffectOfIntent(d events.Digest) (events.EffectID, error) {
	return p.lookupEffectID(intentKey(d))
}

// EffectOfIdempotencyKey returns the ID of the first attempt that has an idempotency key,
// or "" if there is none. It also accepts the key in the format in which it was sent to
// the service.
func (p *Projection) EffectOfIdempotencyKey(k events.IdempotencyKey) (found events.EffectID, err error) {
	err = p.withSnapshot(func(s snapshot) error {
		all, err := findByIdempotencyKey(s.rows, k)
		if len(all) > 0 {
			found = all[len(all)-1]
		}
		return err
	})
	return found, err
}

// findByIdempotencyKey returns the first attempts whose keys are k, or are sent as k.
func findByIdempotencyKey(rows pebble.Reader, k events.IdempotencyKey) (all []events.EffectID, _ error) {
	id, err := getOptional(rows, idempotencyKey(k))
	if id != nil {
		return []events.EffectID{events.EffectID(id)}, nil
	}
	for _, head := range operation.KeyHeads(string(k)) {
		err = errors.Join(err, scan(rows, idempotencyPrefix(head), func(rest, id []byte) error {
			if operation.KeyIn(string(k), head+events.IdempotencyKey(rest)) {
				all = append(all, events.EffectID(id))
			}
			return nil
		}))
	}
	return all, err
}

func (p *Projection) lookupEffectID(key []byte) (events.EffectID, error) {
	id, err := p.readRow(key)
	return events.EffectID(id), err
}

// NameOf returns the [Name] that the producer gave to an effect, or the zero Name if there is no
// such effect. It also finds effects that have been collected.
func (p *Projection) NameOf(id events.EffectID) (Name, error) {
	value, err := p.readRow(nameByEffectKey(id))
	if err != nil || value == nil {
		return Name{}, err
	}
	return readName(value)
}

// readRow returns the value of a row, or nil if it does not exist.
func (p *Projection) readRow(key []byte) (value []byte, err error) {
	err = p.withSnapshot(func(s snapshot) error {
		value, err = getOptional(s.rows, key)
		return err
	})
	return value, err
}

// Positions returns the log positions of an effect's events, in order. It includes only positions
// that are later than `after`.
func (p *Projection) Positions(id events.EffectID, after events.Position) (out []events.Position, err error) {
	err = p.withSnapshot(func(s snapshot) error {
		out, err = readPositions(s.rows, id, after)
		return err
	})
	return out, err
}

func readPositions(rows pebble.Reader, id events.EffectID, after events.Position) (out []events.Position, _ error) {
	err := scan(rows, positionPrefix(id), func(rest, value []byte) error {
		all, err := decodePositions(rest, value)
		for _, at := range all {
			if after.Less(at) {
				out = append(out, at)
			}
		}
		return err
	})
	return out, err
}

// findCollectedRecord returns the small record that remains after an effect has been collected, or
// nil if the effect is still live or does not exist. If the store has failed, findCollectedRecord
// falls back to scanning all effect names in the state.
func (p *Projection) findCollectedRecord(s *aggregate.State, id events.EffectID) (*aggregate.Causal, error) {
	n, err := p.NameOf(id)
	switch {
	case errors.Is(err, ErrClosed):
		return nil, err
	case err != nil:
		return matchCollectedRecord(s.CausalOf(id), id), nil //nolint:nilerr // fall back to scanning the state
	}
	return matchCollectedRecord(s.Causal(n.Tenant, n.RunID, n.CausalID), id), nil
}

// Collected returns the record of a collected effect, or nil if there is none or it cannot be read.
func (p *Projection) Collected(id events.EffectID) *aggregate.Causal {
	s := p.State().Reading()
	if s.Effect(id) != nil {
		return nil
	}
	c, _ := p.findCollectedRecord(s, id)
	return c
}

func matchCollectedRecord(c *aggregate.Causal, id events.EffectID) *aggregate.Causal {
	if c == nil || !c.Collected || c.EffectID != id {
		return nil
	}
	return c
}
