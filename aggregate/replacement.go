package aggregate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Replacements
//
// A producer that has requested the wrong thing must be able to correct it, without the risk that
// both requests are performed. A correction is a request for the same step that names an attempt in
// `replaces`. If it is accepted, it becomes the step's next attempt, the replacement.
//
// For example, a refund of USD 500 waits for approval, and should have been USD 50. One entry
// withdraws it and prepares the replacement. If the refund is already being sent, the correction
// cannot be applied unless that send provably fails. It still stops the request, so that USD 500 is
// never sent again. A correction that was queued before its producer withdrew the attempt is
// refused, and stops nothing.
//
// An attempt is replaced only if it is its step's latest, and was never claimed, provably did not
// happen, or was undone. The idempotency key changes only after a failure or an undoing (A25). A
// stopped request, also called superseded, stays stopped unless its producer returns to that
// payload (A32). An obstacle is the text that explains why an attempt cannot be replaced.
//
// The chapter has no other file. An operator's correction of a cost is in evidence_correct.go. See
// "Replacements" and "Corrections that cannot be applied at once" in specification section 5.
//
// Replay: Apply reaches [State.replaceObstacle] with all its parts and texts, [State.hasSpentKey],
// [State.howToStartOver], [Effect.foldStepEnded] and the methods of [Effect] that read a stop. An
// edit there can change how existing logs are replayed. [Prepare.replace], [Supersede] and the
// rules for which correction stops a request only decide new commands. aggregate/audit rechecks
// replacements in its replace.go and stops in its stepended.go, which need the same change. It
// cannot check a stop against its correction, which is not in the log.

const olderThanGap = "it is older than a gap in the ledger's history, in which it may have been performed"

// replaceObstacle explains why e, the latest attempt of its step, cannot be replaced. It returns "" if
// e can be. `attempts` is as in [State.standingOf], which has returned st.
func (s *State) replaceObstacle(e *Effect, attempts step, st *standing, at events.Instant) string {
	if why := st.replaceObstacle(); why != "" && !s.isDeniedOnlyByPolicy(e, st, at) {
		return cmp.Or(s.reservationObstacle(e, at), s.callObstacle(e, st), s.denialObstacle(e, st), why)
	}
	switch {
	case s.mayBeDoneInGap(e):
		return olderThanGap
	case st.undone != "" && s.outlastsKey(attempts):
		return "an earlier attempt of its step may have performed its action"
	case s.mayHaveOtherName(e):
		return "it is from before log format 6, and no business key shows whether its action was performed under another name"
	case s.isGuarded(e):
		return "it is a guarded call"
	case s.hasEndedRun(e):
		return "its run has ended"
	case !s.Owned(e) && !e.IsCall():
		return "it was requested by an earlier user with the same name"
	case e.ReliedOn:
		return "an effect that relies on it has been sent"
	case s.mayBeReliedOnUnmarked(e):
		return "an effect that relies on it may have been sent before log format 6"
	}
	if why := s.numberingObstacle(e, attempts); why != "" {
		return why
	}
	return s.keyObstacle(e, st, at)
}

func (s *State) hasEndedRun(e *Effect) bool {
	run := s.Run(e.Tenant, e.Prepared.Context.RunID)
	return run == nil || run.Cancelled || run.Outcome != ""
}

var callKeysUsedUp = fmt.Sprintf("its step has used all %d idempotency keys, one for each attempt that was declined or undone; "+
	"if customers may try more often, give each try its own ID, and use that as the key", events.MaxStepKeys)

// numberingObstacle is the part of [State.replaceObstacle] that concerns the next attempt's name and key.
func (s *State) numberingObstacle(e *Effect, attempts step) string {
	next := e.nextRetry()
	switch name := AttemptName(next.FirstCausalID, next.Number); {
	case next.Number > events.MaxAttemptNumber:
		return fmt.Sprintf("its step has used all %d attempts", events.MaxAttemptNumber)
	case next.KeyChanges+1 == events.MaxStepKeys && s.hasSpentKey(e, attempts) && e.IsCall():
		return callKeysUsedUp
	case next.KeyChanges+1 == events.MaxStepKeys && s.hasSpentKey(e, attempts):
		return fmt.Sprintf("its step has used all %d idempotency keys", events.MaxStepKeys)
	case len(name) > events.MaxID:
		return fmt.Sprintf("its step's name would exceed %d bytes with the attempt number appended", events.MaxID)
	case s.Causal(e.Tenant, e.Prepared.Context.RunID, name) != nil:
		return fmt.Sprintf("another step in the run already has the name that attempt %d would use", next.Number)
	}
	return ""
}

func (st *standing) replaceObstacle() string {
	switch advice := st.advice(); {
	case advice == wire.AdviceDone:
		return "its action has happened"
	case advice == wire.AdviceAccepted:
		return "the service has accepted its job"
	case advice == wire.AdviceAskOperator, advice == wire.AdviceCheckFirst:
		return "the step's action may have happened"
	case st.State == wire.StateDispatched:
		return "it is being sent"
	case st.collected:
		return wasCollected
	case advice == wire.AdviceStop:
		return "it was denied or revoked, or another effect may have performed its action"
	}
	return ""
}

// keyObstacle is the part of [State.replaceObstacle] that concerns the business key.
func (s *State) keyObstacle(e *Effect, st *standing, at events.Instant) string {
	switch {
	case e.AwaitsKeyRelease():
		return "it holds its business key until an operator releases it"
	case s.isAlreadySent(e):
		return "the ledger's owner has recorded its key as already sent"
	case s.hasRival(e, forNextAttempt, at), st.State.Terminal() && s.hasRival(e, forAdmission, at):
		return "another effect with its business key may have performed its action"
	}
	return ""
}

// AwaitsKeyRelease reports whether e is settled, and keeps its business key unless an operator releases it.
func (e *Effect) AwaitsKeyRelease() bool {
	return e.Settled != nil && e.BusinessKey() != "" && !e.releasesKey()
}

// mayHaveOtherName reports whether e ended while the only remedy was a new step, and the ledger would
// not have noticed such a step.
func (s *State) mayHaveOtherName(e *Effect) bool {
	if e.PreparedIn.IsZero() { // log formats 1 and 2 have neither attempts nor business keys
		return true
	}
	if !s.hasEndedBeforeFormat6(e) || e.Reopened {
		return false
	}
	return s.lacksBusinessKey(e)
}

func (s *State) hasEndedBeforeFormat6(e *Effect) bool {
	return s.isFromBeforeFormat6(e) && e.hasEnded() && !e.OpenInFormat6
}

// isFromBeforeFormat6 reports whether the log has been upgraded to format 6 since e was prepared.
func (s *State) isFromBeforeFormat6(e *Effect) bool { return e.PreparedIn.Less(s.head.Format6From) }

// latestReplaceObstacle is like [State.replaceObstacle] for the latest attempt of a step.
func (s *State) latestReplaceObstacle(attempts step, at events.Instant) string {
	if s.Format() < formatWithReplacements {
		return "that requires log format 6"
	}
	st := s.latestStanding(attempts, at)
	if e := s.Effect(attempts.latest().EffectID); e != nil {
		return s.replaceObstacle(e, attempts, &st, at)
	}
	return st.replaceObstacle()
}

// howToStartOver tells the producer of the permitted effect e how to have the same request decided afresh.
func (s *State) howToStartOver(e *Effect, at events.Instant) string {
	if e.IsCall() {
		return "run effectd withdraw " + string(e.ID) + " and then call the function again"
	}
	if s.latestReplaceObstacle(s.step(e.causalRecord()), at) != "" {
		return "withdraw the effect and then submit the action under a new step"
	}
	return `withdraw the effect and then submit the same step with "replaces" (effectd submit --replace)`
}

// attemptToReplace returns the attempt that c replaces, or nil if c is decided as if it named none.
func (s *State) attemptToReplace(c Prepare, attempts step, at events.Instant) *Effect {
	latest := attempts.latest()
	if !c.namesLatestAttempt(s, attempts) || c.Decided || s.latestReplaceObstacle(attempts, at) != "" {
		return nil
	}
	e := s.Effect(latest.EffectID)
	switch {
	case e == nil:
		return s.replaceableCall(attempts)
	case e.Operation() != c.Request.Operation:
		return nil
	case c.NoRevert && c.hasSupersededPayload(s, attempts), c.hasLostToCorrection(s, e):
		return nil
	case e.isBeforeClaim() && !s.HasLapsed(e, at) && c.matchesRequestDigest(latest):
		return nil // it keeps its approvals and its place
	}
	return e
}

// checkNotWithdrawnSince refuses a queued replacement that its producer's withdrawal has overtaken.
func (c Prepare) checkNotWithdrawnSince(s *State, attempts step) *wire.Error {
	if c.Decided || !c.namesLatestAttempt(s, attempts) {
		return nil
	}
	if latest := attempts.latest().EffectID; c.wasQueuedBeforeWithdrawal(s.Effect(latest)) {
		return wire.FieldError(wire.BindingMismatch, "replaces", "effect "+string(latest)+" was withdrawn after this request had been queued, "+
			"so it was not replaced; if you still need the action, publish the request again")
	}
	return nil
}

// revivesStoppedRequest reports whether c would replace a stopped attempt with its own payload, and must not.
func (c Prepare) revivesStoppedRequest(s *State, attempts step, at events.Instant) bool {
	if c.Decided || !c.namesLatestAttempt(s, attempts) {
		return false
	}
	return c.hasLostToCorrection(s, s.Effect(attempts.latest().EffectID)) && s.latestReplaceObstacle(attempts, at) == ""
}

// replace prepares the attempt that replaces `previous`.
func (c Prepare) replace(tx *draft, user events.User, previous *Effect) *wire.Error {
	name := AttemptName(previous.FirstCausalID(), previous.nextRetry().Number)
	stopsAnyway := tx.s.attemptToStop(c, tx.s.step(previous.causalRecord())) != nil
	c.Request.CausalID, c.replaced = &name, tx.recordLapse(previous)
	// An open attempt's reservation and business key must be free for the new one, so its withdrawal comes
	// first. A refusal rolls everything back, because a refused attempt would end the step for a typo.
	rollBack, isOpen := tx.savepoint(), c.replaced.isBeforeClaim()
	if isOpen {
		tx.displaced = previous
		c.replaced = tx.terminateEffectWithDetail(previous, c.Actor(), events.ReasonWithdrawn, "replaced by the next attempt")
		// If a pause refused the request, the open attempt would be sent when the pause ends.
		c.ignoresPause = true
	} else if c.Queued == 0 {
		c.ignoresPause = previous.isReplaceableInPause()
	}
	refusal := c.create(tx, user)
	switch next := tx.s.Effect(tx.d.EffectID); {
	case next == nil:
	case next.State == wire.StateRefused:
		refusal = tx.s.View(next, tx.in.At).RefusalError()
	case refusal == nil, !isOpen:
		return refusal
	}
	rollBack()
	tx.d.EffectID = ""
	if refusal == nil { // the decision asks for more input
		return nil
	}
	explained := *refusal
	explained.Effect = nil
	explained.Message += "; effect " + string(previous.ID) + " was not replaced"
	switch {
	case stopsAnyway:
	case isOpen:
		explained.NotReplaced = previous.ID
		explained.Message += ", and can still be sent unless you withdraw it"
	case tx.s.Effect(previous.ID) == nil: // a collected call, of which only a stand-in remains
	case tx.s.canReissue(c.replaced, tx.in.At):
		explained.Message += ", and an operator can still request it again unless you withdraw it"
	case !previous.IsCall() && tx.s.canHaveNextAttempt(tx.s.step(previous.causalRecord()), c.replaced, tx.in.At):
		explained.Message += ", and a retry can still send it unless you withdraw it"
	}
	return &explained
}

// isReplaceableInPause reports whether a pause only holds the direct replacement of the ended attempt e. A
// correction with a typo must not keep the right one from being applied.
func (e *Effect) isReplaceableInPause() bool {
	return e.loggedReason() == events.ReasonSuperseded
}

// linkReplacement makes b the binding of the attempt that replaces `previous`.
func (s *State) linkReplacement(b *events.Binding, previous *Effect, at events.Instant) {
	link := previous.nextRetry()
	link.Replaces = true
	if b.Adapter.Kind == operation.KindCaller {
		link.DelayMS = callDelay(link.Number, previous, at).Milliseconds()
	}
	b.Retry, b.IdempotencyKey = link, previous.Prepared.Binding.IdempotencyKey
	s.changeSpentKey(b, previous)
}

// changeSpentKey gives the binding that follows `previous` a new idempotency key if it needs one.
func (s *State) changeSpentKey(b *events.Binding, previous *Effect) {
	if link := b.Retry; s.hasSpentKey(previous, s.step(previous.causalRecord())) {
		link.KeyChanges, link.KeyEffectID, link.FirstClaimAt = link.KeyChanges+1, b.EffectID, 0
		b.IdempotencyKey = s.stepKey(previous.Tenant, previous.Prepared.Context.RunID, link.FirstCausalID, link.KeyChanges)
	}
}

// hasSpentKey reports whether the service may answer the key of the replaceable attempt e with an earlier
// result: a failure, the acceptance of a job that came to nothing, or an action that was undone. In every
// other case the key stays, so that the service catches an attempt that was performed after all.
func (s *State) hasSpentKey(e *Effect, attempts step) bool {
	wasProcessed := e.Settled != nil && e.Settled.Outcome != events.OutcomeNoEffect
	return wasProcessed || s.isStepUndone(e, attempts)
}

// foreignAttemptError returns the refusal of a request whose `replaces` is no attempt of its step.
func (c Prepare) foreignAttemptError(s *State) *wire.Error {
	message := "the effect is not an attempt of this step, so nothing was replaced or stopped; check the ID, and use that effect's own \"run_id\" and \"causal_id\""
	if s.head.Gap != nil && !s.MaySee(c.Caller, s.Effect(c.Replaces)) {
		message += "; if they are right, the attempt may be in the part of the history that is missing, so ask an operator whether the action was performed"
	}
	return wire.FieldError(wire.BindingMismatch, "replaces", message)
}

// addReplacement fills in the members of a view that concern replacements.
func (s *State) addReplacement(e *Effect, v *wire.Effect, attempts step, st *standing, at events.Instant) {
	v.ReplacedBy = e.ReplacedBy
	if r := e.Prepared.Binding.Retry; r != nil && r.Replaces {
		v.Replaces = r.Previous
	}
	if s.Format() < formatWithReplacements || v.LatestAttempt != "" {
		return
	}
	why := s.replaceObstacle(e, attempts, st, at)
	v.Replaceable = why == ""
	if v.Advice != wire.AdviceDone {
		v.ReliedOnBy = e.ReliedOnBy
	}
	if v.Advice == wire.AdviceNewStep || v.Advice == wire.AdviceRetry || s.callObstacle(e, st) != "" {
		v.NotReplaceable = s.withGapRemedy(why, e, at)
	}
}

// The rest of this file stops a request whose correction cannot be applied at once (invariant A32).

// Supersede stops the request that a correction names, without deciding the correction. It does
// nothing for any other request. Like [Prepare], it can ask for the digests of a protected payload.
type Supersede struct{ Prepare }

// A stop identifies the latest correction that has stopped an attempt. If it has the attempt's own payload, it
// is a return, with which the producer has taken a correction back.
type stop struct {
	PayloadSHA256 events.Digest `json:"payload_sha256"`
	// RequestedAt is the wall-clock time of the correction, or of its withdrawal.
	RequestedAt events.Instant `json:"requested_at"`
	IsWithdrawn bool           `json:"withdrawn,omitzero"`
	// TakenBack is set for a return, to the payload of the correction before it (since log format 8). It
	// remains if that correction is repeated; see [Prepare.contestsReturn].
	TakenBack events.Digest `json:"taken_back,omitzero"`
}

func (c Supersede) decide(tx *draft) *wire.Error {
	if _, refusal := tx.requireUser(c.Caller, events.RoleProducer); refusal != nil {
		return refusal
	}
	request := c.withLedgerTimes(tx)
	known := tx.s.Causal(c.Tenant, *c.Request.RunID, *c.Request.CausalID)
	tx.mayRepeat = true
	isFromFormerUser := c.Queued != 0 && !tx.s.IsRequester(c.Actor(), request.Queued)
	if known == nil || known.Retry != nil || isFromFormerUser {
		return nil
	}
	e := tx.s.stoppableAttempt(request, tx.s.step(known))
	if e == nil {
		return nil
	}
	if request.lacksDigests(tx.s, e) {
		tx.d.Seal = c.Sealing.PayloadSHA256 == ""
		return nil
	}
	if request.corrects(tx.s, e) {
		tx.stopRequest(request, e)
		tx.hasAdvanced = len(tx.d.Events) > 0
	}
	return nil
}

// isStopped reports whether a correction has stopped e's request, and has not replaced it. e may be nil.
func (e *Effect) isStopped() bool {
	return e != nil && e.ReplacedBy == "" && e.StepEnded != nil && e.StepEnded.Reason == events.ReasonSuperseded
}

// hasReturn reports whether the latest request for the stopped attempt e has e's own payload.
func (e *Effect) hasReturn() bool {
	return e.Stop.TakenBack != "" && e.Stop.PayloadSHA256 != events.ZeroDigest
}

// isDoneAsWanted reports whether the stopped attempt e has succeeded, and its producer has returned to its payload.
func (e *Effect) isDoneAsWanted() bool {
	return e.hasReturn() && e.finalOutcome() == events.OutcomeSucceeded && !e.isKeyReleasedByOperator() && !e.isCorrectedToZero()
}

// correctedCost returns the maximum cost of the correction that has stopped e, or nil.
func (e *Effect) correctedCost() events.Amounts {
	if !e.isStopped() || e.StepEnded.MaxCost == nil {
		return nil
	}
	return *e.StepEnded.MaxCost
}

// namesLatestAttempt reports whether c's `replaces` acts on the latest attempt of its step. A producer
// may not know the attempts that the ledger or an operator has made.
func (c Prepare) namesLatestAttempt(s *State, attempts step) bool {
	return attempts.currentRequest().has(c.Replaces)
}

// stoppableAttempt returns the attempt that c would stop if its payload is new, or nil.
func (s *State) stoppableAttempt(c Prepare, attempts step) *Effect {
	if c.Decided || !attempts.has(c.Replaces) {
		return nil
	}
	switch e := s.Effect(attempts.latest().EffectID); {
	case e == nil, e.Actor() != c.Actor(), !s.Owned(e):
		return nil
	case e.IsCall(), s.isGuarded(e), s.isReadOnly(e), s.isClosed(e), c.wasQueuedBeforeWithdrawal(e):
		return nil
	default:
		return e
	}
}

// lacksDigests reports whether c's payload cannot be compared with the protected payloads of e's step.
func (c Prepare) lacksDigests(s *State, e *Effect) bool {
	if !s.Protects(e.Operation()) {
		return false
	}
	return c.Sealing.PayloadSHA256 == "" || c.Sealing.lacksKey(s.head.Keys)
}

// corrects reports whether c may be the producer's latest request, and changes the payload of the step's latest
// attempt e, or takes such a change back.
func (c Prepare) corrects(s *State, e *Effect) bool {
	switch attempts := s.step(e.causalRecord()); {
	case c.wasApplied(s, attempts), c.isOutdated(s, e) && !c.contestsReturn(s, e):
		return false
	case !c.hasPayloadOf(s, e.causalRecord()):
		return !c.NoRevert || !c.hasSupersededPayload(s, attempts)
	}
	return !c.NoRevert && e.isStopped()
}

// contestsReturn reports whether c repeats a correction after a return that may still be applied. The ledger cannot
// tell a client's repeat from a new request, so it applies neither.
func (c Prepare) contestsReturn(s *State, e *Effect) bool {
	return c.ReceivedAt == 0 && c.isWithdrawn(e) && e.hasReturn() && !s.isDone(e)
}

// isOutdated reports whether a later correction or a withdrawal has overtaken c. e is the step's latest attempt.
func (c Prepare) isOutdated(s *State, e *Effect) bool {
	if c.isWithdrawn(e) {
		return true
	}
	if hasWaited := c.Queued != 0 || c.ReceivedAt != 0; !hasWaited || e == nil || e.isRevoked() || c.hasStopped(e) {
		return false
	}
	for ; e != nil; e = s.previousAttempt(e) {
		if e.Stop != nil && c.requestedAt <= e.Stop.RequestedAt {
			return true
		}
		if c.Replaces == "" || c.Replaces == e.ID { // earlier stops precede c, whatever the clocks show
			break
		}
	}
	return false
}

// isWithdrawn reports whether c repeats a correction of e that its producer has taken back. It stays refused,
// because a client repeats its request while it waits. In the queue, the order shows whether it follows a return.
func (c Prepare) isWithdrawn(e *Effect) bool {
	if c.hasStopped(e) {
		return e.Stop.IsWithdrawn
	}
	return e.isStopped() && c.Queued == 0 && e.Stop.TakenBack != "" && slices.Contains(c.payloadDigests(), e.Stop.TakenBack)
}

// wasQueuedBeforeWithdrawal reports whether e's producer withdrew it while c was in the queue. e may be nil.
func (c Prepare) wasQueuedBeforeWithdrawal(e *Effect) bool {
	switch {
	case c.Queued == 0, e == nil:
		return false
	case e.StepEnded != nil:
		return e.StepEnded.Reason == events.ReasonWithdrawn && c.Queued < e.StepEnded.At
	}
	return e.loggedReason() == events.ReasonWithdrawn && c.Queued < e.endedAt()
}

// hasStopped reports whether the latest correction that has stopped e has c's payload.
func (c Prepare) hasStopped(e *Effect) bool {
	return e.isStopped() && slices.Contains(c.payloadDigests(), e.Stop.PayloadSHA256)
}

// hasLostToCorrection reports whether c must not undo a correction of the latest attempt e, which may be nil.
func (c Prepare) hasLostToCorrection(s *State, e *Effect) bool {
	if e.isStopped() && c.hasPayloadOf(s, e.causalRecord()) {
		mayReturn := !c.NoRevert && c.namesLatestAttempt(s, s.step(e.causalRecord()))
		if !mayReturn {
			return true
		}
	}
	return c.isOutdated(s, e)
}

// attemptToStop returns the attempt that c stops if it is refused, or nil.
func (s *State) attemptToStop(c Prepare, attempts step) *Effect {
	e := s.stoppableAttempt(c, attempts)
	if e == nil || c.lacksDigests(s, e) || !c.corrects(s, e) {
		return nil
	}
	return e
}

// stopAfterRefusal stops the old request if c is a correction, and returns the
// refusal with that news.
func (c Prepare) stopAfterRefusal(tx *draft, first *Causal, refusal *wire.Error) *wire.Error {
	attempts := tx.s.step(first)
	e := tx.s.attemptToStop(c, attempts)
	if e == nil {
		return refusal
	}
	tx.stopRequest(c, e)
	if e.State == wire.StateDispatched && c.namesLatestAttempt(tx.s, attempts) && !c.isWithdrawn(e) {
		tx.d.AwaitsResult = e.ID
		return wire.NewError(wire.WaitTimeout, "the correction has not been decided, because effect "+string(e.ID)+" is being sent; "+
			"that request will not be sent again; repeat the correction to keep waiting for its result")
	}
	explained := *refusal
	if refusal.Mismatch != nil {
		explained = *c.mismatchError(tx.s, attempts, tx.in.At)
	}
	switch {
	case e.IsFromGap():
		explained.Message += "; the correction is recorded, and may itself be the request that was sent during the gap in the ledger's history"
	case tx.s.isDone(e):
		explained.Message += "; the correction is recorded, but came too late"
	default:
		explained.Message += "; " + correctionIsRecorded
	}
	return &explained
}

const correctionIsRecorded = "the correction is recorded, and the earlier request will not be sent from now on"

// ExplainUndecided adds to the refusal of a direct correction, which was refused without being decided, whether
// the old request is stopped. It returns any other refusal unchanged.
func (s *State) ExplainUndecided(c Prepare, refusal *wire.Error, at events.Instant) *wire.Error {
	if c.Replaces == "" || c.Queued != 0 {
		return refusal
	}
	known := s.Causal(c.Tenant, *c.Request.RunID, *c.Request.CausalID)
	if known == nil || known.Retry != nil {
		return refusal
	}
	e := s.stoppableAttempt(c, s.step(known))
	if e == nil {
		return refusal
	}
	explained := *refusal
	switch {
	case c.hasStopped(e) && !e.hasReturn():
		explained.Message += "; " + correctionIsRecorded
		return &explained
	case e.isStopped():
		explained.Message += "; the request of effect " + string(e.ID) + " is stopped, and was not replaced"
		return &explained
	}
	explained.Message += "; effect " + string(e.ID) + " was not replaced"
	if e.isBeforeClaim() && !s.HasLapsed(e, at) {
		explained.NotReplaced = e.ID
		explained.Message += ", and can still be sent unless you withdraw it"
	} else {
		explained.Message += ", and its request was not stopped"
	}
	return &explained
}

// stopRequest records that c has stopped the step's latest attempt e, unless it has already done so.
func (tx *draft) stopRequest(c Prepare, e *Effect) {
	if c.hasStopped(e) {
		return
	}
	if e.isBeforeClaim() && tx.s.mayHaveBeenSentByCopy(e) {
		e = tx.loseTrack(e)
	}
	e = tx.recordLapse(e)
	if e.isBeforeClaim() {
		e = tx.terminateEffectWithDetail(e, c.Actor(), events.ReasonSuperseded, "stopped by a correction")
	}
	ended := events.StepEnded{By: c.Actor(), Reason: events.ReasonSuperseded, PayloadSHA256: c.stopDigest(tx.s, e), RequestedAt: c.requestedAt}
	if cost := c.maxCostIfValid(tx, e); len(cost) > 0 {
		ended.MaxCost = &cost
	}
	tx.emitEffectEvent(e, c.Actor(), ended)
}

// stopDigest returns the digest that identifies c in the stop of e. No request matches [events.ZeroDigest].
func (c Prepare) stopDigest(s *State, e *Effect) events.Digest {
	switch isReturn := c.hasPayloadOf(s, e.causalRecord()); {
	case c.contestsReturn(s, e):
		return events.ZeroDigest
	case isReturn:
		return e.Prepared.Binding.PayloadSHA256
	case s.Protects(e.Operation()), s.Protects(c.Request.Operation):
		return cmp.Or(c.Sealing.PayloadSHA256, events.ZeroDigest)
	}
	return events.DigestBytes(c.Request.Payload)
}

// maxCostIfValid returns the maximum cost of the correction c of e, or nil if that cannot be computed.
func (c Prepare) maxCostIfValid(tx *draft, e *Effect) events.Amounts {
	op := tx.s.Operation(c.Request.Operation, c.Request.Version)
	if op == nil || c.Request.Operation != e.Operation() || tx.exceedsRecordLimit(int64(len(c.Request.Payload))) || c.validate(op.Contract) != nil {
		return nil
	}
	references, refusal := tx.resolveReferences(c, op.Contract)
	if refusal != nil {
		return nil
	}
	return c.computeTerms(op.Contract, tx.s.keyContract(op.Contract), references).bound
}

// withdrawCorrections withdraws the stopped attempt e, so that no correction that is waiting is applied.
func (tx *draft) withdrawCorrections(e *Effect, attempts step, by events.Actor, why string) *wire.Error {
	tx.d.Repeat = e.Stop.IsWithdrawn
	if !tx.d.Repeat {
		tx.emitEffectEvent(e, by, events.StepEnded{By: by, Detail: why, Reason: events.ReasonWithdrawn})
	}
	if tx.s.hasComeToNothing(e, attempts) {
		return nil
	}
	return wire.NewError(wire.TooLate, "it is too late to stop this attempt, because it may have been sent; nothing was undone, "+
		"but the step will not be retried, and its correction is withdrawn")
}

// foldStepEnded applies a [events.StepEnded] event to the record of a live effect.
func (e *Effect) foldStepEnded(d events.StepEnded, at events.Instant, clock Clock) {
	if d.Reason == events.ReasonWithdrawn && e.isStopped() { // the request stays superseded
		ended := *e.StepEnded
		ended.At, ended.MaxCost, ended.Detail = at, nil, "the correction was withdrawn"
		e.StepEnded, e.Stop = &ended, &stop{PayloadSHA256: e.Stop.PayloadSHA256, RequestedAt: clock.WallTime(at), IsWithdrawn: true}
		return
	}
	e.StepEnded = &wire.StepEnded{Reason: d.Reason, By: d.By, Detail: d.Detail, At: at, MaxCost: d.MaxCost}
	if d.Reason != events.ReasonSuperseded {
		return
	}
	next := &stop{PayloadSHA256: d.PayloadSHA256, RequestedAt: d.RequestedAt}
	switch {
	case e.Stop == nil:
	case d.PayloadSHA256 == e.Prepared.Binding.PayloadSHA256:
		next.TakenBack, e.StepEnded.Detail = cmp.Or(e.Stop.TakenBack, e.Stop.PayloadSHA256), "the correction was withdrawn"
	case d.PayloadSHA256 == events.ZeroDigest:
		next.TakenBack = e.Stop.TakenBack
	}
	e.Stop, e.Dismissed = next, nil
}
