package projector

import (
	"bytes"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Scan implements [replay.Checkpoint].
func (c *openedCheckpoint) Scan(part replay.Part, before events.EffectID, visit func(events.EffectID, *wire.Effect) bool) error {
	if part.SelectsNotDone() {
		return c.scanNotDone(part.Tenant, before, visit)
	}
	state := c.state.Reading()
	f := filter{caller: aggregate.Caller{Tenant: part.Tenant}, state: part.State, operation: part.Operation, since: part.Since, until: part.Until}
	if part.Task != "" {
		f.subtree = &subtree{tenant: part.Tenant, root: part.Task}
		f.subtree.load(state)
	}
	if err := state.Unread(); err != nil {
		return err
	}
	return c.indexes.read(func(rows pebble.Reader) error {
		prefix := creationIndexPrefix(part.Tenant)
		it, err := rows.NewIter(span{prefix: prefix}.iterOptions())
		if err != nil {
			return err
		}
		var readErr error
		err = scanNewestFirst(rows, f.spans(before), func(id events.EffectID, value []byte) bool {
			if len(value) == 0 {
				value, readErr = stepBackTo(it, slices.Concat(prefix, []byte(id)))
			}
			var summary *wire.Effect
			if readErr == nil && len(value) > 0 {
				summary, readErr = f.summaries.decode(part.Tenant, value)
			}
			if readErr != nil {
				return false
			}
			if summary != nil {
				summary.EffectID = id
			}
			return visit(id, summary)
		})
		return errors.Join(err, readErr, it.Close())
	})
}

// scanNotDone visits the effects that a change to another record can make not done (invariant P13), and those
// that can lapse. It also visits those of other tenants.
func (c *openedCheckpoint) scanNotDone(tenant events.Tenant, before events.EffectID, visit func(events.EffectID, *wire.Effect) bool) error {
	var ids []events.EffectID
	err := c.indexes.read(func(rows pebble.Reader) error {
		lapsing := []span{{prefix: statePrefix(tenant, wire.StatePrepared)}, {prefix: statePrefix(tenant, wire.StatePermitted)}}
		err := scanNewestFirst(rows, lapsing, func(id events.EffectID, _ []byte) bool {
			ids = append(ids, id)
			return true
		})
		return errors.Join(err, scan(rows, []byte{tableDependent, byte(aggregate.KindRun)}, func(rest, _ []byte) error {
			_, id, err := cutName(rest)
			ids = append(ids, events.EffectID(id))
			return err
		}))
	})
	if err != nil {
		return err
	}
	slices.Sort(ids)
	for _, id := range slices.Backward(slices.Compact(ids)) {
		isOnPage := before == "" || id < before
		if isOnPage && !visit(id, nil) {
			break
		}
	}
	return nil
}

// stepBackTo returns the value of a key that precedes the iterator's. Most keys are close, and a few steps
// cost less than a seek.
func stepBackTo(it *pebble.Iterator, key []byte) ([]byte, error) {
	const maxSteps = 8
	for n := 0; n < maxSteps && it.Valid() && bytes.Compare(it.Key(), key) > 0; n++ {
		it.Prev()
	}
	isAtKey := func() bool { return it.Valid() && bytes.Equal(it.Key(), key) }
	if !isAtKey() && it.Error() == nil { // a seek would clear the error
		it.SeekGE(key)
	}
	if err := it.Error(); err != nil {
		return nil, err
	}
	if !isAtKey() {
		return nil, errors.New("an effect is missing from the index by creation")
	}
	return it.ValueAndErr()
}

// Find implements [replay.Checkpoint].
func (c *openedCheckpoint) Find(r wire.GetRequest) (all []*aggregate.Causal, _ error) {
	state := c.state.Reading()
	err := c.indexes.read(func(rows pebble.Reader) error {
		ids, err := findEffectIDs(rows, r)
		if err != nil {
			return err
		}
		for _, id := range ids {
			value, err := getOptional(rows, nameByEffectKey(id))
			if err != nil || value == nil {
				return err
			}
			n, err := readName(value)
			if err != nil {
				return err
			}
			found := state.Causal(n.Tenant, n.RunID, n.CausalID)
			if found == nil || found.EffectID != id {
				return errors.New("the name of an effect leads to another record")
			}
			all = append(all, found)
		}
		return nil
	})
	return all, errors.Join(err, state.Unread())
}

func findEffectIDs(rows pebble.Reader, r wire.GetRequest) (ids []events.EffectID, err error) {
	if r.EffectID != "" {
		return []events.EffectID{r.EffectID}, nil
	}
	if r.IdempotencyKey != "" {
		ids, err = findByIdempotencyKey(rows, events.IdempotencyKey(r.IdempotencyKey))
	}
	id, intentErr := getOptional(rows, intentKey(r.IntentSHA256))
	if id != nil {
		ids = append(ids, events.EffectID(id))
	}
	return ids, errors.Join(err, intentErr)
}

// Newest implements [replay.Checkpoint].
func (c *openedCheckpoint) Newest(topic string) (at events.Position, _ error) {
	err := c.indexes.read(func(rows pebble.Reader) error {
		unindexed, err := readUnindexed(rows, c.state.Seq())
		if err != nil {
			return err
		}
		err = scan(rows, topicPrefix(topic), func(rest, _ []byte) (err error) {
			at, err = parsePositionKey(rest)
			return err
		})
		if at.Seq < unindexed.newest() { // a newer event may lack its row
			return errUnindexed
		}
		return err
	})
	return at, err
}
