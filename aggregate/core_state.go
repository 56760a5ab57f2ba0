package aggregate

import (
	"fmt"
	"sync"

	"github.com/tidwall/btree"

	"github.com/effectd/effectd/events"
)

// This file has the [State] and its [Head], branching, and the lookups of records.

// State is the live state of the ledger as of a particular log entry (see [State.Seq]). Finished and
// waiting records may be evicted to a [Snapshot], but this is transparent to callers.
//
// Multiple goroutines can safely read or branch a State as long as none of them modifies it. Use
// [State.Branch] to get a copy that can be modified.
type State struct {
	head    Head
	rules   *rules // immutable; replaced on every rule change
	tasks   sortedMap[*Task]
	effects sortedMap[*Effect]
	causal  sortedMap[*Causal]
	runs    sortedMap[*Run]
	due     sortedMap[events.EffectID] // effects to sweep, ordered by due time
	// horizons indexes the finished effects that are in memory by the time at which their retention
	// period ends.
	horizons sortedMap[events.EffectID]
	auto     sortedMap[events.EffectID] // effects ordered by next automatic attempt
	// open contains the effects that a change to the rules can still affect. See
	// [Effect.isRevocable].
	open       sortedMap[events.EffectID]
	alarms     sortedMap[events.EffectID] // effects that have an open contradiction
	references sortedMap[events.EffectID] // by [Effect.referenceRowID], until a snapshot has that row
	waiting    sortedMap[events.EffectID] // prepared and permitted effects, by business key
	prepared   sortedMap[int64]           // number of prepared effects per principal
	backlog    sortedMap[int64]           // number of unsettled effects per principal
	// since indexes the open effects by state and by the time at which they entered that state.
	since         sortedMap[events.EffectID]
	totals        sortedMap[*Total]
	tallies       sortedMap[*Tally]
	keys          sortedMap[*businessKey]
	counters      sortedMap[*counter]
	unapplied     sortedMap[*Unapplied]
	notDone       sortedMap[*NotDone] // only for collected effects
	cohorts       sortedMap[*cohortRecord]
	members       sortedMap[events.EffectID] // the effects of the cohorts that are in memory; see [memberKey]
	grouped       int                        // number of effects in the cohorts
	admitted      int                        // number of admitted effects
	records       int64                      // number of effect records
	holding       int                        // number of effects that hold a reservation
	reservedSpace int64                      // bytes reserved for future events
	resultSpace   int64                      // bytes reserved for the results of unsettled effects
	touched       map[Key]struct{}           // records changed since the state was branched

	// branchMu is held while the B-trees are copied, because copying a tree also writes to the
	// original. All derived states share the lock, because [State.Reading] shares the trees.
	branchMu *sync.Mutex

	snapshot  Snapshot // source of evicted records; nil if all are in memory
	decoded   *effectCache
	decodedAt uint64 // the sequence number of the snapshot that `decoded` belongs to
	readErr   *readFailure
	memo      *stepMemo // only in a view from [State.Reading]
	floor     int       // weight of the records that the last eviction left in memory
	evicted   uint64    // the snapshot's sequence number at the last eviction
	// extraWeight is the sum of [Effect.ExtraWeight] over the effects in memory.
	extraWeight int
}

// Head contains the ledger's identity and settings, and the state's position in the log.
type Head struct {
	Format      int             `json:"format,omitzero"` // log format; see [State.Format]
	Seq         uint64          `json:"seq"`
	SHA256      events.Digest   `json:"sha256"` // digest of the last applied entry
	LedgerID    events.LedgerID `json:"ledger_id"`
	Fingerprint events.Digest   `json:"fingerprint"`
	// Store describes the log's underlying store, as observed by the leader. It is zero in log
	// format 1.
	Store events.Store `json:"store,omitzero"`
	// Former contains the fingerprints of the previous stores from which the ledger was recovered.
	// These fingerprints appear in the receipts of earlier admissions.
	Former []events.Digest `json:"former,omitzero"`
	// Upgraded is the time at which the log was upgraded from format 1. It is 0 if there was no
	// such upgrade.
	Upgraded events.Instant `json:"upgraded,omitzero"`
	// Format4From is the position at which an older log was upgraded to format 4 or later.
	Format4From events.Position `json:"format4_from,omitzero"`
	// CreatedIn is the log format of the first entry. It is 0 if that format is older than 5.
	CreatedIn int `json:"created_in,omitzero"`
	// Format5From is the position at which an older log was upgraded to format 5 or later.
	Format5From events.Position `json:"format5_from,omitzero"`
	// Format6From is the position at which an older log was upgraded to format 6 or later.
	Format6From events.Position `json:"format6_from,omitzero"`
	Format6At   events.Instant  `json:"format6_at,omitzero"` // the time of that upgrade
	// Format7From and Format7At are the same for log format 7.
	Format7From events.Position `json:"format7_from,omitzero"`
	Format7At   events.Instant  `json:"format7_at,omitzero"`
	// Format9From is the position at which an older log was upgraded to format 9 or later.
	Format9From events.Position `json:"format9_from,omitzero"`
	// Gap is the most recent gap in the ledger's history, or nil.
	Gap *Gap `json:"gap,omitzero"`
	// Clock relates ledger time to the wall clock.
	Clock Clock `json:"clock,omitempty"`
	// AlreadySent lists the operations for which the owner has ever recorded keys as already sent.
	AlreadySent []events.OperationName `json:"already_sent,omitempty"`
	// Archived is the newest segment of the archive. It is zero if nothing is archived.
	Archived events.Archived `json:"archived,omitzero"`
	// Keys lists the rotations of the ledger's own keys, oldest first.
	Keys   []events.KeyChanged `json:"keys,omitempty"`
	Time   events.Instant      `json:"time"` // time of the last applied entry
	Limits events.Limits       `json:"limits"`
	// LimitsRevision is the revision of the limits, starting at 1. It is 0 in log format 1.
	LimitsRevision int64 `json:"limits_revision,omitzero"`
	// ConfigRevision is the last revision of the configuration directory that was applied, or 0.
	ConfigRevision int64 `json:"config_revision,omitzero"`
	// Nodes maps each node to its most recent incarnation in the log. A node runs only one process
	// at a time, so if a claim belongs to an earlier incarnation, that process is known to have
	// exited.
	Nodes map[string]Life `json:"nodes"`
	// Retractions counts the events that can cause an effect to be stopped before it is claimed.
	// Such an event occurs when a task is closed, a run is cancelled, the policy changes, an
	// operation is registered or retired, or a business key is taken again.
	Retractions int64 `json:"retractions"`
	LiveBytes   int64 `json:"live_bytes"` // encoded size of the live effects' events
	// Failing contains the operations whose last send failed; see [Head.FailingAt].
	Failing map[events.OperationName]Failing `json:"failing,omitempty"`
	// FailingShares divides Failing among the tenants, keyed by "tenant/operation".
	FailingShares map[string]FailingShare `json:"failing_shares,omitempty"`
	// Unknowns counts consecutive unknown outcomes, keyed by "tenant/operation". Each count is
	// compared with the `pause_after_unknown` threshold in the operation's contract.
	Unknowns map[string]int64 `json:"unknowns,omitempty"`
	// Holds contains the operations with `hold_after` whose latest sends failed (since log format 5).
	// Since log format 7, the keys have the form "operation@version"; see [State.HoldOfVersion].
	Holds map[events.OperationName]Hold `json:"holds,omitempty"`
	// NextByRate has the time at which the `rate` of an operation allows the send after its latest claim.
	// It is recorded since log format 5.
	NextByRate map[events.OperationName]events.Instant `json:"next_by_rate,omitempty"`
	// Resumed has the position at which each "tenant/operation" was last resumed, and DenialsDismissed the
	// time through which its denied requests are dismissed. Both are recorded since log format 6.
	Resumed          map[string]events.Position `json:"resumed,omitempty"`
	DenialsDismissed map[string]events.Instant  `json:"denials_dismissed,omitempty"`
	// KeysDismissed has the same for the keys that were already sent, by "tenant/operation/cause" (since log format 9).
	KeysDismissed map[string]events.Instant `json:"keys_dismissed,omitempty"`
	// UnrepeatedKeys counts each operation's listed idempotency keys whose step has no effect from a gap.
	UnrepeatedKeys map[string]int64 `json:"unrepeated_keys,omitempty"`
	// SentKeyChanges counts the events that have recorded, removed or reported such keys, apart from revealed ones.
	SentKeyChanges int64 `json:"sent_key_changes,omitzero"`
	// Progress and Unpaused, the time at which a pause last stopped holding effects, are keyed by operation.
	// They are recorded since log format 6, and forgotten once no effect is waiting.
	Progress map[string]Progress       `json:"progress,omitempty"`
	Unpaused map[string]events.Instant `json:"unpaused,omitempty"`
	// Credentials is keyed by the operations that wait for their service (since log format 6).
	Credentials map[string]LastCredential `json:"credentials,omitempty"`
	// Last is the position of the most recent event in the log. It is reported to clients in
	// replies.
	Last events.Position `json:"last"`
	// Events is the number of events so far.
	Events uint64 `json:"events"`
	// FeedOffset is added to the ordinal of an event to give its sequence number in the feed. It is 0
	// until a gap is recorded in log format 9.
	FeedOffset uint64 `json:"feed_offset,omitzero"`
}

// HeadKey returns the public key of the current key pair for signing log heads. It returns "" if
// the original key has never been rotated.
func (h Head) HeadKey() (key string) {
	for _, c := range h.Keys {
		if c.Key == events.KeyOfHeads {
			key = c.PublicKey
		}
	}
	return key
}

// Writer returns the current leader, which is the incarnation that most recently took over the
// ledger. Only the log determines who the leader is; the nodes merely decide when to attempt a
// takeover.
func (h Head) Writer() (last Life) {
	for _, l := range h.Nodes {
		if !l.Standby && l.Follows(last) {
			last = l
		}
	}
	return last
}

// Succeeded reports whether the given incarnation is a former leader that has been superseded by
// another one.
func (h Head) Succeeded(i events.Incarnation) bool {
	for _, l := range h.Nodes {
		if l.Incarnation == i && !l.Standby {
			return h.Writer().Incarnation != i
		}
	}
	return false
}

// Follows reports whether l took over the ledger later than the other incarnation did. Ties are
// broken by incarnation ID, so that all nodes reach the same result.
func (l Life) Follows(other Life) bool {
	return l.Since > other.Since || l.Since == other.Since && l.Incarnation > other.Incarnation
}

// Life describes one incarnation of a node and the time at which it was recorded in the log.
type Life struct {
	Incarnation events.Incarnation `json:"incarnation"`
	Since       events.Instant     `json:"since"`
	Standby     bool               `json:"standby,omitzero"` // true if it has never been the leader
}

// New returns an empty state to which no entries have been applied.
func New() *State {
	return &State{
		head:       Head{SHA256: events.ZeroDigest, Nodes: map[string]Life{}},
		rules:      &rules{users: map[events.Actor]events.User{}, versions: map[events.OperationName][]*Operation{}},
		tasks:      newSortedMap[*Task](),
		effects:    newSortedMap[*Effect](),
		causal:     newSortedMap[*Causal](),
		runs:       newSortedMap[*Run](),
		due:        newSortedMap[events.EffectID](),
		horizons:   newSortedMap[events.EffectID](),
		auto:       newSortedMap[events.EffectID](),
		open:       newSortedMap[events.EffectID](),
		waiting:    newSortedMap[events.EffectID](),
		prepared:   newSortedMap[int64](),
		backlog:    newSortedMap[int64](),
		since:      newSortedMap[events.EffectID](),
		totals:     newSortedMap[*Total](),
		tallies:    newSortedMap[*Tally](),
		keys:       newSortedMap[*businessKey](),
		counters:   newSortedMap[*counter](),
		alarms:     newSortedMap[events.EffectID](),
		references: newSortedMap[events.EffectID](),
		unapplied:  newSortedMap[*Unapplied](),
		notDone:    newSortedMap[*NotDone](),
		cohorts:    newSortedMap[*cohortRecord](),
		members:    newSortedMap[events.EffectID](),
		touched:    map[Key]struct{}{},
		readErr:    new(readFailure),

		branchMu: new(sync.Mutex),
	}
}

// Branch returns an independent copy of the state in constant time. Another goroutine may use the
// copy while the original changes, because shared records are replaced and never modified.
func (s *State) Branch() *State {
	s.branchMu.Lock()
	defer s.branchMu.Unlock()
	b := *s
	// Every entry takes three branches, so the copies share one allocation.
	to := new(struct {
		tasks                                    btree.Map[string, *Task]
		effects                                  btree.Map[string, *Effect]
		causal                                   btree.Map[string, *Causal]
		runs                                     btree.Map[string, *Run]
		due, horizons, auto, open, alarms, since btree.Map[string, events.EffectID]
		waiting, members, references             btree.Map[string, events.EffectID]
		cohorts                                  btree.Map[string, *cohortRecord]
		prepared, backlog                        btree.Map[string, int64]
		totals                                   btree.Map[string, *Total]
		tallies                                  btree.Map[string, *Tally]
		keys                                     btree.Map[string, *businessKey]
		counters                                 btree.Map[string, *counter]
		unapplied                                btree.Map[string, *Unapplied]
		notDone                                  btree.Map[string, *NotDone]
	})
	b.tasks = copyTree(&to.tasks, s.tasks)
	b.effects = copyTree(&to.effects, s.effects)
	b.causal = copyTree(&to.causal, s.causal)
	b.runs = copyTree(&to.runs, s.runs)
	b.due = copyTree(&to.due, s.due)
	b.horizons = copyTree(&to.horizons, s.horizons)
	b.auto = copyTree(&to.auto, s.auto)
	b.open = copyTree(&to.open, s.open)
	b.alarms = copyTree(&to.alarms, s.alarms)
	b.references = copyTree(&to.references, s.references)
	b.since = copyTree(&to.since, s.since)
	b.waiting = copyTree(&to.waiting, s.waiting)
	b.prepared = copyTree(&to.prepared, s.prepared)
	b.backlog = copyTree(&to.backlog, s.backlog)
	b.totals = copyTree(&to.totals, s.totals)
	b.tallies = copyTree(&to.tallies, s.tallies)
	b.keys = copyTree(&to.keys, s.keys)
	b.counters = copyTree(&to.counters, s.counters)
	b.unapplied = copyTree(&to.unapplied, s.unapplied)
	b.notDone = copyTree(&to.notDone, s.notDone)
	b.cohorts = copyTree(&to.cohorts, s.cohorts)
	b.members = copyTree(&to.members, s.members)
	b.touched, b.readErr, b.memo = map[Key]struct{}{}, new(readFailure), nil
	return &b
}

// BranchTouched is like [State.Branch], but also transfers the set of changed records from s to the
// new branch.
func (s *State) BranchTouched() *State {
	b := s.Branch()
	b.touched, s.touched = s.touched, b.touched
	return b
}

// Head returns the state's head.
func (s *State) Head() Head { return s.head }

// Format returns the version of the log format that the ledger writes. The version determines which
// events and fields can be written, and how readers verify them.
func (s *State) Format() int { return max(s.head.Format, 1) }

// Seq returns the sequence number of the last entry applied.
func (s *State) Seq() uint64 { return s.head.Seq }

// Effect returns the record of an effect, or nil. The record is shared and must not be modified.
func (s *State) Effect(id events.EffectID) *Effect {
	e, held := s.effects.Get(string(id))
	if !held {
		e = s.readEffect(id)
	}
	if e == nil || e.Prepared == nil { // a tombstone for a collected effect
		return nil
	}
	return e
}

// Task returns the record of a task, or nil. The record must not be modified.
//
//go:noinline
func (s *State) Task(tenant events.Tenant, id events.TaskID) *Task {
	return findRecord(s, s.tasks, KindTask, taskKey(tenant, id))
}

// Run returns the record of a run, or nil. The record must not be modified.
//
//go:noinline
func (s *State) Run(tenant events.Tenant, id events.RunID) *Run {
	return findRecord(s, s.runs, KindRun, runKey(tenant, id))
}

// Causal returns the record of the step that is identified by the given tenant, run ID and causal
// ID, or nil if there is none.
func (s *State) Causal(tenant events.Tenant, run events.RunID, causal events.CausalID) *Causal {
	key := causalKey(tenant, run, causal)
	if c, held := s.causal.Get(key); held {
		return c
	}
	if r, held := treeOf(s.runs).Get(runKey(tenant, run)); held && r.hints.isDefinitelyUnused(causal) {
		return nil
	}
	id := s.readSnapshot(Key{KindName, key})
	if id == nil { // the common case, since most causal IDs are new
		return nil
	}
	if c := findRecord(s, s.causal, KindCausal, key); c != nil {
		return c
	}
	if e := s.Effect(events.EffectID(id)); e != nil {
		return e.causalRecord()
	}
	return nil
}

// EachEffect calls f for every live effect in ID order. It stops when f returns false.
func (s *State) EachEffect(f func(*Effect) bool) {
	for _, e := range scanMergedRecords(s, s.effects, KindEffect, "") {
		if e.Prepared != nil && !f(e) {
			return
		}
	}
}

// EachTask calls f for every task until f returns false.
func (s *State) EachTask(f func(*Task) bool) {
	for _, t := range scanMergedRecords(s, s.tasks, KindTask, "") {
		if !f(t) {
			return
		}
	}
}

// EachOpenTask calls f for every task that is neither closed nor expired at the given time. It
// stops when f returns false.
func (s *State) EachOpenTask(at events.Instant, f func(*Task) bool) {
	s.tasks.Scan(func(_ string, t *Task) bool { return t.Closed != nil || t.ExpiresAt <= at || f(t) })
}

// EachRun calls f for every run until f returns false.
func (s *State) EachRun(f func(*Run) bool) {
	for _, r := range scanMergedRecords(s, s.runs, KindRun, "") {
		if !f(r) {
			return
		}
	}
}

// TasksAfter calls f for each of a tenant's tasks in ID order, starting after the given ID. It
// stops when f returns false.
func (s *State) TasksAfter(tenant events.Tenant, id events.TaskID, f func(*Task) bool) {
	for _, t := range scanMergedRecords(s, s.tasks, KindTask, taskKey(tenant, id)) {
		if t.Tenant != tenant || t.ID != id && !f(t) {
			return
		}
	}
}

// Holding returns the number of effects that hold a reservation, that is, the admitted, dispatched
// and unknown effects.
func (s *State) Holding() int { return s.holding }

// ResultSpace returns the maximum number of bytes that will be needed in the log to record the
// results of all unsettled effects.
func (s *State) ResultSpace() int64 { return s.resultSpace }

// Open returns the number of effects that are still waiting to be claimed or have a reconciliation
// attempt in progress.
func (s *State) Open() int { return s.open.Len() + s.EvictedBacklog() }

// EffectCount returns the number of live effect records.
func (s *State) EffectCount() int { return int(s.records) }

// The following functions build map keys by joining identifiers with a NUL byte. Identifiers cannot
// contain NUL, so the keys never collide.

func taskKey(t events.Tenant, id events.TaskID) string { return string(t) + "\x00" + string(id) }
func runKey(t events.Tenant, id events.RunID) string   { return string(t) + "\x00" + string(id) }

func causalKey(t events.Tenant, run events.RunID, causal events.CausalID) string {
	return string(t) + "\x00" + string(run) + "\x00" + string(causal)
}

// CausalOf returns the [Causal] of a live or collected effect, or nil if there is none. Looking up
// an effect that is not live requires a scan of all records.
func (s *State) CausalOf(id events.EffectID) *Causal {
	if e := s.Effect(id); e != nil {
		return e.causalRecord()
	}
	for _, c := range scanMergedRecords(s, s.causal, KindCausal, "") {
		if c.EffectID == id {
			return c
		}
	}
	return nil
}

// LastClaimed returns the effect that was claimed last, or nil if there is none. That is not known
// once an effect has been collected, or if a record cannot be read. It scans all effects.
func (s *State) LastClaimed() (last *Effect, isKnown bool) {
	for _, c := range scanMergedRecords(s, s.causal, KindCausal, "") {
		if c.Collected {
			return nil, false
		}
	}
	s.EachEffect(func(e *Effect) bool {
		if e.Claim != nil && (last == nil || last.Claim.Position.Less(e.Claim.Position)) {
			last = e
		}
		return true
	})
	return last, s.Unread() == nil
}

// Follows returns an error unless the entry directly follows the last entry that the state has
// applied.
func Follows(s *State, e *events.Stored) error {
	switch {
	case e.Seq != s.head.Seq+1:
		return fmt.Errorf("entry %d does not follow entry %d", e.Seq, s.head.Seq)
	case e.Prev != s.head.SHA256:
		return fmt.Errorf("entry %d does not contain the hash of entry %d", e.Seq, s.head.Seq)
	case s.head.LedgerID != "" && e.LedgerID != s.head.LedgerID:
		return fmt.Errorf("entry %d belongs to a different ledger", e.Seq)
	}
	return nil
}

// MostEvents returns the maximum number of events that a command can emit.
func MostEvents(c Command) int {
	switch c := c.(type) {
	case Sweep:
		return 2*c.Limit + 1
	case Collect:
		return maxRetained + 1
	case LoseTrack:
		return c.Limit
	case Report, EndAttempt, RetryByOperator: // three of the events can be those of a retry
		return 6
	default:
		return 4
	}
}
