package audit

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Audit reads one log, in order. It is not safe for concurrent use.
type Audit struct {
	report Report
	state  *aggregate.State // behind the last entry
	before before           // the event that is being checked
	head   head
	rules  rules
	books  books
	runs   records[run]
	lives  records[life]
	store  *stored
	part   bool // the log does not begin at entry 1
	want   expected

	rulings []ruling // what made the rules
	again   uint64   // the entry behind which the audit was saved, until it was seen again; 0: none
	past    place    // until then, the last entry that was seen again
	earlier place    // what an earlier audit has seen of the log

	at  events.Position // of the event that is being checked
	now events.Instant  // its entry's time
}

// New returns an audit that expects entry 1.
func New() *Audit {
	store := new(stored)
	a := &Audit{state: aggregate.New(), head: newHead(), rules: newRules(), books: books{}, store: store,
		runs: newRecords(store, "run ", (*run).resting), lives: newRecords(store, "effect ", (*life).resting)}
	a.lives.lighten, a.lives.restore = a.lighten, a.restore
	a.report.Rules = make([]Rule, ruleCount)
	for i := range a.report.Rules {
		a.report.Rules[i].Name = ruleNames[i]
	}
	return a
}

// State is the fold of all entries; it changes with the next one.
func (a *Audit) State() *aggregate.State { return a.state }

// Report says what was found so far. State is the fold of all entries; it
// changes with the next one.
func (a *Audit) Report() Report {
	r := a.report
	r.Rules = append([]Rule(nil), a.report.Rules...)
	a.shorter(&r)
	a.unreached(&r)
	if a.part {
		return r
	}
	if r.State = a.state; r.Before == 0 {
		r.Digest = a.state.Digest()
	}
	for _, l := range a.lives.held {
		if l.Admitted && l.Stage != settled {
			r.Open++
		}
	}
	return r
}

// Body checks the stored bytes of the next entry. Bytes that no writer writes
// are a finding, and the audit goes on behind them.
func (a *Audit) Body(body []byte) {
	e, err := events.Open(body)
	if err == nil {
		a.Next(Digest(e))
		return
	}
	a.at = events.Position{Seq: a.head.Seq + 1}
	if a.again != 0 {
		a.at.Seq = a.past.Seq + 1
	}
	code := CorruptEntry
	if errors.Is(err, events.ErrNewer) || strings.Contains(err.Error(), "version") {
		code = UnknownVersion
	}
	a.check(ruleLedger, false, code, err.Error())
	if a.again != 0 { // the log that was verified has something else there
		a.past = place{a.at.Seq, events.DigestBytes(body)}
		return
	}
	a.report.Entries++
	a.head.Seq, a.head.SHA256 = a.head.Seq+1, events.DigestBytes(body)
}

// Entry checks the next entry.
func (a *Audit) Entry(stored events.Stored) {
	d := Digest(stored)
	d.sha256 = events.DigestBytes(stored.Body)
	a.Next(d)
}

// Next is [Audit.Entry] for an entry that was digested beforehand.
func (a *Audit) Next(d Digested) {
	e := &d.Stored
	if a.at = (events.Position{Seq: e.Seq}); a.repeated(e) {
		return
	}
	a.report.Entries++
	a.now = e.Time
	if a.part {
		a.partial(&d)
		return
	}
	a.chain(e, d.sha256)
	apply, folded := a.fold(e)
	for i := range e.Events {
		ev := &e.Events[i]
		a.report.Events++
		a.at = events.Position{Seq: e.Seq, Index: i}
		a.envelope(e, ev)
		a.event(ev, &d.sums[i])
		apply(i)
	}
	folded()
	a.checkLazy(ruleLedger, e.V == a.head.Format, UnknownVersion,
		func() string {
			return fmt.Sprintf("the entry is of format %d, the log is in format %d", e.V, a.head.Format)
		})
	a.compareHead(e)
	a.state.Seal(e.Seq, e.SHA256, e.Time)
	a.compare(e)
	a.lives.relieve()
	a.runs.relieve()
	a.store.relieve(a.state)
}

// event checks one event and keeps what later ones build on.
func (a *Audit) event(ev *events.Event, s *sums) {
	switch d := ev.Data.(type) {
	case events.LedgerOpened, events.LedgerRecovered, events.OperationRegistered, events.OperationRetired, events.PolicyChanged, events.AccessChanged, events.LimitsChanged, events.KeyChanged, events.PasskeysChanged:
		a.rulings = append(a.rulings, ruling{a.at.Seq, events.CanonicalOf(ev)})
		a.govern(ev)
	case events.TaskOpened:
		a.taskOpened(ev, d)
	case events.TaskClosed:
		a.taskClosed(ev)
	case events.RunCancelled:
		a.runCancelled(ev, d)
	case events.RunFinished:
		a.runFinished(ev, d)
	case events.Collected:
		a.collected(d)
	case events.Prepared:
		a.prepared(ev, d, s)
	default:
		a.effect(ev, s)
	}
}

// check counts one check of a rule, and keeps what it finds. It reports whether
// all is well.
func (a *Audit) check(r ruleID, ok bool, code Code, message string) bool {
	rule := &a.report.Rules[r]
	rule.Checked++
	if ok {
		return true
	}
	rule.Violations++
	f := &Finding{Code: code, Position: a.at, Message: message}
	if rule.First == nil {
		rule.First = f
	}
	if a.report.First == nil {
		a.report.First = f
	}
	return false
}

// checkLazy is [Audit.check] for a message that is only put together if it is needed.
func (a *Audit) checkLazy(r ruleID, ok bool, code Code, message func() string) {
	says := ""
	if !ok {
		says = message()
	}
	a.check(r, ok, code, says)
}
