package aggregate

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"sync"

	"github.com/tidwall/btree"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the keys of the indexes, each with its decoders. Snapshots store them, so no layout
// may change. It also has the index of open effects by age, the state's sorted maps, and the hints
// and memos that save reads.

const (
	instantBytes  = 8
	seqBytes      = 8
	positionBytes = seqBytes + 4
	groupIDBytes  = 16
)

// dueKey sorts by time, and then by ID.
func dueKey(at events.Instant, id events.EffectID) string {
	var b [instantBytes]byte
	binary.BigEndian.PutUint64(b[:], uint64(at))
	return string(b[:]) + string(id)
}

func dueKeyTime(key string) events.Instant {
	return events.Instant(binary.BigEndian.Uint64([]byte(key[:instantBytes])))
}

func dueKeyEffect(key string) events.EffectID { return events.EffectID(key[instantBytes:]) }

// openTaskKey sorts by expiry, and then by the ID of the task's record.
func openTaskKey(expires events.Instant, record string) string { return dueKey(expires, "") + record }

func openTaskKeyRecord(key string) string { return key[instantBytes:] }

// ageIndexKey sorts by state, and then like [dueKey].
func ageIndexKey(s wire.State, at events.Instant, id events.EffectID) string {
	return string(s) + "\x00" + dueKey(at, id)
}

func decodeAgeIndexKey(key string) (wire.State, events.Instant, events.EffectID) {
	state, rest, _ := strings.Cut(key, "\x00")
	return wire.State(state), dueKeyTime(rest), dueKeyEffect(rest)
}

// runMemberKey sorts by run, and then by ID.
func runMemberKey(e *Effect) string {
	return causalKey(e.Tenant, e.Prepared.Context.RunID, "") + string(e.ID)
}

func runMemberKeyEffect(key string) events.EffectID {
	return events.EffectID(key[strings.LastIndexByte(key, 0)+1:])
}

// groupKey returns a key that sorts by group, and then by position.
func groupKey(group string, p events.Position) string {
	b := append(make([]byte, 0, groupIDBytes+positionBytes), group...)
	return string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, p.Seq), uint32(p.Index)))
}

func groupKeyGroup(key string) string { return key[:groupIDBytes] }

func groupKeyPosition(key string) events.Position {
	b := []byte(key[groupIDBytes:][:positionBytes])
	return events.Position{Seq: binary.BigEndian.Uint64(b), Index: int(binary.BigEndian.Uint32(b[seqBytes:]))}
}

// memberKey sorts by group and admission, and contains a [BacklogItem].
func memberKey(e *Effect) string {
	return groupKey(traitsOf(e).id(), e.Admission.Position) + dueKey(e.CreatedAt, e.ID) + "\x00" + e.Prepared.Binding.Resource
}

func decodeMemberKey(key string) BacklogItem {
	rest := key[groupIDBytes+positionBytes:]
	id, resource, _ := strings.Cut(rest[instantBytes:], "\x00")
	return BacklogItem{EffectID: events.EffectID(id), Resource: resource, CreatedAt: dueKeyTime(rest), Admission: groupKeyPosition(key)}
}

// updateAgeIndex updates the index that records when each open effect entered its current state.
// The before argument is nil if the effect is new, and after is nil if the effect has been
// collected.
func (s *State) updateAgeIndex(before, after *Effect) {
	if before != nil && after != nil && before.State == after.State {
		return
	}
	if at := before.stateEnteredAt(); at != 0 {
		s.since.Delete(ageIndexKey(before.State, at, before.ID))
	}
	if at := after.stateEnteredAt(); at != 0 {
		s.since.Set(ageIndexKey(after.State, at, after.ID), after.ID)
	}
}

// stateEnteredAt returns the time at which an open effect entered its state. For a permitted
// effect, it returns the time at which the effect was prepared.
func (e *Effect) stateEnteredAt() events.Instant {
	if e == nil {
		return 0
	}
	switch e.State {
	case wire.StatePrepared, wire.StatePermitted:
		return e.CreatedAt
	case wire.StateAdmitted:
		return e.Admission.Receipt.CommittedAt
	case wire.StateDispatched:
		return e.Claim.At
	case wire.StateUnknown:
		return e.Unknown.Since
	}
	return 0
}

// Longest calls f for each effect that is in the given non-terminal state, starting with the effect
// that has been in that state the longest. It stops when f returns false. For admitted effects, it reads
// the records of an evicted backlog, which [State.EachCohort] avoids.
func (s *State) Longest(in wire.State, f func(e *Effect, since events.Instant) bool) {
	s.EnteredSince(in, 0, f)
}

// EnteredSince is like [State.Longest], but skips the effects that entered the state before `from`.
func (s *State) EnteredSince(in wire.State, from events.Instant, f func(e *Effect, since events.Instant) bool) {
	if in != wire.StateAdmitted || s.EvictedBacklog() == 0 {
		s.longestInMemory(in, from, f)
		return
	}
	for _, id := range s.mergeIndex(s.since, waitingByAge, ageIndexKey(in, from, ""), ageIndexKey(in, Never, "")) {
		if e := s.Effect(id); e == nil || !f(e, e.stateEnteredAt()) {
			return
		}
	}
}

// AdmittedInMemorySince is like [State.EnteredSince] for the admitted effects that are not evicted.
func (s *State) AdmittedInMemorySince(from events.Instant, f func(e *Effect, since events.Instant) bool) {
	s.longestInMemory(wire.StateAdmitted, from, f)
}

func (s *State) longestInMemory(in wire.State, from events.Instant, f func(e *Effect, since events.Instant) bool) {
	s.since.Ascend(ageIndexKey(in, from, ""), func(key string, id events.EffectID) bool {
		state, since, _ := decodeAgeIndexKey(key)
		if state != in {
			return false
		}
		e := s.Effect(id)
		if e == nil || e.State != in { // only a damaged log leaves such an entry, and `verify` folds that too
			return true
		}
		return f(e, since)
	})
}

// A sortedMap is a copy-on-write B-tree. See "Build time" in CONTRIBUTING.md for why it is an interface.
type sortedMap[V any] interface {
	Len() int
	Get(key string) (V, bool)
	Min() (string, V, bool)
	Keys() []string
	Values() []V
	Scan(f func(string, V) bool)
	Ascend(from string, f func(string, V) bool)
	Set(key string, value V) (V, bool)
	Load(key string, value V) (V, bool) // like Set, but faster for ascending keys
	Delete(key string) (V, bool)
}

// btreeDegree is kept small, because a branch has to copy every tree node that it modifies.
const btreeDegree = 8

func newSortedMap[V any]() sortedMap[V] { return btree.NewMap[string, V](btreeDegree) }

func treeOf[V any](m sortedMap[V]) *btree.Map[string, V] { return m.(*btree.Map[string, V]) }

// copyTree stores a copy-on-write copy of m in dst, and returns dst.
func copyTree[V any](dst *btree.Map[string, V], m sortedMap[V]) sortedMap[V] {
	*dst = *treeOf(m).Copy()
	return dst
}

// runHints lets the state skip snapshot lookups that are certain to find nothing. Hints are never
// stored, so they exist only for runs that have been in memory since they started. The zero value
// does not skip any lookups.
type runHints struct {
	// `unused` is a Bloom filter of the run's causal IDs, with its bits inverted: adding an ID
	// clears two bits instead of setting them.
	unused    [4]uint64
	untallied bool   // true if none of the run's effects has ended yet
	lastUsed  uint64 // the last entry that added an effect to the run
}

// newRunHints returns the hints for a run without effects.
func newRunHints() runHints {
	const all = ^uint64(0)
	return runHints{unused: [...]uint64{all, all, all, all}, untallied: true}
}

// filterBits returns the word index and the bit mask that represent a causal ID in the Bloom
// filter.
func filterBits(id events.CausalID) (word uint32, bits uint64) {
	h := crc32.ChecksumIEEE([]byte(id))
	return h % 4, 1<<(h>>8%64) | 1<<(h>>16%64)
}

// markUsed records that the log entry with sequence number seq added an effect with the given
// causal ID.
func (r *runHints) markUsed(id events.CausalID, seq uint64) {
	word, bits := filterBits(id)
	r.unused[word] &^= bits
	r.lastUsed = seq
}

// isDefinitelyUnused reports whether it is certain that none of the run's effects has this causal
// ID (invariant A4).
func (r *runHints) isDefinitelyUnused(id events.CausalID) bool {
	word, bits := filterBits(id)
	return r.unused[word]&bits != 0
}

// A stepMemo keeps the facts about steps that a read-only view of the state has computed. Each takes a read of
// every attempt, so a page that shows all attempts of a step would otherwise need a quadratic number of reads.
type stepMemo struct {
	mu    sync.Mutex
	facts map[stepFact]any
}

type stepFact struct {
	name    string
	attempt events.EffectID
	at      events.Instant
}

// maxStepFacts bounds the memory of a view that scans the whole state.
const maxStepFacts = 1024

// recall returns the result of `compute`, which a view from [State.Reading] does not compute again.
func recall[T any](s *State, fact stepFact, compute func() T) T {
	m := s.memo
	if m == nil {
		return compute()
	}
	m.mu.Lock()
	result, isKnown := m.facts[fact].(T)
	m.mu.Unlock()
	if isKnown {
		return result
	}
	result = compute()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.facts == nil || len(m.facts) == maxStepFacts {
		m.facts = map[stepFact]any{}
	}
	m.facts[fact] = result
	return result
}
