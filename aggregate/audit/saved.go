package audit

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// savedFormat changes with what an audit checks and saves: then a log is checked anew.
const savedFormat = 3

// saved is what an audit knows beside what its store has.
type saved struct {
	V      int                 `json:"v"`
	Report Report              `json:"report"`
	Head   head                `json:"head"`
	Tree   checkpoint.Frontier `json:"tree"`
	Rules  []ruling            `json:"rules"`
	Tasks  map[string]*task    `json:"tasks"`
	Lives  map[string]*life    `json:"lives"`
	Runs   map[string]*run     `json:"runs"`
}

// ruling is an event that made the rules what they are.
type ruling struct {
	Seq   uint64     `json:"seq"`
	Event events.Raw `json:"event"`
}

// Save is what [Resume] needs to go on behind the last entry, with the store of the audit. A
// log with a finding is checked anew.
func (a *Audit) Save() ([]byte, error) {
	switch {
	case a.report.First != nil || a.part || a.again != 0:
		return nil, errors.New("only what was verified is saved")
	case !a.store.works():
		return nil, errors.New("an audit without a store is not saved")
	}
	a.store.resident = 0
	a.lives.relieve()
	a.runs.relieve()
	s := saved{V: savedFormat, Report: a.report, Head: a.head, Tree: a.want.tree, Rules: a.rulings, Tasks: map[string]*task{}, Lives: a.lives.held, Runs: a.runs.held}
	for k, t := range a.books {
		s.Tasks[string(k.tenant)+"\x00"+string(k.id)] = t
	}
	text, err := json.Marshal(s)
	return text, errors.Join(err, a.Unread())
}

// Resume goes on where an audit was saved. The state is that of the store, behind the same
// entry. The first entry that it expects is that one again, to see that it is the same log.
func Resume(text []byte, in Store, resident int, state *aggregate.State) (*Audit, error) {
	var s saved
	if err := json.Unmarshal(text, &s, json.RejectUnknownMembers(true)); err != nil {
		return nil, err
	}
	if s.V != savedFormat || state.Seq() != s.Head.Seq || state.Head().SHA256 != s.Head.SHA256 || len(s.Report.Rules) != int(ruleCount) {
		return nil, fmt.Errorf("saved by another version, or not whole: version %d, entry %d, and a state of entry %d", s.V, s.Head.Seq, state.Seq())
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
		a.govern(&ev)
	}
	for k, t := range s.Tasks {
		tenant, id, _ := strings.Cut(k, "\x00")
		a.books[taskKey{events.Tenant(tenant), events.TaskID(id)}] = t
	}
	a.state, a.report, a.head, a.want.tree, a.rulings = state, s.Report, s.Head, s.Tree, s.Rules
	a.at, a.want.verified = events.Position{}, s.Tree.Size()
	a.report.Rules[ruleHead] = Rule{Name: ruleNames[ruleHead]} // that was about another head
	a.lives.take(s.Lives)
	a.runs.take(s.Runs)
	a.again, a.report.Before = s.Head.Seq, s.Head.Seq
	return a, nil
}

// Seq is the entry behind which the audit goes on.
func (a *Audit) Seq() uint64 { return a.head.Seq }

// place is an entry, and its hash.
type place struct {
	Seq    uint64
	SHA256 events.Digest
}

// Knows has an audit that begins anew find it if the log has another entry at a place than it had
// before. It is called before the first entry.
func (a *Audit) Knows(seq uint64, sha256 events.Digest) { a.earlier = place{seq, sha256} }

const notTheLog = "this is not the log that was verified before: it had another entry here"

// repeated checks what was verified before, as far as it is read again: by its hashes alone. It
// reports whether an entry belongs to that.
func (a *Audit) repeated(e *events.Stored) bool {
	if e.Seq == a.earlier.Seq && e.Seq > 0 {
		a.check(ruleChain, e.SHA256 == a.earlier.SHA256, ChainBroken, notTheLog)
	}
	if a.again == 0 {
		return false
	}
	before := a.past
	if a.past = (place{e.Seq, e.SHA256}); before.Seq != 0 && e.Seq <= a.again {
		a.check(ruleSequence, e.Seq == before.Seq+1, SequenceGap, fmt.Sprintf("entry %d follows entry %d", e.Seq, before.Seq))
		a.check(ruleChain, e.Prev == before.SHA256, ChainBroken, "prev is not the hash of the entry before")
	}
	if e.Seq < a.again {
		return true
	}
	a.again = 0
	if e.Seq > a.head.Seq {
		if e.Seq == a.head.Seq+1 && e.Prev == a.head.SHA256 {
			a.metBefore()
		}
		return false // and a gap, unless it is the next one
	}
	a.check(ruleChain, e.SHA256 == a.head.SHA256, ChainBroken, notTheLog)
	a.metBefore()
	return true
}

// metBefore compares a signed head that is of what was verified before, or of a beginning of it.
// After a finding this may be another log, of which the store knows nothing.
func (a *Audit) metBefore() {
	head := a.want.head
	if head.Size == 0 || head.Size > a.want.tree.Size() || a.report.First != nil || !a.store.works() {
		return
	}
	var seen []byte
	seen, a.store.failed = a.store.Get(headKey(head.Size))
	here := a.at
	a.at = head.Position
	a.meetsHead(bytes.Equal(seen, headSum(head)))
	a.at = here
}

// shorter adds to a report that the log ends before what was verified of it.
func (a *Audit) shorter(r *Report) {
	had, has := a.again, a.past.Seq
	if a.earlier.Seq > a.head.Seq && !a.part {
		had, has = a.earlier.Seq, a.head.Seq
	}
	if had == 0 {
		return
	}
	f := &Finding{Code: SequenceGap, Position: events.Position{Seq: had}, Message: fmt.Sprintf("the log was verified up to this entry before, and does not have it any more: it ends with entry %d", has)}
	rule := &r.Rules[ruleSequence]
	rule.Checked, rule.Violations = rule.Checked+1, rule.Violations+1
	if rule.First == nil {
		rule.First = f
	}
	if r.First == nil {
		r.First = f
	}
}
