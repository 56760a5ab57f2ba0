package aggregate

import (
	"errors"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Snapshot holds the records of a state as they were stored behind one entry, and never
// changes. A state reads there what it does not keep in memory.
type Snapshot interface {
	// At is the entry behind which the records were stored, and its digest.
	At() (seq uint64, sha256 events.Digest)
	// Record is a record as [State.Record] gives it, or the effect that a [KindName] has;
	// nil if there is none.
	Record(Key) ([]byte, error)
	// Rows gives at most so many rows of a kind, in the order of their ids, from an id on.
	Rows(kind Kind, from string, most int) ([]Row, error)
}

// Row is a stored record, or what leads to one: that has no value.
type Row struct {
	ID    string
	Value []byte
}

// Resident is how many records that are over a state keeps in memory before it evicts them.
const Resident = 4096

// Evict has a state read from a snapshot of the same log what is over and stands there, and
// forget it, once it holds more than so many records that it did not hold after it last did
// so. Until then it needs no snapshot. Nothing that the state says changes by it.
func (s *State) Evict(to Snapshot, most int) {
	seq, sha256 := to.At()
	switch {
	case seq == 0, seq > s.head.Seq, seq == s.head.Seq && sha256 != s.head.SHA256: // it knows what this state does not
		return
	case s.snapshot != nil:
		if before, _ := s.snapshot.At(); seq < before { // what was evicted may have changed behind it
			return
		}
		s.snapshot = to
	}
	if s.resident()-s.floor <= most {
		return
	}
	if s.snapshot == nil { // it may still have what was collected since
		for _, c := range chosen(s.causal, func(c *Causal) bool { return c.Collected && c.changed > seq }) {
			s.bury(c.EffectID, c.State, events.Position{Seq: c.changed})
		}
	}
	s.snapshot = to
	for _, e := range chosen(s.effects, func(e *Effect) bool { return e.over() && e.Position.Seq <= seq }) {
		if e.Prepared != nil {
			s.causal.Delete(e.causalKey())
		}
		s.effects.Delete(string(e.ID))
	}
	s.forgetHorizons()
	for _, c := range chosen(s.causal, func(c *Causal) bool { return c.Collected && c.changed <= seq }) {
		s.causal.Delete(causalKey(c.Tenant, c.RunID, c.CausalID))
	}
	rested := s.evicted // a run that is at work stays until the next time: its next step would read it again
	if most == 0 {
		rested = seq
	}
	for _, r := range chosen(s.runs, func(r *Run) bool { return max(r.Position.Seq, r.recent.asked) <= rested }) {
		s.runs.Delete(runKey(r.Tenant, r.ID))
	}
	for _, t := range chosen(s.tallies, func(t *Tally) bool { return t.changed <= rested }) {
		s.tallies.Delete(runKey(t.Tenant, t.RunID))
	}
	for _, t := range chosen(s.tasks, func(t *Task) bool { return (t.Closed != nil || t.ExpiresAt <= s.head.Time) && t.changed <= seq }) {
		s.tasks.Delete(taskKey(t.Tenant, t.ID))
	}
	s.floor, s.evicted = s.resident(), seq
}

// bury has an effect that was collected not be looked for in a snapshot that may still have it.
func (s *State) bury(id events.EffectID, last wire.State, at events.Position) {
	s.effects.Set(string(id), &Effect{ID: id, State: last, Position: at})
}

// forgetHorizons removes from the index what is not in memory any more. It reads nothing: an
// index that a failed read had left wrong would stay so.
func (s *State) forgetHorizons() {
	var gone []string
	s.over.Scan(func(k string, id events.EffectID) bool {
		if _, held := s.effects.Get(string(id)); !held {
			gone = append(gone, k)
		}
		return true
	})
	for _, k := range gone {
		s.over.Delete(k)
	}
}

// Evicted reports whether the state reads from a snapshot what it does not hold.
func (s *State) Evicted() bool { return s.snapshot != nil }

// InMemory reports whether the state holds the record of an effect itself.
func (s *State) InMemory(id events.EffectID) bool {
	_, held := s.effects.Get(string(id))
	return held
}

// Any reports whether the state holds any record but its head.
func (s *State) Any() bool { return s.resident() > 0 || s.records > 0 || len(s.rules.users) > 0 }

// recall is [State.Effect] for an effect that will change: it is taken into memory again.
func (s *State) recall(id events.EffectID) *Effect {
	if e, held := s.effects.Get(string(id)); held && e.Prepared != nil {
		return e
	}
	e := s.Effect(id)
	if e != nil {
		s.loadEffect(e)
	}
	return e
}

// resident is how many records are in memory, of those that can be evicted.
func (s *State) resident() int {
	return s.effects.Len() + s.runs.Len() + s.tallies.Len() + s.tasks.Len() + s.causal.Len()
}

func chosen[T any](of *btree.Map[string, *T], evict func(*T) bool) (all []*T) {
	of.Scan(func(_ string, v *T) bool {
		if evict(v) {
			all = append(all, v)
		}
		return true
	})
	return all
}

// unread keeps why a state could not read a record that is not in memory: what was concluded
// from its absence is worth nothing.
type unread struct{ first atomic.Pointer[error] }

func (u *unread) set(err error) { u.first.CompareAndSwap(nil, &err) }

// Unread is why a record could not be read since the state was branched; nil if every one
// could. Then nothing that was decided on the state, folded into it or read from it counts.
func (s *State) Unread() error {
	if err := s.unread.first.Load(); err != nil {
		return *err
	}
	return nil
}

// Reading is the same state, to be read alone, with an Unread of its own: what others could not
// read does not count there.
func (s *State) Reading() *State {
	r := *s
	r.unread = new(unread)
	return &r
}

// stored reads a record that is not in memory; nil if there is none.
func (s *State) stored(k Key) []byte {
	if s.snapshot == nil {
		return nil
	}
	value, err := s.snapshot.Record(k)
	if err != nil {
		s.unread.set(err)
	}
	return value
}

// find returns a record, wherever it is; nil if there is none.
func find[T any](s *State, held *btree.Map[string, *T], kind Kind, id string) *T {
	if v, ok := held.Get(id); ok {
		return v
	}
	return decoded[T](s, s.stored(Key{kind, id}))
}

func decoded[T any](s *State, value []byte) *T {
	if value == nil {
		return nil
	}
	v := new(T)
	if err := events.ReadCanonical(value, v); err != nil {
		s.unread.set(err)
		return nil
	}
	return v
}

const rowsTogether = 256

// rows gives what the snapshot has of a kind, from an id on.
func (s *State) rows(kind Kind, from string) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for more := s.snapshot != nil; more; {
			rows, err := s.snapshot.Rows(kind, from, rowsTogether)
			if err != nil {
				s.unread.set(err)
				return
			}
			for _, r := range rows {
				if !yield(r) {
					return
				}
				from = r.ID + "\x00"
			}
			more = len(rows) == rowsTogether
		}
	}
}

// allRows gives all rows of a kind, and reads the next while the caller uses the last.
func (s *State) allRows(kind Kind) iter.Seq[Row] {
	type page struct {
		rows []Row
		err  error
	}
	read := func(from string) <-chan page {
		found := make(chan page, 1)
		go func() {
			rows, err := s.snapshot.Rows(kind, from, rowsTogether)
			found <- page{rows, err}
		}()
		return found
	}
	return func(yield func(Row) bool) {
		if s.snapshot == nil {
			return
		}
		for next := read(""); next != nil; {
			p := <-next
			if next = nil; p.err != nil {
				s.unread.set(p.err)
				return
			}
			if len(p.rows) == rowsTogether {
				next = read(p.rows[rowsTogether-1].ID + "\x00")
			}
			for _, r := range p.rows {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// every gives the records of a kind, in memory or not, in the order of their ids, from one on.
func every[T any](s *State, held *btree.Map[string, *T], kind Kind, from string) iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		it := held.Iter()
		more := it.Seek(from)
		for r := range s.rows(kind, from) {
			for ; more && it.Key() < r.ID; more = it.Next() {
				if !yield(it.Key(), it.Value()) {
					return
				}
			}
			if more && it.Key() == r.ID { // in memory it may have changed
				continue
			}
			if v := decoded[T](s, r.Value); v != nil && !yield(r.ID, v) {
				return
			}
		}
		for ; more; more = it.Next() {
			if !yield(it.Key(), it.Value()) {
				return
			}
		}
	}
}

// EachSealed calls f for every effect whose protected payload stands under one of the
// references that are keys of a map.
func (s *State) EachSealed(refs map[string]bool, f func(*Effect)) {
	s.effects.Scan(func(_ string, e *Effect) bool {
		if e.Prepared != nil && e.Prepared.PayloadRef != "" {
			if _, asked := refs[e.Prepared.PayloadRef]; asked {
				f(e)
			}
		}
		return true
	})
	for ref := range refs {
		for r := range s.rows(KindSealed, ref+"\x00") {
			id, found := strings.CutPrefix(r.ID, ref+"\x00")
			if !found {
				break
			}
			if _, held := s.effects.Get(id); held {
				continue
			}
			if e := s.Effect(events.EffectID(id)); e != nil {
				f(e)
			}
		}
	}
}

// Restore makes a state of what a snapshot holds. If that is more than so many records, only
// those stay in memory that are not over.
func Restore(from Snapshot, most int) (*State, error) {
	s := New()
	for _, kind := range []Kind{KindHead, KindRules, KindTotal} {
		if err := s.loadRows(from, kind); err != nil {
			return nil, err
		}
	}
	if few, err := fewer(from, most); err != nil {
		return nil, err
	} else if few {
		for _, kind := range Kinds()[3:] {
			if err := s.loadRows(from, kind); err != nil {
				return nil, err
			}
		}
		return s, nil
	}
	s.snapshot = from
	open := int64(0)
	for r := range s.rows(KindOpen, "") {
		if e := decoded[Effect](s, s.stored(Key{KindEffect, r.ID})); e != nil {
			s.loadEffect(e)
			if !e.State.Terminal() {
				open++
			}
		}
	}
	s.EachTotal(func(t *Total) bool { open -= t.Open(); return true })
	if open != 0 && s.Unread() == nil { // what is not found here is never ended, nor sent
		return nil, errors.New("effects that are not over are missing")
	}
	for r := range s.rows(KindOpenTask, dueKey(s.head.Time, "")) {
		id := r.ID[8:]
		if t := decoded[Task](s, s.stored(Key{KindTask, id})); t != nil {
			s.tasks.Set(id, t)
		}
	}
	s.floor = s.resident()
	return s, s.Unread()
}

func (s *State) loadRows(from Snapshot, kind Kind) error {
	all := *s
	all.snapshot = from
	for r := range all.rows(kind, "") {
		if err := s.Load(Key{kind, r.ID}, r.Value); err != nil {
			return err
		}
	}
	return s.Unread()
}

// fewer reports whether a snapshot has at most so many records that may be over.
func fewer(from Snapshot, most int) (bool, error) {
	n := 0
	for _, kind := range Kinds()[3:] {
		rows, err := from.Rows(kind, "", most+1-n)
		if n += len(rows); err != nil || n > most {
			return false, err
		}
	}
	return true, nil
}
