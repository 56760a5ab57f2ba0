package projector

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// fieldRows reads the rows of one name and value. It is fastest if the bounds only decrease.
type fieldRows struct {
	it     *pebble.Iterator
	prefix []byte
	bound  string // of the previous call
	head   string // the result of the previous call
}

// newestBefore returns the greatest effect ID below the bound, or "" if there is none.
func (r *fieldRows) newestBefore(bound string) string {
	if r.it.Error() != nil { // a seek would clear it
		return ""
	}
	if bound <= r.bound && r.head >= bound {
		r.head = currentEffectID(r.it, r.prefix, r.it.Prev())
	}
	if bound > r.bound || r.head >= bound {
		r.head = currentEffectID(r.it, r.prefix, r.it.SeekLT(append(slices.Clip(r.prefix), bound...)))
	}
	r.bound = bound
	return r.head
}

// including returns the bound that admits id and all older effects.
func including(id string) string { return id + "\x00" }

// A fieldCondition has the rows of one value, under each name that the condition allows.
type fieldCondition []*fieldRows

// newestBefore also returns the row's value, which is valid until the next call.
func (c fieldCondition) newestBefore(bound string) (id string, row []byte) {
	for _, r := range c {
		if found := r.newestBefore(bound); found > id {
			id, row = found, r.it.Value()
		}
	}
	return id, row
}

// fieldConditions finds the effects that meet every condition, whoever may read them.
type fieldConditions []fieldCondition

// openFieldConditions returns conditions that must be closed, also after an error.
func openFieldConditions(rows pebble.Reader, tenant events.Tenant, f wire.FieldFilter) (all fieldConditions, _ error) {
	for name, values := range f {
		for _, value := range values {
			c, err := openFieldCondition(rows, appendValuePrefix(nil, tenant, value), name)
			all = append(all, c)
			if err != nil {
				return all, err
			}
		}
	}
	return all, nil
}

func openFieldCondition(rows pebble.Reader, valuePrefix []byte, name string) (c fieldCondition, err error) {
	names := []string{name}
	if name == wire.AnyField {
		if names, err = namesWithValue(rows, valuePrefix); err != nil {
			return nil, err
		}
	}
	for _, name := range names {
		prefix := appendName(slices.Clip(valuePrefix), name)
		it, err := rows.NewIter(span{prefix: prefix}.iterOptions())
		if err != nil {
			return c, err
		}
		c = append(c, &fieldRows{it: it, prefix: prefix})
	}
	return c, nil
}

// namesWithValue returns the names under which a value occurs. It reads one row for each.
func namesWithValue(rows pebble.Reader, valuePrefix []byte) (names []string, _ error) {
	it, err := rows.NewIter(span{prefix: valuePrefix}.iterOptions())
	if err != nil {
		return nil, err
	}
	for valid := it.First(); valid; {
		name, _, err := cutName(it.Key()[len(valuePrefix):])
		if err != nil {
			return nil, errors.Join(err, it.Close())
		}
		names = append(names, name)
		valid = it.SeekGE(prefixEnd(appendName(slices.Clip(valuePrefix), name)))
	}
	return names, it.Close()
}

// newestBefore returns the newest effect below the bound that meets all conditions, and one of its rows.
// Each condition skips ahead to the others, so the rarest value determines the cost.
func (all fieldConditions) newestBefore(bound string) (id string, row []byte) {
	for i, agreeing := 0, 0; agreeing < len(all); i = (i + 1) % len(all) {
		found, value := all[i].newestBefore(bound)
		if found == "" {
			return "", nil
		}
		if found != id {
			id, bound, agreeing = found, including(found), 0
		}
		row = value
		agreeing++
	}
	return id, row
}

// rowOf returns a row of an effect that meets all conditions, and nil for any other.
func (all fieldConditions) rowOf(id events.EffectID) (row []byte) {
	for _, c := range all {
		found, value := c.newestBefore(including(string(id)))
		if found != string(id) {
			return nil
		}
		row = value
	}
	return row
}

// close reports any error that made a read end early.
func (all fieldConditions) close() (err error) {
	for _, c := range all {
		for _, r := range c {
			err = errors.Join(err, r.it.Error(), r.it.Close())
		}
	}
	return err
}
