package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// repeatMismatch returns the reason why a repeated submit may not advance e, or "" if it may.
//
// From log format 5 on, the session and the process may differ if e was created by a submit. That
// request has already asked for the admission in the sealed context, and a producer that has
// restarted could otherwise never finish it. The policy cannot read either field.
func (c Prepare) repeatMismatch(s *State, e *Effect) string {
	if !s.Owned(e) {
		return "the effect was requested by an earlier user with the same name"
	}
	isSubmitted := e.Prepared.OnPermit == events.OnPermitAdmit
	if !isSubmitted && e.isBeforeAdmission() && s.hasOtherAuthSource(e, c.TokenID) {
		return "the effect was prepared with another kind of credentials (key or token)"
	}
	fields := differingContextFields(&e.Prepared.Context, c.Request.SealedContext)
	if isSubmitted && s.Format() >= 5 {
		fields = slices.DeleteFunc(fields, func(name string) bool { return name == "session" || name == "process" })
	}
	if len(fields) == 0 {
		return ""
	}
	return "its context differs from the first request's in " + quoteFields(fields)
}

// explainFrozenRepeat returns the error that tells a producer why its repeated submit did not admit
// e. It returns nil if no submit could admit e now.
func (s *State) explainFrozenRepeat(e *Effect, mismatch string, at events.Instant) *wire.AdmitError {
	if e.State != wire.StatePermitted || s.HasLapsed(e, at) {
		return nil
	}
	message := "this request cannot admit the effect, because " + mismatch
	if s.Owned(e) {
		message += "; send the request as it was first sent, or " + s.howToStartOver(e, at)
	}
	return &wire.AdmitError{Code: wire.EffectContextMismatch, Message: message, At: at}
}
