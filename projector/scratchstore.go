package projector

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A scratchStore implements [Scratch] with Pebble.
type scratchStore struct {
	// held by every method, but not by the goroutine that writes in the background
	mu      sync.Mutex
	closed  bool
	newDir  func() (Directory, error)
	dir     Directory // nil until the first write
	monitor *storeMonitor
	db      *pebble.DB
	views   *viewRegistry
	stored  *aggregate.State                  // the state as of the last write, which may still be running
	dirty   map[aggregate.Key]struct{}        // records changed since then
	leads   map[aggregate.Key][]aggregate.Key // their index rows in that write
	puts    *pebble.Batch                     // uncommitted writes from Put, or nil
	// dirtyWeight is the number of dirty records, plus their extra weight.
	dirtyWeight int
	// storing receives the result of the background write. It is nil if no write is running.
	storing        chan error
	writeThreshold int // defaults to scratchRecords
	resident       int // defaults to aggregate.Resident
	isReopened     bool
}

func newScratchStore(in func() (Directory, error)) *scratchStore {
	return &scratchStore{newDir: in, monitor: newStoreMonitor(Options{}.withDefaults()), views: newViews(), stored: aggregate.New(),
		dirty: map[aggregate.Key]struct{}{}, leads: map[aggregate.Key][]aggregate.Key{}, writeThreshold: scratchRecords, resident: aggregate.Resident}
}

func (s *scratchStore) LimitRecords(n int) { s.writeThreshold, s.resident = n, n }

// scratchRecords is the number of changed records that triggers a background write. If twice that
// many records change while a write is in progress, the replay blocks until the write finishes. A
// large effect counts as several.
const scratchRecords = storeThresholdEvents

func (s *scratchStore) Relieve(state *aggregate.State) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.markDirty(state, state.Touched()); err != nil {
		return err
	}
	state.ClearTouched()
	if s.dirtyWeight < s.writeThreshold {
		return nil
	}
	if s.storing != nil {
		if len(s.storing) == 0 && s.dirtyWeight < 2*s.writeThreshold {
			return nil
		}
		if err := s.waitAndEvict(state); err != nil {
			return err
		}
	}
	if err := s.open(); err != nil {
		return err
	}
	changed, leads := s.dirty, s.leads
	s.dirty, s.leads, s.dirtyWeight = map[aggregate.Key]struct{}{}, map[aggregate.Key][]aggregate.Key{}, 0
	s.stored, s.storing = state.Branch(), make(chan error, 1)
	go func() { s.storing <- s.writeChangedRecords(s.stored, changed, leads) }()
	return nil
}

// markDirty looks up the stored index rows at a record's first change, while its decoded form is still cached.
func (s *scratchStore) markDirty(state *aggregate.State, keys []aggregate.Key) error {
	for _, k := range keys {
		if _, isDirty := s.dirty[k]; isDirty {
			continue
		}
		s.dirty[k] = struct{}{}
		s.dirtyWeight += 1 + extraWeight(state, k)
		if leads := s.storedSecondaryKeys(state, k); leads != nil {
			s.leads[k] = leads
		}
	}
	return s.stored.Unread()
}

// waitAndEvict blocks until the background write finishes, and then evicts the written records from
// the state.
func (s *scratchStore) waitAndEvict(state *aggregate.State) error {
	err := <-s.storing
	s.storing = nil
	if err != nil {
		return fmt.Errorf("%s: %w", s.dir.Dir(), err)
	}
	head := s.stored.Head()
	state.Evict(s.views.openView(s.db, s.monitor, head.Seq, head.SHA256), s.resident)
	return nil
}

// writeChangedRecords writes the records listed in `changed` to the scratch store, taking their
// values from `state`.
func (s *scratchStore) writeChangedRecords(state *aggregate.State, changed map[aggregate.Key]struct{}, leads map[aggregate.Key][]aggregate.Key) error {
	b := s.db.NewBatchWithSize(2 * initialBatchBytes)
	if err := s.views.dicts.maybeAddDictionary(b, state, changed); err != nil {
		return err
	}
	// Visit the keys in ID order to improve locality, both in memory and in the store.
	for _, k := range slices.SortedFunc(maps.Keys(changed), func(a, b aggregate.Key) int { return strings.Compare(a.ID, b.ID) }) {
		err := errors.Join(updateSecondaryRows(b, leads[k], state.Leads(k)), writeRecord(b, state, k, s.views.dicts), writeNameRow(b, state, k))
		if err != nil {
			return err
		}
	}
	return errors.Join(state.Unread(), s.commit(b))
}

// storedSecondaryKeys returns the secondary index keys of the version of a record that the last
// write has. It skips the lookup for an effect that was created after the last write, because such an
// effect has not been stored yet.
func (s *scratchStore) storedSecondaryKeys(state *aggregate.State, k aggregate.Key) []aggregate.Key {
	if k.Kind == aggregate.KindEffect {
		if e := state.Effect(events.EffectID(k.ID)); e != nil && e.CreatedAt > s.stored.Head().Time && !s.stored.InMemory(e.ID) {
			return nil
		}
	}
	return s.stored.Leads(k)
}

// writeNameRow adds the index row that maps an effect's [Name] to its ID, so that the effect can be
// found by name after it has been evicted or collected.
func writeNameRow(b *pebble.Batch, s *aggregate.State, k aggregate.Key) error {
	switch k.Kind {
	case aggregate.KindEffect:
		if e := s.Effect(events.EffectID(k.ID)); e != nil {
			c := &e.Prepared.Context
			return b.Set(nameKey(Name{e.Tenant, c.RunID, c.CausalID}), []byte(e.ID), nil)
		}
	case aggregate.KindCausal:
		n := strings.SplitN(k.ID, "\x00", 3)
		if c := s.Causal(events.Tenant(n[0]), events.RunID(n[1]), events.CausalID(n[2])); c != nil {
			return b.Set(makeKey(tableName, n...), []byte(c.EffectID), nil)
		}
	default: // other kinds of records are looked up by ID
	}
	return nil
}

func (s *scratchStore) commit(b *pebble.Batch) error {
	return s.monitor.runGuarded(func() error { return errors.Join(b.Commit(pebble.NoSync), b.Close()) })
}

func (s *scratchStore) open() (err error) {
	switch {
	case s.closed:
		return ErrClosed
	case s.db != nil:
		return s.monitor.firstError()
	}
	if s.dir == nil {
		if s.dir, err = s.newDir(); err != nil {
			s.dir = nil
			return err
		}
	}
	s.db, err = openStore(s.dir.Dir(), s.monitor, scratchConfig)
	return err
}

// putBatchBytes is the size at which Put commits its batch. Pebble reuses batches of up to 1 MiB.
const putBatchBytes = 512 << 10

func (s *scratchStore) Put(key string, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.open(); err != nil {
		return err
	}
	if s.puts == nil {
		s.puts = s.db.NewBatch()
	}
	row := append([]byte{tableUser}, key...)
	if value == nil {
		return s.puts.Delete(row, nil)
	}
	var err error
	s.views.dicts.pack(value, func(value []byte) { err = s.puts.Set(row, value, nil) })
	if err == nil && s.puts.Len() >= putBatchBytes {
		return s.commitPuts()
	}
	return err
}

// commitPuts commits the pending writes from Put.
func (s *scratchStore) commitPuts() error {
	if s.puts == nil {
		return nil
	}
	b := s.puts
	s.puts = nil
	return s.commit(b)
}

func (s *scratchStore) Get(key string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, ErrClosed
	case s.db == nil:
		return nil, nil
	}
	if err := s.commitPuts(); err != nil {
		return nil, err
	}
	value, err := s.views.dicts.get(s.db, append([]byte{tableUser}, key...))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	return value, err
}

func (s *scratchStore) Leave(state *aggregate.State) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.storing != nil {
		if err := s.waitAndEvict(state); err != nil {
			return err
		}
	}
	if err := s.markDirty(state, append(state.Touched(), aggregate.Key{Kind: aggregate.KindHead}, aggregate.Key{Kind: aggregate.KindRules})); err != nil {
		return err
	}
	if err := s.open(); err != nil {
		return err
	}
	if err := errors.Join(s.commitPuts(), s.writeChangedRecords(state, s.dirty, s.leads), s.db.Set(formatVersionKey(), []byte(scratchFormat.current), pebble.NoSync), s.monitor.runGuarded(s.db.Flush)); err != nil {
		return err
	}
	if !s.isReopened { // or a later run would pay for the compactions that the whole history has made due
		compact := func() error { return s.db.Compact(context.Background(), []byte{0}, []byte{0xff}, false) }
		if err := s.monitor.runGuarded(compact); err != nil {
			return err
		}
	}
	s.closed = true
	return s.closeStore()
}

// OpenScratch reopens a store that was saved by [Scratch.Leave], and returns the store together
// with the saved state.
func OpenScratch(in Directory) (*Scratch, *aggregate.State, error) {
	s := newScratchStore(func() (Directory, error) { return in, nil })
	if err := s.open(); err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	err := scratchFormat.open(s.db, s.views, s.monitor)
	if errors.Is(err, errOtherFormat) {
		err = fmt.Errorf("%w: %w", ErrRebuild, err)
	}
	var state *aggregate.State
	if err == nil {
		state, err = aggregate.Restore(s.views.openView(s.db, s.monitor, 0, ""), s.resident)
	}
	if err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	s.stored, s.isReopened = state.Branch(), true
	return &Scratch{s}, state, nil
}

func (s *scratchStore) Close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	if s.dir == nil {
		return nil
	}
	if s.storing != nil {
		err = <-s.storing
		s.storing = nil
	}
	return errors.Join(err, s.closeStore(), s.dir.Remove())
}

func (s *scratchStore) closeStore() error {
	if s.db == nil {
		return nil
	}
	if s.puts != nil { // discard uncommitted writes
		_ = s.puts.Close()
	}
	return errors.Join(s.views.close(), s.monitor.close(s.db))
}
