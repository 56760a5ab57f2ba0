package aggregate

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/wire"
)

// # Storage and capacity
//
// A ledger outgrows memory, and a restart should not need the whole log. The state is therefore a
// set of records, each with a [Key], which a [Snapshot] stores together with index rows that lead
// to them. A record that the snapshot has can be evicted from memory, and is read back on demand.
//
// For example, a producer repeats a request that was settled yesterday and has been evicted. The
// state finds the effect in the snapshot, and decides as if it had been in memory. If that read
// fails, [State.Unread] reports it, and the caller discards the decision.
//
// A state that is restored from its records equals the original (A8), and a record that cannot be
// read never passes for absent (A36). The live records and the space reserved for unfinished
// effects stay within the byte limit, so an admitted effect can always be settled (A9).
//
// This file encodes, loads and digests records. storage_snapshot.go evicts, reads and restores
// them, storage_index.go has the keys of the indexes, and storage_capacity.go enforces the byte
// limit and trims results. waiting.go covers evicted admitted effects. See specification sections
// 14, 16.
//
// Replay: Apply reaches the reads of evicted records, most of storage_index.go, and the sums of
// reserved space and weight. Existing snapshots and digests also depend on the encoding of records
// and on [State.Digest]. Refusing a command for capacity and trimming a result affect only new
// commands. aggregate/audit does not recheck the byte limit, but its result.go checks which results
// may be stored, and their size.

// Kind is the kind of a stored record.
type Kind byte

// The kinds of records that make up a state. See [Kinds] for the loading order.
const (
	KindHead  Kind = 'h'
	KindRules Kind = 'l'
	KindTask  Kind = 't'
	KindRun   Kind = 'r'
	// KindCausal records are stored only for collected effects. For a live effect, the causal
	// record is derived from the effect's own record.
	KindCausal Kind = 'c'
	KindEffect Kind = 'e'
	// KindBusinessKey is the kind of record that lists the effects holding a business key.
	KindBusinessKey Kind = 'k'
	// Records of kind KindTotal and KindTally can be derived from the log, but not from the other
	// records.
	KindTotal Kind = 's'
	KindTally Kind = 'y'
	// KindCounter is the kind of record that tracks a task's usage of one of its limits.
	KindCounter Kind = 'm'
	// KindUnapplied is the kind of an [Unapplied] record.
	KindUnapplied Kind = 'u'
	// KindNotDone is the kind of the [NotDone] record of a collected effect.
	KindNotDone Kind = 'n'
	// KindCohort is the kind of record that counts waiting effects. Two states of the same log can divide
	// their effects differently among these records.
	KindCohort Kind = 'w'
)

// These are the kinds of index rows. Index rows are used to find records that are not in memory.
const (
	// KindName rows map a run ID and a causal ID to an effect ID.
	KindName Kind = 'N'
	// KindOpen rows list the unfinished effects that stay in memory, and KindWaiting rows list the others in
	// several orders.
	KindOpen    Kind = 'A'
	KindWaiting Kind = '#'
	// KindHorizon rows list finished effects, ordered by the time when they can be collected.
	KindHorizon Kind = 'H'
	// KindOpenTask rows list the tasks that have not been closed, ordered by expiry time.
	KindOpenTask Kind = 'U'
	// KindSealed rows index effects by the reference to their protected payload.
	KindSealed Kind = 'Y'
	// KindReference rows index effects by operation and by the digest of their provider reference,
	// so that a webhook can be matched to its effect.
	KindReference Kind = 'F'
)

// Kinds lists every kind of record in loading order.
func Kinds() []Kind {
	return slices.Concat(residentKinds, evictableKinds)
}

// Records of the resident kinds are always in memory.
var (
	residentKinds  = []Kind{KindHead, KindRules, KindTotal, KindUnapplied, KindCohort}
	evictableKinds = []Kind{KindTally, KindTask, KindCounter, KindRun, KindCausal, KindEffect, KindBusinessKey, KindNotDone}
)

// isCount reports whether records of this kind only count other records. They are part of no digest.
func (k Kind) isCount() bool { return k == KindTotal || k == KindTally || k == KindCohort }

// Key identifies one record of the state.
type Key struct {
	Kind Kind
	ID   string
}

func (s *State) touch(k Kind, id string) { s.touched[Key{k, id}] = struct{}{} }

// Touched returns the keys of the records that have changed since the state was branched or
// [State.ClearTouched] was called.
func (s *State) Touched() []Key {
	out := make([]Key, 0, len(s.touched))
	for k := range s.touched {
		out = append(out, k)
	}
	return out
}

// ClearTouched resets the set of touched records. Call it after storing them.
func (s *State) ClearTouched() { s.touched = map[Key]struct{}{} }

// rulesRecord is the stored form of the rules.
type rulesRecord struct {
	Access     events.AccessChanged        `json:"access"`
	Former     map[events.Actor][]Tenure   `json:"former,omitempty"`
	Keys       map[string]string           `json:"keys,omitempty"`
	Passkeys   map[string][]events.Passkey `json:"passkeys,omitempty"`
	Accounts   map[string]events.Account   `json:"accounts,omitempty"`
	Tokens     map[string]events.Token     `json:"tokens,omitempty"`
	Removed    []string                    `json:"removed_tokens,omitempty"`
	Pauses     []wire.Pause                `json:"pauses,omitempty"`
	Policy     events.PolicyChanged        `json:"policy"`
	Quorums    bool                        `json:"quorums,omitzero"`
	Operations []operationRecord           `json:"operations"`
}

type operationRecord struct {
	Name events.OperationName `json:"name"`
	events.OperationRegistered
	Retired bool `json:"retired,omitzero"`
	Format  int  `json:"format,omitzero"` // log format at registration; 0 means format 1

	ClosedAt events.Instant `json:"closed_at,omitzero"` // since log format 9
}

// Record returns an encoded record, or false if the state has no such record.
func (s *State) Record(k Key) (value []byte, held bool) {
	held = s.UseRecord(k, func(b []byte) { value = bytes.Clone(b) })
	return value, held
}

// UseRecord passes an encoded record to the callback and reports whether the record exists. The
// callback must not retain the bytes.
func (s *State) UseRecord(k Key, use func([]byte)) bool {
	switch k.Kind {
	case KindHead:
		return withEncodedRecord(&s.head, use)
	case KindRules:
		rules := s.rulesRecord()
		return withEncodedRecord(&rules, use)
	case KindTask:
		return withEncodedRecord(findRecord(s, s.tasks, k.Kind, k.ID), use)
	case KindCounter:
		return withEncodedRecord(findRecord(s, s.counters, k.Kind, k.ID), use)
	case KindRun:
		return withEncodedRecord(findRecord(s, s.runs, k.Kind, k.ID), use)
	case KindCausal:
		if c := findRecord(s, s.causal, k.Kind, k.ID); c != nil && c.Collected {
			return withEncodedRecord(c, use)
		}
	case KindEffect:
		return withEncodedRecord(s.Effect(events.EffectID(k.ID)), use)
	case KindBusinessKey:
		return withEncodedRecord(findRecord(s, s.keys, k.Kind, k.ID), use)
	case KindNotDone:
		return withEncodedRecord(findRecord(s, s.notDone, k.Kind, k.ID), use)
	case KindTotal:
		t, _ := s.totals.Get(k.ID)
		return withEncodedRecord(t, use)
	case KindUnapplied:
		u, _ := s.unapplied.Get(k.ID)
		return withEncodedRecord(u, use)
	case KindCohort:
		c, _ := s.cohorts.Get(k.ID)
		return withEncodedRecord(c, use)
	case KindTally:
		return withEncodedRecord(findRecord(s, s.tallies, k.Kind, k.ID), use)
	default: // Any other kind is an index row, not a record.
	}
	return false
}

func withEncodedRecord[T any](v *T, use func([]byte)) bool {
	if v != nil {
		events.UseCanonical(v, use)
	}
	return v != nil
}

// Leads returns the index rows that point to a record, or nil if the record does not exist.
func (s *State) Leads(k Key) (all []Key) {
	switch k.Kind {
	case KindEffect:
		e := s.Effect(events.EffectID(k.ID))
		if e == nil {
			return nil
		}
		switch at := s.retentionHorizon(e); {
		case at != 0:
			all = append(all, Key{KindHorizon, dueKey(at, e.ID)})
		case s.isGrouped(e):
			all = waitingRows(e)
		default:
			all = append(all, Key{KindOpen, k.ID})
		}
		if ref := e.Prepared.PayloadRef; ref != "" {
			all = append(all, Key{KindSealed, ref + "\x00" + k.ID})
		}
		if row := e.referenceRowID(); row != "" {
			all = append(all, Key{KindReference, row})
		}
	case KindCausal:
		if c := findRecord(s, s.causal, k.Kind, k.ID); c != nil && c.ReferenceRow != "" {
			all = append(all, Key{KindReference, c.ReferenceRow})
		}
	case KindTask:
		if t := findRecord(s, s.tasks, k.Kind, k.ID); t != nil && t.Closed == nil {
			all = append(all, Key{KindOpenTask, openTaskKey(t.ExpiresAt, k.ID)})
		}
	default: // Other records are looked up directly by ID, so they do not need index rows.
	}
	return all
}

func (s *State) rulesRecord() rulesRecord {
	l := rulesRecord{Access: s.rules.access, Former: s.rules.former, Keys: s.rules.keys, Passkeys: s.rules.passkeys, Accounts: s.rules.accounts, Tokens: s.rules.tokens, Removed: s.rules.removedTokens, Policy: events.PolicyChanged{Revision: s.rules.revision, PolicySHA256: s.rules.digest, Policy: s.rules.text}}
	l.Pauses, l.Quorums = s.AllPauses(), s.rules.hasQuorums
	for _, o := range s.Operations() {
		format := o.Contract.Format
		if format < formatWithContractFormats {
			format = 0 // Version 0.1.0 omits this field, and the stored record must stay identical.
		}
		l.Operations = append(l.Operations, operationRecord{Name: o.Contract.Name, Retired: o.Retired, Format: format, ClosedAt: o.ClosedAt,
			OperationRegistered: events.OperationRegistered{Version: o.Contract.Version, Digest: o.Contract.Digest, Contract: o.Contract.Text}})
	}
	return l
}

// Load adds a stored record to a state created by [New]. Records must be loaded in the order given
// by [Kinds].
func (s *State) Load(k Key, value []byte) error {
	var err error
	switch k.Kind {
	case KindHead:
		err = loadRecord(value, func(h *Head) { s.head = *h })
	case KindRules:
		err = s.loadRules(value)
	case KindTask:
		err = loadRecord(value, func(t *Task) { s.tasks.Set(k.ID, t) })
	case KindCounter:
		err = loadRecord(value, func(c *counter) {
			c.key = k.ID
			s.counters.Set(k.ID, c)
		})
	case KindRun:
		err = loadRecord(value, func(r *Run) { s.runs.Set(k.ID, r) })
	case KindCausal:
		err = loadRecord(value, func(c *Causal) { s.causal.Set(k.ID, c) })
	case KindEffect:
		err = loadRecord(value, s.loadEffect)
	case KindBusinessKey:
		err = loadRecord(value, func(b *businessKey) { s.keys.Set(k.ID, b) })
	case KindNotDone:
		err = loadRecord(value, func(n *NotDone) { s.notDone.Set(k.ID, n) })
	case KindTotal:
		err = loadRecord(value, func(t *Total) {
			s.totals.Set(k.ID, t)
			s.records += t.Records()
		})
	case KindUnapplied:
		err = loadRecord(value, func(u *Unapplied) { s.unapplied.Set(k.ID, u) })
	case KindCohort:
		err = loadRecord(value, func(c *cohortRecord) {
			s.cohorts.Set(k.ID, c)
			s.grouped += int(c.Count)
		})
	case KindTally:
		err = loadRecord(value, func(t *Tally) { s.tallies.Set(k.ID, t) })
	default:
		err = fmt.Errorf("unknown kind %q", k.Kind)
	}
	if err != nil {
		return fmt.Errorf("load record %q: %w", k.Kind, err)
	}
	return nil
}

// loadEffect adds an effect that the state does not count yet.
func (s *State) loadEffect(e *Effect) {
	s.keepInMemory(e)
	s.count(nil, e)
	if s.members.Len() > s.grouped { // the records were stored without cohorts, by version 0.6.0 or earlier
		s.joinCohort(e)
	}
}

func (s *State) keepInMemory(e *Effect) {
	s.setEffect(e)
	s.causal.Set(e.causalKey(), e.causalRecord())
	s.index(nil, e)
}

func (s *State) loadRules(value []byte) error {
	return loadRecord(value, func(l *rulesRecord) {
		s.rules = s.rules.withUsers(l.Access)
		s.rules.former, s.rules.keys, s.rules.passkeys = l.Former, l.Keys, l.Passkeys
		s.rules.tokens, s.rules.removedTokens, s.rules.accounts = l.Tokens, l.Removed, l.Accounts
		s.rules = s.rules.withPauses(l.Pauses...)
		if l.Policy.Revision > 0 {
			s.rules = s.rules.withPolicy(l.Policy, l.Quorums)
		}
		kept := compileAll(l.Operations)
		defer runtime.KeepAlive(kept)
		for _, o := range l.Operations {
			s.rules = s.rules.withOperation(max(o.Format, 1), o.Name, o.OperationRegistered)
			if o.Retired || o.ClosedAt != 0 {
				s.rules = s.rules.withVersion(o.Name, o.Version, func(v *Operation) { v.Retired, v.ClosedAt = o.Retired, o.ClosedAt })
			}
		}
	})
}

// compileAll compiles contracts in parallel to warm the compilation cache. The cache entries remain
// valid as long as the caller keeps the returned slice alive.
func compileAll(all []operationRecord) []*operation.Contract {
	out, workers := make([]*operation.Contract, len(all)), runtime.GOMAXPROCS(0)
	var working sync.WaitGroup
	for first := range workers {
		working.Go(func() {
			for i := first; i < len(all); i += workers {
				o := &all[i]
				out[i], _ = operation.CompileIn(max(o.Format, 1), contractName(o.Name, o.Version), []byte(o.Contract))
			}
		})
	}
	working.Wait()
	return out
}

func loadRecord[T any](value []byte, use func(*T)) error {
	v := new(T)
	if err := events.ReadCanonical(value, v); err != nil {
		return err
	}
	use(v)
	return nil
}

// EachRecord calls f for every record in loading order.
func (s *State) EachRecord(f func(Key, []byte)) {
	s.eachRecord(func(k Key, b []byte) { f(k, bytes.Clone(b)) })
}

// eachRecord is like [State.EachRecord], but f must not retain the bytes.
func (s *State) eachRecord(f func(Key, []byte)) {
	visit := func(k Key) { s.UseRecord(k, func(b []byte) { f(k, b) }) }
	visit(Key{Kind: KindHead})
	visit(Key{Kind: KindRules})
	s.totals.Scan(func(id string, _ *Total) bool { visit(Key{KindTotal, id}); return true })
	s.unapplied.Scan(func(id string, _ *Unapplied) bool { visit(Key{KindUnapplied, id}); return true })
	s.cohorts.Scan(func(id string, _ *cohortRecord) bool { visit(Key{KindCohort, id}); return true })
	visitRecords(s, s.tallies, KindTally, visit, f)
	visitRecords(s, s.tasks, KindTask, visit, f)
	visitRecords(s, s.counters, KindCounter, visit, f)
	visitRecords(s, s.runs, KindRun, visit, f)
	visitRecords(s, s.causal, KindCausal, visit, f)
	visitRecords(s, s.effects, KindEffect, visit, f)
	visitRecords(s, s.keys, KindBusinessKey, visit, f)
	visitRecords(s, s.notDone, KindNotDone, visit, f)
}

// visitRecords visits the records of one kind in order of ID. It calls `visit` with the key of each
// in-memory record, and calls f with the stored bytes of each evicted record.
func visitRecords[T any](s *State, held sortedMap[*T], kind Kind, visit func(Key), f func(Key, []byte)) {
	it := treeOf(held).Iter()
	more := it.First()
	for r := range s.scanRowsWithPrefetch(kind) {
		for ; more && it.Key() < r.ID; more = it.Next() {
			visit(Key{kind, it.Key()})
		}
		// Skip records that are also in memory, where they may be newer.
		if !more || it.Key() != r.ID {
			f(Key{kind, r.ID}, r.Value)
		}
	}
	for ; more; more = it.Next() {
		visit(Key{kind, it.Key()})
	}
}

// Digest returns the SHA-256 of all records in loading order, excluding totals, tallies, cohorts and
// failed sends ([Head.Failing]). Equal states have equal digests in every version. The records are
// hashed in parallel.
func (s *State) Digest() events.Digest {
	all := sha256.New()
	for lines := range workers.InOrder(s.digestBatches, buildDigestInput) {
		all.Write(lines)
	}
	return events.Digest(hex.EncodeToString(all.Sum(nil)))
}

// digestBatchBytes ends a batch of large records early, because several batches are in memory at once.
const digestBatchBytes = 2 << 20

// encodedRecords is a batch of records whose values are concatenated.
type encodedRecords struct {
	keys   []Key
	ends   []int // end offset of each value
	values []byte
}

// digestBatches yields the records that [State.Digest] covers, in batches.
func (s *State) digestBatches(yield func(encodedRecords) bool) {
	var part encodedRecords
	wanted := true
	s.eachRecord(func(k Key, b []byte) {
		switch {
		case !wanted, k.Kind.isCount():
			return
		case k.Kind == KindHead:
			head := s.head
			head.Failing, head.FailingShares = nil, nil
			b = events.CanonicalOf(head)
		case k.Kind == KindBusinessKey && s.Format() < formatWithKeyHistory:
			b = withHoldersOnly(b)
		}
		part.values = append(part.values, b...)
		part.keys, part.ends = append(part.keys, k), append(part.ends, len(part.values))
		if len(part.keys) == rowsPerPage || len(part.values) >= digestBatchBytes {
			wanted = yield(part)
			part = encodedRecords{values: make([]byte, 0, len(part.values)+len(part.values)/8)}
		}
	})
	if wanted {
		yield(part)
	}
}

// withHoldersOnly returns the record of a business key as the releases before log format 5 encode it.
func withHoldersOnly(record []byte) []byte {
	var k businessKey
	if events.ReadCanonical(record, &k) != nil {
		return record
	}
	return events.CanonicalOf(businessKey{Holders: k.Holders})
}

// buildDigestInput returns the bytes that a batch of records contributes to the state digest: each
// record's key, followed by the digest of its value.
func buildDigestInput(part encodedRecords) (lines []byte) {
	begin := 0
	for i, k := range part.keys {
		lines = append(append(append(lines, byte(k.Kind)), k.ID...), 0)
		lines = append(lines, events.DigestBytes(part.values[begin:part.ends[i]])...)
		begin = part.ends[i]
	}
	return lines
}
