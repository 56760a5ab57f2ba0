package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Store holds what an audit need not have in memory: what is over, until something names it
// again. One goroutine uses it.
type Store interface {
	// Relieve has a state read from the store what is over, and forget it. It is called behind
	// every entry, and clears what the state says that it touched.
	Relieve(*aggregate.State) error
	// Put keeps a copy of a value under a key; nil removes it.
	Put(key string, value []byte) error
	// Get returns what is kept under a key; nil if nothing is.
	Get(key string) ([]byte, error)
}

// stored is the store of an audit, if it has one, and why that failed.
type stored struct {
	Store
	resident int // how many records that rest may stay in memory
	failed   error
}

// Keep has the audit hold in memory only what can still change, and at most so many records of
// what is over. It is called before the first entry.
func (a *Audit) Keep(in Store, resident int) { a.store.Store, a.store.resident = in, resident }

// Unread is why the store of the audit has failed; nil if it has not. Then no finding counts.
func (a *Audit) Unread() error {
	if a.store.failed != nil {
		return a.store.failed
	}
	return a.state.Unread()
}

func (s *stored) works() bool { return s.Store != nil && s.failed == nil }

func (s *stored) relieve(state *aggregate.State) {
	if !s.works() {
		state.ClearTouched()
		return
	}
	s.failed = s.Relieve(state)
}

// records are things by their names. Those that rest can leave memory behind an entry.
type records[T any] struct {
	store *stored
	kind  string // begins their keys in the store
	rests func(*T) bool
	held  map[string]*T
	idle  []string // those that may rest
}

func newRecords[T any](in *stored, kind string, rests func(*T) bool) records[T] {
	return records[T]{store: in, kind: kind, rests: rests, held: map[string]*T{}}
}

// take gives back what was in memory when an audit was saved.
func (r *records[T]) take(held map[string]*T) {
	if held != nil {
		r.held = held
	}
	for name := range r.held {
		r.idle = append(r.idle, name)
	}
}

func (r *records[T]) set(name string, v *T) { r.held[name] = v }

// get returns a record, wherever it is, to be read and changed until the entry is over; nil if
// there is none.
func (r *records[T]) get(name string) *T {
	if v, ok := r.held[name]; ok || !r.store.works() {
		return v
	}
	value, err := r.store.Get(r.kind + name)
	v := new(T)
	if err == nil && value != nil {
		err = events.ReadCanonical(value, v)
	}
	if r.store.failed = err; err != nil || value == nil {
		return nil
	}
	r.held[name] = v
	r.idle = append(r.idle, name)
	return v
}

// drop forgets a record.
func (r *records[T]) drop(name string) {
	delete(r.held, name)
	if r.store.works() {
		r.store.failed = r.store.Put(r.kind+name, nil)
	}
}

// used says that a record was changed, and may rest now.
func (r *records[T]) used(name string, v *T) {
	if r.store.works() && r.rests(v) {
		r.idle = append(r.idle, name)
	}
}

// relieve stores what rests, once that is much.
func (r *records[T]) relieve() {
	if len(r.idle) <= r.store.resident {
		return
	}
	for _, name := range r.idle {
		v := r.held[name]
		if v == nil || !r.rests(v) || !r.store.works() {
			continue
		}
		events.UseCanonical(v, func(value []byte) { r.store.failed = r.store.Put(r.kind+name, value) })
		delete(r.held, name)
	}
	r.idle = r.idle[:0]
}
