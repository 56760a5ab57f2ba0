package projector

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Scratch is where the fold of a whole log has what is over, so that its memory does not grow
// with the log. It takes a temporary directory once there is much of it, and Close removes
// that. One goroutine uses it, and any may close it.
type Scratch struct {
	using   sync.Mutex // held while something is done, but for storing
	closed  bool
	in      func() (Directory, error)
	dir     Directory // nil as long as everything fits into memory
	fault   *fault
	db      *pebble.DB
	views   *views
	stored  *aggregate.State           // what the rows are of
	late    map[aggregate.Key]struct{} // records that changed since
	kept    *pebble.Batch              // what was put since somebody last asked; nil: nothing
	storing chan error                 // nil, or gets what came of storing the next state
	next    *aggregate.State
	every   int // scratchRecords, but in tests
	most    int // aggregate.Resident, but in tests
}

// Directory is one that somebody uses for a time.
type Directory interface {
	Dir() string
	Remove() error
}

// NewScratch returns an empty one, and makes its directory once it needs that.
func NewScratch(in func() (Directory, error)) *Scratch {
	return &Scratch{in: in, fault: newFault(Options{}.withDefaults()), views: newViews(), stored: aggregate.New(), late: map[aggregate.Key]struct{}{}, every: scratchRecords, most: aggregate.Resident}
}

// scratchRecords is how many records change before they are stored. That goes on beside the
// fold, which waits when twice as many have changed meanwhile.
const scratchRecords = storeEvents

// Relieve has a state forget what is over, and read it from here. It is called behind every
// entry, and clears what the state says that it touched.
func (s *Scratch) Relieve(state *aggregate.State) error {
	s.using.Lock()
	defer s.using.Unlock()
	for _, k := range state.Touched() {
		s.late[k] = struct{}{}
	}
	state.ClearTouched()
	if len(s.late) < s.every {
		return nil
	}
	if s.storing != nil {
		if len(s.storing) == 0 && len(s.late) < 2*s.every {
			return nil
		}
		if err := s.wait(state); err != nil {
			return err
		}
	}
	if err := s.open(); err != nil {
		return err
	}
	changed := s.late
	s.late, s.next, s.storing = map[aggregate.Key]struct{}{}, state.Branch(), make(chan error, 1)
	go func() { s.storing <- s.store(s.next, changed) }()
	return nil
}

// wait has a state read what was stored meanwhile.
func (s *Scratch) wait(state *aggregate.State) error {
	err := <-s.storing
	if s.storing = nil; err != nil {
		return fmt.Errorf("%s: %w", s.dir.Dir(), err)
	}
	head := s.next.Head()
	is := s.views.take(s.db, s.fault, head.Seq, head.SHA256)
	state.Evict(is, s.most)
	s.next.Evict(is, 0)
	s.stored = s.next
	return nil
}

// store writes what has changed until a state.
func (s *Scratch) store(state *aggregate.State, changed map[aggregate.Key]struct{}) error {
	b := s.db.NewBatchWithSize(2 * batchBytes)
	if err := s.views.texts.learn(b, state, changed); err != nil {
		return err
	}
	for _, k := range slices.SortedFunc(maps.Keys(changed), func(a, b aggregate.Key) int { return strings.Compare(a.ID, b.ID) }) { // neighbours in memory and in the store
		err := errors.Join(moveLeads(b, s.storedLeads(state, k), state.Leads(k)), writeRecord(b, state, k, s.views.texts), nameRecord(b, state, k))
		if err != nil {
			return err
		}
	}
	return errors.Join(s.stored.Unread(), state.Unread(), s.commit(b))
}

// storedLeads are the rows that lead to a record as it is stored. An effect that is younger than
// the store is not looked for.
func (s *Scratch) storedLeads(state *aggregate.State, k aggregate.Key) []aggregate.Key {
	if k.Kind == aggregate.KindEffect {
		if e := state.Effect(events.EffectID(k.ID)); e != nil && e.CreatedAt > s.stored.Head().Time && !s.stored.InMemory(e.ID) {
			return nil
		}
	}
	return s.stored.Leads(k)
}

// nameRecord adds the row by which an effect is found that has left memory, or the live state.
func nameRecord(b *pebble.Batch, s *aggregate.State, k aggregate.Key) error {
	switch k.Kind {
	case aggregate.KindEffect:
		if e := s.Effect(events.EffectID(k.ID)); e != nil {
			c := &e.Prepared.Context
			return b.Set(nameKey(Name{e.Tenant, c.RunID, c.CausalID}), []byte(e.ID), nil)
		}
	case aggregate.KindCausal:
		n := strings.SplitN(k.ID, "\x00", 3)
		if c := s.Causal(events.Tenant(n[0]), events.RunID(n[1]), events.CausalID(n[2])); c != nil {
			return b.Set(keyOf(tableName, n...), []byte(c.EffectID), nil)
		}
	default: // is found by its own id
	}
	return nil
}

func (s *Scratch) commit(b *pebble.Batch) error {
	return s.fault.guard(func() error { return errors.Join(b.Commit(pebble.NoSync), b.Close()) })
}

func (s *Scratch) open() (err error) {
	switch {
	case s.closed:
		return ErrClosed
	case s.db != nil:
		return s.fault.get()
	}
	if s.dir == nil {
		if s.dir, err = s.in(); err != nil {
			s.dir = nil
			return err
		}
	}
	s.db, err = openStore(s.dir.Dir(), s.fault, forScratch)
	return err
}

// keptBytes is how much is put before it is stored: Pebble uses a batch of up to 1 MiB again.
const keptBytes = 512 << 10

// Put keeps a value under a key of the caller's; nil removes it.
func (s *Scratch) Put(key string, value []byte) error {
	s.using.Lock()
	defer s.using.Unlock()
	if err := s.open(); err != nil {
		return err
	}
	if s.kept == nil {
		s.kept = s.db.NewBatch()
	}
	row := append([]byte{tableKept}, key...)
	if value == nil {
		return s.kept.Delete(row, nil)
	}
	var err error
	s.views.texts.pack(value, func(value []byte) { err = s.kept.Set(row, value, nil) })
	if err == nil && s.kept.Len() >= keptBytes {
		return s.keep()
	}
	return err
}

// keep stores what was put.
func (s *Scratch) keep() error {
	if s.kept == nil {
		return nil
	}
	b := s.kept
	s.kept = nil
	return s.commit(b)
}

// Get returns what Put has kept; nil if nothing.
func (s *Scratch) Get(key string) ([]byte, error) {
	s.using.Lock()
	defer s.using.Unlock()
	switch {
	case s.closed:
		return nil, ErrClosed
	case s.db == nil:
		return nil, nil
	}
	if err := s.keep(); err != nil {
		return nil, err
	}
	value, err := s.views.texts.get(s.db, append([]byte{tableKept}, key...))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

// Leave stores everything and closes the store, so that [OpenScratch] can go on with it.
func (s *Scratch) Leave(state *aggregate.State) error {
	s.using.Lock()
	defer s.using.Unlock()
	if s.storing != nil {
		if err := s.wait(state); err != nil {
			return err
		}
	}
	for _, k := range append(state.Touched(), aggregate.Key{Kind: aggregate.KindHead}, aggregate.Key{Kind: aggregate.KindRules}) {
		s.late[k] = struct{}{}
	}
	if err := s.open(); err != nil {
		return err
	}
	if err := errors.Join(s.keep(), s.store(state, s.late), s.db.Set(formatKey(), []byte(format), pebble.NoSync), s.fault.guard(s.db.Flush)); err != nil {
		return err
	}
	s.closed = true
	return s.shut()
}

// OpenScratch goes on with what [Scratch.Leave] has stored in a directory, of which it gives the
// state.
func OpenScratch(in Directory) (*Scratch, *aggregate.State, error) {
	s := NewScratch(func() (Directory, error) { return in, nil })
	if err := s.open(); err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	found, err := get(s.db, formatKey())
	if err == nil && string(found) != format {
		err = fmt.Errorf("%w: another program version made it", ErrRebuild)
	}
	if err == nil {
		err = s.views.texts.open(s.db)
	}
	var state *aggregate.State
	if err == nil {
		state, err = aggregate.Restore(s.views.take(s.db, s.fault, 0, ""), s.most)
	}
	if err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	s.stored = state.Branch()
	return s, state, nil
}

// CloneScratch has a directory hold what [Scratch.Leave] has stored in another one. Both share
// the files that never change, where the file system lets them.
func CloneScratch(to, from string) error {
	files, err := os.ReadDir(from)
	if err == nil {
		err = os.MkdirAll(to, 0o700)
	}
	for _, f := range files {
		if err != nil || f.Name() == "LOCK" {
			continue
		}
		was, is := filepath.Join(from, f.Name()), filepath.Join(to, f.Name())
		if isTable(f) && os.Link(was, is) == nil {
			continue
		}
		var body []byte
		if body, err = fs.ReadFile(os.DirFS(from), f.Name()); err == nil {
			err = os.WriteFile(is, body, 0o600)
		}
	}
	return err
}

// Close removes the directory. States that were relieved cannot be read any more. It may be
// called again.
func (s *Scratch) Close() (err error) {
	s.using.Lock()
	defer s.using.Unlock()
	if s.closed {
		return nil
	}
	if s.closed = true; s.dir == nil {
		return nil
	}
	if s.storing != nil {
		err = <-s.storing
		s.storing = nil
	}
	return errors.Join(err, s.shut(), s.dir.Remove())
}

func (s *Scratch) shut() error {
	if s.db == nil {
		return nil
	}
	if s.kept != nil { // nobody will ask for it
		_ = s.kept.Close()
	}
	return errors.Join(s.views.close(), s.fault.close(s.db))
}
