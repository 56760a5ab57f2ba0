package audit

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file checks the revocation, the withdrawal and the stop of a step (section 5 of the specification).

const cannotEndStep = "the step cannot be ended in this way, or the effect is not its latest attempt"

// checkStepEnded checks that the actor was allowed to end the step whose latest attempt is e.
func (a *Audit) checkStepEnded(ev *events.Event, e *effectRecord, d events.StepEnded) {
	a.check(ruleTransitions, !e.Retried && a.canEndStep(e, d.Reason), IllegalTransition, cannotEndStep)
	isKnown := slices.Contains([]events.Reason{events.ReasonRevoked, events.ReasonWithdrawn, events.ReasonSuperseded}, d.Reason)
	if a.check(ruleTransitions, d.By == ev.Actor && isKnown, ReasonUnfounded, "a step can be ended only by the actor's revocation, withdrawal or correction") {
		a.checkEndReason(ev, e, d.Reason)
	}
	a.checkStopMembers(d)
	if d.Reason == events.ReasonSuperseded {
		a.checkNewPayload(e, d.PayloadSHA256)
	}
	e.IsStopWithdrawn = e.isStopped() && d.Reason == events.ReasonWithdrawn
	if !e.IsStopWithdrawn {
		e.StepEnded, e.StoppedBy = d.Reason, d.PayloadSHA256
	}
}

// canEndStep reports whether e's history allows a `step-ended` event with the given reason.
func (a *Audit) canEndStep(e *effectRecord, reason events.Reason) bool {
	switch {
	case reason == events.ReasonSuperseded:
		return a.canBeStopped(e)
	case reason == events.ReasonRevoked && a.head.Format >= 7:
		return !e.hasEndedAs(events.ReasonRevoked)
	case reason == events.ReasonWithdrawn && e.isStopped():
		return !e.IsStopWithdrawn
	case e.StepEnded != "":
		return false
	case e.isRetryable(), !e.isFinished() && a.keepsTrying(e):
		return true
	case reason == events.ReasonRevoked:
		return a.head.Format >= 5 && e.endReason() == events.ReasonExpired
	}
	return a.head.Format >= 7 && !e.isCall() && a.reissueObstacle(e) == ""
}

// canBeStopped reports whether a correction can stop e's request.
func (a *Audit) canBeStopped(e *effectRecord) bool {
	if e.isCall() || a.isGuarded(e) || a.isReadOnly(e) {
		return false
	}
	return !a.isClosed(e)
}

// checkStopMembers checks that the event describes a correction exactly if one has stopped the request.
func (a *Audit) checkStopMembers(d events.StepEnded) {
	isValid := d.PayloadSHA256 == "" && d.RequestedAt == 0 && d.MaxCost == nil
	if d.Reason == events.ReasonSuperseded {
		isValid = events.ValidDigest(string(d.PayloadSHA256)) && d.RequestedAt != 0
	}
	a.check(ruleTransitions, isValid, ReasonUnfounded, "the event must have the digest and the time of a correction if and only if its reason is superseded")
}

// checkNewPayload checks that the correction which stops e repeats neither e nor the previous correction.
// Since log format 8, the producer can return to the payload of an attempt that is already stopped.
func (a *Audit) checkNewPayload(e *effectRecord, payload events.Digest) {
	isRepeat := payload == e.StoppedBy && payload != events.ZeroDigest // that stands for any protected payload without a digest
	mayReturn := a.head.Format >= 8 && e.isStopped()
	isRepeat = isRepeat || payload == e.Prepared.Binding.PayloadSHA256 && !mayReturn
	a.check(ruleTransitions, !isRepeat, ReasonUnfounded, "the correction has the payload of the attempt, or of the previous correction")
}

// checkSequel checks that, if the event at index i ends an attempt as superseded or reissued, the entry also
// has the stop or the next attempt.
func (a *Audit) checkSequel(entry *events.Stored, i int) {
	ev := &entry.Events[i]
	reason := reasonOf(ev.Data)
	needsSequel := reason == events.ReasonSuperseded || reason == events.ReasonReissued
	if !needsSequel || ev.Type == events.TypeStepEnded {
		return
	}
	isSequel := func(later events.Event) bool {
		if d, ok := later.Data.(events.Prepared); ok && reason == events.ReasonReissued {
			link := d.Binding.Retry
			return link != nil && link.Reissues && link.Previous == ev.EffectID && later.Actor == ev.Actor
		}
		return later.Type == events.TypeStepEnded && later.EffectID == ev.EffectID && reasonOf(later.Data) == reason
	}
	a.check(ruleTransitions, slices.ContainsFunc(entry.Events[i:], isSequel), ReasonUnfounded,
		"the effect ended as "+string(reason)+", but the same entry does not record that for its step")
}

// checkCollectedStepEnded checks that an operator revoked a collected effect, which log format 5 allows
// if the effect was its step's latest attempt and had no effect. Log format 7 allows it after any outcome.
func (a *Audit) checkCollectedStepEnded(ev *events.Event, d events.StepEnded) {
	if !a.checkStep(ev, nil) {
		return
	}
	state := a.before.state
	step := state.Causal(ev.Tenant, ev.RunID, ev.CausalID)
	first, number := step.CausalID, 1
	if step.Retry != nil {
		first, number = step.Retry.FirstCausalID, step.Retry.Number
	}
	next := state.Causal(ev.Tenant, ev.RunID, aggregate.AttemptName(first, number+1))
	isRetried := next != nil && next.Retry != nil && next.Retry.Previous == ev.EffectID
	hadNoEffect := step.Outcome == events.OutcomeUnknown || step.Outcome == events.OutcomeNoEffect
	canEnd := hadNoEffect || a.head.Format >= 7
	a.check(ruleTransitions, canEnd && !isRetried, IllegalTransition, cannotEndStep)
	a.checkStopMembers(d)
	a.check(ruleTransitions, d.By == ev.Actor && d.Reason == events.ReasonRevoked, ReasonUnfounded,
		"the step of a collected effect can be ended only by the actor's revocation")
	a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
	a.freeCalls.drop(string(ev.EffectID))
}
