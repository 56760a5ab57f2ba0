package aggregate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides when a query that does not show an action proves that it did not happen (invariant A38).
//
// Suppose that a payment times out after 10 seconds, and the service books it after 15. A query in between
// finds nothing, and a retry would pay twice. Such an answer therefore counts only if the query began a
// positive settling window after the last moment at which the request could have left.

// An absenceKind selects the conditions under which the result of a query counts for an unknown effect.
type absenceKind uint8

const (
	noAbsence       absenceKind = iota // the result counts at once
	plainAbsence                       // it waits for the end of the send and the settling window
	notFoundAbsence                    // it also needs `not_found_is_conclusive`
	strictAbsence                      // it also needs a key that the service retains
	recordBeforeGap                    // it waits only for the settling window after the gap's confirmation
)

// isAbsence reports whether r, the result of a query, is `no_effect` without the service's record of the action.
func (r Result) isAbsence() bool {
	isFinding := r.ProviderRef != "" && r.Evidence.Status >= 200 && r.Evidence.Status <= 299
	return r.Outcome == events.OutcomeNoEffect && !isFinding
}

// A queryResult is the result of a query, with [EndAttempt.NoRecord]. That is unset if it comes from the log.
type queryResult struct {
	Result
	noRecord bool
}

func (c EndAttempt) queryResult() queryResult { return queryResult{c.Result, c.NoRecord} }

// showsNoRecord is like [Result.isAbsence], but includes any other outcome that a rule draws from the lack of one.
func (r queryResult) showsNoRecord() bool { return r.noRecord || !r.mayShowRecord() }

// mayShowRecord is also true if the rule identifies no record, but may rest on one.
func (r Result) mayShowRecord() bool { return !r.isAbsence() && !isNotFoundStatus(r.Evidence.Status) }

func isNotFoundStatus(status int64) bool { return status == 404 || status == 410 }

// CompletesJob reports whether r, the result of a query, is the final result of an accepted job. An absence
// with `retry` describes a lost request, but the service has received the request of a job.
func (r Result) CompletesJob() bool {
	if r.Retry && r.isAbsence() {
		return false
	}
	return r.isFinal()
}

// absenceKindOf classifies the result that a rule has drawn from a query about e.
func (s *State) absenceKindOf(e *Effect, r queryResult) absenceKind {
	isFailure := r.Outcome == events.OutcomeNoEffect || r.Outcome == events.OutcomeFailed
	if r.Evidence.Rule == "" || !isFailure {
		return noAbsence
	}
	switch {
	case r.Retry: // its provider reference may be that of the query
		return strictAbsence
	case r.mayShowRecord() && s.mayBeEarlierRecord(e, r.Result): // the owner's rule was not meant for an absence
		return strictAbsence
	case r.showsNoRecord():
		return plainAbsence
	case s.mayHaveLostAttempt(e) && !e.IsFromGap():
		return recordBeforeGap
	}
	return noAbsence
}

// AwaitsWindow reports whether the result with which c ends a query about e holds only if the service had by then shown
// every request. An older answer therefore cannot stand in for it.
func (s *State) AwaitsWindow(e *Effect, c EndAttempt) bool {
	return s.absenceKindOf(e, c.queryResult()) != noAbsence
}

// QueryFindsOtherAttempts reports whether a query about e can find the records of several attempts.
func (s *State) QueryFindsOtherAttempts(e *Effect) bool {
	return s.sharesKeyWithEarlierSend(e) || s.mayHaveLostAttempt(e) || s.mayRepeatLostFailure(e)
}

func (s *State) sharesKeyWithEarlierSend(e *Effect) bool {
	link := e.Prepared.Binding.Retry
	return link != nil && link.FirstClaimAt != 0 && s.hasRecordPerAttempt(e)
}

// mayHaveLostAttempt reports whether a gap may hide a later attempt with e's key and a record of its own.
func (s *State) mayHaveLostAttempt(e *Effect) bool {
	isHidden := e.IsFromGap() || s.precedesGap(e) && s.head.Gap.Confirmed
	return isHidden && s.hasRecordPerAttempt(e)
}

// hasRecordPerAttempt is false if e's service enforces the key, and so has one record for all attempts.
func (s *State) hasRecordPerAttempt(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && !op.Contract.Supports()["key_enforced"]
}

// mayBeEarlierRecord reports whether the record that r shows may be that of an earlier attempt with e's key.
func (s *State) mayBeEarlierRecord(e *Effect, r Result) bool {
	if s.mayRepeatLostFailure(e) {
		return !isSameReference(r.ProviderRef, e.ProviderRef())
	}
	if e.Prepared.Binding.Retry == nil {
		return false
	}
	own, isShared := e.causalRecord(), s.sharesKeyWithEarlierSend(e)
	for _, c := range s.step(own).withKeyOf(own) {
		earlier := s.Effect(c.EffectID)
		switch {
		case c.EffectID == e.ID:
			return false
		case earlier == nil && c.Claimed && isShared:
			return true
		case earlier == nil, earlier.Claim == nil, earlier.loggedReason() == events.ReasonNotSent, earlier.isSettledByAbsence():
			// It has left no record.
		case isSameReference(earlier.ProviderRef(), r.ProviderRef):
			return true
		case isShared && (earlier.ProviderRef() == "" || r.ProviderRef == ""):
			return true
		}
	}
	return false
}

// settlingQueryResult returns the result with which a query has settled e, or the zero value.
func (e *Effect) settlingQueryResult() Result {
	d := e.Settled
	if d == nil || d.Evidence.Source != string(events.MethodQuery) {
		return Result{}
	}
	return Result{Outcome: d.Outcome, Evidence: d.Evidence, ProviderRef: d.ProviderRef, Retry: d.Retry}
}

// isSettledByAbsence includes a conclusive "not found".
func (e *Effect) isSettledByAbsence() bool { return e.settlingQueryResult().isAbsence() }

// isSettledByStrictAbsence reports whether only the settling window makes the attempt after e safe.
func (s *State) isSettledByStrictAbsence(e *Effect) bool {
	return s.absenceKindOf(e, queryResult{Result: e.settlingQueryResult()}) == strictAbsence
}

// IsProvenAbsent reports whether the live effect of a concern ended because the service had no record of it
// after a positive settling window, and neither a gap nor an acknowledgement may hide that it was done otherwise.
func (s *State) IsProvenAbsent(n *NotDone, cause wire.AttentionCause) bool {
	if cause != wire.AttentionRejected && cause != wire.AttentionNotRetried {
		return false
	}
	op := s.Operation(n.Operation, n.Version)
	if op == nil || op.Contract.Reconcile == nil || op.Contract.Reconcile.SettlingWindow <= 0 {
		return false // without reading the record
	}
	e := s.Effect(n.EffectID)
	if e == nil || e.Unknown == nil || !e.isSettledByAbsence() || e.Acknowledged != nil || s.precedesGap(e) {
		return false
	}
	// Releases before 0.10.0 did not wait for the window.
	return slices.ContainsFunc(e.Attempts, func(a Attempt) bool {
		return a.AttemptID == e.Settled.AttemptID && a.StartedAt >= e.Unknown.Since.Add(s.settlingWindow(e))
	})
}

func (s *State) settlingWindow(e *Effect) time.Duration {
	if op := s.contract(&e.Prepared.Binding); op != nil && op.Contract.Reconcile != nil {
		return op.Contract.Reconcile.SettlingWindow
	}
	return 0
}

// An absenceTerm tells from when an absence counts.
type absenceTerm struct {
	// from is the earliest start of a query whose absence counts. It is [Never] if another field is set.
	from events.Instant
	// awaitedNode has to restart first, because its process may still be sending.
	awaitedNode string
	// obstacle explains why no absence will count.
	obstacle string
}

const forLaterEffects = ` (if the service shows every action within a known "settling_window", a new version can finish later ` +
	"effects; see docs/start/lost-requests.md)"

// absenceTermOf has every condition under which the ledger accepts an absence of the unknown effect e. The
// reconciler checks the account and the service's clock, which the log does not show.
func (s *State) absenceTermOf(e *Effect, kind absenceKind, at events.Instant) absenceTerm {
	never := func(why string) absenceTerm { return absenceTerm{from: Never, obstacle: why} }
	op := s.contract(&e.Prepared.Binding)
	if op == nil || op.Contract.Reconcile == nil {
		return never("the operation has no query")
	}
	c, window := op.Contract, op.Contract.Reconcile.SettlingWindow
	switch {
	case e.IsFromGap():
		return never(onlySuccessSettles)
	case kind == recordBeforeGap && window > 0:
		return absenceTerm{from: s.head.Gap.Since.Add(window)}
	case e.IsCall():
		return never("the node cannot tell whether the producer's function has ended")
	case c.MCP != nil && c.MCP.Command != nil:
		return never("the MCP server keeps running, and may still process the call")
	case kind == notFoundAbsence && !c.Reconcile.NotFoundIsConclusive:
		return never(`its version of the operation lacks "not_found_is_conclusive"` + forLaterEffects)
	case window <= 0:
		return never(`its version of the operation lacks a positive "settling_window"` + forLaterEffects)
	case s.HasUncertainSendTime(e):
		return never("the clock may have been wrong when the effect was sent")
	}
	term := s.sendCutoff(e, c)
	if s.precedesGap(e) {
		// The missing history may have found the same absence, and sent the step again with the same key.
		if !s.head.Gap.Confirmed {
			return never("part of the ledger's history is missing, and its owner has not confirmed that")
		}
		term.from = max(term.from, s.head.Gap.Since)
	}
	if term.from != Never {
		term.from = term.from.Add(window)
	}
	if kind != strictAbsence || term.obstacle != "" || e.Claim == nil || e.Claim.IdempotencyUntil == 0 {
		return term
	}
	endsTooLate := term.from != Never && term.from >= e.Claim.IdempotencyUntil
	if endsTooLate || at >= e.Claim.IdempotencyUntil {
		return never(`the service may forget the key ("idempotency.retention") before a query can prove anything`)
	}
	return term
}

// sendCutoff tells from when neither the original send nor a resubmission can leave.
func (s *State) sendCutoff(e *Effect, c *operation.Contract) absenceTerm {
	if e.Unknown.Reason == events.ReasonHistoryMissing {
		return copySendCutoff(e, c)
	}
	if c.Kind == operation.KindExec && !hasProgramExited(e) {
		return absenceTerm{from: Never, obstacle: "the program may still be running, or its request may still be sent"}
	}
	var over events.Instant
	var senders []events.Dispatcher
	if e.Unknown.SendEnded {
		over = e.Unknown.Since
	} else {
		senders = append(senders, e.Claim.Dispatcher)
	}
	for _, a := range e.Attempts {
		if a.Method == events.MethodResubmitSameKey {
			senders = append(senders, a.Dispatcher)
		}
	}
	for _, d := range senders {
		ended, hasEnded := s.incarnationEndTime(d)
		if !hasEnded {
			return absenceTerm{from: Never, awaitedNode: d.Node}
		}
		over = max(over, ended)
	}
	if c.Kind == operation.KindNATS { // an executor may begin a request until then, even if its sender is gone
		over = max(over, e.lastSendDeadline())
	}
	// The missing history may contain a resubmission, for as long as the service retains the key.
	if s.precedesGap(e) && c.Reconcile.ResubmitSameKey {
		over = max(over, e.Claim.IdempotencyUntil)
	}
	return absenceTerm{from: over}
}

// lastSendDeadline returns the latest deadline of e's claim and of its resubmissions.
func (e *Effect) lastSendDeadline() events.Instant {
	last := e.Claim.deadline()
	for _, a := range e.Attempts {
		if a.Method == events.MethodResubmitSameKey {
			last = max(last, a.Deadline)
		}
	}
	return last
}

// copySendCutoff tells from when no other copy of the ledger can send an effect, because it has expired in
// every copy.
func copySendCutoff(e *Effect, c *operation.Contract) absenceTerm {
	if c.Kind == operation.KindExec || c.Reconcile.ResubmitSameKey {
		return absenceTerm{from: Never, obstacle: "another copy of the ledger may still perform the action"}
	}
	return absenceTerm{from: e.Prepared.Binding.ExpiresAt.Add(c.Timeout + clockSkewMargin)}
}

// clockSkewMargin allows for another machine's clock.
const clockSkewMargin = time.Minute

// hasProgramExited reports whether the subprocess that executed the effect is known to have exited.
// A subprocess can outlive the node that started it, so the only proof that it has exited is a
// result reported by that node.
func hasProgramExited(e *Effect) bool {
	return e.Unknown.SendEnded && e.Unknown.Reason != events.ReasonDispatcherLost &&
		!slices.ContainsFunc(e.Attempts, func(a Attempt) bool { return a.Method == events.MethodResubmitSameKey })
}

// judgeAbsence returns the end of e's running query, with a result that is inconclusive if it rests on an
// absence that does not count. The start of the query decides, because the service may have answered at once.
func (tx *draft) judgeAbsence(e *Effect, c EndAttempt) EndAttempt {
	if e.State == wire.StateSettled {
		if c.Result.isFinal() && !c.Result.CompletesJob() {
			c.Result = c.Result.withoutProof("the service has no record of the job, which proves nothing, because it had accepted the job")
		}
		return c
	}
	kind := tx.s.absenceKindOf(e, c.queryResult())
	if c.NotFound {
		kind = notFoundAbsence
	}
	if kind == noAbsence {
		return c
	}
	term := tx.s.absenceTermOf(e.withSendEndedAt(c.SendEndedAt), kind, tx.in.At)
	counts := e.Running().StartedAt >= term.from
	switch {
	case counts && c.NotFound:
		c.Result.Outcome, c.Result.Reason = events.OutcomeNoEffect, events.ReasonReconciled
	case counts && tx.in.IsFull && c.Result.Retry && tx.s.keepsTrying(e):
		// The ledger retries only in the entry that settles an attempt.
		c.Result = c.Result.withoutProof(describeAbsence(c.queryResult()) + ", but " + noRoomForRetry)
		c.Unanswered = true
	case counts, c.Result.Evidence.Rule == "":
	case term.obstacle != "":
		c.Result = c.Result.withoutProof(describeAbsence(c.queryResult()) + ", but that proves nothing, because " + term.obstacle)
	default:
		// An early query must not use up the attempts, which would also stop the automatic ones.
		c.Result = c.Result.withoutProof(describeAbsence(c.queryResult()) + ", but the query was early: that counts only " + tx.s.describeTerm(term))
		c.Unanswered = true
	}
	return c
}

const noRoomForRetry = "the step cannot be sent again while the disk is below disk_reserve or the log is full; it waits for a query after space is freed"

// withSendEndedAt returns the unknown effect e as if its send had reported its end at the given time, unless
// that is zero.
func (e *Effect) withSendEndedAt(at events.Instant) *Effect {
	if at == 0 || e.Unknown.SendEnded {
		return e
	}
	ended, unknown := *e, *e.Unknown
	unknown.SendEnded, unknown.Since = true, max(at, unknown.Since)
	ended.Unknown = &unknown
	return &ended
}

// isLateAbsence reports whether r, the result of a query that is no longer running, rests on an absence.
// `isAboutJob` is set if the query asked for the result of an accepted job.
func (s *State) isLateAbsence(e *Effect, r queryResult, isAboutJob bool) bool {
	switch {
	case isAboutJob && e.State == wire.StateSettled:
		return r.isFinal() && !r.CompletesJob()
	case r.Outcome == events.OutcomeFailed && e.State == wire.StateSettled && !r.showsNoRecord():
		return false // whichever attempt has failed, the step may have been charged
	}
	kind := s.absenceKindOf(e, r)
	if kind == recordBeforeGap {
		return e.State == wire.StateUnknown // otherwise the record may contradict the settlement
	}
	isOwnRecord := r.Retry && !r.showsNoRecord() && !s.mayBeEarlierRecord(e, r.Result)
	if isOwnRecord && e.Settled != nil && e.Settled.Evidence.Source == sourceOperator {
		return false // it is too late to allow a retry, but it can show the operator's mistake
	}
	return kind != noAbsence
}

func describeAbsence(r queryResult) string {
	switch {
	case r.Outcome == events.OutcomeFailed && r.mayShowRecord() && r.noRecord:
		return "the rule " + r.Evidence.Rule + " has matched an answer that may have no record of the effect"
	case r.Outcome == events.OutcomeUnknown || r.showsNoRecord():
		return "the service has no record of the effect"
	case r.Retry:
		return "the service shows a refusal that a slow request may still follow"
	}
	return "the service shows a record that may be an earlier attempt's"
}

func (s *State) describeTerm(term absenceTerm) string {
	if term.awaitedNode != "" {
		return "once the node " + term.awaitedNode + ", which may still be sending, has restarted and the settling_window has passed"
	}
	from := s.head.Clock.WallTime(term.from).Time().Add(time.Second - 1)
	return "from " + from.Format(time.RFC3339) + ", when no request can arrive and the settling_window has passed"
}

// withoutProof returns an inconclusive result with the evidence of r.
func (r Result) withoutProof(why string) Result {
	r.Evidence.Detail = why
	return Result{Reason: events.ReasonUnclassified, Evidence: r.Evidence}
}

// The rest of this file tells why queries have not settled an unknown effect, and when another one
// can. Nothing here is stored, but [State.autoQueryTime] uses it to postpone the node's automatic
// queries.

// lastQuery returns the latest query about e that has ended and satisfies the predicate, or nil.
func (e *Effect) lastQuery(matches func(*Attempt) bool) *Attempt {
	for i := range slices.Backward(e.Attempts) {
		if a := &e.Attempts[i]; a.Method == events.MethodQuery && a.Result != "" && matches(a) {
			return a
		}
	}
	return nil
}

// hasAnswer reports whether the service has told a query what it has. That includes an early query, and a
// 404 for which the contract has no rule, although neither counts toward [MaxAttempts].
func (a *Attempt) hasAnswer() bool {
	if a.Evidence == nil {
		return !a.Unanswered
	}
	return !a.Unanswered || a.Evidence.Rule != "" || isNotFoundStatus(a.Evidence.Status)
}

// expectedAbsence returns the kind of absence that the last answer about the unknown effect e was. If no rule
// has matched yet, it returns the kind of the contract's first rule for an absence.
func (s *State) expectedAbsence(e *Effect) absenceKind {
	evidence := events.Evidence{Status: 200}
	if last := e.lastQuery((*Attempt).hasAnswer); last != nil && last.Evidence != nil && last.Evidence.Rule != "" {
		evidence = *last.Evidence
	}
	for name, rule := range s.contract(&e.Prepared.Binding).Contract.QueryRules() {
		isCandidate := name == evidence.Rule || evidence.Rule == "" && isAbsenceRule(rule)
		if !isCandidate {
			continue
		}
		if rule.NotFound {
			return notFoundAbsence
		}
		r := Result{Outcome: rule.Outcome, Retry: rule.Retry, Evidence: events.Evidence{Rule: name, Status: evidence.Status}}
		r.ProviderRef = evidenceReference(e, evidence)
		// The log lacks NoRecord, but a failure that had identified its record would have settled e.
		return cmp.Or(s.absenceKindOf(e, queryResult{r, false}), s.absenceKindOf(e, queryResult{r, true}))
	}
	return noAbsence
}

// evidenceReference returns the provider reference that a rule has taken from a response about e, or "".
func evidenceReference(e *Effect, evidence events.Evidence) string {
	return namedTestimony(events.Contradicted{Evidence: evidence}, e).providerRef
}

func isAbsenceRule(r operation.RuleTerms) bool {
	if r.NotFound {
		return true
	}
	return r.Outcome == events.OutcomeNoEffect && !r.HasProviderRef
}

// expectedTerm is [State.absenceTermOf] for [State.expectedAbsence].
func (s *State) expectedTerm(e *Effect, at events.Instant) absenceTerm {
	kind := s.expectedAbsence(e)
	if kind == noAbsence {
		return absenceTerm{from: Never, obstacle: "its version of the operation has no rule for an action that the service does not show"}
	}
	return s.absenceTermOf(e, kind, at)
}

// A queryUse is what a query by an operator would achieve.
type queryUse uint8

const (
	queryHelpsNow queryUse = iota
	queryHelpsLater
	queryRepeatsAnswer // the service has answered, and waiting gives that answer no more weight
)

// queryOutlook describes the queries about the unknown effect e, whose contract must have one.
func (s *State) queryOutlook(e *Effect, at events.Instant) (*wire.QueryOutlook, queryUse) {
	term := s.expectedTerm(e, at)
	decisive := term.from
	if term.obstacle != "" { // the action can still appear
		decisive = e.Unknown.Since.Add(s.settlingWindow(e))
	}
	use, answered := queryHelpsNow, e.lastQuery((*Attempt).hasAnswer)
	switch {
	case e.Running() != nil:
		use = queryHelpsLater
	case answered == nil:
	case answered.StartedAt >= decisive:
		use = queryRepeatsAnswer
	case at < decisive:
		use = queryHelpsLater
	}
	o := &wire.QueryOutlook{Why: s.explainLastQuery(e, term)}
	switch automatic := s.autoQueryTime(e, at); {
	case e.Running() != nil:
		o.Running = true
	case automatic == Never:
		o.Automatic, o.Node = true, term.awaitedNode
	case automatic != 0:
		o.Automatic, o.At, o.Node = true, max(automatic, at), term.awaitedNode
	case e.countedAttempts() >= MaxAttempts, use == queryRepeatsAnswer:
	case decisive == Never:
		o.Node = term.awaitedNode
	case at < decisive:
		o.At = decisive
	}
	return o, use
}

// explainLastQuery returns why the last query did not settle e, or "" if there was none. The text has neither
// a time nor words of the service, so that many effects can share it in a notification.
func (s *State) explainLastQuery(e *Effect, term absenceTerm) string {
	last := e.lastQuery(func(*Attempt) bool { return true })
	if last == nil {
		return ""
	}
	var evidence events.Evidence
	if last.Evidence != nil {
		evidence = *last.Evidence
	}
	foundNothing := "the last query did not find the action"
	if evidence.Status <= 299 && evidenceReference(e, evidence) != "" {
		foundNothing = "the last query found a record that may be an earlier attempt's"
	}
	isAbsence := evidence.Rule != "" && s.expectedAbsence(e) != noAbsence
	switch {
	case isAbsence && term.obstacle != "":
		return foundNothing + ", but that proves nothing, because " + term.obstacle
	case isAbsence && last.StartedAt < term.from:
		return foundNothing + ", but was early: the action can still appear"
	case evidence.Rule != "" && evidence.Detail != "":
		return "the last query was inconclusive: " + evidence.Detail
	case last.hasAnswer() && evidence.Status != 0:
		return fmt.Sprintf(`the answer to the last query (status %d) proves nothing by the operation's "reconcile.rules"`, evidence.Status)
	case last.hasAnswer():
		return "the last query was inconclusive"
	case evidence.Status != 0:
		return fmt.Sprintf("the service did not answer the last query (status %d)", evidence.Status)
	}
	return "the last query got no answer"
}
