package aggregate

import (
	"cmp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Advice and verdicts
//
// An effect's state does not tell a reader what to do next. That also depends on the step's other
// attempts, its rivals and later evidence. This chapter derives the answer in one place, so that
// all interfaces agree.
//
// For example, a refund is settled as no_effect because the connection was refused, and its advice
// is `retry`. Once another step has refunded the same order under the same business key, the advice
// is `stop`.
//
// A [standing] has the facts about an attempt, from which [standing.advice] chooses the advice for
// the producer. A verdict describes the whole step: its fate, such as done or underway, the
// remedies that somebody can apply, and the obstacles to the others.
//
// No remedy in a verdict is refused because of its step's state (A35). The advice is neither
// `retry` nor `new_step` once a rival may have done the work (A19, A21), or a key is recorded as
// already sent (A22).
//
// advice_remedies.go lists the remedies. See "Advice" and "The verdict" in specification section 6.
//
// Replay: Apply reaches [standing.advice] and the functions that compute a standing, for example
// when a collection records a step that is not done. An edit there can change how existing logs are
// replayed. The advice also decides retries and replacements, so check the rules in
// aggregate/audit's retry.go and replace.go, although the audit computes no advice. Verdicts and
// remedies only build views, and the audit does not recheck them.

// A standing contains the facts about an attempt that determine the advice for its step.
type standing struct {
	Ending
	reason  events.Reason // why the attempt ended, or why it cannot be retried
	inDoubt bool
	free    bool // nothing is charged
	// unproven is set if the effect has a late job without a result, or keeps its business key in
	// spite of its outcome.
	unproven  bool
	retryable bool
	collected bool // too little of it remains for a next attempt
	// correctable is set if the producer may request a corrected call of an unknown effect.
	correctable bool
	overtaken   bool // another step may have performed the action, or was denied (invariant A21)
	// undone is the advice for an action that was undone, or "".
	undone wire.Advice
}

// advice implements the table in specification section 6. The first case that fits applies.
func (st *standing) advice() wire.Advice {
	outcome := st.finalOutcome()
	switch {
	case st.undone != "":
		return st.undone
	case st.correctable && !st.inDoubt:
		return wire.AdviceCheckFirst
	case st.State == wire.StateUnknown, st.inDoubt, outcome == events.OutcomePartial, outcome == events.OutcomeFailed && !st.free,
		st.unproven && outcome != events.OutcomeSucceeded:
		return wire.AdviceAskOperator
	case st.Accepted:
		return wire.AdviceAccepted
	case outcome == events.OutcomeSucceeded:
		return wire.AdviceDone
	case st.State == wire.StatePermitted:
		return wire.AdviceRepeat
	case !st.State.Terminal():
		return wire.AdviceWait
	case st.retryable:
		return wire.AdviceRetry
	case st.collected, st.overtaken, st.reason == events.ReasonPolicyDenied, st.reason == events.ReasonApprovalDenied, st.reason == events.ReasonRevoked,
		st.reason == events.ReasonDuplicate:
		return wire.AdviceStop
	}
	return wire.AdviceNewStep
}

// standingOf returns the standing of a live effect. `attempts` is its step, and may be nil if the
// effect is the step's only attempt and cannot be retried.
func (s *State) standingOf(e *Effect, attempts step, at events.Instant) standing {
	return s.withOtherSteps(s.ownStanding(e, attempts, at), e, attempts, at)
}

// ownStanding is the part of [State.standingOf] that does not ask whether another step has done the work.
func (s *State) ownStanding(e *Effect, attempts step, at events.Instant) standing {
	st := standing{Ending: e.status(), correctable: s.allowsCorrectedCall(e)}
	switch {
	case e.Refused != nil:
		st.reason = e.Refused.Reason
	case e.Settled != nil:
		st.reason, st.free = e.Settled.Reason, e.failedWithoutCost()
		st.Accepted, st.unproven = st.Accepted || e.hasLateJob(), e.hasLateJob() || e.KeyState == keyKept
	case e.isBeforeAdmission():
		st.reason = s.lapseReason(e, at)
		if st.reason != "" {
			st.State = wire.StateRefused
		}
	}
	mayBeRetriedInGap := s.mayBeDoneInGap(e) && s.hasRetryableOutcome(e, at)
	st.inDoubt = st.Disputed || mayBeRetriedInGap || s.isContradicted(attempts)
	if e.isRevoked() {
		st.reason = events.ReasonRevoked
	} else if e.isStopped() && st.reason == events.ReasonPolicyDenied && !e.wasDeniedOutright() && !s.wasDeadEnd(e) {
		st.reason = events.ReasonSuperseded // the policy has not seen the correction
	} else if attempts != nil && s.canHaveNextAttempt(attempts, e, at) {
		st.reason = s.sendRefusal(e, byRetry, at)
		st.retryable = st.reason == ""
	}
	return st
}

// withOtherSteps completes the result of [State.ownStanding].
func (s *State) withOtherSteps(st standing, e *Effect, attempts step, at events.Instant) standing {
	if s.isStepUndone(e, attempts) {
		st.undone = s.undoneAdvice(e, at)
		st.inDoubt = st.undone == wire.AdviceAskOperator
	} else if advice := st.advice(); advice == wire.AdviceRetry || advice == wire.AdviceNewStep {
		// Both invite another request, which must not repeat what another step has done.
		st.inDoubt = s.mayBeReplacedInGap(e)
		st.overtaken = s.isAlreadySent(e) || s.hasRival(e, forAdvice, at) || s.mayBeOvertakenUnseen(e, at)
		st.retryable = st.retryable && !st.overtaken
	}
	return st
}

// collectedStanding returns the standing of a collected effect.
func (s *State) collectedStanding(c *Causal, attempts step) standing {
	st := standing{Ending: Ending{State: c.State, Outcome: c.Outcome, Completion: c.Completion, Accepted: c.Accepted}, free: c.Free, collected: true}
	if c.Call != nil && s.replaceableCall(attempts) != nil {
		st.collected = false
	}
	st.unproven = c.Free && s.wasCollectedUnproven(c.EffectID)
	hasUnapplied := s.hasUnapplied(c.EffectID)
	st.inDoubt = s.isContradicted(attempts) || hasUnapplied && st.finalOutcome() != events.OutcomeSucceeded
	switch {
	case c.Undone && hasUnapplied:
		st.undone, st.inDoubt = wire.AdviceAskOperator, true
	case c.Undone:
		st.undone = wire.AdviceStop
	}
	return st
}

// latestStanding returns the standing of a step's latest attempt.
func (s *State) latestStanding(attempts step, at events.Instant) standing {
	if e := s.Effect(attempts.latest().EffectID); e != nil {
		return s.standingOf(e, attempts, at)
	}
	return s.collectedStanding(attempts.latest(), attempts)
}

// stepAdvice returns the advice for a step, which is that of its latest attempt. An earlier attempt
// had no effect, but that is no reason for a new step.
func (s *State) stepAdvice(attempts step, at events.Instant) wire.Advice {
	st := s.latestStanding(attempts, at)
	return st.advice()
}

// addAdvice fills in the advice of an effect's view, and the members that it is derived from.
func (s *State) addAdvice(e *Effect, v *wire.Effect, at events.Instant) {
	var attempts step
	if r := e.Prepared.Binding.Retry; r != nil || e.isReplaced() || s.hasRetryableOutcome(e, at) {
		attempts, v.RetryNumber = s.step(e.causalRecord()), cmp.Or(r, &events.Retry{}).Number
	}
	st := s.standingOf(e, attempts, at)
	v.Advice, v.StepInDoubt, v.Retryable, v.Resubmittable = st.advice(), st.inDoubt, st.retryable, s.isResubmittable(e, at)
	v.Undone = e.isUndone()
	if v.Retryable && e.Settled != nil {
		v.RetryAfterMS = e.Settled.RetryAfterMS
	}
	if attempts != nil && attempts.latest().EffectID != e.ID {
		v.LatestAttempt, v.Advice = attempts.latest().EffectID, s.stepAdvice(attempts, at)
	}
	s.addReplacement(e, v, attempts, &st, at)
	s.addVerdict(e, v, attempts, &st, at)
	if v.LatestAttempt == "" {
		v.Advice = s.shownAdvice(e, v.Advice, at)
	} else {
		v.Advice = s.shownAdvice(s.Effect(v.LatestAttempt), v.Advice, at)
	}
}

// shownAdvice returns the advice that a reply gives for a step, and so tells whether a person is needed. No
// decision reads it, or `wait` would make an unknown effect replaceable. `latest` is nil if it has been collected.
func (s *State) shownAdvice(latest *Effect, advice wire.Advice, at events.Instant) wire.Advice {
	switch {
	case advice == wire.AdviceAskOperator && s.isBeingQueried(latest, at):
		return wire.AdviceWait
	case advice == wire.AdviceNewStep && s.awaitsRelianceReview(latest, at):
		return wire.AdviceAskOperator
	}
	return advice
}

// isBeingQueried reports whether e is unknown, and an automatic query that can resolve its step is running or has a
// known time. e may be nil.
func (s *State) isBeingQueried(e *Effect, at events.Instant) bool {
	if e == nil || e.State != wire.StateUnknown || e.IsCall() || !s.isQueriedAutomatically(e) || s.hasOtherEvidence(e) || s.doubtOfSuccess(e) != "" {
		return false
	}
	if !e.isQueryable(s.contract(&e.Prepared.Binding).Contract) {
		return false
	}
	if running := e.Running(); running != nil {
		hasNext := e.countAutoAttempts() < MaxAutoAttempts && e.countedAttempts() < MaxAttempts
		return running.AuthorizedBy == events.SystemActor || hasNext
	}
	next := s.autoQueryTime(e, at)
	return next != 0 && next != Never
}

// keepsOlderAdvice reports whether e keeps the advice of an earlier release although h has taken the
// given key. That is safe only if a new step would get that key, and h's hold has no end.
func (s *State) keepsOlderAdvice(e *Effect, key string, h keyHolder) bool {
	if s.isPreparedInFormat5(e) || h.Until != 0 {
		return false
	}
	own, newest := s.contract(&e.Prepared.Binding), s.Operation(e.Operation(), 0)
	return own != nil && newest != nil && newest.Contract.BusinessKeyOfRepeat(own.Contract, e.Prepared) == key
}

// mayBeOvertakenUnseen reports whether the key of a new step cannot be computed from e's record, and
// enough time has passed for another step's hold on that key to lapse.
func (s *State) mayBeOvertakenUnseen(e *Effect, at events.Instant) bool {
	within := s.keyRetention(e)
	return within > 0 && at >= e.CreatedAt.Add(within) && s.newestKey(e) == ""
}

// The rest of this file describes a step as a whole (invariant A35). advice_remedies.go lists who
// can do what next. Nothing here is stored, and no decision reads a verdict. However, [Revoke] uses
// [State.findAttempt], [State.stoppedCollected] and [fateOfAdvice].

// Conditions are the facts about an admitted effect that only a running node knows. The zero value knows none.
type Conditions struct {
	// Wait tells why the effect waits. Without it, a verdict does not say whether such an effect needs attention.
	Wait *Wait
	// Credential is the fingerprint of the secrets with which the effect would be sent now.
	Credential events.Digest
}

// Verdict describes the step of a live or collected effect: its fate, whether it needs attention, the remedies,
// and the obstacles to the others. It returns nil if there is no such effect. For a collected effect whose step
// is done or decided, it scans all records.
func (s *State) Verdict(id events.EffectID, known Conditions, at events.Instant) *wire.StepVerdict {
	named := s.findAttempt(id)
	if named == nil {
		named = s.CausalOf(id)
	}
	if named == nil {
		return nil
	}
	return s.review(s.step(named), known, at).verdict(id)
}

// findAttempt returns the [Causal] record of a live effect, or of a collected one that is still reported.
func (s *State) findAttempt(id events.EffectID) *Causal {
	if e := s.Effect(id); e != nil {
		return e.causalRecord()
	}
	if n := findRecord(s, s.notDone, KindNotDone, string(id)); n != nil {
		return s.Causal(n.Tenant, n.RunID, n.CausalID)
	}
	if u, isKnown := s.unapplied.Get(string(id)); isKnown {
		return s.Causal(u.Tenant, u.RunID, u.CausalID)
	}
	return nil
}

// A review is one step at one time.
type review struct {
	s        *State
	at       events.Instant
	known    Conditions
	attempts step
	latest   *Effect  // nil if it has been collected
	standing standing // of the latest attempt
	concern  *Concern // about any attempt, or nil
}

func (s *State) review(attempts step, known Conditions, at events.Instant) *review {
	r := &review{s: s, at: at, known: known, attempts: attempts, latest: s.Effect(attempts.latest().EffectID), standing: s.latestStanding(attempts, at)}
	r.concern = r.findConcern()
	return r
}

// findConcern prefers an alarm about any attempt to the concern about the latest.
func (r *review) findConcern() (found *Concern) {
	for _, attempt := range r.attempts {
		var wait Wait
		if r.known.Wait != nil {
			wait = *r.known.Wait
		} else if e := r.s.Effect(attempt.EffectID); e != nil && e.State == wire.StateAdmitted {
			continue
		}
		switch c := r.s.ConcernAt(attempt.EffectID, wait, r.at); {
		case c == nil:
		case c.Cause == wire.AttentionContradicted:
			return c
		default:
			found = c
		}
	}
	return found
}

// verdict returns the verdict as it is shown with the given attempt.
func (r *review) verdict(shown events.EffectID) *wire.StepVerdict {
	v := &wire.StepVerdict{Fate: r.s.fateOf(r.latest, r.attempts.latest(), &r.standing, r.at), Attempts: len(r.attempts), Latest: r.attempts.latest().EffectID}
	if r.concern != nil {
		v.Attention = r.concern.Cause
	}
	v.Superseded = r.superseded(shown)
	r.addRemedies(v)
	return v
}

// superseded describes the correction that has stopped the step, or returns nil. The reader of an attempt
// with another request may not be allowed to see the amounts.
func (r *review) superseded(shown events.EffectID) *wire.Superseded {
	amounts := &wire.Superseded{}
	switch n := r.s.stoppedCollected(r.attempts.latest()); {
	case r.latest.isStopped() && !r.latest.isDoneAsWanted():
		amounts.Requested, amounts.Corrected = r.latest.Prepared.Binding.MaxCost, r.latest.correctedCost()
	case n != nil:
		amounts.Requested, amounts.Corrected = n.Requested, n.Corrected
	default:
		return nil
	}
	if !r.attempts.currentRequest().has(shown) {
		return &wire.Superseded{}
	}
	return amounts
}

// stoppedCollected returns the record of a collected attempt that a correction has stopped, or nil.
func (s *State) stoppedCollected(c *Causal) *NotDone {
	if !c.Collected {
		return nil
	}
	if n := findRecord(s, s.notDone, KindNotDone, string(c.EffectID)); n != nil && n.Cause == causeSuperseded && !n.Revoked {
		return n
	}
	return nil
}

// fateOfAdvice has the advice that means that the action has happened, or may have.
var fateOfAdvice = map[wire.Advice]wire.Fate{
	wire.AdviceCheckFirst:  wire.FateUnknown,
	wire.AdviceAskOperator: wire.FateUnknown,
	wire.AdviceAccepted:    wire.FateAccepted,
	wire.AdviceDone:        wire.FateDone,
}

// fateOf returns the fate of a step, given the records and the standing of its latest attempt. Only one of
// the records is needed: e if the attempt is live, and otherwise c.
func (s *State) fateOf(e *Effect, c *Causal, st *standing, at events.Instant) wire.Fate {
	switch fate := fateOfAdvice[st.advice()]; {
	case fate != "":
		return fate
	case !st.State.Terminal():
		return wire.FateUnderway
	case e.isStopped(), e == nil && s.stoppedCollected(c) != nil:
		return wire.FateSuperseded
	case st.undone != "":
		return wire.FateUndone
	case e == nil && s.collectedNotDone(c.EffectID) == nil && s.collectedConcern(c.EffectID) == nil:
		return wire.FateStopped
	case e == nil, e.IsUndecided && e.StepEnded == nil:
		return wire.FateNotDone
	case e.StepEnded != nil, isDecision(s.endingReason(e, at)):
		return wire.FateStopped
	}
	return wire.FateNotDone
}

// addVerdict gives the view of e its step's fate and, unless the step is routine, the whole verdict.
// `attempts` and st are as in [State.standingOf].
func (s *State) addVerdict(e *Effect, v *wire.Effect, attempts step, st *standing, at events.Instant) {
	if len(attempts) <= 1 && s.isRoutine(e, at) {
		v.Fate = s.fateOf(e, nil, st, at)
		return
	}
	if attempts == nil {
		attempts = step{e.causalRecord()}
	}
	r := recall(s, stepFact{"review", attempts.latest().EffectID, at}, func() *review { return s.review(attempts, Conditions{}, at) })
	v.Verdict = r.verdict(e.ID)
	v.Fate = v.Verdict.Fate
}

// isRoutine reports whether nobody has a reason to act on a step whose only attempt is e.
func (s *State) isRoutine(e *Effect, at events.Instant) bool {
	switch {
	case e.StepEnded != nil:
		return false
	case e.State == wire.StateAdmitted:
		return s.PauseOf(e) == nil && !s.IsHeld(e) && s.newerVersion(e) == nil
	case e.State == wire.StateDispatched:
		return true
	}
	return e.finalOutcome() == events.OutcomeSucceeded && !e.isRevised() && s.attentionFrom(e, Wait{}, at) > at
}

// ExplainClosed adds to an operator's view of e how the work of a closed step can still be done. A producer is
// not told, because an agent that was denied must not look for another way.
func (s *State) ExplainClosed(reader Caller, e *Effect, v *wire.Effect, at events.Instant) {
	user, _ := s.User(reader.Actor())
	if user.Role != events.RoleOperator {
		return
	}
	if v.KeyReserved && v.ReservedBy == "" { // an operator can revoke any step of the tenant
		v.ReservedBy = s.reservingRival(s.asRequestFor(e.causalRecord(), s.revocationKeysOf(e)[0]), at).EffectID
	}
	if v.Fate != wire.FateStopped || v.Verdict == nil || len(v.Verdict.Remedies) > 0 || v.Guarded || v.LatestAttempt != "" {
		return
	}
	isDenied := v.Reason == events.ReasonApprovalDenied || v.Reason == events.ReasonPolicyDenied
	if isDenied || e.isRevoked() {
		v.Verdict.Instead = s.describeOtherWay(reader, e, v.ReservedBy, at)
	}
}

func (s *State) describeOtherWay(reader Caller, e *Effect, reservedBy events.EffectID, at events.Instant) string {
	for _, r := range s.rivals(e, forAttention, at) {
		switch {
		case r.kind == rivalDenied:
		case s.MaySee(reader, s.Effect(r.EffectID)):
			return "effect " + string(r.EffectID) + " has the same business key, and may have done the work"
		default:
			return "another effect has the same business key, and may have done the work"
		}
	}
	release := ""
	if reservedBy != "" {
		release = ", once an operator has freed the business key (effectd revoke " + string(reservedBy) + " --release-key)"
	}
	if s.isAlreadySent(e) || s.precedesGap(e) || s.mayBeOvertakenUnseen(e, at) {
		return "the work may have been done in another way, so check the service's records before it is requested under a new name" + release
	}
	name := "a new step (--step)"
	if e.IsCall() {
		name = "a new key"
	}
	return "if the work is still needed, and has not been done in another way, an operator can ask its producer to request it under " + name +
		", to which the policy and any approvals apply again" + release
}
