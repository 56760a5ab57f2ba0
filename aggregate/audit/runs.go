package audit

import "github.com/effectd/effectd/events"

// run is the audit's record of one run and the outcomes of its effects.
type run struct {
	Principal events.Principal `json:"principal"`
	// distinguishes successive users who had the name in Principal
	Owner     int                      `json:"owner"`
	Cancelled bool                     `json:"cancelled,omitzero"`
	Outcome   events.RunOutcome        `json:"outcome,omitzero"`
	Open      map[events.EffectID]bool `json:"open,omitempty"` // non-terminal effects
	Ends      map[events.Outcome]int   `json:"ends,omitempty"` // number of effects per outcome
	// number of effects whose result was spooled
	Marked int `json:"marked,omitzero"`
	Doubts int `json:"doubts,omitzero"` // number of effects whose outcome is in doubt
	// Steps has the doubts about each step, by the effect ID of its first attempt.
	Steps map[events.EffectID]stepDoubts `json:"steps,omitempty"`
	// Revised is the set of effects that were contradicted, corrected, returned or replaced.
	Revised map[events.EffectID]bool `json:"revised,omitempty"`
	// IsShared is set for the run of an operation's calls, which has no owner.
	IsShared bool `json:"shared,omitzero"`
}

func (r *run) isIdle() bool { return len(r.Open) == 0 }

// countedStatus records how an effect currently contributes to its run's counters, so that the
// counters can be adjusted when the effect changes.
type countedStatus struct {
	End        events.Outcome `json:"end,omitzero"`
	Incomplete bool           `json:"incomplete,omitzero"`
}

// addEffect adds an open effect to the run.
func (r *run) addEffect(id events.EffectID) {
	if r.Open == nil {
		r.Open = map[events.EffectID]bool{}
	}
	r.Open[id] = true
}

// updateCounts updates the run's counts after a change to one of its effects.
func (r *run) updateCounts(e *effectRecord) {
	if e.Stage == stageSettled || e.Stage == stageRefused {
		delete(r.Open, e.ID)
	}
	now := countedStatus{Incomplete: e.Incomplete}
	switch {
	case e.Completed != nil:
		now.End = e.Completed.Outcome
	case e.Settled != nil:
		now.End = e.Settled.Outcome
	}
	if now.End != e.Seen.End {
		if r.Ends == nil {
			r.Ends = map[events.Outcome]int{}
		}
		r.Ends[e.Seen.End]--
		r.Ends[now.End]++
	}
	if now.Incomplete && !e.Seen.Incomplete {
		r.Marked++
	}
	e.Seen = now
}

func runKey(t events.Tenant, id events.RunID) string { return string(t) + "\x00" + string(id) }

// lookupRun returns the run of an effect, or nil.
func (a *Audit) lookupRun(e *effectRecord) *run {
	return a.runs.get(runKey(e.Tenant, e.Prepared.Context.RunID))
}

// checkRunOwner returns the event's run, or nil if the run does not belong to the event's actor.
func (a *Audit) checkRunOwner(ev *events.Event, p events.Principal) *run {
	r := a.runs.get(runKey(ev.Tenant, ev.RunID))
	if !a.check(ruleAuthority, r != nil && r.Principal == p && ev.Actor == events.ActorOf(ev.Tenant, p) && a.rules.isCurrentGeneration(ev.Actor, r.Owner), Unauthorized,
		"the run does not exist, or belongs to another principal") {
		return nil
	}
	a.check(ruleTransitions, !r.IsShared, IllegalTransition, "the run of an operation's calls cannot be ended")
	a.checkRole(ev.Actor, ev.Tenant, events.RoleProducer)
	return r
}

func (a *Audit) checkRunCancelled(ev *events.Event, d events.RunCancelled) {
	if r := a.checkRunOwner(ev, d.Principal); r != nil {
		a.check(ruleTransitions, !r.Cancelled && r.Outcome == "", IllegalTransition, "the run has already ended")
		r.Cancelled = true
	}
}

func (a *Audit) checkRunFinished(ev *events.Event, d events.RunFinished) {
	r := a.checkRunOwner(ev, d.Principal)
	if r == nil {
		return
	}
	a.check(ruleTransitions, r.Outcome == "" && d.Outcome != "", IllegalTransition, "the run has already finished, or the event "+
		"does not specify an outcome")
	a.check(ruleTransitions, !r.Cancelled || d.Outcome == events.RunOutcomeCancelled, IllegalTransition, "the run was cancelled, but finished with an "+
		"outcome other than \"cancelled\"")
	a.check(ruleTransitions, a.head.Format < 3 || d.Outcome != events.RunOutcomeCancelled || r.Cancelled, IllegalTransition,
		"the run finished with the outcome \"cancelled\", but it was never cancelled")
	if d.Outcome == events.RunSucceeded {
		for id := range r.Open {
			e := a.effects.get(string(id))
			a.check(ruleTransitions, e != nil && e.Stage < stageAdmitted && a.lapseReason(e) != "", IllegalTransition, "the run finished as \"succeeded\", but one "+
				"of its effects has not been settled")
		}
	}
	if a.head.Format >= 2 {
		a.checkRunOutcome(r, d.Outcome)
	}
	r.Outcome = d.Outcome
}

// checkRunOutcome checks that a run's outcome is consistent with the log. Log format 1 is exempt
// from this check.
func (a *Audit) checkRunOutcome(r *run, o events.RunOutcome) {
	switch o {
	case events.RunSucceeded:
		a.check(ruleTransitions, r.Marked == 0, IllegalTransition, "the run finished as \"succeeded\", but one of its "+
			"effects has a result that was spooled to local storage before it reached the log")
		a.check(ruleTransitions, r.Ends[events.OutcomeSucceeded] > 0 || r.Ends[events.OutcomeFailed]+r.Ends[events.OutcomePartial] == 0,
			IllegalTransition, "the run finished as \"succeeded\", but one of its effects failed and none of them succeeded")
	case events.RunRejected:
		for id := range r.Open {
			e := a.effects.get(string(id))
			a.check(ruleTransitions, e != nil && e.Stage < stageAdmitted, IllegalTransition, "the run finished as \"rejected\", but one "+
				"of its effects may have been executed")
		}
		a.check(ruleTransitions, r.Ends[events.OutcomeSucceeded]+r.Ends[events.OutcomePartial] == 0, IllegalTransition,
			"the run finished as \"rejected\", but one of its effects was executed")
		a.check(ruleTransitions, a.head.Format < 4 || r.Doubts == 0, IllegalTransition,
			"the run finished as \"rejected\", but one of its steps is in doubt")
	}
}
