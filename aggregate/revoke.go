package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file closes a step permanently (invariant A34).

// decide revokes a step in the caller's tenant.
func (c Revoke) decide(t *draft) *wire.Error {
	if _, refusal := t.requireUser(c.Caller, events.RoleOperator); refusal != nil {
		return refusal
	}
	if t.s.Format() < 7 {
		return c.revokeAttempt(t)
	}
	named := c.findAttempt(t.s)
	if named == nil || named.Tenant != c.Tenant {
		return wire.NoSuchEffect()
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	attempts := t.s.step(named)
	t.d.EffectID = attempts.latest().EffectID
	e := t.s.Effect(t.d.EffectID)
	if e == nil {
		return c.closeCollected(t, attempts)
	}
	switch e = t.recordLapse(e); {
	case e.isBeforeClaim():
		t.terminateEffectWithDetail(e, c.Actor(), events.ReasonRevoked, c.Reason)
		return nil
	case e.isRevoked():
		t.d.Repeat = true
	default:
		e = t.emitEffectEvent(e, c.Actor(), c.event())
	}
	if !t.s.hasComeToNothing(e, attempts) {
		return tooLateToRevoke()
	}
	return nil
}

func (c Revoke) event() events.StepEnded {
	return events.StepEnded{By: c.Actor(), Detail: c.Reason, Reason: events.ReasonRevoked}
}

func tooLateToRevoke() *wire.Error {
	return wire.NewError(wire.TooLate, "it is too late to stop the effect, because it has been claimed for sending, and its action has happened "+
		"or may have; nothing was undone, but the step gets no further attempt")
}

// findAttempt returns the record of the live or collected attempt that c names, or nil.
func (c Revoke) findAttempt(s *State) *Causal {
	if known := s.findAttempt(c.EffectID); known != nil {
		return known
	}
	if known := s.Causal(c.Tenant, c.RunID, c.CausalID); known != nil && known.EffectID == c.EffectID {
		return known
	}
	return nil
}

// closeCollected revokes a step whose latest attempt has been collected. Without a [NotDone] record, nobody
// can continue such a step, and nothing reports it.
func (c Revoke) closeCollected(t *draft, attempts step) *wire.Error {
	latest := attempts.latest()
	n := findRecord(t.s, t.s.notDone, KindNotDone, string(latest.EffectID))
	didNothing := t.s.hasCollectedComeToNothing(attempts)
	isOpen := n != nil && !n.Revoked
	isClosable := didNothing || t.s.stoppedCollected(latest) != nil
	t.d.Collected, t.d.Repeat = latest, true
	if isOpen && isClosable {
		t.emit(eventEnvelope{actor: c.Actor(), collected: latest, operation: n.Operation}, c.event())
		t.d.Repeat = false
	}
	if !didNothing {
		return tooLateToRevoke()
	}
	return nil
}

// revokeAttempt is [Revoke.decide] before log format 7.
func (c Revoke) revokeAttempt(t *draft) *wire.Error {
	e, refusal := t.findTenantEffect(c.Caller, c.EffectID)
	if refusal != nil {
		return c.revokeCollected(t)
	}
	return t.cancelUnclaimed(e, c.Actor(), events.ReasonRevoked, c.Reason)
}

// isRevoked reports whether an operator has revoked e, before or after it ended.
func (e *Effect) isRevoked() bool { return e.hasEndedAs(events.ReasonRevoked) }

// hasEndedAs reports whether e, or its step, has the given reason in the log.
func (e *Effect) hasEndedAs(r events.Reason) bool {
	if e.StepEnded != nil && e.StepEnded.Reason == r {
		return true
	}
	return e.loggedReason() == r
}

// loggedReason returns why e was refused or settled, or "".
func (e *Effect) loggedReason() events.Reason {
	switch {
	case e.Refused != nil:
		return e.Refused.Reason
	case e.Settled != nil:
		return e.Settled.Reason
	}
	return ""
}
