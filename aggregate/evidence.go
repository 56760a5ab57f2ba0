package aggregate

import (
	"cmp"
	"encoding/json/v2"
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
)

// # Later evidence
//
// An effect is settled at most once (A3), but webhooks, late responses and queries can arrive
// afterward, and can disagree. The ledger must keep such evidence without counting a redelivery
// twice.
//
// For example, an operator settles a payout as no_effect, and a webhook then reports that it was
// paid. The ledger records a contradiction and charges the cost. The payout takes its business key
// back, and an unclaimed next attempt of its step is ended.
//
// A contradiction differs from earlier evidence in the outcome, the provider reference or the cost.
// It raises an alarm until an operator closes it. A corroboration agrees, and adds something. A
// late job is one that is reported after the settlement. Here, a correction is an operator's signed
// change of the cost, which can also release the business key.
//
// Differing evidence is recorded, its effect is not collected while the alarm is open, and only a
// completion, a return or a correction lowers a cost (A17). While a step is in doubt, none of its attempts is
// claimed (A10).
//
// evidence_correct.go has corrections, and evidence_return.go the returns that a service reports (A43).
// evidence_reference.go finds effects by their provider reference. evidence_step.go attributes evidence to an attempt, and
// warns about evidence that cannot be applied. evidence_unsafe.go says when a version's unsafe rules
// no longer count. See "Contradictions" and "Corrections" in specification section 9.
//
// Replay: Apply reaches [Effect.isDisputed], [Effect.OpenContradictions], the tracking of late
// jobs, [State.foldReturned], [State.CanBeReturned], and [State.foldUnapplied] with the lookups of its warnings. An edit there can change how
// existing logs are replayed. [State.differences], [State.isNews], [State.evidenceOwner] and
// [Correct] only decide new commands. aggregate/audit rechecks the resulting events in its
// contradiction.go, correct.go and alarm.go, and tracks doubts and late jobs in its doubt.go and
// latejob.go. Those need the same change.

// A testimony is what one piece of evidence states about an effect.
type testimony struct {
	outcome     events.Outcome
	accepted    bool // the evidence shows only that a job was accepted
	providerRef string
	stated      events.Amounts // the cost that the evidence states
	defaulted   events.Amounts // the cost that was assumed in the other units
	corrected   events.Amounts // what a job's completion left charged, in the units that were corrected before it
}

// statedCost returns the valid amounts that r states.
func statedCost(r Result) events.Amounts {
	if len(r.Cost) == 0 || r.Outcome == events.OutcomeNoEffect {
		return nil
	}
	stated := maps.Clone(r.Cost)
	maps.DeleteFunc(stated, func(u events.Unit, amount int64) bool {
		return u == UnitEffects || amount < 0 || amount > events.MaxAmount
	})
	return nilIfEmpty(stated)
}

// earlierTestimony returns the evidence with which r is compared: the completion of a job if r is
// final, and the settlement otherwise. Corrections are not evidence about the service, but a completion
// without a cost takes over those that precede it.
func (s *State) earlierTestimony(e *Effect, r Result) testimony {
	ruleUnits := func(rule string) []events.Unit {
		if op := s.contract(&e.Prepared.Binding); op != nil {
			return op.Contract.StatedUnits(rule)
		}
		return nil
	}
	d := e.Settled
	was := testimony{outcome: d.Outcome, accepted: d.Means == events.MeansAccepted, providerRef: cmp.Or(d.ProviderRef, e.corroboratedRef()),
		stated: d.StatedCost, defaulted: d.Cost}
	if was.stated == nil && !d.CostInvalid { // settled before log format 4, or without a stated cost
		was.stated = events.Amounts{}
		for _, u := range ruleUnits(d.Evidence.Rule) {
			was.stated[u] = d.Cost[u]
		}
	}
	if r.isFinal() && e.corroboratedJob() != jobNone && !e.hasEarlierRequest() {
		was.providerRef = d.ProviderRef // the result of the only job may have its own reference
	}
	c := e.Completion
	if c == nil {
		return was
	}
	if !r.isFinal() {
		// A late acceptance may use the reference of the result. Its estimate is then not compared either.
		if isSameReference(r.ProviderRef, c.ProviderRef) && was.providerRef != "" && was.providerRef != c.ProviderRef {
			was.providerRef, was.accepted = c.ProviderRef, false
		}
		return was
	}
	final := testimony{outcome: c.Outcome, providerRef: cmp.Or(c.ProviderRef, was.providerRef), stated: events.Amounts{}, defaulted: events.Amounts{},
		corrected: e.correctedCostAtCompletion()}
	for _, amounts := range []events.Amounts{d.Cost, c.Cost} {
		for u, amount := range amounts {
			final.defaulted[u] += amount
		}
	}
	if c.Outcome != events.OutcomeNoEffect && len(ruleUnits(c.Evidence.Rule)) == 0 {
		maps.Copy(final.stated, was.stated)
	}
	maps.Copy(final.stated, c.StatedCost)
	return final
}

// correctedCostAtCompletion returns what e's completion left charged, or the current charge if that is
// higher, in the units that an operator had corrected while the job was running.
func (e *Effect) correctedCostAtCompletion() events.Amounts {
	cost := events.Amounts{}
	for _, c := range e.Corrections {
		if c.At <= e.Completion.At {
			maps.Copy(cost, c.Cost)
		}
	}
	for u := range cost {
		cost[u] = max(cost[u]+e.Completion.Cost[u], e.currentCost()[u])
	}
	return cost
}

// valueDifferences compares the provider reference and the cost of new evidence with was.
//
// A job's acceptance can arrive after its result, and can have its own reference and an estimated
// cost. Its reference is compared only if `retried` is set, because the step may then have started
// two jobs.
func (was testimony) valueDifferences(now testimony, retried bool) (all []events.Difference) {
	isLateAcceptance := now.accepted && !was.accepted && was.outcome != events.OutcomeNoEffect
	if was.providerRef != "" && now.providerRef != "" && was.providerRef != now.providerRef && (retried || !isLateAcceptance) {
		all = append(all, events.DiffersInProviderRef)
	}
	for u, amount := range now.stated {
		if !isLateAcceptance && was.differsInCost(u, amount) {
			return append(all, events.DiffersInCost)
		}
	}
	return all
}

// differsInCost reports whether a stated amount differs from the one that was stated earlier or, if there
// is none, is above the one that was assumed. The default itself always agrees: an operator who corrected
// it has overruled that amount, and the released audits accept no such contradiction.
func (was testimony) differsInCost(u events.Unit, amount int64) bool {
	if earlier, isStated := was.stated[u]; isStated {
		return amount != earlier
	}
	if corrected, isCorrected := was.corrected[u]; isCorrected && amount < was.defaulted[u] {
		return amount > corrected
	}
	return amount > was.defaulted[u]
}

// testimonyOf returns what r states.
func (s *State) testimonyOf(r Result) testimony {
	return testimony{outcome: r.Outcome, accepted: !r.isFinal(), providerRef: r.ProviderRef, stated: statedCost(r)}
}

// differencesFromOutcome returns the values in which r differs from e's settlement or completion.
func (s *State) differencesFromOutcome(e *Effect, r Result) (all []events.Difference) {
	if !e.isConsistentWith(r) || e.isReversedBy(r) {
		all = append(all, events.DiffersInOutcome)
	}
	now := s.testimonyOf(r)
	if r.isReturn() {
		now.stated = nil // a fee is not the cost of the action
	}
	values := s.earlierTestimony(e, r).valueDifferences(now, e.hasEarlierRequest())
	switch {
	case all != nil, r.Outcome != events.OutcomeSucceeded, !s.hasComeBack(e):
	case slices.Contains(values, events.DiffersInProviderRef):
		all = append(all, events.DiffersInOutcome) // another action stands, and must be charged
	case e.Returned == nil:
	case e.hasSuccessWith(r.ProviderRef), !e.hasStatedCost():
		return nil // the action has come back, whatever it had cost
	}
	return append(all, values...)
}

// differences returns the values in which r differs from the evidence for the settled effect e. It
// returns nil if r agrees with that evidence or with an earlier contradiction.
func (s *State) differences(e *Effect, r Result) []events.Difference {
	now := s.testimonyOf(r)
	for _, c := range e.Contradicted {
		switch {
		case c.Outcome != r.Outcome, c.Means == events.MeansAccepted && r.isFinal():
		case isSameEvidence(c.Evidence, r.Evidence):
			return nil
		case len(c.Differs) == 0:
			if c.Evidence.Source == SourceWebhook && r.Evidence.Source == SourceWebhook &&
				len(namedTestimony(c, e).valueDifferences(now, e.hasEarlierRequest())) == 0 {
				return nil
			}
		case c.ProviderRef == "" && c.Evidence.Source != sourceOperator && e.isDeniedBy(r):
			// The earlier contradiction may have been about another request. This one names the payment.
		case len(recordedTestimony(c, e).valueDifferences(now, e.hasEarlierRequest())) == 0:
			return nil
		}
	}
	return s.differencesFromOutcome(e, r)
}

// ReportsOtherJob reports whether r shows an accepted job under another provider reference than e's,
// which the log does not have yet. A poll is compared in nothing else, because the cost of a running
// job can change.
func (s *State) ReportsOtherJob(e *Effect, r Result) bool {
	return e.Accepted() && r.Means == events.MeansAccepted && !s.isReadOnly(e) && slices.Contains(s.differences(e, r), events.DiffersInProviderRef)
}

// recordedTestimony returns what one of e's contradictions states.
func recordedTestimony(c events.Contradicted, e *Effect) testimony {
	was := testimony{outcome: c.Outcome, accepted: c.Means == events.MeansAccepted, providerRef: c.ProviderRef, stated: c.StatedCost}
	if c.Outcome != events.OutcomeReturned { // a fee defaults to zero
		was.defaulted = e.Prepared.Binding.MaxCost
	}
	return was
}

// namedTestimony returns what a contradiction from before log format 4 states. Such an event has its
// values only in its evidence.
func namedTestimony(c events.Contradicted, e *Effect) testimony {
	var named struct {
		ProviderRef string         `json:"provider_ref"`
		Cost        events.Amounts `json:"cost"`
	}
	_ = json.Unmarshal(c.Evidence.Named, &named) // a value that cannot be read counts as not stated
	return testimony{outcome: c.Outcome, providerRef: named.ProviderRef, stated: named.Cost, defaulted: e.Prepared.Binding.MaxCost}
}

// isReversedBy reports whether r denies a success that a contradiction proved under the same provider
// reference, and that is still charged. Such evidence agrees with the settled outcome again, but it
// is news unless the service had given that outcome with a reference, which r may only repeat.
func (e *Effect) isReversedBy(r Result) bool {
	if r.ProviderRef == "" || r.Outcome == events.OutcomeSucceeded || r.Evidence.Source == sourceOperator || isZeroCost(e.currentCost()) {
		return false
	}
	source := e.Settled.Evidence.Source
	if e.Completion != nil {
		source = e.Completion.Evidence.Source
	}
	return (source == sourceOperator || e.ProviderRef() == "") && slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool {
		return c.Outcome == events.OutcomeSucceeded && c.ProviderRef == r.ProviderRef
	})
}

// isDeniedBy reports whether r names the reference of e's recorded success, which is still charged,
// and gives another outcome.
func (e *Effect) isDeniedBy(r Result) bool {
	return r.ProviderRef != "" && r.ProviderRef == e.ProviderRef() && r.Outcome != events.OutcomeSucceeded &&
		e.finalOutcome() == events.OutcomeSucceeded && !isZeroCost(e.currentCost())
}

// hasEarlierRequest reports whether e's step may have sent more than one request, because an earlier
// attempt was claimed or e was resubmitted.
func (e *Effect) hasEarlierRequest() bool {
	r := e.Prepared.Binding.Retry
	return r != nil && r.FirstClaimAt != 0 || e.wasResubmitted()
}

// recordContradiction compares new evidence with the evidence for a settled effect, and records it
// if it differs. Any additional cost that the evidence proves is charged as overrun.
func (tx *draft) recordContradiction(e *Effect, actor events.Actor, r Result) {
	// A read changes nothing, so a late response to a read is never a contradiction.
	if tx.s.isReadOnly(e) {
		return
	}
	differs := tx.s.differences(e, r)
	if len(differs) == 0 {
		tx.corroborate(e, actor, r)
		return
	}
	tx.contradict(e, actor, r, differs)
}

// contradict records that r differs from the earlier evidence for e in the given values.
func (tx *draft) contradict(e *Effect, actor events.Actor, r Result, differs []events.Difference) {
	d := events.Contradicted{Outcome: r.Outcome, Evidence: r.Evidence, Differs: differs}
	cost := tx.s.provenCost(e, r, d.Differs)
	if e.isUndone() && r.isFreeFailure(cost) {
		return // the service agrees with the correction
	}
	switch {
	case slices.Contains(d.Differs, events.DiffersInOutcome):
		d.Cost, _ = costChange(e.totalSpent(), spentAmounts(r.Outcome, cost))
	case d.PutsInDoubt():
		d.Cost, _ = costChange(e.totalSpent(), statedCost(r))
	}
	d.Means, d.ProviderRef, d.StatedCost = r.Means, r.ProviderRef, statedCost(r)
	tx.emitEffectEvent(e, actor, d)
	tx.hasAdvanced = true
	tx.stopStepIfInDoubt(e.causalRecord())
}

// provenCost returns the total cost up to which the contradicting evidence r charges e.
func (s *State) provenCost(e *Effect, r Result, differs []events.Difference) events.Amounts {
	if r.isReturn() {
		return statedCost(r)
	}
	cost, _, _ := chargedCost(e, r)
	// A failure proves no cost that it does not state. The maximum is then only an assumption, which
	// gives way to an operator's correction of the same action.
	if r.Outcome == events.OutcomeFailed && e.finalOutcome() != events.OutcomeNoEffect && !slices.Contains(differs, events.DiffersInProviderRef) {
		stated := statedCost(r)
		maps.DeleteFunc(cost, func(u events.Unit, _ int64) bool {
			_, isStated := stated[u]
			return !isStated && e.isCorrectedIn(u)
		})
	}
	return cost
}

// isDisputed reports whether the effect's action may have happened in spite of its outcome. Closing
// an alarm does not end the dispute.
func (e *Effect) isDisputed() bool {
	switch outcome := e.finalOutcome(); {
	case slices.ContainsFunc(e.Contradicted, events.Contradicted.PutsInDoubt), len(e.Deferred) > 0, e.MayBeReturned:
		return true
	case outcome == events.OutcomeUnknown, outcome == events.OutcomeSucceeded:
		return false
	case outcome == events.OutcomeNoEffect && slices.ContainsFunc(e.Corrections, func(c Correction) bool { return len(c.Charged) > 0 }):
		return true
	}
	return e.HasUnapplied || e.hasOtherSuccess()
}

// hasOtherSuccess reports whether the service has reported a success, or an accepted job, under
// another reference than the effect's own. The failure of the effect's own job does not undo that.
func (e *Effect) hasOtherSuccess() bool {
	return slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool {
		return c.Outcome == events.OutcomeSucceeded && slices.Contains(c.Differs, events.DiffersInProviderRef)
	})
}

// OpenContradictions returns the number of the effect's contradictions that no operator has closed.
func (e *Effect) OpenContradictions() int {
	if e == nil {
		return 0
	}
	return len(e.Contradicted) - e.ContradictionsClosed
}

// EachContradicted calls f for every effect that has an open contradiction, oldest effect first. It
// stops when f returns false. These effects are always in memory.
func (s *State) EachContradicted(f func(*Effect) bool) {
	s.alarms.Scan(func(_ string, id events.EffectID) bool { return f(s.Effect(id)) })
}

// corroborate records evidence that agrees with a settled effect, if it adds something.
func (tx *draft) corroborate(e *Effect, actor events.Actor, r Result) {
	if e.Returned != nil || !e.isConsistentWith(r) || !tx.s.isNews(e, r) {
		return
	}
	r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
	next := tx.emitEffectEvent(e, actor, events.Corroborated{Evidence: r.Evidence, Means: r.Means, ProviderRef: r.ProviderRef})
	if wasRunning, isRunning := e.corroboratedJob() == jobRunning, next.corroboratedJob() == jobRunning; wasRunning != isRunning {
		tx.hasAdvanced = true
	}
	tx.stopStepIfInDoubt(e.causalRecord())
}

// isNews reports whether agreeing evidence adds something to the settled effect e.
//
//	corroborated job   evidence                   is recorded if
//	running or ended   any                        it is that job's result
//	none               a late job's acceptance    it is the first report after an operator's settlement
//	none               anything else              it has the first provider reference, or is the result
//	                                              of the only request after an operator's settlement
//
// The first provider reference tells a second charge from a redelivery. A job that is accepted after
// an operator's settlement holds the business key until its result is recorded too, in either order.
func (s *State) isNews(e *Effect, r Result) bool {
	if e.corroboratedJob() != jobNone {
		return s.isResultOfCorroboratedJob(e, r)
	}
	isFirstAfterOperator := e.Settled.Evidence.Source == sourceOperator && e.Corroborated == nil
	if !r.isFinal() && e.Settled.Means != events.MeansAccepted {
		return isFirstAfterOperator
	}
	isFirstReference := r.ProviderRef != "" && e.ProviderRef() == ""
	isOnlyResult := isFirstAfterOperator && r.Evidence.Source == SourceWebhook && r.isFinal() && !e.hasEarlierRequest()
	return isFirstReference || isOnlyResult
}

// isResultOfCorroboratedJob reports whether r ends e's corroborated job. The redelivery of a
// contradiction agrees with the log too, but can be about another job.
func (s *State) isResultOfCorroboratedJob(e *Effect, r Result) bool {
	if !r.isFinal() || !e.canBeResultOf(e.corroboratedRef(), r.ProviderRef) {
		return false
	}
	return len(s.earlierTestimony(e, r).valueDifferences(testimony{providerRef: r.ProviderRef}, true)) == 0
}

func (e *Effect) corroboratedRef() string {
	if e.Corroborated == nil {
		return cmp.Or(e.UnclearRef, e.returnedRef())
	}
	return cmp.Or(e.Corroborated.ProviderRef, e.UnclearRef, e.returnedRef())
}

// A late job is one that is reported after its effect was settled: in a corroboration if its
// acceptance agrees with an operator's settlement, and in a contradiction otherwise. It holds the
// business key until its result is recorded. It cannot be queried and its result may never be
// delivered, so an operator's correction can also state that it has finished.

// A jobState is the state of the one late job that a corroboration can report.
//
//	from         event                            to
//	jobNone      its acceptance is corroborated   jobRunning
//	jobRunning   its result is a contradiction    jobEnded
//	jobRunning   a correction finishes it         jobEnded
//	any          its result is corroborated       jobNone
//
// The jobs that contradictions report are listed in [Effect.RunningJobs] while they run. See
// [jobReport] for their transitions.
type jobState int

const (
	jobNone jobState = iota
	jobRunning
	jobEnded
)

// corroboratedJob returns the state of the job whose acceptance agreed with an operator's settlement.
func (e *Effect) corroboratedJob() jobState {
	switch {
	case e.Corroborated == nil, e.Corroborated.Means != events.MeansAccepted:
		return jobNone
	case e.Settled.Means == events.MeansAccepted: // it is the effect's own job
		return jobNone
	case e.LateJobFinished, slices.ContainsFunc(e.Contradicted, e.endsCorroboratedJob):
		return jobEnded
	}
	return jobRunning
}

// hasLateJob reports whether a late job may still be running.
func (e *Effect) hasLateJob() bool {
	return len(e.RunningJobs) > 0 || e.corroboratedJob() == jobRunning
}

// canBeResultOf reports whether a result can belong to a job, given their references. If the step has
// sent several requests, a result that does not name the job may be that of another request.
func (e *Effect) canBeResultOf(job, result string) bool {
	return !e.hasEarlierRequest() || job == "" || job == result
}

// endsCorroboratedJob reports whether a contradiction is the result of e's corroborated job.
func (e *Effect) endsCorroboratedJob(c events.Contradicted) bool {
	isResult := c.Means != events.MeansAccepted && c.Evidence.Source == SourceWebhook
	return isResult && !slices.Contains(c.Differs, events.DiffersInProviderRef) && e.canBeResultOf(e.corroboratedRef(), c.ProviderRef)
}

// isSuccessOfFinishedJob reports whether d shows that the corroborated job succeeded, after an
// operator had stated that it was over.
func (e *Effect) isSuccessOfFinishedJob(d events.Corroborated) bool {
	return e.LateJobFinished && d.Means != events.MeansAccepted && e.Settled.Outcome == events.OutcomeSucceeded
}

// A jobReport is what a contradiction states about the jobs in [Effect.RunningJobs].
type jobReport int

const (
	reportsNoListedJob jobReport = iota // the list stays as it is
	reportsNewJob                       // the job is added
	reportsNamedResult                  // the job with the same reference is removed
	reportsOtherResult                  // the first job that the result can belong to is removed
)

// trackJobs updates e.RunningJobs for the contradiction c, which e has and old does not.
func (e *Effect) trackJobs(old *Effect, c events.Contradicted) {
	report, ended := old.classifyAcceptance(c), -1
	if c.Means != events.MeansAccepted {
		report = e.classifyResult(old, c)
	}
	switch report {
	case reportsNoListedJob:
	case reportsNewJob:
		e.RunningJobs = append(slices.Clone(old.RunningJobs), c.ProviderRef)
	case reportsNamedResult:
		ended = slices.Index(old.RunningJobs, c.ProviderRef)
	case reportsOtherResult:
		ended = slices.IndexFunc(old.RunningJobs, func(job string) bool { return e.canBeResultOf(job, c.ProviderRef) })
	}
	if ended >= 0 {
		e.RunningJobs = slices.Concat(old.RunningJobs[:ended], old.RunningJobs[ended+1:])
	}
}

// classifyAcceptance classifies a new contradiction that reports a job's acceptance.
func (e *Effect) classifyAcceptance(c events.Contradicted) jobReport {
	isOwnJob := slices.Equal(c.Differs, []events.Difference{events.DiffersInCost})
	isResultCorroborated := isSameReference(c.ProviderRef, e.corroboratedRef()) && e.corroboratedJob() == jobNone
	isResultContradicted := e.hasReport(c.ProviderRef, false)
	if isOwnJob || isResultCorroborated || isResultContradicted || slices.Contains(e.RunningJobs, c.ProviderRef) {
		return reportsNoListedJob
	}
	return reportsNewJob
}

// classifyResult classifies a contradiction that reports a final result, which e has and old does not.
func (e *Effect) classifyResult(old *Effect, c events.Contradicted) jobReport {
	switch {
	case c.Evidence.Source == sourceOperator: // it is about the effect's own job
		return reportsNoListedJob
	case c.ProviderRef != "" && slices.Contains(old.RunningJobs, c.ProviderRef):
		return reportsNamedResult
	case old.hasReport(c.ProviderRef, true): // that job has already ended
		return reportsNoListedJob
	case isSameReference(c.ProviderRef, old.ProviderRef()): // it is about the effect's own action
		return reportsNoListedJob
	case old.corroboratedJob() == jobRunning && e.corroboratedJob() == jobEnded:
		return reportsNoListedJob
	}
	return reportsOtherResult
}

// hasReport reports whether a contradiction from the service has the given reference, and is a job's
// acceptance or a final result, as `isAcceptance` selects.
func (e *Effect) hasReport(reference string, isAcceptance bool) bool {
	return slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool {
		return isSameReference(c.ProviderRef, reference) && (c.Means == events.MeansAccepted) == isAcceptance && c.Evidence.Source != sourceOperator
	})
}

// isSameReference reports whether two provider references are both stated, and equal.
func isSameReference(a, b string) bool { return a != "" && a == b }

// finishLateJobs ends the late jobs that have been reported so far.
func (e *Effect) finishLateJobs() {
	e.RunningJobs, e.LateJobFinished = nil, e.corroboratedJob() != jobNone
}
