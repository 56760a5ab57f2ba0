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
	// Relieve moves finished records out of the given state and into the store, where the state
	// reads them from then on. It also clears the state's list of recently modified records. The
	// audit calls Relieve after every entry.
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
// memory. One with a large payload counts as several. Keep must be called before the first entry is
// checked.
func (a *Audit) Keep(in Store, resident int) { a.store.Store, a.store.resident = in, resident }

// Unread returns the first error that occurred while accessing the audit's store, or nil. If there
// was an error, the audit's findings cannot be trusted.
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

// recordCache is a map whose idle values can be evicted to the store between entries.
type recordCache[T any] struct {
	store  *spillStore
	kind   string // key prefix in the store
	isIdle func(*T) bool
	// compact strips redundant data from a record before eviction, and restore adds the data back.
	// If both functions are nil, records are stored whole.
	compact  func(*T)
	restore  func(*T) error
	inMemory map[string]*T
	// pending has the names of the records for which isPending is true, and which are only in the store.
	// Both are nil if no such list is needed.
	isPending func(*T) bool
	pending   map[string]struct{}
	idle      []string // candidates for eviction
	// extraWeight returns how many further records a large one counts as. It is nil if all are small.
	extraWeight func(*T) int
	idleExtra   int // the extra weight of the candidates
	// last is the greatest key that has been evicted. A greater key cannot be in the store, so the
	// lookup can be skipped. That is the usual case for new effects, because effect IDs increase
	// monotonically. The shortcut does not apply if an earlier audit has already written to the
	// store.
	last    string
	resumed bool
}

func newRecordCache[T any](in *spillStore, kind string, rests func(*T) bool) recordCache[T] {
	return recordCache[T]{store: in, kind: kind, isIdle: rests, inMemory: map[string]*T{}}
}

// resume restores the records that were in memory when an audit was saved.
func (r *recordCache[T]) resume(held map[string]*T) {
	r.resumed = true
	if held != nil {
		r.inMemory = held
	}
	for name := range r.inMemory {
		r.idle = append(r.idle, name)
	}
}

func (r *recordCache[T]) set(name string, v *T) {
	r.inMemory[name] = v
	delete(r.pending, name)
}

// get returns a record from memory or the store, or nil if there is none. The caller may modify the
// record until the current entry has been checked.
func (r *recordCache[T]) get(name string) *T {
	if v, ok := r.inMemory[name]; ok || !r.store.isUsable() || name > r.last && !r.resumed {
		return v
	}
	v := r.load(name)
	if v == nil {
		return nil
	}
	r.inMemory[name] = v
	delete(r.pending, name)
	r.addCandidate(name, v)
	return v
}

func (r *recordCache[T]) addCandidate(name string, v *T) {
	r.idle = append(r.idle, name)
	if r.extraWeight != nil {
		r.idleExtra += r.extraWeight(v)
	}
}

// load returns a copy of a stored record, or nil.
func (r *recordCache[T]) load(name string) *T {
	if !r.store.isUsable() {
		return nil
	}
	value, err := r.store.Get(r.kind + name)
	v := new(T)
	if err == nil && value != nil {
		if err = events.ReadCanonical(value, v); err == nil && r.restore != nil {
			err = r.restore(v)
		}
	}
	r.store.err = err
	if err != nil || value == nil {
		return nil
	}
	return v
}

func (r *recordCache[T]) save(name string, v *T) {
	events.UseCanonical(v, func(value []byte) { r.store.err = r.store.Put(r.kind+name, value) })
}

// drop deletes a record.
func (r *recordCache[T]) drop(name string) {
	delete(r.inMemory, name)
	delete(r.pending, name)
	if r.store.isUsable() {
		r.store.err = r.store.Put(r.kind+name, nil)
	}
}

// markChanged must be called after a record is modified. If the record has become idle, markChanged
// makes it a candidate for eviction.
func (r *recordCache[T]) markChanged(name string, v *T) {
	if r.store.isUsable() && r.isIdle(v) {
		r.addCandidate(name, v)
	}
}

// evict moves the idle records to the store if their number exceeds the limit for records in
// memory.
func (r *recordCache[T]) evict() {
	if len(r.idle)+r.idleExtra <= r.store.resident {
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
		r.save(name, v)
		delete(r.inMemory, name)
		if r.isPending != nil && r.isPending(v) {
			r.pending[name] = struct{}{}
		}
		r.last = max(r.last, name)
	}
	r.idle, r.idleExtra = r.idle[:0], 0
}

// extraWeight counts every 2 KiB of a request as a further record.
func (e *effectRecord) extraWeight() int {
	return (len(e.Prepared.Payload) + len(e.Prepared.Exposed) + len(e.Prepared.Preview)) / (2 << 10)
}

// compact removes the event data from a settled or waiting effect's record if the ledger's state also has that
// data. It removes only data that was copied from the log, and never values that were computed from
// it. Once the audit has a finding, compact does nothing, because the audit's copy and the state's
// copy might differ.
func (a *Audit) compact(e *effectRecord) {
	switch {
	case a.report.First != nil, e.Permit == nil:
	case e.isWaiting():
		e.Prepared, e.Permit, e.Light = events.Prepared{}, nil, true
	case e.Claim != nil && e.Settled != nil && e.Receipt == e.Claim.Receipt:
		e.Prepared, e.Permit, e.Claim, e.Settled, e.Receipt, e.Light = events.Prepared{}, nil, nil, nil, events.Receipt{}, true
	}
}

// restore undoes [Audit.compact] by copying the event data back from the ledger's state. That data
// cannot have changed in the meantime, because the audit restores a record before it applies any
// event to the effect.
func (a *Audit) restore(e *effectRecord) error {
	if !e.Light {
		return nil
	}
	kept := a.before.state.Effect(e.ID)
	if e.isWaiting() && kept != nil && kept.Permit != nil {
		e.Prepared, e.Permit, e.Light = *kept.Prepared, kept.Permit, false
		return nil
	}
	if kept == nil || kept.Permit == nil || kept.Claim == nil || kept.Settled == nil {
		return cmp.Or(a.before.state.Unread(), fmt.Errorf("the record of effect %s is missing", e.ID))
	}
	e.Prepared, e.Permit, e.Claim, e.Settled, e.Receipt, e.Light = *kept.Prepared, kept.Permit, &kept.Claim.Dispatched, kept.Settled, kept.Claim.Receipt, false
	return nil
}
