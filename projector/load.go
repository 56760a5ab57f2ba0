package projector

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/effectd/effectd/aggregate"
)

// load reads the state from a store, or initializes the store if it is empty.
//
// If the store is small, load reads every row and verifies that the records and indexes agree
// (invariant P6). If the store is large, load reads only the records that stay in memory, and Pebble
// verifies the remaining rows when they are first read.
func load(db *pebble.DB, v *viewRegistry, f *storeMonitor, resident int) (*aggregate.State, aggregate.Trace, error) {
	var trace aggregate.Trace
	state, err := loadState(db, v, f, resident)
	if err == nil && state != nil && state.Seq() > 0 {
		trace, err = readTrace(db, state.Seq())
	}
	if err == nil && state != nil {
		err = checkIfSmall(db, state)
	}
	switch {
	case err != nil:
		return nil, trace, fmt.Errorf("%w: %w", ErrRebuild, err)
	case state != nil:
		return state, trace, nil
	}
	return aggregate.New(), trace, db.Set(formatVersionKey(), []byte(projectionFormat.current), pebble.NoSync)
}

// checkIfSmall verifies every row of a store whose records all fit in memory.
func checkIfSmall(db pebble.Reader, state *aggregate.State) error {
	if state.Evicted() {
		return nil
	}
	if err := checkConsistency(db, state); err != nil {
		return err
	}
	return scan(db, nil, func(_, _ []byte) error { return nil })
}

// loadState reads the state from the store. It returns a nil state if the store is empty.
func loadState(db *pebble.DB, v *viewRegistry, f *storeMonitor, resident int) (*aggregate.State, error) {
	empty, err := isEmpty(db)
	if err != nil || empty {
		return nil, err
	}
	if err := projectionFormat.open(db, v, f); err != nil {
		return nil, err
	}
	state, err := aggregate.Restore(v.openView(db, f, 0, ""), resident)
	if err == nil && state.Seq() == 0 && state.Any() {
		err = errors.New("the store contains data but is missing the sequence number of the last applied log entry")
	}
	if err == nil && len(state.Touched()) > 0 { // the state has had to count them
		err = errors.New("some counts of waiting effects are missing from the store")
	}
	return state, err
}

func isEmpty(db *pebble.DB) (bool, error) {
	it, err := db.NewIter(nil)
	if err != nil {
		return false, err
	}
	empty := !it.First()
	return empty, errors.Join(it.Error(), it.Close())
}

// checkConsistency verifies that the records and indexes are consistent. This detects missing rows,
// which Pebble's checksums cannot do.
func checkConsistency(db pebble.Reader, s *aggregate.State) error {
	var size, rows int64
	complete := true
	s.EachEffect(func(e *aggregate.Effect) bool {
		size += e.Size
		complete = s.Task(e.Tenant, e.TaskID()) != nil && s.Run(e.Tenant, e.Prepared.Context.RunID) != nil
		return complete
	})
	switch {
	case !complete:
		return errors.New("some task or run records are missing from the store")
	case size != s.Head().LiveBytes:
		return errors.New("some effect records are missing from the store")
	}
	if errs := s.Check(); len(errs) > 0 {
		return fmt.Errorf("task and effect records are inconsistent: %w", errs[0])
	}
	for i, table := range listTables {
		err := scan(db, []byte{table}, func(rest, _ []byte) error {
			rows++
			id, err := parseEffectIDFromKey(table, rest)
			if err != nil {
				return err
			}
			if want := listIndexKeys(s.Effect(id))[i]; want == nil || !bytes.Equal(want[1:], rest) {
				return fmt.Errorf("table %c has a row without a matching effect", table)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if want := int64(s.EffectCount()) * int64(len(listTables)); rows != want {
		return fmt.Errorf("the effect list indexes have %d rows, expected %d", rows, want)
	}
	return errors.Join(checkSecondaryRows(db, s), checkSums(db), checkChangeRows(db, s), checkNotDoneRows(db, s))
}

// checkSecondaryRows verifies that the secondary index rows match the records.
func checkSecondaryRows(db pebble.Reader, s *aggregate.State) error {
	want := map[aggregate.Key]bool{}
	s.EachRecord(func(k aggregate.Key, _ []byte) {
		for _, lead := range s.Leads(k) {
			want[lead] = true
		}
	})
	for _, kind := range []aggregate.Kind{aggregate.KindOpen, aggregate.KindWaiting, aggregate.KindHorizon, aggregate.KindOpenTask, aggregate.KindSealed, aggregate.KindReference} {
		err := scan(db, []byte{byte(kind)}, func(id, _ []byte) error {
			k := aggregate.Key{Kind: kind, ID: string(id)}
			if !want[k] {
				return fmt.Errorf("table %c has a row without a matching record", kind)
			}
			delete(want, k)
			return nil
		})
		if err != nil {
			return err
		}
	}
	if len(want) > 0 {
		return errors.New("some index rows are missing from the store")
	}
	return nil
}

// readTrace reads the trace that was stored for the entry with sequence number seq.
func readTrace(db pebble.Reader, seq uint64) (aggregate.Trace, error) {
	t, _, err := readEntryRow(db, seq)
	return t, err
}

// readEntryRow reads the trace and the digest of the entry with sequence number seq.
func readEntryRow(db pebble.Reader, seq uint64) (t aggregate.Trace, d shortDigest, err error) {
	value, err := get(db, traceKey(seq))
	if err == nil && len(value) != len(t)+len(d) {
		err = errors.New("malformed")
	}
	if err != nil {
		return t, d, fmt.Errorf("read the trace of entry %d: %w", seq, err)
	}
	return aggregate.Trace(value), shortDigest(value[len(t):]), nil
}

// scan calls f, in key order, for every row whose key has the prefix. The key is passed with the
// prefix removed.
func scan(db pebble.Reader, prefix []byte, f func(rest, value []byte) error) error {
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return err
	}
	for valid := it.First(); valid && err == nil; valid = it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err == nil {
			err = f(it.Key()[len(prefix):], value)
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

// get returns a copy of a row's value, or [pebble.ErrNotFound].
func get(db pebble.Reader, key []byte) ([]byte, error) {
	value, closer, err := db.Get(key)
	if err != nil {
		return nil, err
	}
	out := bytes.Clone(value)
	return out, closer.Close()
}
