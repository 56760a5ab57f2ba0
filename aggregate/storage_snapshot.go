package aggregate

import (
	"bytes"
	"errors"
	"hash/maphash"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/wire"
)

// This file evicts records to a [Snapshot], reads them back, and restores a state from one.

// A Snapshot is an immutable copy of a state's records as of a particular log entry. When a record
// is not in memory, the state reads it from the snapshot.
type Snapshot interface {
	// At returns the sequence number and digest of the last entry that the snapshot includes.
	At() (seq uint64, sha256 events.Digest)
	// Record returns the record with the given key, encoded in the same way as by [State.Record].
	// For a [KindName] key, it returns the effect ID instead. It returns nil if the key does not
	// exist.
	Record(Key) ([]byte, error)
	// Rows returns one page of rows of the given kind, sorted by ID and starting at the given ID.
	Rows(kind Kind, from string, most int) ([]Row, error)
}

// A boundedSnapshot can end a scan at a given ID, instead of searching for the row after it.
type boundedSnapshot interface {
	RowsBetween(kind Kind, from, to string, most int) ([]Row, error)
}

// A repairableSnapshot can be told that its contents make no sense, so that it is rebuilt.
type repairableSnapshot interface {
	// ReportDamage returns the error that the failed read is to report.
	ReportDamage(error) error
}

// A Row is either a stored record or an index entry. For an index entry, Value is empty.
type Row struct {
	ID    string
	Value []byte
}

// Resident is the number of finished records that a state keeps in memory before eviction starts.
// A large effect counts as several; see [Effect.ExtraWeight].
const Resident = 4096

// Evict frees memory by dropping the finished records that the given snapshot also contains, and the
// waiting effects too if there are more than `limit`. From then on, the state reads those records
// from the snapshot, so eviction never changes the result of a read.
// The snapshot must belong to the same log as the state.
//
// Unless `limit` is zero, Evict does nothing until the state has grown by more than that many
// records since the last eviction, or has more than that many finished effects. A large effect counts
// as several records; see [Effect.ExtraWeight].
func (s *State) Evict(to Snapshot, limit int) {
	seq, sha256 := to.At()
	switch {
	case seq == 0, seq > s.head.Seq, seq == s.head.Seq && sha256 != s.head.SHA256:
		// the snapshot is ahead of this state, or has diverged
		return
	case s.snapshot != nil:
		// Never switch to an older snapshot, which may contain stale copies of evicted records.
		if before, _ := s.snapshot.At(); seq < before {
			return
		}
		s.useSnapshot(to)
	}
	hasGrown := s.residentWeight()-s.floor > limit
	// A backlog that drains adds no records. Only a newer snapshot can have more of its results.
	hasDrained := s.horizons.Len() > limit && seq > s.evicted
	if limit > 0 && !hasGrown && !hasDrained {
		return
	}
	// The snapshot may still contain effects that were collected after it was taken, so hide them
	// with tombstones.
	if s.snapshot == nil {
		for _, c := range selectRecords(s.causal, func(c *Causal) bool { return c.Collected && c.changed > seq }) {
			s.addTombstone(c.EffectID, c.State, events.Position{Seq: c.changed})
		}
	}
	s.useSnapshot(to)
	if s.backlogWeight() > limit {
		s.evictWaiting(seq)
	}
	for _, e := range selectRecords(s.effects, func(e *Effect) bool { return e.isFinished() && max(e.Position.Seq, e.MarkedIn) <= seq }) {
		if e.Prepared != nil {
			s.causal.Delete(e.causalKey())
			s.indexReference(e, nil)
		}
		s.deleteEffect(e.ID)
	}
	s.pruneHorizons()
	for _, c := range selectRecords(s.causal, func(c *Causal) bool { return c.Collected && c.changed <= seq }) {
		s.causal.Delete(causalKey(c.Tenant, c.RunID, c.CausalID))
	}
	s.evictKeys(seq)
	for _, n := range selectRecords(s.notDone, func(n *NotDone) bool { return n.changed <= seq }) {
		s.notDone.Delete(string(n.EffectID))
	}
	// Keep recently used runs in memory until the next eviction, because a run's next step would
	// only have to load the run again.
	idleSince := s.evicted
	if limit == 0 {
		idleSince = seq
	}
	for _, r := range selectRecords(s.runs, func(r *Run) bool { return max(r.Position.Seq, r.hints.lastUsed) <= idleSince }) {
		s.runs.Delete(runKey(r.Tenant, r.ID))
	}
	for _, t := range selectRecords(s.tallies, func(t *Tally) bool { return t.changed <= idleSince }) {
		s.tallies.Delete(runKey(t.Tenant, t.RunID))
	}
	for _, c := range selectRecords(s.counters, func(c *counter) bool { return c.changed <= idleSince }) {
		s.counters.Delete(c.key)
	}
	for _, t := range selectRecords(s.tasks, func(t *Task) bool { return (t.Closed != nil || t.ExpiresAt <= s.head.Time) && t.changed <= seq }) {
		s.tasks.Delete(taskKey(t.Tenant, t.ID))
	}
	s.floor, s.evicted = s.residentWeight(), seq
}

// addTombstone marks an effect as collected, so that lookups do not return the stale record that
// the snapshot may still contain.
func (s *State) addTombstone(id events.EffectID, last wire.State, at events.Position) {
	s.setEffect(&Effect{ID: id, State: last, Position: at})
}

// pruneHorizons removes evicted effects from the index of retention horizons. It avoids reading the
// snapshot, because a failed read would corrupt the index permanently.
func (s *State) pruneHorizons() {
	var gone []string
	s.horizons.Scan(func(k string, id events.EffectID) bool {
		if _, held := s.effects.Get(string(id)); !held {
			gone = append(gone, k)
		}
		return true
	})
	for _, k := range gone {
		s.horizons.Delete(k)
	}
}

// Evicted reports whether the state reads evicted records from a snapshot.
func (s *State) Evicted() bool { return s.snapshot != nil }

// InMemory reports whether an effect's record is in memory.
func (s *State) InMemory(id events.EffectID) bool {
	_, held := s.effects.Get(string(id))
	return held
}

// Any reports whether the state contains any record other than the head.
func (s *State) Any() bool {
	return s.countResidentRecords() > 0 || s.records > 0 || len(s.rules.users) > 0
}

// loadForUpdate is like [State.Effect], but also loads an evicted effect back into memory.
func (s *State) loadForUpdate(id events.EffectID) *Effect {
	if e, held := s.effects.Get(string(id)); held && e.Prepared != nil {
		return e
	}
	e := s.Effect(id)
	if e != nil {
		s.keepInMemory(e)
	}
	return e
}

// countResidentRecords returns the number of evictable records in memory.
func (s *State) countResidentRecords() int {
	return s.effects.Len() + s.runs.Len() + s.tallies.Len() + s.tasks.Len() + s.causal.Len() + s.keys.Len() + s.counters.Len() + s.notDone.Len()
}

func selectRecords[T any](of sortedMap[*T], evict func(*T) bool) (all []*T) {
	of.Scan(func(_ string, v *T) bool {
		if evict(v) {
			all = append(all, v)
		}
		return true
	})
	return all
}

// readFailure stores the first error from reading an evicted record. After such an error, a record
// that appears to be missing may in fact exist.
type readFailure struct{ first atomic.Pointer[error] }

func (f *readFailure) set(err error) { f.first.CompareAndSwap(nil, &err) }

// Unread returns the first error that occurred while reading a record since the state was branched.
// After an error, the caller must discard the state and every decision or value derived from it.
func (s *State) Unread() error {
	if err := s.readErr.first.Load(); err != nil {
		return *err
	}
	return nil
}

// Reading returns a read-only view of the state that tracks its own read errors. Calling
// [State.Unread] on the view does not report errors that other readers have encountered.
func (s *State) Reading() *State {
	r := *s
	r.readErr, r.memo = new(readFailure), new(stepMemo)
	return &r
}

// readSnapshot reads a record from the snapshot. It returns nil if the record does not exist.
func (s *State) readSnapshot(k Key) []byte {
	if s.snapshot == nil {
		return nil
	}
	value, err := s.snapshot.Record(k)
	if err != nil {
		s.readErr.set(err)
	}
	return value
}

// findRecord returns a record from memory or the snapshot, or nil if there is none.
func findRecord[T any](s *State, held sortedMap[*T], kind Kind, id string) *T {
	if v, ok := treeOf(held).Get(id); ok {
		return v
	}
	// Only the copy escapes, so callers can build the ID on the stack.
	return decodeRecord[T](s, s.readSnapshot(Key{kind, strings.Clone(id)}))
}

func decodeRecord[T any](s *State, value []byte) *T {
	if value == nil {
		return nil
	}
	v := new(T)
	if err := events.ReadCanonical(value, v); err != nil {
		s.reportDamage(err)
		return nil
	}
	return v
}

// reportDamage fails the state's reads because of the snapshot's contents.
func (s *State) reportDamage(err error) {
	if r, ok := s.snapshot.(repairableSnapshot); ok {
		err = r.ReportDamage(err)
	}
	s.readErr.set(err)
}

const rowsPerPage = 256

// scanRows returns an iterator over the snapshot's rows of the given kind, starting at the given
// ID.
func (s *State) scanRows(kind Kind, from string) iter.Seq[Row] {
	return s.scanRowsBetween(kind, from, "")
}

// readPage returns the next rows, which can include some beyond `to`.
func (s *State) readPage(kind Kind, from, to string) ([]Row, error) {
	if b, ok := s.snapshot.(boundedSnapshot); ok && to != "" {
		return b.RowsBetween(kind, from, to, rowsPerPage)
	}
	return s.snapshot.Rows(kind, from, rowsPerPage)
}

// scanRowsBetween is like [State.scanRows], but ends before the ID `to`, unless that is empty.
func (s *State) scanRowsBetween(kind Kind, from, to string) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for more := s.snapshot != nil; more; {
			rows, err := s.readPage(kind, from, to)
			if err != nil {
				s.readErr.set(err)
				return
			}
			for _, r := range rows {
				isBeyond := to != "" && r.ID >= to
				if isBeyond || !yield(r) {
					return
				}
				from = r.ID + "\x00"
			}
			more = len(rows) == rowsPerPage
		}
	}
}

// scanRowsWithPrefetch returns an iterator over all of the snapshot's rows of the given kind. It
// fetches the next page in the background while the caller processes the current one.
func (s *State) scanRowsWithPrefetch(kind Kind) iter.Seq[Row] {
	type page struct {
		rows []Row
		err  error
	}
	read := func(from string) <-chan page {
		found := make(chan page, 1)
		go func() {
			rows, err := s.snapshot.Rows(kind, from, rowsPerPage)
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
			next = nil
			if p.err != nil {
				s.readErr.set(p.err)
				return
			}
			if len(p.rows) == rowsPerPage {
				next = read(p.rows[rowsPerPage-1].ID + "\x00")
			}
			for _, r := range p.rows {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// scanMergedRecords returns an iterator that merges the in-memory records of the given kind with
// those in the snapshot. It yields the records in ID order, starting at the given ID.
func scanMergedRecords[T any](s *State, held sortedMap[*T], kind Kind, from string) iter.Seq2[string, *T] {
	stored := func(yield func(string, []byte) bool) {
		for r := range s.scanRows(kind, from) {
			if !yield(r.ID, r.Value) {
				return
			}
		}
	}
	return mergeRecords(held, from, stored, func(value []byte) *T { return decodeRecord[T](s, value) })
}

// mergeRecords yields the in-memory records and the stored ones in ID order, starting at the given ID.
// It skips a stored record for which `decode` returns nil.
func mergeRecords[T, S any](held sortedMap[*T], from string, stored iter.Seq2[string, S], decode func(S) *T) iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		it := treeOf(held).Iter()
		more := it.Seek(from)
		for id, value := range stored {
			for ; more && it.Key() < id; more = it.Next() {
				if !yield(it.Key(), it.Value()) {
					return
				}
			}
			if more && it.Key() == id { // the copy in memory may be newer
				continue
			}
			if v := decode(value); v != nil && !yield(id, v) {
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

// EachSealed calls f for every effect that has a protected payload whose reference appears in the
// refs map.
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
		for r := range s.scanRowsBetween(KindSealed, ref+"\x00", ref+"\x01") {
			id := strings.TrimPrefix(r.ID, ref+"\x00")
			if _, held := s.effects.Get(id); held {
				continue
			}
			if e := s.Effect(events.EffectID(id)); e != nil {
				f(e)
			}
		}
	}
}

// Restore creates a state from a snapshot. If the snapshot has more than limit records, only the
// unfinished records are loaded into memory, and the waiting effects only if there are at most limit.
func Restore(from Snapshot, limit int) (*State, error) {
	s := New()
	for _, kind := range residentKinds {
		if err := s.loadRows(from, kind); err != nil {
			return nil, err
		}
	}
	if few, err := hasAtMostRecords(from, limit); err != nil {
		return nil, err
	} else if few {
		for _, kind := range evictableKinds {
			if err := s.loadRows(from, kind); err != nil {
				return nil, err
			}
		}
		return s, nil
	}
	s.useSnapshot(from)
	s.countEvictedCohorts()
	open := int64(s.grouped)
	for r := range s.scanRows(KindOpen, "") {
		if e := decodeRecord[Effect](s, s.readSnapshot(Key{KindEffect, r.ID})); e != nil {
			s.loadEffect(e)
			if !e.State.Terminal() {
				open++
			}
		}
	}
	s.EachTotal(func(t *Total) bool { open -= t.Open(); return true })
	// a missing effect would stay open forever without being sent
	if open != 0 && s.Unread() == nil {
		return nil, errors.New("the snapshot is missing records of open effects")
	}
	for r := range s.scanRows(KindOpenTask, openTaskKey(s.head.Time, "")) {
		id := openTaskKeyRecord(r.ID)
		if t := decodeRecord[Task](s, s.readSnapshot(Key{KindTask, id})); t != nil {
			s.tasks.Set(id, t)
		}
	}
	s.LoadBacklog(limit)
	s.floor = s.residentWeight()
	return s, s.Unread()
}

func (s *State) loadRows(from Snapshot, kind Kind) error {
	all := *s
	all.snapshot = from
	for r := range all.scanRows(kind, "") {
		if err := s.Load(Key{kind, r.ID}, r.Value); err != nil {
			return err
		}
	}
	return s.Unread()
}

// hasAtMostRecords reports whether a snapshot has at most `limit` evictable records, counting a large
// one as several.
func hasAtMostRecords(from Snapshot, limit int) (bool, error) {
	s, weight := New(), 0
	s.snapshot = from
	for _, kind := range evictableKinds {
		for r := range s.scanRows(kind, "") {
			weight += 1 + extraWeight(int64(len(r.Value)))
			if weight > limit {
				return false, nil
			}
		}
	}
	return s.Unread() == nil, s.Unread()
}

// An effectCache has the effects that were last read from one snapshot. A send or a verdict reads its effect
// many times, and decoding it each time would cost more than the rest of the work.
type effectCache struct {
	small [512]atomic.Pointer[Effect]
	large [64]atomic.Pointer[Effect] // those with an extra weight
}

var effectCacheSeed = maphash.MakeSeed()

// useSnapshot makes the state read its evicted records from the given snapshot.
func (s *State) useSnapshot(to Snapshot) {
	seq, _ := to.At()
	if s.snapshot == nil || seq != s.decodedAt {
		s.decoded, s.decodedAt = new(effectCache), seq
	}
	s.snapshot = to
}

// readEffect returns the snapshot's record of an effect that is not in memory, or nil.
func (s *State) readEffect(id events.EffectID) *Effect {
	if s.snapshot == nil {
		return nil
	}
	c, hash := s.decoded, maphash.String(effectCacheSeed, string(id))
	small, large := &c.small[hash%uint64(len(c.small))], &c.large[hash%uint64(len(c.large))]
	for _, e := range [...]*Effect{small.Load(), large.Load()} {
		if e != nil && e.ID == id {
			return e
		}
	}
	// Only the copy escapes, so callers can build the ID on the stack.
	stored := events.EffectID(strings.Clone(string(id)))
	e := decodeRecord[Effect](s, s.readSnapshot(Key{KindEffect, string(stored)}))
	if e == nil {
		s.checkNotWaiting(stored)
		return nil
	}
	if e.ExtraWeight() > 0 {
		large.Store(e)
	} else {
		small.Store(e)
	}
	return e
}

// effectsOf yields the uncollected effects of some operations in ID order.
func (s *State) effectsOf(operations ...events.OperationName) iter.Seq[*Effect] {
	return func(yield func(*Effect) bool) {
		for _, e := range scanSelectedRecords(s, s.effects, KindEffect, mentionsOperation(operations...)) {
			isSelected := e.Prepared != nil && slices.Contains(operations, e.Operation())
			if isSelected && !yield(e) {
				return
			}
		}
	}
}

// mentionsOperation returns a test that every stored effect and tombstone of the operations passes, because
// records are canonical. Others can pass it too, for example because of their payload.
func mentionsOperation(operations ...events.OperationName) func(Row) bool {
	var members [][]byte
	for _, o := range operations {
		members = append(members, events.AppendCanonical([]byte(`operation":`), o))
	}
	return func(r Row) bool {
		return slices.ContainsFunc(members, func(member []byte) bool { return bytes.Contains(r.Value, member) })
	}
}

// scanSelectedRecords is like [scanMergedRecords], but decodes only the stored rows that pass a test,
// and does so in parallel. It yields every record that is in memory.
func scanSelectedRecords[T any](s *State, held sortedMap[*T], kind Kind, isSelected func(Row) bool) iter.Seq2[string, *T] {
	type record struct {
		id    string
		value *T
	}
	decode := func(rows []Row) (records []record) {
		for _, r := range rows {
			if isSelected(r) {
				records = append(records, record{r.ID, decodeRecord[T](s, r.Value)})
			}
		}
		return records
	}
	stored := func(yield func(string, *T) bool) {
		for records := range workers.InOrder(s.rowBatches(kind), decode) {
			for _, r := range records {
				if !yield(r.id, r.value) {
					return
				}
			}
		}
	}
	return mergeRecords(held, "", stored, func(v *T) *T { return v })
}

// rowBatches yields the snapshot's rows of a kind, in batches that are bounded like those of a digest.
func (s *State) rowBatches(kind Kind) iter.Seq[[]Row] {
	return func(yield func([]Row) bool) {
		var batch []Row
		size := 0
		for r := range s.scanRows(kind, "") {
			batch, size = append(batch, r), size+len(r.Value)
			if len(batch) < rowsPerPage && size < digestBatchBytes {
				continue
			}
			if !yield(batch) {
				return
			}
			batch, size = make([]Row, 0, len(batch)), 0
		}
		yield(batch)
	}
}
