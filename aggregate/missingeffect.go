package aggregate

import "github.com/effectd/effectd/events/wire"

// ExplainAbsence adds a warning to the error for a missing effect or run if the log may have lost
// it, because the log is not trusted or has a gap. It returns any other error unchanged. The warning
// does not depend on whether the effect exists, so it reveals nothing about other users.
func (s *State) ExplainAbsence(refusal *wire.Error, isTrusted bool) *wire.Error {
	var subject string
	switch {
	case refusal == nil, isTrusted && s.head.Gap == nil:
		return refusal
	case isTrusted && refusal.Request != nil && refusal.Request.State == wire.RequestDenied:
		return refusal // its advice depends on whether it was queued before the gap
	case refusal.Code == wire.UnknownEffect && refusal.Field == "effect_id":
		subject = "the effect"
	case refusal.Code == wire.UnknownRun:
		subject = "its effects"
	default:
		return refusal
	}
	cause := "part of the ledger's history was lost"
	if !isTrusted {
		cause = "the ledger is not trusted, and its log may be incomplete"
	}
	warned := *refusal
	warned.Message += "; " + subject + " may have happened nevertheless, because " + cause
	warned.DueTo = wire.CauseGap
	return &warned
}
