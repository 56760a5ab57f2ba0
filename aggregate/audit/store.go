package audit

import (
	"cmp"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A Store keeps an audit's idle records out of memory until an event refers to them again. The
// audit calls the Store from a single goroutine.
type Store interface {
	// Relieve moves finished records from the state to the store, and clears the state's set of
	// touched records. The state then reads the moved records from the store. Relieve is called
	// after every entry.
	Relieve(*aggregate.State) error
	// Put stores a copy of value under key. A nil value deletes the key.
	Put(key string, value []byte) error
	// Get returns the value stored under key, or nil.
	Get(key string) ([]byte, error)
}

// spillStore wraps an audit's optional [Store] and remembers the first error.
type spillStore struct {
	Store
	resident int // maximum number of idle records in memory
	err      error
}

// Keep makes the audit move idle records to a store once more than `resident` of them are in
// memory. It must be called before the first entry is checked.
func (a *Audit) Keep(in Store, resident int) { a.store.Store, a.store.resident = in, resident }

// Unread returns the first error from the audit's store, or nil. After an error, the findings are
// invalid.
func (a *Audit) Unread() error {
	if a.store.err != nil {
		return a.store.err
	}
	return a.state.Unread()
}

func (s *spillStore) isUsable() bool { return s.Store != nil && s.err == nil }

func (s *spillStore) evict(state *aggregate.State) {
	if !s.isUsable() {
		state.ClearTouched()
		return
	}
	s.err = s.Relieve(state)
}

// records is a map whose idle values can be evicted to the store between entries.
type records[T any] struct {
	store  *spillStore
	kind   string // key prefix in the store
	isIdle func(*T) bool
	// compact strips redundant data from a record before eviction, and restore adds the data back.
	// If both functions are nil, records are stored whole.
	compact  func(*T)
	restore  func(*T) error
	inMemory map[string]*T
	idle     []string // candidates for eviction
	// last is the greatest key that has been evicted. Effect ids increase monotonically, so a
	// greater id is known to be new without a store lookup, unless an earlier audit filled the
	// store.
	last    string
	resumed bool
}

func newRecords[T any](in *spillStore, kind string, rests func(*T) bool) records[T] {
	return records[T]{store: in, kind: kind, isIdle: rests, inMemory: map[string]*T{}}
}

// resume restores the records that were in memory when an audit was saved.
func (r *records[T]) resume(held map[string]*T) {
	if r.resumed = true; held != nil {
		r.inMemory = held
	}
	for name := range r.inMemory {
		r.idle = append(r.idle, name)
	}
}

func (r *records[T]) set(name string, v *T) { r.inMemory[name] = v }

// get returns a record from memory or the store, or nil if there is none. The caller may modify the
// record until the current entry has been checked.
func (r *records[T]) get(name string) *T {
	if v, ok := r.inMemory[name]; ok || !r.store.isUsable() || name > r.last && !r.resumed {
		return v
	}
	value, err := r.store.Get(r.kind + name)
	v := new(T)
	if err == nil && value != nil {
		if err = events.ReadCanonical(value, v); err == nil && r.restore != nil {
			err = r.restore(v)
		}
	}
	if r.store.err = err; err != nil || value == nil {
		return nil
	}
	r.inMemory[name] = v
	r.idle = append(r.idle, name)
	return v
}

// drop deletes a record.
func (r *records[T]) drop(name string) {
	delete(r.inMemory, name)
	if r.store.isUsable() {
		r.store.err = r.store.Put(r.kind+name, nil)
	}
}

// markChanged makes a changed record a candidate for eviction if it is now idle.
func (r *records[T]) markChanged(name string, v *T) {
	if r.store.isUsable() && r.isIdle(v) {
		r.idle = append(r.idle, name)
	}
}

// evict moves idle records to the store once there are more than the resident limit.
func (r *records[T]) evict() {
	if len(r.idle) <= r.store.resident {
		return
	}
	for _, name := range r.idle {
		v := r.inMemory[name]
		if v == nil || !r.isIdle(v) || !r.store.isUsable() {
			continue
		}
		if r.compact != nil {
			r.compact(v)
		}
		events.UseCanonical(v, func(value []byte) { r.store.err = r.store.Put(r.kind+name, value) })
		delete(r.inMemory, name)
		r.last = max(r.last, name)
	}
	r.idle = r.idle[:0]
}

// compact drops a settled effect's event data if the state has a copy of that data. Only data
// copied from the log is dropped, never values that the fold computed. After a finding, nothing is
// dropped, because the two copies may differ.
func (a *Audit) compact(e *effectRecord) {
	if a.report.First == nil && e.Permit != nil && e.Claim != nil && e.Settled != nil && e.Receipt == e.Claim.Receipt {
		e.Prepared, e.Permit, e.Claim, e.Settled, e.Receipt, e.Light = events.Prepared{}, nil, nil, nil, events.Receipt{}, true
	}
}

// restore undoes [Audit.compact]. A compacted effect cannot have changed, because every event for
// the effect restores it first.
func (a *Audit) restore(e *effectRecord) error {
	if !e.Light {
		return nil
	}
	kept := a.before.state.Effect(e.ID)
	if kept == nil || kept.Permit == nil || kept.Claim == nil || kept.Settled == nil {
		return cmp.Or(a.before.state.Unread(), fmt.Errorf("the record of effect %s is missing", e.ID))
	}
	e.Prepared, e.Permit, e.Claim, e.Settled, e.Receipt, e.Light = *kept.Prepared, kept.Permit, &kept.Claim.Dispatched, kept.Settled, kept.Claim.Receipt, false
	return nil
}
