package audit

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// savedAuditVersion is the format version of a saved audit. Increment the version whenever the
// checks or the saved data change, so that logs are verified again from the beginning.
const savedAuditVersion = 19

// savedAudit contains the part of an audit's progress that is not kept in the [Store].
type savedAudit struct {
	V       int                      `json:"v"`
	Report  Report                   `json:"report"`
	Head    head                     `json:"head"`
	Tree    checkpoint.Frontier      `json:"tree"`
	Rules   []ruleChange             `json:"rules"`
	Tasks   map[string]*task         `json:"tasks"`
	Lives   map[string]*effectRecord `json:"lives"`
	Runs    map[string]*run          `json:"runs"`
	Waiting []string                 `json:"waiting"` // the admitted effects in the store
}

// ruleChange is an event that changed the rules.
type ruleChange struct {
	Seq   uint64     `json:"seq"`
	Event events.Raw `json:"event"`
}

// Save serializes the audit's progress. Together with the audit's store, the result lets [Resume]
// continue after the last checked entry. Save fails if the audit has any findings.
func (a *Audit) Save() ([]byte, error) {
	switch {
	case a.report.First != nil || a.isPartial || a.resumeSeq != 0:
		return nil, errors.New("cannot save the audit's progress: the audit covers only part of the log, is still resuming, " +
			"or has found problems")
	case !a.store.isUsable():
		return nil, errors.New("cannot save the audit's progress: its store is missing or has failed")
	}
	a.store.resident = 0
	a.evictRecords()
	s := savedAudit{V: savedAuditVersion, Report: a.report, Head: a.head, Tree: a.want.tree, Rules: a.ruleChanges, Tasks: map[string]*task{}, Lives: a.effects.inMemory, Runs: a.runs.inMemory}
	s.Waiting = slices.Sorted(maps.Keys(a.effects.pending))
	for k, t := range a.books {
		s.Tasks[string(k.tenant)+"\x00"+string(k.id)] = t
	}
	text, err := json.Marshal(s, exactPermits)
	return text, errors.Join(err, a.Unread())
}

// exactPermits saves permits as they are in the log. The library would omit an empty `lifts`, which
// is part of the permit's digest.
var exactPermits = json.WithMarshalers(json.MarshalFunc(func(p *events.Permit) ([]byte, error) { return events.CanonicalOf(p), nil }))

// Resume restores an audit that was serialized by [Audit.Save]. The `state` argument must be the
// ledger's state as of the last entry that the saved audit checked. The caller must pass that entry
// to the audit again before any newer entries, so that the audit can confirm that it is still
// reading the same log.
func Resume(text []byte, in Store, resident int, state *aggregate.State) (*Audit, error) {
	var s savedAudit
	if err := json.Unmarshal(text, &s, json.RejectUnknownMembers(true)); err != nil {
		return nil, err
	}
	if s.V != savedAuditVersion || state.Seq() != s.Head.Seq || state.Head().SHA256 != s.Head.SHA256 || len(s.Report.Rules) != int(ruleCount) {
		return nil, fmt.Errorf("the saved progress is incomplete or was written by another version "+
			"(it has format %d and ends at entry %d; the state is at entry %d)", s.V, s.Head.Seq, state.Seq())
	}
	a := New()
	a.Keep(in, resident)
	a.WillSave()
	for _, r := range s.Rules {
		ev, err := events.OpenEvent(r.Event)
		if err != nil {
			return nil, err
		}
		a.at, a.now = events.Position{Seq: r.Seq}, ev.Time
		a.applyRuleChange(&ev)
	}
	for k, t := range s.Tasks {
		tenant, id, _ := strings.Cut(k, "\x00")
		a.books[taskKey{events.Tenant(tenant), events.TaskID(id)}] = t
	}
	a.state, a.report, a.head, a.want.tree, a.ruleChanges = state, s.Report, s.Head, s.Tree, s.Rules
	a.at, a.want.verified = events.Position{}, s.Tree.Size()
	// Discard the saved result of the signed-head check, because it applied to a different head.
	a.report.Rules[ruleHead] = Rule{Name: ruleNames[ruleHead]}
	a.effects.resume(s.Lives)
	for _, id := range s.Waiting {
		a.effects.pending[id] = struct{}{}
	}
	a.runs.resume(s.Runs)
	// The other records are saved only in the store.
	a.keys.resume(nil)
	a.usages.resume(nil)
	a.warnings.resume(nil)
	a.freeCalls.resume(nil)
	a.stepKeys.resume(nil)
	a.resumeSeq, a.report.Before = s.Head.Seq, s.Head.Seq
	return a, nil
}

// Seq returns the sequence number of the last entry that the audit has checked.
func (a *Audit) Seq() uint64 { return a.head.Seq }

// entryRef identifies an entry by its sequence number and hash.
type entryRef struct {
	Seq    uint64
	SHA256 events.Digest
}

// Knows records that an earlier audit saw the given hash at entry seq. This audit then reports a
// finding if the entry is missing or has a different hash. Knows must be called before the first
// entry is checked.
func (a *Audit) Knows(seq uint64, sha256 events.Digest) { a.earlier = entryRef{seq, sha256} }

const differentLogMessage = "the log differs from the one that was verified earlier: the entry at this position has changed"

// recheckVerified reports whether the saved audit has already verified the entry. If so, only the
// entry's hashes are checked again.
func (a *Audit) recheckVerified(e *events.Stored) bool {
	if e.Seq == a.earlier.Seq && e.Seq > 0 {
		a.check(ruleChain, e.SHA256 == a.earlier.SHA256, ChainBroken, differentLogMessage)
	}
	if a.resumeSeq == 0 {
		return false
	}
	before := a.lastReread
	a.lastReread = (entryRef{e.Seq, e.SHA256})
	if before.Seq != 0 && e.Seq <= a.resumeSeq {
		a.check(ruleSequence, e.Seq == before.Seq+1, SequenceGap, fmt.Sprintf("entry %d is out of sequence: the previous entry is %d", e.Seq, before.Seq))
		a.check(ruleChain, e.Prev == before.SHA256, ChainBroken, "the entry's \"prev\" field does not match the hash of the "+
			"previous entry")
	}
	if e.Seq < a.resumeSeq {
		return true
	}
	a.resumeSeq = 0
	if e.Seq > a.head.Seq {
		if e.Seq == a.head.Seq+1 && e.Prev == a.head.SHA256 {
			a.compareVerifiedHead()
		}
		// the caller checks whether e is the next entry, and reports a gap if it is not
		return false
	}
	a.check(ruleChain, e.SHA256 == a.head.SHA256, ChainBroken, differentLogMessage)
	a.compareVerifiedHead()
	return true
}

// compareVerifiedHead checks the signed head if it refers to an entry that was verified before the
// audit was saved. The check is skipped once the audit has a finding, because the data in the store
// might then belong to a different log.
func (a *Audit) compareVerifiedHead() {
	head := a.want.head
	if head.Size == 0 || head.Size > a.want.tree.Size() || a.report.First != nil || !a.store.isUsable() {
		return
	}
	var seen []byte
	seen, a.store.err = a.store.Get(headKey(head.Size))
	here := a.at
	a.at = head.Position
	a.recordHeadMatch(bytes.Equal(seen, headDigest(head)))
	a.at = here
}

// reportTruncation adds a finding to r if the log ends before the last previously verified entry.
func (a *Audit) reportTruncation(r *Report) {
	had, has := a.resumeSeq, a.lastReread.Seq
	if a.earlier.Seq > a.head.Seq && !a.isPartial {
		had, has = a.earlier.Seq, a.head.Seq
	}
	if had == 0 {
		return
	}
	f := &Finding{Code: SequenceGap, Position: events.Position{Seq: had}, Message: fmt.Sprintf("the log was previously verified up to this "+
		"entry, but now ends at entry %d", has)}
	rule := &r.Rules[ruleSequence]
	rule.Checked, rule.Violations = rule.Checked+1, rule.Violations+1
	if rule.First == nil {
		rule.First = f
	}
	if r.First == nil {
		r.First = f
	}
}
