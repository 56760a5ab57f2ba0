package audit

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// An Audit verifies the entries of one log in order. It is not safe for concurrent use.
type Audit struct {
	report    Report
	state     *aggregate.State // the state after the last checked entry
	before    priorState       // the state before the current event
	head      head
	rules     rules
	books     taskAccounts
	runs      recordCache[run]
	effects   recordCache[effectRecord]
	keys      recordCache[keyRecord]
	usages    recordCache[usage]
	warnings  recordCache[warning]      // keyed by effect ID
	freeCalls recordCache[effectRecord] // the collected calls that can be replaced
	stepKeys  recordCache[stepKeys]     // keyed by the ID of a collected effect
	store     *spillStore
	isPartial bool // the log does not begin at entry 1
	want      expectedHead

	ruleChanges []ruleChange // all rule changes so far
	// resumeSeq is the sequence number of the entry at which the resumed audit was saved. It is
	// reset to 0 once that entry has been read again.
	resumeSeq  uint64
	lastReread entryRef // the last entry reread while resuming
	earlier    entryRef // the last entry that an earlier audit verified

	at  events.Position // position of the current event
	now events.Instant  // time of the current entry
	// later has the events that follow the current one in its entry.
	later []events.Event
}

// New returns an audit that starts at the first entry of a log.
func New() *Audit {
	store := new(spillStore)
	a := &Audit{state: aggregate.New(), head: newHead(), rules: newRules(), books: taskAccounts{}, store: store,
		runs: newRecordCache(store, "run ", (*run).isIdle), effects: newRecordCache(store, "effect ", (*effectRecord).isIdle)}
	a.keys = newRecordCache(store, "key ", func(*keyRecord) bool { return true })
	a.usages = newRecordCache(store, "usage ", func(*usage) bool { return true })
	a.warnings = newRecordCache(store, "warning ", func(*warning) bool { return true })
	a.freeCalls = newRecordCache(store, "call ", func(*effectRecord) bool { return true })
	a.stepKeys = newRecordCache(store, "step keys ", func(*stepKeys) bool { return true })
	a.effects.compact, a.effects.restore = a.compact, a.restore
	a.effects.extraWeight, a.freeCalls.extraWeight = (*effectRecord).extraWeight, (*effectRecord).extraWeight
	a.effects.isPending, a.effects.pending = (*effectRecord).isWaiting, map[string]struct{}{}
	a.report.Rules = make([]Rule, ruleCount)
	for i := range a.report.Rules {
		a.report.Rules[i].Name = ruleNames[i]
	}
	return a
}

// State returns the ledger's state after all of the entries that have been checked so far. The
// state is not a copy, so it changes when the next entry is checked.
func (a *Audit) State() *aggregate.State { return a.state }

// Report returns the findings so far. The report's State field is not a copy, so it changes when
// the next entry is checked.
func (a *Audit) Report() Report {
	r := a.listFindings()
	if a.isPartial {
		return r
	}
	r.State = a.state
	if r.Before == 0 {
		r.Digest = a.state.Digest()
	}
	r.Open += int64(len(a.effects.pending))
	for _, l := range a.effects.inMemory {
		if l.Admitted && l.Stage != stageSettled {
			r.Open++
		}
	}
	return r
}

// FirstFinding returns [Report.First]. Unlike [Audit.Report], it does not read every record.
func (a *Audit) FirstFinding() *Finding { return a.listFindings().First }

func (a *Audit) listFindings() Report {
	r := a.report
	r.Rules = append([]Rule(nil), a.report.Rules...)
	a.reportTruncation(&r)
	a.reportUnreachedHead(&r)
	return r
}

// Body decodes and checks the next entry. If the bytes cannot be decoded, Body records a finding
// and skips the entry.
func (a *Audit) Body(body []byte) {
	e, err := events.Open(body)
	if err == nil {
		a.Next(Digest(e))
		return
	}
	a.at = events.Position{Seq: a.head.Seq + 1}
	if a.resumeSeq != 0 {
		a.at.Seq = a.lastReread.Seq + 1
	}
	code := CorruptEntry
	if errors.Is(err, events.ErrNewer) || errors.Is(err, events.ErrUnknownVersion) {
		code = UnknownVersion
	}
	a.check(ruleLedger, false, code, err.Error())
	if a.resumeSeq != 0 { // the earlier audit verified a different entry at this position
		a.lastReread = entryRef{a.at.Seq, events.DigestBytes(body)}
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

// Next is like [Audit.Entry], but takes an entry whose digests have already been computed by
// [Digest].
func (a *Audit) Next(d Digested) {
	e := &d.Stored
	a.at = (events.Position{Seq: e.Seq})
	if a.recheckVerified(e) {
		return
	}
	a.report.Entries++
	a.now = e.Time
	if a.isPartial {
		a.checkPartialEntry(&d)
		return
	}
	a.checkChain(e, d.sha256)
	apply, folded := a.startFold(e)
	for i := range e.Events {
		ev := &e.Events[i]
		a.report.Events++
		a.at, a.later = events.Position{Seq: e.Seq, Index: i}, e.Events[i+1:]
		a.checkEnvelope(e, ev)
		a.checkOlderFormat(ev)
		a.checkEvent(ev, &d.sums[i])
		a.checkAutomaticPauseRecorded(e, i)
		a.checkLedgerRetryAdmitted(e, i)
		a.checkSequel(e, i)
		a.checkRevokedKey(e, i)
		apply(i)
	}
	folded()
	a.checkLazy(ruleLedger, e.V == a.head.Format, UnknownVersion,
		func() string {
			return fmt.Sprintf("the entry has format %d, but the log is in format %d", e.V, a.head.Format)
		})
	a.compareHead(e)
	a.state.Seal(e.Seq, e.SHA256, e.Time)
	a.compareAccounts(e)
	a.evictRecords()
	a.store.evict(a.state)
}

func (a *Audit) evictRecords() {
	a.effects.evict()
	a.runs.evict()
	a.keys.evict()
	a.usages.evict()
	a.warnings.evict()
	a.freeCalls.evict()
	a.stepKeys.evict()
}

// checkEvent checks one event and records the facts that later checks need.
func (a *Audit) checkEvent(ev *events.Event, s *eventDigests) {
	switch d := ev.Data.(type) {
	case events.LedgerOpened, events.LedgerRecovered, events.OperationRegistered, events.OperationRetired, events.PolicyChanged, events.AccessChanged, events.LimitsChanged, events.KeyChanged, events.PasskeysChanged,
		events.TokenAdded, events.TokenRemoved, events.ConfigApplied, events.AccountPinned, events.ClockConfirmed:
		a.ruleChanges = append(a.ruleChanges, ruleChange{a.at.Seq, events.CanonicalOf(ev)})
		a.checkAttribution(d)
		a.applyRuleChange(ev)
	case events.MarkForgotten:
		a.checkMarkForgotten(ev, d)
	case events.NodeStopped:
		a.checkNodeStopped(ev, d)
	case events.PayloadShredded:
		a.checkPayloadShredded(ev, d)
	case events.AlreadySent:
		a.checkAlreadySent(ev, d)
	case events.KeyReported:
		a.checkKeyReported(ev, d)
	case events.KeysDismissed:
		a.checkKeysDismissed(ev, d)
	case events.Archived:
		a.checkArchived(ev, d)
	case events.TaskOpened:
		a.checkTaskOpened(ev, d)
	case events.TaskAmended:
		a.checkTaskAmended(ev, d)
	case events.TaskClosed:
		a.checkTaskClosed(ev)
	case events.Paused:
		a.checkPaused(ev, d)
	case events.Resumed:
		a.checkResumed(ev, d)
	case events.RunCancelled:
		a.checkRunCancelled(ev, d)
	case events.RunFinished:
		a.checkRunFinished(ev, d)
	case events.Collected:
		a.checkCollected(d)
	case events.Prepared:
		a.checkPrepared(ev, d, s)
	case events.EvidenceUnapplied:
		a.checkUnapplied(ev, d)
	case events.Acknowledged:
		a.checkAcknowledged(ev, d)
	case events.KeyReserved:
		a.checkKeyReserved(ev, d)
	case events.KeyReleased:
		a.checkKeyReleased(ev, d)
	case events.Dismissed:
		a.checkDismissed(ev)
	case events.DenialsDismissed:
		a.checkDenialsDismissed(ev, d)
	default:
		a.checkEffectEvent(ev, s)
	}
}

// check records the result of checking rule r. It increments the rule's check count, adds a finding
// if ok is false, and returns ok.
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

// checkLazy is like [Audit.check], but builds the message only if the check fails.
func (a *Audit) checkLazy(r ruleID, ok bool, code Code, message func() string) {
	text := ""
	if !ok {
		text = message()
	}
	a.check(r, ok, code, text)
}
