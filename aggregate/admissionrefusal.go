package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// NotAdmitted describes the most recent recorded refusal to admit an effect that has a permit.
type NotAdmitted struct {
	events.AdmissionRefused
	At    events.Instant `json:"at"`
	Times int            `json:"times"` // number of recorded refusals
}

// MaxAdmissionRefusals is the maximum number of refusals recorded for one effect, so that a
// retrying producer cannot fill the log. A refusal with the same reason as the previous one is not
// recorded.
const MaxAdmissionRefusals = 8

// refuseAdmission records why a permitted effect was not admitted, so that the reason is still
// visible after the effect expires. It returns the refusal.
func (t *draft) refuseAdmission(e *Effect, why *wire.Error) *wire.Error {
	last := e.NotAdmitted
	if t.s.Format() < 2 || last != nil && (last.Times >= MaxAdmissionRefusals || last.Code == string(why.Code) && last.Field == why.Field) {
		return why
	}
	refused := events.AdmissionRefused{Code: string(why.Code), Field: why.Field, Message: why.Message}
	if t.s.Format() >= 5 {
		refused.Shortfall = why.Shortfall
	}
	t.emitEffectEvent(e, events.SystemActor, refused)
	t.d.Repeat = false
	return why
}

// applyAdmissionRefused applies an AdmissionRefused event to the effect.
func (e *Effect) applyAdmissionRefused(d events.AdmissionRefused, at events.Instant) {
	times := 1
	if e.NotAdmitted != nil {
		times += e.NotAdmitted.Times
	}
	e.NotAdmitted = &NotAdmitted{AdmissionRefused: d, At: at, Times: times}
}

// admitErrorView returns the reason why an effect was not admitted. It returns nil if the effect
// was admitted or its admission was never refused.
func (e *Effect) admitErrorView(shown wire.State) *wire.AdmitError {
	if shown != wire.StatePermitted && shown != wire.StateRefused {
		return nil
	}
	if n := e.NotAdmitted; n != nil {
		return &wire.AdmitError{Code: wire.Code(n.Code), Message: prefixField(n.Field, n.Message), At: n.At, Shortfall: n.Shortfall}
	}
	return e.AdmitError
}

// forecastRefusal returns the reason why an effect that is waiting for approval would not be
// admitted if it were approved now, or nil.
func (s *State) forecastRefusal(e *Effect, at events.Instant) *wire.AdmitError {
	view := func(refusal *wire.Error) *wire.AdmitError {
		return &wire.AdmitError{Code: refusal.Code, Message: prefixField(refusal.Field, refusal.Message), Shortfall: refusal.Shortfall}
	}
	if !s.allowsDuplicates(e) && s.hasRival(e, forAdmission, at) {
		return view(RefusalError(events.ReasonDuplicate))
	}
	if refusal := pausedError(s.PauseOf(e)); refusal != nil {
		return view(refusal)
	}
	chain := s.taskWithAncestors(e.Tenant, e.TaskID())
	if _, refusal := (&draft{s: s}).reserve(e, chain); refusal != nil {
		return view(refusal)
	}
	for _, x := range s.findLimitViolations(e, chain, at) {
		if !x.IsSoft() || !s.canRequestApproval(e) {
			return view(x.toError(at, s.head.Clock))
		}
	}
	return nil
}

// prefixField prefixes an error message with the name of the request field that caused the error.
func prefixField(field, message string) string {
	if field == "" {
		return message
	}
	return field + ": " + message
}

// RefuseForRoom refuses a command because the ledger is out of capacity. If the command would have
// admitted an effect, the refusal is recorded.
type RefuseForRoom struct {
	Of  Command
	Why *wire.Error
}

func (c RefuseForRoom) decide(t *draft) *wire.Error {
	var e *Effect
	switch of := c.Of.(type) {
	case Admit:
		if e = t.s.Effect(of.Request.EffectID); e == nil || e.Actor() != of.Actor() {
			return c.Why
		}
	case Prepare:
		c.Why = t.s.ExplainUndecided(of, c.Why, t.in.At)
		known := t.s.Causal(of.Tenant, *of.Request.RunID, *of.Request.CausalID)
		if known != nil && known.Principal == of.Principal && known.Retry == nil {
			if attempts := t.s.step(known); of.matches(t.s, attempts) {
				e = t.s.Effect(attempts.latest().EffectID)
			}
		}
	default: // no other command admits an effect
	}
	if e == nil || e.State != wire.StatePermitted {
		return c.Why
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	return t.refuseAdmission(e, c.Why)
}
