package projector

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A view is a snapshot of the store as of a given entry. It implements [aggregate.Snapshot], and
// remains valid as long as it is reachable and the store is open.
type view struct {
	seq    uint64
	sha256 events.Digest
	*viewRows
	// absent caches, for each kind of record, the most recent key that was not found. This saves
	// reads, because the same effect name, business key and counter are looked up several times
	// while a command is decided and applied.
	absent [math.MaxUint8 + 1]atomic.Pointer[aggregate.Key]
}

// viewRows reads the rows of a view. It does not hold a reference to the view, so that the view can
// be garbage-collected.
type viewRows struct {
	monitor *storeMonitor
	dicts   *dictionaries
	mu      sync.RWMutex // held while rows are read
	rows    *pebble.Snapshot
}

// viewRegistry tracks the open views of one store. An open view prevents Pebble from deleting old
// data, so each view is released as soon as it becomes unreachable.
type viewRegistry struct {
	dicts    *dictionaries
	mu       sync.Mutex
	open     map[*viewRows]struct{}
	released []*viewRows
}

func newViews() *viewRegistry { return &viewRegistry{dicts: newDictionaries()} }

// openView returns a new view of the store. The caller must ensure that the last entry written to
// the store has the given sequence number and digest.
func (v *viewRegistry) openView(db *pebble.DB, f *storeMonitor, seq uint64, sha256 events.Digest) *view {
	r := &viewRows{monitor: f, dicts: v.dicts, rows: db.NewSnapshot()}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, r := range v.released {
		delete(v.open, r)
		_ = r.close()
	}
	v.released = nil
	if v.open == nil {
		v.open = map[*viewRows]struct{}{}
	}
	v.open[r] = struct{}{}
	taken := &view{seq: seq, sha256: sha256, viewRows: r}
	runtime.AddCleanup(taken, v.release, r)
	return taken
}

// release queues an unreachable view to be closed by the next call to [viewRegistry.openView]. It
// runs as a garbage collector cleanup function, so it must not block on I/O.
func (v *viewRegistry) release(r *viewRows) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.released = append(v.released, r)
}

// close closes all views. Call it before closing the store.
func (v *viewRegistry) close() (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for r := range v.open {
		err = errors.Join(err, r.close())
	}
	v.open, v.released = nil, nil
	return err
}

func (r *viewRows) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rows == nil {
		return nil
	}
	err := r.rows.Close()
	r.rows = nil
	return err
}

func (r *viewRows) read(f func(pebble.Reader) error) error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.rows == nil {
		return ErrClosed
	}
	err := f(r.rows)
	if err != nil {
		r.monitor.recordReadFailure(err)
	}
	return err
}

func (r *viewRows) recordReadError(err error) error {
	if err == nil {
		return nil
	}
	r.monitor.missed.Add(1)
	return fmt.Errorf("%w: %w", ErrUnread, err)
}

// At implements [aggregate.Snapshot].
func (v *view) At() (uint64, events.Digest) { return v.seq, v.sha256 }

// Record implements [aggregate.Snapshot].
func (v *view) Record(k aggregate.Key) (value []byte, err error) {
	key := recordKey(k)
	if k.Kind == aggregate.KindName {
		names := strings.SplitN(k.ID, "\x00", 3)
		if len(names) != 3 {
			return nil, errMalformedName
		}
		key = makeKey(tableName, names...)
	}
	err = v.read(func(rows pebble.Reader) error {
		if last := v.absent[k.Kind].Load(); last != nil && *last == k {
			return nil
		}
		value, err = v.dicts.get(rows, key)
		if errors.Is(err, pebble.ErrNotFound) {
			v.absent[k.Kind].Store(&k)
			return nil
		}
		if err == nil && k.Kind == aggregate.KindName {
			err = checkNameTarget(rows, k.ID, string(value))
		}
		return err
	})
	return value, v.recordReadError(err)
}

// checkNameTarget returns an error if an effect name refers to neither an effect nor the tombstone
// of a collected effect. Without this check, the name would appear to be unused, and the effect
// would be sent again.
func checkNameTarget(rows pebble.Reader, name, effect string) error {
	for _, k := range []aggregate.Key{{Kind: aggregate.KindEffect, ID: effect}, {Kind: aggregate.KindCausal, ID: name}} {
		_, closer, err := rows.Get(recordKey(k))
		if err == nil {
			return closer.Close()
		}
		if !errors.Is(err, pebble.ErrNotFound) {
			return err
		}
	}
	return fmt.Errorf("the record of effect %s is missing", effect)
}

// Rows implements [aggregate.Snapshot].
func (v *view) Rows(kind aggregate.Kind, from string, limit int) ([]aggregate.Row, error) {
	return v.RowsBetween(kind, from, "", limit)
}

// ReportDamage has the store rebuilt, because a state has found a record missing or malformed.
func (v *view) ReportDamage(err error) error {
	v.monitor.recordReadFailure(err)
	return v.recordReadError(err)
}

// RowsBetween is like [view.Rows], but ends before the ID `to`, unless that is empty.
func (v *view) RowsBetween(kind aggregate.Kind, from, to string, limit int) (out []aggregate.Row, err error) {
	err = v.read(func(rows pebble.Reader) error {
		it, err := rows.NewIter(span{prefix: []byte{byte(kind)}, from: from, to: to}.iterOptions())
		if err != nil {
			return err
		}
		for valid := it.First(); valid && err == nil && len(out) < limit; valid = it.Next() {
			var value []byte
			if value, err = it.ValueAndErr(); err == nil {
				value, err = v.dicts.unpackCopy(rows, it.Key(), value)
			}
			if err == nil {
				out = append(out, aggregate.Row{ID: string(withoutTable(it.Key())), Value: value})
			}
		}
		return errors.Join(err, it.Error(), it.Close())
	})
	return out, v.recordReadError(err)
}
