package audit

import (
	"cmp"
	"fmt"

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
	// lighten takes from a record that leaves memory what can be found elsewhere, and restore
	// brings that back. Nil: it is stored whole.
	lighten func(*T)
	restore func(*T) error
	held    map[string]*T
	idle    []string // those that may rest
	// last is the greatest name that went to the store. Effect ids ascend, so a new one is not
	// looked for there, unless an earlier audit has filled the store.
	last    string
	resumed bool
}

func newRecords[T any](in *stored, kind string, rests func(*T) bool) records[T] {
	return records[T]{store: in, kind: kind, rests: rests, held: map[string]*T{}}
}

// take gives back what was in memory when an audit was saved.
func (r *records[T]) take(held map[string]*T) {
	if r.resumed = true; held != nil {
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
	if v, ok := r.held[name]; ok || !r.store.works() || name > r.last && !r.resumed {
		return v
	}
	value, err := r.store.Get(r.kind + name)
	v := new(T)
	if err == nil && value != nil {
		if err = events.ReadCanonical(value, v); err == nil && r.restore != nil {
			err = r.restore(v)
		}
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
		if r.lighten != nil {
			r.lighten(v)
		}
		events.UseCanonical(v, func(value []byte) { r.store.failed = r.store.Put(r.kind+name, value) })
		delete(r.held, name)
		r.last = max(r.last, name)
	}
	r.idle = r.idle[:0]
}

// lighten leaves to the state what that has of a settled effect, too: the data of its events as
// the log has them, nothing that the fold has computed. Behind a finding they may be others.
func (a *Audit) lighten(e *life) {
	if a.report.First == nil && e.Permit != nil && e.Claim != nil && e.Settled != nil && e.Receipt == e.Claim.Receipt {
		e.Prepared, e.Permit, e.Claim, e.Settled, e.Receipt, e.Light = events.Prepared{}, nil, nil, nil, events.Receipt{}, true
	}
}

// restore undoes [Audit.lighten]. No event has changed the effect since, or it had been restored then.
func (a *Audit) restore(e *life) error {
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
