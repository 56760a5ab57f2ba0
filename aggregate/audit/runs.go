package audit

import "github.com/effectd/effectd/events"

// run is one invocation, and what became of its effects.
type run struct {
	Principal events.Principal         `json:"principal"`
	Owner     int                      `json:"owner"` // which user of that name
	Cancelled bool                     `json:"cancelled,omitzero"`
	Outcome   events.RunOutcome        `json:"outcome,omitzero"`
	Open      map[events.EffectID]bool `json:"open,omitempty"`  // its effects that are not over
	Ends      map[events.Outcome]int   `json:"ends,omitempty"`  // of those that are
	Marked    int                      `json:"marked,omitzero"` // effects whose result has waited outside of the log
	// Contradicted contains the first attempt of each step that has a contradicted attempt.
	Contradicted map[events.EffectID]bool `json:"contradicted,omitempty"`
}

func (r *run) resting() bool { return len(r.Open) == 0 }

// seen is what a run has counted of an effect.
type seen struct {
	End        events.Outcome `json:"end,omitzero"`
	Incomplete bool           `json:"incomplete,omitzero"`
}

// begin has an effect belong to the run.
func (r *run) begin(id events.EffectID) {
	if r.Open == nil {
		r.Open = map[events.EffectID]bool{}
	}
	r.Open[id] = true
}

// count keeps the run with what became of an effect of it.
func (r *run) count(e *life) {
	if e.Stage == settled || e.Stage == refused {
		delete(r.Open, e.ID)
	}
	now := seen{Incomplete: e.Incomplete}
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

// runOf is the run of an effect; nil if it is not there.
func (a *Audit) runOf(e *life) *run {
	return a.runs.get(runKey(e.Tenant, e.Prepared.Context.RunID))
}

// ofRun is the run of an event, if who ends it may.
func (a *Audit) ofRun(ev *events.Event, p events.Principal) *run {
	r := a.runs.get(runKey(ev.Tenant, ev.RunID))
	if !a.check(ruleAuthority, r != nil && r.Principal == p && ev.Actor == events.ActorOf(ev.Tenant, p) && a.rules.still(ev.Actor, r.Owner), Unauthorized,
		"the run does not exist, or is another principal's") {
		return nil
	}
	a.role(ev.Actor, ev.Tenant, events.RoleProducer)
	return r
}

func (a *Audit) runCancelled(ev *events.Event, d events.RunCancelled) {
	if r := a.ofRun(ev, d.Principal); r != nil {
		a.check(ruleTransitions, !r.Cancelled && r.Outcome == "", IllegalTransition, "the run is over already")
		r.Cancelled = true
	}
}

func (a *Audit) runFinished(ev *events.Event, d events.RunFinished) {
	r := a.ofRun(ev, d.Principal)
	if r == nil {
		return
	}
	a.check(ruleTransitions, r.Outcome == "" && d.Outcome != "", IllegalTransition, "the run has its outcome already, or gets none")
	a.check(ruleTransitions, !r.Cancelled || d.Outcome == events.RunOutcomeCancelled, IllegalTransition, "a cancelled run ends as cancelled only")
	a.check(ruleTransitions, a.head.Format < 3 || d.Outcome != events.RunOutcomeCancelled || r.Cancelled, IllegalTransition,
		"a run that finishes as cancelled must be cancelled first")
	if d.Outcome == events.RunSucceeded {
		for id := range r.Open {
			e := a.lives.get(string(id))
			a.check(ruleTransitions, e != nil && e.Stage < admitted && a.lapsed(e) != "", IllegalTransition, "a run succeeds only when its effects are settled")
		}
	}
	if a.head.Format >= 2 {
		a.bornOut(r, d.Outcome)
	}
	r.Outcome = d.Outcome
}

// bornOut checks that the log has nothing against the outcome of a run. The first format
// did not ask for it.
func (a *Audit) bornOut(r *run, o events.RunOutcome) {
	switch o {
	case events.RunSucceeded:
		a.check(ruleTransitions, r.Marked == 0, IllegalTransition, "a run succeeds though a result has waited outside of the log")
		a.check(ruleTransitions, r.Ends[events.OutcomeSucceeded] > 0 || r.Ends[events.OutcomeFailed]+r.Ends[events.OutcomePartial] == 0,
			IllegalTransition, "a run succeeds of which an effect has failed, and none has succeeded")
	case events.RunRejected:
		for id := range r.Open {
			e := a.lives.get(string(id))
			a.check(ruleTransitions, e != nil && e.Stage < admitted, IllegalTransition, "a run is rejected of which an effect may have happened")
		}
		a.check(ruleTransitions, r.Ends[events.OutcomeSucceeded]+r.Ends[events.OutcomePartial] == 0, IllegalTransition,
			"a run is rejected of which an effect has happened")
	}
}
