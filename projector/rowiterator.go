package projector

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/events"
)

// A rowIterator iterates over the logical rows of a store. It decompresses records, and it expands
// a row that contains several log positions into one row per position, so the result does not
// depend on how the rows are physically encoded.
type rowIterator struct {
	rows  pebble.Reader
	dicts *dictionaries
	it    *pebble.Iterator

	valid      bool // the iterator is positioned at a row
	key, value []byte
	// positions in the current physical row that have not been returned yet
	more []events.Position
	err  error
}

// newRowIterator returns an iterator positioned at the first row. The caller must close it.
func newRowIterator(rows pebble.Reader) (*rowIterator, error) {
	it, err := rows.NewIter(nil)
	if err != nil {
		return nil, err
	}
	w := &rowIterator{rows: rows, dicts: newDictionaries(), it: it}
	w.load(it.First())
	return w, nil
}

func (r *rowIterator) next() {
	if len(r.more) == 0 {
		r.load(r.it.Next())
		return
	}
	r.key, r.more = positionKey(r.effectID(), r.more[0]), r.more[1:]
}

// load decodes the underlying iterator's current row, if the iterator is valid.
func (r *rowIterator) load(there bool) {
	for there && !isDataRow(r.it.Key()) {
		there = r.it.Next()
	}
	r.valid = there && r.err == nil
	if !r.valid {
		return
	}
	r.key = r.it.Key()
	r.value, r.err = r.it.ValueAndErr()
	if r.err != nil {
		return
	}
	if r.key[0] != tablePosition {
		r.value, r.err = r.dicts.unpack(r.rows, r.key, r.value)
		return
	}
	if _, rest, err := cutName(withoutTable(r.key)); err == nil {
		// If the row is malformed, return it unchanged.
		if all, err := decodePositions(rest, r.value); err == nil {
			r.value, r.more = nil, all[1:]
		}
	}
}

// effectID returns the effect ID in the current row's key. The row must be one that stores an
// effect's log positions.
func (r *rowIterator) effectID() events.EffectID {
	id, _, _ := cutName(withoutTable(r.key))
	return events.EffectID(id)
}

func (r *rowIterator) close() error { return errors.Join(r.err, r.it.Error(), r.it.Close()) }
