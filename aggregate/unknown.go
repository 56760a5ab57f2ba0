package aggregate

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Unknown outcomes
//
// A send without a proven outcome may have happened. Its effect is unknown, and keeps its whole
// reservation (A6) until typed evidence settles it (A7). Reconciliation looks for that evidence.
//
// For example, a payment times out. An automatic query finds it at the bank, and settles it as
// succeeded. Finding nothing would prove less, because the request might still arrive.
//
// In this chapter, an attempt is one query or one resubmission, which sends the same request with
// the same idempotency key. An effect has [MaxAttempts] in all, including the automatic ones. An
// absence is an answer that does not show the action. The settling window is how long the service
// can take to show one. An absence counts only if its query began at least that long after every
// send had ended, and never without a window (A38). A resubmission passes the checks of a claim, with listed differences (A16).
// A job is an action that the service has accepted and finishes later.
//
// This file starts, ends and schedules attempts. unknown_absence.go judges absences,
// unknown_resubmit.go authorizes resubmissions, unknown_operator.go has an operator's settlement
// and acknowledgement, and unknown_job.go has jobs, polls and webhooks. evidence.go handles
// evidence that disputes a settlement. See specification section 9.
//
// Replay: Apply reaches [State.nextAutoAttemptTime] with its delays and [MaxAttempts]. In
// unknown_job.go, it reaches the polling schedule, [State.endAttempt] and predicates such as
// [Effect.countedAttempts] and [Effect.finalOutcome]. An edit there can change how existing logs
// are replayed. The rest only decides or schedules new commands, or builds views. aggregate/audit
// rechecks attempts, settlements and jobs in its settle.go, complete.go and webhook.go, which need
// the same change. It imports the limits of attempts, so lowering one can make `verify` reject an
// existing log. Of the conditions for an absence, its evidence.go rechecks only some, and only for a
// conclusive "not found".

// Limits on reconciliation (specification section 9).
const (
	MaxAttempts            = 8
	DefaultAttemptDeadline = 30 * time.Second
	MaxAttemptDeadline     = 10 * time.Minute
	resubmitMargin         = time.Minute
)

// MaxEvidence is the maximum size in bytes of an operator's evidence document, and of the evidence
// that a rule extracts from a response.
const MaxEvidence = 8 << 10

// decide authorizes a single, time-limited reconciliation attempt for an effect whose outcome is
// unknown.
func (c StartAttempt) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := tx.lookupEffectForOperator(c.Caller, user, c.EffectID, policy.ActionReconcile)
	if refusal != nil {
		return refusal
	}
	completes := tx.isCompletionQuery(e, c.Method)
	switch {
	case e.State == wire.StateSettled && !completes:
		tx.d.Repeat = true
		return nil
	case e.State != wire.StateUnknown && !completes:
		return wire.NewError(wire.IllegalTransition, "an effect can be reconciled only if its outcome is unknown")
	case len(e.Deferred) > 0:
		return wire.NewError(wire.IllegalTransition, "the service has reported an outcome that could not be applied, so only an operator can "+
			"settle the effect; check the service's records, and use effectd settle, or effectd correct --release-key if the action came back")
	case e.Running() != nil:
		return wire.NewError(wire.AttemptInProgress, "a reconciliation attempt is already running")
	case e.countedAttempts() >= MaxAttempts:
		return wire.NewError(wire.ReconciliationUnsupported, "the effect has reached the maximum number of reconciliation attempts")
	}
	deadline := DefaultAttemptDeadline
	if c.DeadlineMS > 0 {
		deadline = time.Duration(c.DeadlineMS) * time.Millisecond
	}
	if deadline > MaxAttemptDeadline {
		return wire.FieldError(wire.InvalidRequest, "deadline_ms", "must not be longer than ten minutes")
	}
	method := c.Method
	method = cmp.Or(method, events.MethodQuery)
	contract := tx.s.contract(&e.Prepared.Binding)
	if contract == nil {
		return wire.NewError(wire.ReconciliationUnsupported, "the effect's contract is not registered")
	}
	end := tx.in.At.Add(deadline)
	if user.ExpiresAt != 0 {
		end = min(end, user.ExpiresAt)
	}
	switch method {
	case events.MethodQuery:
		if !contract.Contract.Supports()["query"] {
			return wire.FieldError(wire.ReconciliationUnsupported, "method", "the operation does not declare a query")
		}
	case events.MethodResubmitSameKey:
		if refusal := checkResubmittable(e, contract.Contract, end, c.CredentialSHA256); refusal != nil {
			return refusal
		}
		if refusal := tx.s.checkResubmitAuthority(e, user, tx.in.At); refusal != nil {
			return refusal
		}
		for _, task := range tx.s.taskWithAncestors(e.Tenant, e.TaskID()) {
			end = min(end, task.ExpiresAt)
		}
	default:
		return wire.FieldError(wire.InvalidRequest, "method", "must be \"query\" or \"resubmit_same_key\"")
	}
	tx.emitAttemptStart(e, c.Actor(), method, c.Dispatcher, end)
	return nil
}

// isCompletionQuery reports whether a reconciliation attempt with method m is a query for the final
// result of an accepted job. It returns false for a resubmission, because an accepted job is never
// resubmitted.
func (tx *draft) isCompletionQuery(e *Effect, m events.Method) bool {
	op := tx.s.contract(&e.Prepared.Binding)
	return e.Accepted() && m != events.MethodResubmitSameKey && op != nil && op.Contract.Supports()["query"]
}

// emitAttemptStart emits the event that starts a reconciliation attempt. The attempt must already
// have been authorized.
func (tx *draft) emitAttemptStart(e *Effect, by events.Actor, m events.Method, d events.Dispatcher, deadline events.Instant) {
	tx.d.AttemptID = events.AttemptID(tx.nextID())
	tx.emitEffectEvent(e, by, events.ReconcileStarted{AttemptID: tx.d.AttemptID, Method: m, AuthorizedBy: by, Dispatcher: d, Deadline: deadline})
}

// lookupEffectForOperator looks up the effect that an operator wants to act on, within the
// operator's tenant. It returns an error if the policy does not allow the action, or if the
// operator is the user who requested the effect.
func (tx *draft) lookupEffectForOperator(c Caller, user events.User, id events.EffectID, action string) (*Effect, *wire.Error) {
	e, refusal := tx.findTenantEffect(c, id)
	if refusal != nil {
		return nil, refusal
	}
	if e.isOwnedBy(user) {
		return nil, wire.NewError(wire.Forbidden, "you cannot perform this action on your own effect")
	}
	if op := tx.s.contract(&e.Prepared.Binding); op != nil {
		if allowed, _ := tx.s.authorize(action, user, op.Contract, tx.s.policyContext(e, op.Contract)); allowed.Allow {
			return e, nil
		}
	}
	return nil, wire.NewError(wire.PolicyDenied, "the owner's policy does not allow "+action)
}

// decide records the result of an attempt. Only a conclusive result settles the effect.
func (c EndAttempt) decide(tx *draft) *wire.Error {
	e := tx.s.Effect(c.EffectID)
	if e == nil {
		return wire.NoSuchEffect()
	}
	tx.d.EffectID, tx.d.AttemptID, tx.mayRepeat = e.ID, c.AttemptID, true
	c.Result = tx.enforceRequiredEvidence(e, tx.s.sanitizeResult(e, c.Result))
	c.Result = tx.s.withoutEarlierResult(e, c)
	if c.Result.isReturn() {
		tx.endWithReturn(e, c)
		return nil
	}
	if e.cannotEndCall(c.Result) {
		c.Result = c.Result.withoutProof("the result proves nothing, because the producer may still perform the action, or the result may be an earlier attempt's")
	}
	running := e.Running()
	if running == nil || running.AttemptID != c.AttemptID {
		tx.recordLateResult(e, c)
		return nil
	}
	if c.NotFound || running.Method == events.MethodQuery {
		c = tx.judgeAbsence(e, c)
	}
	actor, result, settled := running.AuthorizedBy, c.Result, e.State == wire.StateSettled
	evidence := trimInconclusive(result).Evidence
	// The service's result is stored with the settlement or completion, not with the attempt.
	evidence.Result, evidence.ResultSealed = nil, ""
	lacksFinalOutcome := settled && !result.isFinal()
	deferral := tx.s.deferralCause(e, result)
	if result.Outcome == events.OutcomeUnknown || lacksFinalOutcome || deferral != "" {
		e = tx.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: c.AttemptID, Result: events.AttemptInconclusive, Evidence: &evidence,
			Unanswered: c.Unanswered})
		tx.hasAdvanced = true
		if tx.s.ReportsOtherJob(e, result) {
			tx.recordContradiction(e, actor, result)
		}
		if deferral != "" && result.Outcome != events.OutcomeUnknown && !c.queryResult().showsNoRecord() {
			tx.deferEvidence(e, actor, result, deferral)
		}
		return nil
	}
	e = tx.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: c.AttemptID, Result: events.AttemptConclusive, Evidence: &evidence})
	if settled {
		tx.complete(e, actor, result, settleOptions{attempt: c.AttemptID})
		return nil
	}
	tx.settleWithEvidence(e, actor, result, settleOptions{attempt: c.AttemptID})
	return nil
}

// recordLateResult records the result of an attempt that was superseded or interrupted. Conclusive
// evidence is never dropped, even if it arrives after the attempt has ended. An absence is, because
// only a running query can meet its conditions.
func (tx *draft) recordLateResult(e *Effect, c EndAttempt) {
	actor, completing := events.SystemActor, c.AttemptID == "" && e.Polling != nil // only a poll can lack an attempt
	for _, a := range e.Attempts {
		if a.AttemptID == c.AttemptID {
			actor, completing = a.AuthorizedBy, a.Completing
		}
	}
	isQuery, isAboutJob := !c.endsResubmission(e), completing || c.AttemptID == ""
	e = tx.s.evidenceOwner(e, c.Result)
	switch {
	case c.Result.Outcome == events.OutcomeUnknown:
	case isQuery && tx.s.isLateAbsence(e, c.queryResult(), isAboutJob):
	case completing && e.Accepted() && c.Result.isFinal():
		tx.complete(e, actor, c.Result, settleOptions{})
	case e.State == wire.StateSettled:
		tx.recordOvertakenResult(e, actor, c.Result)
	case e.State == wire.StateUnknown:
		tx.settleWithEvidence(e, actor, c.Result, settleOptions{late: true})
	case e.State == wire.StateDispatched && e.ID != c.EffectID:
		tx.settleWithEvidence(e, actor, c.Result, settleOptions{})
	}
}

// endsResubmission reports whether c is the end of a resubmission of e, and not of a query or a poll.
func (c EndAttempt) endsResubmission(e *Effect) bool {
	return slices.ContainsFunc(e.Attempts, func(a Attempt) bool {
		return a.AttemptID == c.AttemptID && a.Method == events.MethodResubmitSameKey
	})
}

// autoAttemptDelays lists how long to wait before each automatic reconciliation attempt. Each delay
// is measured from the previous attempt or from the end of the settling window. The list has fewer
// than [MaxAttempts] entries, so that operators can still make attempts after the automatic ones.
var autoAttemptDelays = [...]time.Duration{time.Second, 30 * time.Second, 5 * time.Minute, 30 * time.Minute}

// MaxAutoAttempts is the maximum number of automatic reconciliation attempts for an effect.
const MaxAutoAttempts = len(autoAttemptDelays)

// AutoAttempt is the command that starts an effect's next automatic reconciliation attempt. The
// effect's contract must allow automatic attempts (specification section 9).
type AutoAttempt struct {
	EffectID   events.EffectID
	Dispatcher events.Dispatcher
}

func (c AutoAttempt) decide(tx *draft) *wire.Error {
	e := tx.s.Effect(c.EffectID)
	tx.d.EffectID = c.EffectID
	if !tx.s.IsAutoDue(e, tx.in.At) {
		tx.d.Repeat = true
		return nil
	}
	tx.emitAttemptStart(e, events.SystemActor, events.MethodQuery, c.Dispatcher, tx.in.At.Add(AutoDeadline(tx.s.contract(&e.Prepared.Binding).Contract)))
	return nil
}

// AutoDeadline returns the time limit of an automatic query. Each page of a paged query may have to
// wait for the operation's rate, and for a send that takes the turn before it.
func AutoDeadline(c *operation.Contract) time.Duration {
	if !c.Reconcile.IsPaged() {
		return DefaultAttemptDeadline
	}
	interval := c.Rate.Interval()
	if c.PerResource != nil {
		interval += c.PerResource.Rate.Interval()
	}
	return min(DefaultAttemptDeadline+2*operation.MaxPages*interval, MaxAttemptDeadline)
}

// IsAutoDue reports whether an automatic attempt for the effect may start at the given time.
func (s *State) IsAutoDue(e *Effect, at events.Instant) bool {
	due := s.nextAutoAttemptTime(e)
	return due != 0 && due <= at
}

// IsAutoPostponed reports whether the node holds back a due automatic query, because the absence of the effect
// would not count at the given time. The schedule in the state, and so [State.IsAutoDue], ignores that.
// `sendEndedAt` is as in [EndAttempt].
func (s *State) IsAutoPostponed(e *Effect, sendEndedAt, at events.Instant) bool {
	return e != nil && e.State == wire.StateUnknown && s.autoQueryTime(e.withSendEndedAt(sendEndedAt), at) > at
}

// autoQueryTime returns when the node makes its next automatic query about the unknown effect e. That is zero
// if it makes none, and [Never] until another node has restarted.
//
// The first query is always on schedule, because it can find the action. A later one waits for a settling
// window that has begun, and the last one until an absence can count.
func (s *State) autoQueryTime(e *Effect, at events.Instant) events.Instant {
	due, made := s.nextAutoAttemptTime(e), e.countAutoAttempts()
	if due == 0 || made == 0 {
		return due
	}
	term := s.expectedTerm(e, at)
	hasWindowBegun := term.from <= max(due, at).Add(s.settlingWindow(e))
	if term.obstacle == "" && (hasWindowBegun || made == MaxAutoAttempts-1) {
		return max(due, term.from)
	}
	return due
}

// AutoQueryNeedsRoom reports whether the node holds back the next automatic query about e while it has no
// room for a retry, because only that query can still lead to one. That is the last query, or any after an
// answer that was late enough to count.
func (s *State) AutoQueryNeedsRoom(e *Effect, sendEndedAt, at events.Instant) bool {
	if e == nil || e.State != wire.StateUnknown || !s.keepsTrying(e) || s.expectedAbsence(e) != strictAbsence {
		return false
	}
	term, answered := s.expectedTerm(e.withSendEndedAt(sendEndedAt), at), e.lastQuery((*Attempt).hasAnswer)
	isAbsent := answered != nil && answered.Evidence != nil && answered.Evidence.Rule != "" && answered.StartedAt >= term.from
	return term.obstacle == "" && (isAbsent || e.countAutoAttempts() == MaxAutoAttempts-1)
}

func (e *Effect) countAutoAttempts() (n int) {
	for i := range e.Attempts {
		if e.Attempts[i].AuthorizedBy == events.SystemActor {
			n++
		}
	}
	return n
}

// DueAuto yields the effects for which [State.IsAutoDue] is true, the longest overdue first.
func (s *State) DueAuto(at events.Instant) iter.Seq[events.EffectID] {
	return func(yield func(events.EffectID) bool) {
		s.auto.Scan(func(key string, id events.EffectID) bool { return dueKeyTime(key) <= at && yield(id) })
	}
}

// NextAuto returns the effect whose automatic reconciliation attempt is due next, and the due time.
// It returns zero values if no attempt is scheduled.
func (s *State) NextAuto() (events.EffectID, events.Instant) {
	_, id, _ := s.auto.Min()
	return id, earliestTimeInIndex(s.auto)
}

// nextAutoAttemptTime returns the time of an effect's next automatic attempt, or zero if there is
// none.
func (s *State) nextAutoAttemptTime(e *Effect) events.Instant {
	switch {
	case e == nil || e.Running() != nil:
		return 0
	case e.Polling != nil:
		return e.Polling.Next
	case e.State != wire.StateUnknown || e.countedAttempts() >= MaxAttempts || len(e.Deferred) > 0:
		return 0
	}
	o := s.contract(&e.Prepared.Binding)
	if o == nil || o.Contract.Reconcile == nil || !o.Contract.Reconcile.Auto {
		return 0
	}
	from, made := e.Unknown.Since.Add(o.Contract.Reconcile.SettlingWindow), e.countAutoAttempts()
	if made == 0 && e.IsFromGap() { // the service has already listed the action
		from = e.Unknown.Since
	}
	for _, a := range e.Attempts {
		from = max(from, a.StartedAt)
	}
	if made >= MaxAutoAttempts {
		return 0
	}
	return from.Add(autoAttemptDelays[made])
}
