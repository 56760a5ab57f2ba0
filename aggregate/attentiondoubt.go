package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file reports a step that an earlier attempt's late job has put in doubt. Such a job agrees with an
// operator's settlement, so it raises no alarm, and the step's latest attempt needs attention instead.
//
// A collection must store the same records in every release, and none has this concern. The step is therefore
// not collected while it lasts.

// quietDoubtConcern returns that concern if e is the latest attempt of such a step, and has ended.
func (s *State) quietDoubtConcern(e *Effect, at events.Instant) *Concern {
	if e.Prepared.Binding.Retry == nil || !e.State.Terminal() || s.hasNextAttempt(e) {
		return nil
	}
	earlier := s.findQuietDoubt(s.step(e.causalRecord()))
	if earlier == "" {
		return nil
	}
	if own := s.ownConcernOf(e, Wait{}, at, Never); own != nil && !own.canBeTakenOver() {
		return nil // e has a trouble of its own, which no rival hides
	}
	c := &Concern{Cause: wire.AttentionInDoubt, From: e.UpdatedAt, Step: summarizeStep(e)}
	c.Step.doubtedBy = earlier
	return c
}

// earlierReleaseRemedies offer to record that an earlier attempt does not stand, if the step waits for that.
func (r *review) earlierReleaseRemedies() []wire.Remedy {
	if r.concern == nil {
		return nil
	}
	for _, c := range r.attempts[:len(r.attempts)-1] {
		e := r.s.Effect(c.EffectID)
		if e == nil || !r.s.putsInDoubt(c, r.attempts.latest()) {
			continue
		}
		isReturned := e.isCleared() && e.BusinessKey() != "" && !e.releasesKey() && !e.Accepted()
		canBeReleased := e.BusinessKey() != "" || r.s.canBeReopened(e)
		isDoubted := e.ID == r.concern.Step.doubtedBy && canBeReleased
		if isReturned || isDoubted {
			return []wire.Remedy{{Who: events.RoleOperator, Verb: wire.EffectCorrect, EffectID: e.ID, ReleaseKey: true, JobFinished: e.hasLateJob(),
				After: []wire.Prerequisite{wire.AfterProof}}}
		}
	}
	return nil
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
	if e.corroboratedJob() == jobRunning {
		return true
	}
	return e.Corroborated != nil && len(e.Contradicted) == 0 && !e.HasUnapplied
}

// isKeptForDoubt reports whether e must stay live, because its step needs attention or will when it ends.
func (s *State) isKeptForDoubt(e *Effect) bool {
	hasOtherAttempt := e.Prepared.Binding.Retry != nil || e.isReplaced()
	if !hasOtherAttempt {
		return false
	}
	attempts := s.step(e.causalRecord())
	return s.findQuietDoubt(attempts) != "" || s.isFailedJobInDoubt(e, attempts)
}

// isFailedJobInDoubt reports whether e is the latest attempt, its job has not succeeded, and a correction can
// still end an earlier attempt's doubt. Once e was collected, [State.isLastWitness] would take its acceptance
// for a success, and nothing would report the step.
func (s *State) isFailedJobInDoubt(e *Effect, attempts step) bool {
	latest := attempts.latest()
	if latest.EffectID != e.ID || e.Completion == nil || e.Completion.Outcome == events.OutcomeSucceeded {
		return false
	}
	return slices.ContainsFunc(attempts[:len(attempts)-1], func(c *Causal) bool {
		return s.Effect(c.EffectID) != nil && s.putsInDoubt(c, latest)
	})
}
