package projector

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/events"
)

// A rowIterator iterates over the logical rows of a store. It decompresses records and expands rows
// with several positions, so the result does not depend on the physical encoding.
type rowIterator struct {
	rows  pebble.Reader
	dicts *dictionaries
	it    *pebble.Iterator

	valid      bool // the iterator is positioned at a row
	key, value []byte
	more       []events.Position // remaining positions of the current physical row
	err        error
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

func (w *rowIterator) next() {
	if len(w.more) == 0 {
		w.load(w.it.Next())
		return
	}
	w.key, w.more = positionKey(w.effectID(), w.more[0]), w.more[1:]
}

// load decodes the underlying iterator's current row, if the iterator is valid.
func (w *rowIterator) load(there bool) {
	for there && !isDataRow(w.it.Key()) {
		there = w.it.Next()
	}
	w.valid = there && w.err == nil
	if !w.valid {
		return
	}
	w.key = w.it.Key()
	if w.value, w.err = w.it.ValueAndErr(); w.err != nil {
		return
	}
	if w.key[0] != tablePosition {
		w.value, w.err = w.dicts.unpack(w.rows, w.key, w.value)
		return
	}
	if _, rest, err := cutName(w.key[1:]); err == nil {
		// a malformed row is returned unchanged
		if all, err := positionsIn(rest, w.value); err == nil {
			w.value, w.more = nil, all[1:]
		}
	}
}

// effectID returns the effect ID of the current row, which must be a position row.
func (w *rowIterator) effectID() events.EffectID {
	id, _, _ := cutName(w.key[1:])
	return events.EffectID(id)
}

func (w *rowIterator) close() error { return errors.Join(w.err, w.it.Error(), w.it.Close()) }
