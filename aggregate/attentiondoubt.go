package aggregate

import "github.com/effectd/effectd/events"

// This file reports a step that an earlier attempt's late job has put in doubt. Such a job agrees with an
// operator's settlement, so it raises no alarm, and the step's latest attempt needs attention instead.
//
// A collection must store the same records in every release, and none has this concern. The step is therefore
// not collected while it lasts.

// quietDoubtOf returns the earlier attempt through which alone the latest attempt e needs attention, or "".
func (s *State) quietDoubtOf(e *Effect, at events.Instant) events.EffectID {
	if e.Prepared.Binding.Retry == nil || !e.State.Terminal() || s.hasNextAttempt(e) {
		return ""
	}
	if s.attentionFrom(e, Wait{}, at) != Never {
		return ""
	}
	return s.findQuietDoubt(s.step(e.causalRecord()))
}

// findQuietDoubt returns an earlier attempt whose late job puts a step in doubt, or "". It omits a step
// whose latest attempt is done or dismissed.
func (s *State) findQuietDoubt(attempts step) events.EffectID {
	latest := s.Effect(attempts.latest().EffectID)
	if s.Format() < 6 || latest == nil || latest.Dismissed != nil || s.isDone(latest) {
		return ""
	}
	for _, c := range attempts[:len(attempts)-1] {
		if e := s.Effect(c.EffectID); e != nil && e.hasQuietEvidence() && s.putsInDoubt(c, attempts.latest()) {
			return e.ID
		}
	}
	return ""
}

// hasQuietEvidence reports whether e has a corroboration to which no alarm has drawn an operator's attention.
func (e *Effect) hasQuietEvidence() bool {
	hasHadAlarm := len(e.Contradicted) > 0 || e.HasUnapplied
	return e.corroboratedJob() == jobRunning || e.Corroborated != nil && !hasHadAlarm
}

// isKeptForDoubt reports whether e must stay live, because its step needs attention or will when it ends.
func (s *State) isKeptForDoubt(e *Effect) bool {
	hasOtherAttempt := e.Prepared.Binding.Retry != nil || e.isReplaced()
	return hasOtherAttempt && s.findQuietDoubt(s.step(e.causalRecord())) != ""
}
