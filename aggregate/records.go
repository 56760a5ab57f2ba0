package aggregate

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"runtime"
	"sync"

	"github.com/tidwall/btree"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/workers"
)

// Kind is the kind of a stored record.
type Kind byte

// The kinds of records that make up a state, in the order in which they are
// loaded.
const (
	KindHead   Kind = 'h'
	KindRules  Kind = 'l'
	KindTask   Kind = 't'
	KindRun    Kind = 'r'
	KindCausal Kind = 'c' // of collected effects only; the others follow from the effects
	KindEffect Kind = 'e'
	KindTotal  Kind = 's' // KindTotal and KindTally follow from the log, but not from the other records
	KindTally  Kind = 'y'
)

// The kinds of rows that lead to records of a state that does not hold all of them.
const (
	KindName     Kind = 'N' // run and causal id: has the effect
	KindOpen     Kind = 'A' // effects that are not over
	KindHorizon  Kind = 'H' // horizon, effect: of those that are
	KindOpenTask Kind = 'U' // expiry, task: of those that are not closed
	KindSealed   Kind = 'Y' // reference to a protected payload, effect
)

// Kinds lists every kind of record in loading order.
func Kinds() []Kind {
	return []Kind{KindHead, KindRules, KindTotal, KindTally, KindTask, KindRun, KindCausal, KindEffect}
}

// Key names one record of the state.
type Key struct {
	Kind Kind
	ID   string
}

func (s *State) touch(k Kind, id string) { s.touched[Key{k, id}] = struct{}{} }

// Touched returns the records that changed since the state was branched or
// [State.ClearTouched].
func (s *State) Touched() []Key {
	out := make([]Key, 0, len(s.touched))
	for k := range s.touched {
		out = append(out, k)
	}
	return out
}

// ClearTouched forgets what was touched: it has been stored.
func (s *State) ClearTouched() { s.touched = map[Key]struct{}{} }

// rulesRecord is the stored form of the rules.
type rulesRecord struct {
	Access     events.AccessChanged        `json:"access"`
	Former     map[events.Actor][]Tenure   `json:"former,omitempty"`
	Keys       map[string]string           `json:"keys,omitempty"`
	Passkeys   map[string][]events.Passkey `json:"passkeys,omitempty"`
	Policy     events.PolicyChanged        `json:"policy"`
	Operations []operationRecord           `json:"operations"`
}

type operationRecord struct {
	Name events.OperationName `json:"name"`
	events.OperationRegistered
	Retired bool `json:"retired,omitzero"`
	Format  int  `json:"format,omitzero"` // of the log then; 0 is the first
}

// Record encodes a record; false if the state does not hold it (any more).
func (s *State) Record(k Key) (value []byte, held bool) {
	held = s.UseRecord(k, func(b []byte) { value = bytes.Clone(b) })
	return value, held
}

// UseRecord calls use with what [State.Record] returns, which must not be kept, if the state holds
// the record.
func (s *State) UseRecord(k Key, use func([]byte)) bool {
	switch k.Kind {
	case KindHead:
		return useRecord(&s.head, use)
	case KindRules:
		rules := s.rulesRecord()
		return useRecord(&rules, use)
	case KindTask:
		return useRecord(find(s, s.tasks, k.Kind, k.ID), use)
	case KindRun:
		return useRecord(find(s, s.runs, k.Kind, k.ID), use)
	case KindCausal:
		if c := find(s, s.causal, k.Kind, k.ID); c != nil && c.Collected {
			return useRecord(c, use)
		}
	case KindEffect:
		return useRecord(s.Effect(events.EffectID(k.ID)), use)
	case KindTotal:
		t, _ := s.totals.Get(k.ID)
		return useRecord(t, use)
	case KindTally:
		return useRecord(find(s, s.tallies, k.Kind, k.ID), use)
	default: // leads to a record
	}
	return false
}

func useRecord[T any](v *T, use func([]byte)) bool {
	if v != nil {
		events.UseCanonical(v, use)
	}
	return v != nil
}

// Leads are the rows that lead to a record, as long as the state holds it.
func (s *State) Leads(k Key) (all []Key) {
	switch k.Kind {
	case KindEffect:
		e := s.Effect(events.EffectID(k.ID))
		if e == nil {
			return nil
		}
		if at := s.horizon(e); at != 0 {
			all = append(all, Key{KindHorizon, dueKey(at, e.ID)})
		} else {
			all = append(all, Key{KindOpen, k.ID})
		}
		if ref := e.Prepared.PayloadRef; ref != "" {
			all = append(all, Key{KindSealed, ref + "\x00" + k.ID})
		}
	case KindTask:
		if t := find(s, s.tasks, k.Kind, k.ID); t != nil && t.Closed == nil {
			all = append(all, Key{KindOpenTask, dueKey(t.ExpiresAt, "") + k.ID})
		}
	default: // is found by its own id
	}
	return all
}

func (s *State) rulesRecord() rulesRecord {
	l := rulesRecord{Access: s.rules.access, Former: s.rules.former, Keys: s.rules.keys, Passkeys: s.rules.passkeys, Policy: events.PolicyChanged{Revision: s.rules.revision, PolicySHA256: s.rules.digest, Policy: s.rules.text}}
	for _, o := range s.Operations() {
		format := o.Contract.Format
		if format == 1 {
			format = 0 // as projections of the first version have it
		}
		l.Operations = append(l.Operations, operationRecord{Name: o.Contract.Name, Retired: o.Retired, Format: format,
			OperationRegistered: events.OperationRegistered{Version: o.Contract.Version, Digest: o.Contract.Digest, Contract: o.Contract.Text}})
	}
	return l
}

// Load adds a stored record to a state made by [New]. Records come in the order
// of [Kinds].
func (s *State) Load(k Key, value []byte) error {
	var err error
	switch k.Kind {
	case KindHead:
		err = load(value, func(h *Head) { s.head = *h })
	case KindRules:
		err = s.loadRules(value)
	case KindTask:
		err = load(value, func(t *Task) { s.tasks.Set(k.ID, t) })
	case KindRun:
		err = load(value, func(r *Run) { s.runs.Set(k.ID, r) })
	case KindCausal:
		err = load(value, func(c *Causal) { s.causal.Set(k.ID, c) })
	case KindEffect:
		err = load(value, s.loadEffect)
	case KindTotal:
		err = load(value, func(t *Total) {
			s.totals.Set(k.ID, t)
			s.records += t.Records()
		})
	case KindTally:
		err = load(value, func(t *Tally) { s.tallies.Set(k.ID, t) })
	default:
		err = fmt.Errorf("unknown kind %q", k.Kind)
	}
	if err != nil {
		return fmt.Errorf("load record %q: %w", k.Kind, err)
	}
	return nil
}

func (s *State) loadEffect(e *Effect) {
	s.effects.Set(string(e.ID), e)
	s.causal.Set(e.causalKey(), e.causal())
	s.reindex(nil, e)
}

func (s *State) loadRules(value []byte) error {
	return load(value, func(l *rulesRecord) {
		s.rules = s.rules.withUsers(l.Access)
		s.rules.former, s.rules.keys, s.rules.passkeys = l.Former, l.Keys, l.Passkeys
		if l.Policy.Revision > 0 {
			s.rules = s.rules.withPolicy(l.Policy)
		}
		kept := compileAll(l.Operations)
		defer runtime.KeepAlive(kept)
		for _, o := range l.Operations {
			s.rules = s.rules.withOperation(max(o.Format, 1), o.Name, o.OperationRegistered)
			if o.Retired {
				s.rules = s.rules.retire(o.Name, o.Version)
			}
		}
	})
}

// compileAll compiles contracts on every processor. Whoever compiles one of them again gets
// what is there, while the caller keeps it.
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

func load[T any](value []byte, use func(*T)) error {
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

// eachRecord is [State.EachRecord] with bytes that must not be kept.
func (s *State) eachRecord(f func(Key, []byte)) {
	give := func(k Key) { s.UseRecord(k, func(b []byte) { f(k, b) }) }
	give(Key{Kind: KindHead})
	give(Key{Kind: KindRules})
	s.totals.Scan(func(id string, _ *Total) bool { give(Key{KindTotal, id}); return true })
	recordsOf(s, s.tallies, KindTally, give, f)
	recordsOf(s, s.tasks, KindTask, give, f)
	recordsOf(s, s.runs, KindRun, give, f)
	recordsOf(s, s.causal, KindCausal, give, f)
	recordsOf(s, s.effects, KindEffect, give, f)
}

// recordsOf gives the records of a kind in the order of their ids: those in memory by their
// keys, the others as they are stored.
func recordsOf[T any](s *State, held *btree.Map[string, *T], kind Kind, give func(Key), f func(Key, []byte)) {
	it := held.Iter()
	more := it.First()
	for r := range s.allRows(kind) {
		for ; more && it.Key() < r.ID; more = it.Next() {
			give(Key{kind, it.Key()})
		}
		if !more || it.Key() != r.ID { // in memory it may have changed
			f(Key{kind, r.ID}, r.Value)
		}
	}
	for ; more; more = it.Next() {
		give(Key{kind, it.Key()})
	}
}

// Digest is the SHA-256 over every record in loading order, but for what sums up the log beside
// them: equal states, equal digests, in every version. The records are hashed on every processor.
func (s *State) Digest() events.Digest {
	all := sha256.New()
	for lines := range workers.InOrder(s.digested, digestLines) {
		all.Write(lines)
	}
	return events.Digest(hex.EncodeToString(all.Sum(nil)))
}

// encodedRecords are some records, with their values one behind the other.
type encodedRecords struct {
	keys   []Key
	ends   []int // of each value
	values []byte
}

// digested gives the records that [State.Digest] covers, some at a time.
func (s *State) digested(yield func(encodedRecords) bool) {
	var part encodedRecords
	wanted := true
	s.eachRecord(func(k Key, b []byte) {
		switch {
		case !wanted, k.Kind == KindTotal, k.Kind == KindTally:
			return
		case k.Kind == KindHead:
			head := s.head
			head.Failing = nil
			b = events.CanonicalOf(head)
		}
		part.values = append(part.values, b...)
		part.keys, part.ends = append(part.keys, k), append(part.ends, len(part.values))
		if len(part.keys) == rowsTogether {
			wanted = yield(part)
			part = encodedRecords{values: make([]byte, 0, len(part.values)+len(part.values)/8)}
		}
	})
	if wanted {
		yield(part)
	}
}

// digestLines is what the digest of a state has of each record: its key, and the digest of its value.
func digestLines(part encodedRecords) (lines []byte) {
	begin := 0
	for i, k := range part.keys {
		lines = append(append(append(lines, byte(k.Kind)), k.ID...), 0)
		lines = append(lines, events.DigestBytes(part.values[begin:part.ends[i]])...)
		begin = part.ends[i]
	}
	return lines
}
