package projector

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A span is a range of rows in a list index. It covers the rows whose key has the given prefix and
// whose effect ID is in [from, to). If a bound is empty, the range is unbounded on that side.
type span struct {
	prefix   []byte
	from, to string
}

func (s span) iterOptions() *pebble.IterOptions {
	o := &pebble.IterOptions{LowerBound: append(slices.Clone(s.prefix), s.from...), UpperBound: prefixEnd(s.prefix)}
	if s.to != "" {
		o.UpperBound = append(slices.Clone(s.prefix), s.to...)
	}
	return o
}

// scanNewestFirst merges the given spans and calls f for each row, newest effect first, until f
// returns false. It passes f the effect ID and the row's value. f must not retain the value.
func scanNewestFirst(rows pebble.Reader, spans []span, f func(events.EffectID, []byte) bool) (err error) {
	its := make([]*pebble.Iterator, 0, len(spans))
	defer func() {
		for _, it := range its {
			err = errors.Join(err, it.Error(), it.Close())
		}
	}()
	// the current effect ID of each iterator, or "" if the iterator is exhausted
	heads := make([]string, len(spans))
	for i, s := range spans {
		it, err := rows.NewIter(s.iterOptions())
		if err != nil {
			return err
		}
		its = append(its, it)
		heads[i] = currentEffectID(it, s.prefix, it.Last())
	}
	for {
		i, id := findMaxID(heads)
		if id == "" {
			return nil
		}
		if value, err := its[i].ValueAndErr(); err != nil || !f(events.EffectID(id), value) {
			return err
		}
		heads[i] = currentEffectID(its[i], spans[i].prefix, its[i].Prev())
	}
}

func currentEffectID(it *pebble.Iterator, prefix []byte, valid bool) string {
	if !valid {
		return ""
	}
	return string(it.Key()[len(prefix):])
}

func findMaxID(ids []string) (at int, id string) {
	for i, s := range ids {
		if s > id {
			at, id = i, s
		}
	}
	return at, id
}

// scanLiveNewestFirst is like [scanNewestFirst], but scans the live effects in memory. It is used
// when the store has failed.
func scanLiveNewestFirst(s *aggregate.State, before events.EffectID, f func(events.EffectID) bool) {
	var ids []events.EffectID
	s.EachEffect(func(e *aggregate.Effect) bool {
		if before != "" && e.ID >= before {
			return false
		}
		ids = append(ids, e.ID)
		return true
	})
	for _, id := range slices.Backward(ids) {
		if !f(id) {
			return
		}
	}
}
