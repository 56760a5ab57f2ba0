package aggregate

import (
	"fmt"
	"sync"

	"github.com/tidwall/btree"

	"github.com/effectd/effectd/events"
)

// State is the live state after entry Seq. What is over may be in a [Snapshot] alone: nothing
// that the state says depends on that. While nobody changes it, any number of goroutines may read
// and branch it; [State.Branch] gives one that may be changed.
type State struct {
	head        Head
	rules       *rules // immutable; replaced when the log changes it
	tasks       *btree.Map[string, *Task]
	effects     *btree.Map[string, *Effect]
	causal      *btree.Map[string, *Causal]
	runs        *btree.Map[string, *Run]
	due         *btree.Map[string, events.EffectID] // (instant, effect): when the ledger itself must act
	over        *btree.Map[string, events.EffectID] // (horizon, effect) of terminal effects in memory: what can be collected, and when
	auto        *btree.Map[string, events.EffectID] // (instant, effect): when the ledger asks by itself about an unknown effect
	open        *btree.Map[string, events.EffectID] // effects before their claim or with a running attempt: what a change of the rules can end
	prepared    *btree.Map[string, int64]           // live prepared effects per principal
	backlog     *btree.Map[string, int64]           // unsettled effects per principal
	since       *btree.Map[string, events.EffectID] // (state, instant, effect) of those that are not over: which have been there longest
	totals      *btree.Map[string, *Total]
	tallies     *btree.Map[string, *Tally]
	records     int64            // effects that have a record
	holding     int              // effects that hold a reservation
	kept        int64            // bytes for what must still be recorded of effects
	resultSpace int64            // bytes for the results of the effects that hold a reservation
	touched     map[Key]struct{} // records changed since Branch

	// branching is held while the trees are copied: a copy writes to its origin too. All states
	// that come from one have the same lock, since [State.Reading] shares the trees.
	branching *sync.Mutex

	snapshot Snapshot // of what is not in memory; nil: everything is
	unread   *unread
	floor    int    // records in memory when some were last evicted
	evicted  uint64 // the entry of the snapshot then
}

// Head is what the ledger is and how far the state has come.
type Head struct {
	Format      int             `json:"format,omitzero"` // of the entries of the log; see [State.Format]
	Seq         uint64          `json:"seq"`
	SHA256      events.Digest   `json:"sha256"` // of entry Seq
	LedgerID    events.LedgerID `json:"ledger_id"`
	Fingerprint events.Digest   `json:"fingerprint"`
	Store       events.Store    `json:"store,omitzero"` // as who leads has found it; zero in a log of format 1
	// Former are the fingerprints of the stores that were lost and recovered from:
	// receipts of what was admitted there name them.
	Former []events.Digest `json:"former,omitzero"`
	// Upgraded is when a log of format 1 went on in a later one; 0 if it did not.
	Upgraded events.Instant `json:"upgraded,omitzero"`
	// Gap is what the ledger may have done last that is not in its log; nil if nothing.
	Gap *Gap `json:"gap,omitzero"`
	// Keys are the changes of the ledger's own keys, in their order.
	Keys   []events.KeyChanged `json:"keys,omitempty"`
	Time   events.Instant      `json:"time"` // of entry Seq
	Limits events.Limits       `json:"limits"`
	// LimitsRevision counts the changes of the limits, from 1; 0 in a log of format 1.
	LimitsRevision int64 `json:"limits_revision,omitzero"`
	// Nodes holds the last life of each node that the log knows. A claim of an
	// earlier one has provably ended (one process per node).
	Nodes map[string]Life `json:"nodes"`
	// Retractions counts the events that can end effects before their claim:
	// closed tasks, cancelled runs, changed policies, retired operations.
	Retractions int64 `json:"retractions"`
	LiveBytes   int64 `json:"live_bytes"` // encoded records of the live effects
	// Failing are the operations whose last send failed; see [Head.FailingAt].
	Failing map[events.OperationName]Failing `json:"failing,omitempty"`
	// Positions of the last event, to name the position of a reply.
	Last events.Position `json:"last"`
	// Events counts those of the log up to here: the number of the last one in the feed.
	Events uint64 `json:"events"`
}

// HeadKey is the public key that signs the heads; empty if it is the one that the ledger began with.
func (h Head) HeadKey() (key string) {
	for _, c := range h.Keys {
		if c.Key == events.KeyOfHeads {
			key = c.PublicKey
		}
	}
	return key
}

// Writer is the leader: the life of a node that took the ledger over last. The log alone
// decides who leads; nodes only choose when to take over.
func (h Head) Writer() (last Life) {
	for _, l := range h.Nodes {
		if !l.Standby && l.Follows(last) {
			last = l
		}
	}
	return last
}

// Succeeded reports whether a life has opened the ledger, and another one after it.
func (h Head) Succeeded(i events.Incarnation) bool {
	for _, l := range h.Nodes {
		if l.Incarnation == i && !l.Standby {
			return h.Writer().Incarnation != i
		}
	}
	return false
}

// Follows reports whether a life took the ledger over after another one. Of two
// openings at one instant everybody takes the same for the later.
func (l Life) Follows(other Life) bool {
	return l.Since > other.Since || l.Since == other.Since && l.Incarnation > other.Incarnation
}

// Life is one life of a node's process, and since when the log knows it.
type Life struct {
	Incarnation events.Incarnation `json:"incarnation"`
	Since       events.Instant     `json:"since"`
	Standby     bool               `json:"standby,omitzero"` // it has not led yet
}

// degree is that of the trees. A branch copies each node that it changes, so they are small.
const degree = 8

// New is the state before the first entry.
func New() *State {
	return &State{
		head:     Head{SHA256: events.ZeroDigest, Nodes: map[string]Life{}},
		rules:    &rules{users: map[events.Actor]events.User{}, versions: map[events.OperationName][]*Operation{}},
		tasks:    btree.NewMap[string, *Task](degree),
		effects:  btree.NewMap[string, *Effect](degree),
		causal:   btree.NewMap[string, *Causal](degree),
		runs:     btree.NewMap[string, *Run](degree),
		due:      btree.NewMap[string, events.EffectID](degree),
		over:     btree.NewMap[string, events.EffectID](degree),
		auto:     btree.NewMap[string, events.EffectID](degree),
		open:     btree.NewMap[string, events.EffectID](degree),
		prepared: btree.NewMap[string, int64](degree),
		backlog:  btree.NewMap[string, int64](degree),
		since:    btree.NewMap[string, events.EffectID](degree),
		totals:   btree.NewMap[string, *Total](degree),
		tallies:  btree.NewMap[string, *Tally](degree),
		touched:  map[Key]struct{}{},
		unread:   new(unread),

		branching: new(sync.Mutex),
	}
}

// Branch returns a state that starts equal and changes independently, in
// constant time. Another goroutine may use it while the origin changes: no
// record that both have is ever changed, only replaced.
func (s *State) Branch() *State {
	s.branching.Lock()
	defer s.branching.Unlock()
	b := *s
	b.tasks, b.effects, b.causal, b.runs = s.tasks.Copy(), s.effects.Copy(), s.causal.Copy(), s.runs.Copy()
	b.due, b.over, b.auto, b.open, b.prepared = s.due.Copy(), s.over.Copy(), s.auto.Copy(), s.open.Copy(), s.prepared.Copy()
	b.since, b.totals, b.tallies = s.since.Copy(), s.totals.Copy(), s.tallies.Copy()
	b.backlog = s.backlog.Copy()
	b.touched, b.unread = map[Key]struct{}{}, new(unread)
	return &b
}

// BranchTouched is [State.Branch] with what was touched, which is forgotten here.
func (s *State) BranchTouched() *State {
	b := s.Branch()
	b.touched, s.touched = s.touched, b.touched
	return b
}

// Head returns what the ledger is and how far the state has come.
func (s *State) Head() Head { return s.head }

// Format is the format of entries that the ledger writes: what it decides may hold the
// events and members of that format, and follows its rules. Every later reader judges it
// by them.
func (s *State) Format() int { return max(s.head.Format, 1) }

// Seq is the sequence of the last entry applied.
func (s *State) Seq() uint64 { return s.head.Seq }

// Effect returns the record of an effect; nil if there is none. The record is
// shared: never change it.
func (s *State) Effect(id events.EffectID) *Effect {
	e := find(s, s.effects, KindEffect, string(id))
	if e == nil || e.Prepared == nil { // collected, and still in the snapshot
		return nil
	}
	return e
}

// Task returns the record of a task; nil if there is none. Never change it.
func (s *State) Task(tenant events.Tenant, id events.TaskID) *Task {
	return find(s, s.tasks, KindTask, taskKey(tenant, id))
}

// Run returns the record of a run; nil if there is none. Never change it.
func (s *State) Run(tenant events.Tenant, id events.RunID) *Run {
	return find(s, s.runs, KindRun, runKey(tenant, id))
}

// Causal returns what (tenant, run_id, causal_id) names; nil if nothing.
func (s *State) Causal(tenant events.Tenant, run events.RunID, causal events.CausalID) *Causal {
	key := causalKey(tenant, run, causal)
	if c, held := s.causal.Get(key); held {
		return c
	}
	if r, held := s.runs.Get(runKey(tenant, run)); held && r.recent.lacks(causal) {
		return nil
	}
	id := s.stored(Key{KindName, key})
	if id == nil { // most are new
		return nil
	}
	if c := find(s, s.causal, KindCausal, key); c != nil {
		return c
	}
	if e := s.Effect(events.EffectID(id)); e != nil {
		return e.causal()
	}
	return nil
}

// EachEffect calls f for every live effect in the order of their ids until f
// returns false.
func (s *State) EachEffect(f func(*Effect) bool) {
	for _, e := range every(s, s.effects, KindEffect, "") {
		if e.Prepared != nil && !f(e) {
			return
		}
	}
}

// EachTask calls f for every task until f returns false.
func (s *State) EachTask(f func(*Task) bool) {
	for _, t := range every(s, s.tasks, KindTask, "") {
		if !f(t) {
			return
		}
	}
}

// EachOpenTask calls f for every task that is neither closed nor expired at an instant until f
// returns false.
func (s *State) EachOpenTask(at events.Instant, f func(*Task) bool) {
	s.tasks.Scan(func(_ string, t *Task) bool { return t.Closed != nil || t.ExpiresAt <= at || f(t) })
}

// EachRun calls f for every run until f returns false.
func (s *State) EachRun(f func(*Run) bool) {
	for _, r := range every(s, s.runs, KindRun, "") {
		if !f(r) {
			return
		}
	}
}

// TasksAfter calls f for the tasks of a tenant in the order of their ids, behind
// one of them, until f returns false.
func (s *State) TasksAfter(tenant events.Tenant, id events.TaskID, f func(*Task) bool) {
	for _, t := range every(s, s.tasks, KindTask, taskKey(tenant, id)) {
		if t.Tenant != tenant || t.ID != id && !f(t) {
			return
		}
	}
}

// Holding is the number of effects that hold a reservation: admitted, dispatched
// and unknown ones.
func (s *State) Holding() int { return s.holding }

// ResultSpace returns the number of bytes that the results of unsettled effects can add to the log.
func (s *State) ResultSpace() int64 { return s.resultSpace }

// Open is the number of effects that a change of the rules can still end, or an attempt on them.
func (s *State) Open() int { return s.open.Len() }

// EffectCount is the number of live effect records.
func (s *State) EffectCount() int { return int(s.records) }

// Keys of the maps. NUL cannot stand in an identifier, so no two names collide.

func taskKey(t events.Tenant, id events.TaskID) string { return string(t) + "\x00" + string(id) }
func runKey(t events.Tenant, id events.RunID) string   { return string(t) + "\x00" + string(id) }

func causalKey(t events.Tenant, run events.RunID, causal events.CausalID) string {
	return string(t) + "\x00" + string(run) + "\x00" + string(causal)
}

// CausalOf finds what names an effect that may have left the live state; nil if
// nothing does. It scans: only for what is not in the live state.
func (s *State) CausalOf(id events.EffectID) *Causal {
	if e := s.Effect(id); e != nil {
		return e.causal()
	}
	for _, c := range every(s, s.causal, KindCausal, "") {
		if c.EffectID == id {
			return c
		}
	}
	return nil
}

// Follows checks that an entry is the next one of this state's log.
func Follows(s *State, e *events.Stored) error {
	switch {
	case e.Seq != s.head.Seq+1:
		return fmt.Errorf("entry %d does not follow entry %d", e.Seq, s.head.Seq)
	case e.Prev != s.head.SHA256:
		return fmt.Errorf("entry %d does not chain to entry %d", e.Seq, s.head.Seq)
	case s.head.LedgerID != "" && e.LedgerID != s.head.LedgerID:
		return fmt.Errorf("entry %d belongs to another ledger", e.Seq)
	}
	return nil
}

// MostEvents is the most events that a command leads to.
func MostEvents(c Command) int {
	if sweep, ok := c.(Sweep); ok {
		return 2*sweep.Limit + 1
	}
	if lost, ok := c.(LoseTrack); ok {
		return lost.Limit
	}
	return 4
}
