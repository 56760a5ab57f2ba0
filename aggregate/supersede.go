package aggregate

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file stops a request whose correction cannot be applied at once (invariant A32).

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

func (c Supersede) decide(t *draft) *wire.Error {
	if _, refusal := t.requireUser(c.Caller, events.RoleProducer); refusal != nil {
		return refusal
	}
	request := c.withLedgerTimes(t)
	known := t.s.Causal(c.Tenant, *c.Request.RunID, *c.Request.CausalID)
	t.d.Repeat = true
	isFromFormerUser := c.Queued != 0 && !t.s.IsRequester(c.Actor(), request.Queued)
	if known == nil || known.Retry != nil || isFromFormerUser {
		return nil
	}
	e := t.s.stoppableAttempt(request, t.s.step(known))
	if e == nil {
		return nil
	}
	if request.lacksDigests(t.s, e) {
		t.d.Seal = c.Sealing.PayloadSHA256 == ""
		return nil
	}
	if request.corrects(t.s, e) {
		t.stopRequest(request, e)
		t.d.Repeat = len(t.d.Events) == 0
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
	if s.Format() < 7 {
		return c.Replaces == attempts.latest().EffectID
	}
	return attempts.currentRequest().has(c.Replaces)
}

// stoppableAttempt returns the attempt that c would stop if its payload is new, or nil.
func (s *State) stoppableAttempt(c Prepare, attempts step) *Effect {
	if s.Format() < 7 || c.Decided || !attempts.has(c.Replaces) {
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
	case c.NoRevert, !e.isStopped():
		return false
	}
	// Log format 7 has no return, and can only keep a waiting correction from being applied.
	mayBeApplied := e.Stop.PayloadSHA256 != events.ZeroDigest && !e.Stop.IsWithdrawn && !s.isDone(e)
	return s.Format() >= 8 || mayBeApplied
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
		mayReturn := s.Format() >= 8 && !c.NoRevert && c.namesLatestAttempt(s, s.step(e.causalRecord()))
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
func (c Prepare) stopAfterRefusal(t *draft, first *Causal, refusal *wire.Error) *wire.Error {
	attempts := t.s.step(first)
	e := t.s.attemptToStop(c, attempts)
	if e == nil {
		return refusal
	}
	t.stopRequest(c, e)
	if e.State == wire.StateDispatched && c.namesLatestAttempt(t.s, attempts) && !c.isWithdrawn(e) {
		t.d.AwaitsResult = e.ID
		return wire.NewError(wire.WaitTimeout, "the correction has not been decided, because effect "+string(e.ID)+" is being sent; "+
			"that request will not be sent again; repeat the correction to keep waiting for its result")
	}
	explained := *refusal
	if refusal.Mismatch != nil {
		explained = *c.mismatchError(t.s, attempts, t.in.At)
	}
	if t.s.isDone(e) {
		explained.Message += "; the correction is recorded, but came too late"
	} else {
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
func (t *draft) stopRequest(c Prepare, e *Effect) {
	if c.hasStopped(e) {
		return
	}
	if e.isBeforeClaim() && t.s.mayHaveBeenSentByCopy(e) {
		e = t.loseTrack(e)
	}
	e = t.recordLapse(e)
	if e.isBeforeClaim() {
		e = t.terminateEffectWithDetail(e, c.Actor(), events.ReasonSuperseded, "stopped by a correction")
	}
	ended := events.StepEnded{By: c.Actor(), Reason: events.ReasonSuperseded, PayloadSHA256: c.stopDigest(t.s, e), RequestedAt: c.requestedAt}
	if cost := c.maxCostIfValid(t, e); len(cost) > 0 {
		ended.MaxCost = &cost
	}
	t.emitEffectEvent(e, c.Actor(), ended)
}

// stopDigest returns the digest that identifies c in the stop of e. No request matches [events.ZeroDigest].
func (c Prepare) stopDigest(s *State, e *Effect) events.Digest {
	switch isReturn := c.hasPayloadOf(s, e.causalRecord()); {
	case isReturn && s.Format() < 8, c.contestsReturn(s, e):
		return events.ZeroDigest
	case isReturn:
		return e.Prepared.Binding.PayloadSHA256
	case s.Protects(e.Operation()), s.Protects(c.Request.Operation):
		return cmp.Or(c.Sealing.PayloadSHA256, events.ZeroDigest)
	}
	return events.DigestBytes(c.Request.Payload)
}

// maxCostIfValid returns the maximum cost of the correction c of e, or nil if that cannot be computed.
func (c Prepare) maxCostIfValid(t *draft, e *Effect) events.Amounts {
	op := t.s.Operation(c.Request.Operation, c.Request.Version)
	if op == nil || c.Request.Operation != e.Operation() || t.exceedsRecordLimit(int64(len(c.Request.Payload))) || c.validate(op.Contract) != nil {
		return nil
	}
	references, refusal := t.resolveReferences(c, op.Contract)
	if refusal != nil {
		return nil
	}
	return c.computeTerms(op.Contract, t.s.keyContract(op.Contract), references).bound
}

// withdrawCorrections withdraws the stopped attempt e, so that no correction that is waiting is applied.
func (t *draft) withdrawCorrections(e *Effect, attempts step, by events.Actor, why string) *wire.Error {
	if t.d.Repeat = e.Stop.IsWithdrawn; !t.d.Repeat {
		t.emitEffectEvent(e, by, events.StepEnded{By: by, Detail: why, Reason: events.ReasonWithdrawn})
	}
	if t.s.hasComeToNothing(e, attempts) {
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
