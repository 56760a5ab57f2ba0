package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file describes a step as a whole (invariant A35). remedies.go lists who can do what next. Nothing
// here is stored, and no decision depends on it.

// Conditions are the facts about an admitted effect that only a running node knows. The zero value knows none.
type Conditions struct {
	// Wait tells why the effect waits. Without it, a verdict does not say whether such an effect needs attention.
	Wait *Wait
	// Credential is the fingerprint of the secrets with which the effect would be sent now.
	Credential events.Digest
}

// Verdict describes the step of a live or collected effect: its fate, whether it needs attention, the remedies,
// and the obstacles to the others. It returns nil if there is no such effect. For a collected effect whose step
// is done or decided, it scans all records.
func (s *State) Verdict(id events.EffectID, known Conditions, at events.Instant) *wire.StepVerdict {
	named := s.findAttempt(id)
	if named == nil {
		named = s.CausalOf(id)
	}
	if named == nil {
		return nil
	}
	return s.review(s.step(named), known, at).verdict(id)
}

// findAttempt returns the [Causal] record of a live effect, or of a collected one that is still reported.
func (s *State) findAttempt(id events.EffectID) *Causal {
	if e := s.Effect(id); e != nil {
		return e.causalRecord()
	}
	if n := findRecord(s, s.notDone, KindNotDone, string(id)); n != nil {
		return s.Causal(n.Tenant, n.RunID, n.CausalID)
	}
	if u, isKnown := s.unapplied.Get(string(id)); isKnown {
		return s.Causal(u.Tenant, u.RunID, u.CausalID)
	}
	return nil
}

// A review is one step at one time.
type review struct {
	s        *State
	at       events.Instant
	known    Conditions
	attempts step
	latest   *Effect  // nil if it has been collected
	standing standing // of the latest attempt
	concern  *Concern // about any attempt, or nil
}

func (s *State) review(attempts step, known Conditions, at events.Instant) *review {
	r := &review{s: s, at: at, known: known, attempts: attempts, latest: s.Effect(attempts.latest().EffectID), standing: s.latestStanding(attempts, at)}
	r.concern = r.findConcern()
	return r
}

// findConcern prefers an alarm about any attempt to the concern about the latest.
func (r *review) findConcern() (found *Concern) {
	for _, attempt := range r.attempts {
		var wait Wait
		if r.known.Wait != nil {
			wait = *r.known.Wait
		} else if e := r.s.Effect(attempt.EffectID); e != nil && e.State == wire.StateAdmitted {
			continue
		}
		switch c := r.s.ConcernAt(attempt.EffectID, wait, r.at); {
		case c == nil:
		case c.Cause == wire.AttentionContradicted:
			return c
		default:
			found = c
		}
	}
	return found
}

// verdict returns the verdict as it is shown with the given attempt.
func (r *review) verdict(shown events.EffectID) *wire.StepVerdict {
	v := &wire.StepVerdict{Fate: r.s.fateOf(r.latest, r.attempts.latest(), &r.standing, r.at), Attempts: len(r.attempts), Latest: r.attempts.latest().EffectID}
	if r.concern != nil {
		v.Attention = r.concern.Cause
	}
	v.Superseded = r.superseded(shown)
	r.addRemedies(v)
	return v
}

// superseded describes the correction that has stopped the step, or returns nil. The reader of an attempt
// with another request may not be allowed to see the amounts.
func (r *review) superseded(shown events.EffectID) *wire.Superseded {
	amounts := &wire.Superseded{}
	switch n := r.s.stoppedCollected(r.attempts.latest()); {
	case r.latest.isStopped() && !r.latest.isDoneAsWanted():
		amounts.Requested, amounts.Corrected = r.latest.Prepared.Binding.MaxCost, r.latest.correctedCost()
	case n != nil:
		amounts.Requested, amounts.Corrected = n.Requested, n.Corrected
	default:
		return nil
	}
	if !r.attempts.currentRequest().has(shown) {
		return &wire.Superseded{}
	}
	return amounts
}

// stoppedCollected returns the record of a collected attempt that a correction has stopped, or nil.
func (s *State) stoppedCollected(c *Causal) *NotDone {
	if !c.Collected {
		return nil
	}
	if n := findRecord(s, s.notDone, KindNotDone, string(c.EffectID)); n != nil && n.Cause == causeSuperseded && !n.Revoked {
		return n
	}
	return nil
}

// fateOfAdvice has the advice that means that the action has happened, or may have.
var fateOfAdvice = map[wire.Advice]wire.Fate{
	wire.AdviceCheckFirst:  wire.FateUnknown,
	wire.AdviceAskOperator: wire.FateUnknown,
	wire.AdviceAccepted:    wire.FateAccepted,
	wire.AdviceDone:        wire.FateDone,
}

// fateOf returns the fate of a step, given the records and the standing of its latest attempt. Only one of
// the records is needed: e if the attempt is live, and otherwise c.
func (s *State) fateOf(e *Effect, c *Causal, st *standing, at events.Instant) wire.Fate {
	switch fate := fateOfAdvice[st.advice()]; {
	case fate != "":
		return fate
	case !st.State.Terminal():
		return wire.FateUnderway
	case e.isStopped(), e == nil && s.stoppedCollected(c) != nil:
		return wire.FateSuperseded
	case st.undone != "":
		return wire.FateUndone
	case e == nil && s.collectedNotDone(c.EffectID) == nil && s.collectedConcern(c.EffectID) == nil:
		return wire.FateStopped
	case e == nil, e.IsUndecided && e.StepEnded == nil:
		return wire.FateNotDone
	case e.StepEnded != nil, isDecision(s.endingReason(e, at)):
		return wire.FateStopped
	}
	return wire.FateNotDone
}

// addVerdict gives the view of e its step's fate and, unless the step is routine, the whole verdict.
// `attempts` and st are as in [State.standingOf].
func (s *State) addVerdict(e *Effect, v *wire.Effect, attempts step, st *standing, at events.Instant) {
	if len(attempts) <= 1 && s.isRoutine(e, at) {
		v.Fate = s.fateOf(e, nil, st, at)
		return
	}
	if attempts == nil {
		attempts = step{e.causalRecord()}
	}
	r := recall(s, stepFact{"review", attempts.latest().EffectID, at}, func() *review { return s.review(attempts, Conditions{}, at) })
	v.Verdict = r.verdict(e.ID)
	v.Fate = v.Verdict.Fate
}

// isRoutine reports whether nobody has a reason to act on a step whose only attempt is e.
func (s *State) isRoutine(e *Effect, at events.Instant) bool {
	switch {
	case e.StepEnded != nil:
		return false
	case e.State == wire.StateAdmitted:
		return s.PauseOf(e) == nil && !s.IsHeld(e) && s.newerVersion(e) == nil
	case e.State == wire.StateDispatched:
		return true
	}
	return e.finalOutcome() == events.OutcomeSucceeded && !e.isRevised() && s.attentionFrom(e, Wait{}, at) > at
}
