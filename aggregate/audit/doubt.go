package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A doubt is what has come to light about one attempt. It is kept with the run, because it outlives the
// attempt's record.
type doubt struct {
	KeyChanges int `json:"key_changes,omitzero"`
	// Disputed stops the attempts with the same idempotency key, and Stands those with a later one.
	Disputed bool `json:"disputed,omitzero"`
	Stands   bool `json:"stands,omitzero"`
	Undone   bool `json:"undone,omitzero"`
	// Unread is set if the attempt has been collected, and some evidence could not be applied to it.
	Unread bool `json:"unread,omitzero"`
}

// stepDoubts has the doubts about the attempts of one step, by effect ID.
type stepDoubts map[events.EffectID]doubt

func (a *Audit) doubtsOf(e *effectRecord) stepDoubts {
	if r := a.lookupRun(e); r != nil {
		return r.Steps[e.link().FirstEffectID]
	}
	return nil
}

func (r *run) setDoubt(first, attempt events.EffectID, d doubt) {
	if r.Steps == nil {
		r.Steps = map[events.EffectID]stepDoubts{}
	}
	if r.Steps[first] == nil {
		r.Steps[first] = stepDoubts{}
	}
	r.Steps[first][attempt] = d
}

// isStepContradicted reports whether the step whose latest attempt is e is in doubt.
func (a *Audit) isStepContradicted(e *effectRecord) bool {
	for _, d := range a.doubtsOf(e) {
		hasEarlierKey := d.KeyChanges < e.link().KeyChanges
		switch {
		case d.Unread && a.head.Format >= 6, hasEarlierKey && d.Stands, !hasEarlierKey && d.Disputed:
			return true
		}
	}
	return false
}

// mayHaveHappened reports whether something other than its outcome suggests that e's action stands.
func (e *effectRecord) mayHaveHappened() bool {
	if e.KeyOverride == overrideUndone {
		return false
	}
	return e.InDoubt || e.KeyOverride == overrideKept || e.hasRunningJob() || !isFree(e.Charged)
}

// noteDoubt updates the doubt about e after an event.
func (a *Audit) noteDoubt(e *effectRecord) {
	if !e.InDoubt && !e.Retried {
		return
	}
	if r := a.lookupRun(e); r != nil {
		r.setDoubt(e.link().FirstEffectID, e.ID, doubt{KeyChanges: e.link().KeyChanges, Disputed: e.InDoubt, Stands: e.mayHaveHappened(),
			Undone: e.KeyOverride == overrideUndone})
	}
}

// noteUnreadEvidence records that evidence about a collected attempt could not be applied.
func (a *Audit) noteUnreadEvidence(c *aggregate.Causal) {
	r, first := a.runs.get(runKey(c.Tenant, c.RunID)), c.EffectID
	if r == nil {
		return
	}
	if c.Retry != nil {
		first = c.Retry.FirstEffectID
	}
	d := r.Steps[first][c.EffectID]
	d.Unread = true
	r.setDoubt(first, c.EffectID, d)
}

// doubtOutcome puts the step in doubt if its final outcome is not a success, although something
// else in the log suggests one, or if it may have been returned. It reports whether that is new.
func (a *Audit) doubtOutcome(e *effectRecord) bool {
	outcome, _ := e.finalOutcome()
	hasCostWithoutEffect := e.Raised && outcome == events.OutcomeNoEffect
	suggestsSuccess := e.OtherSuccess || e.Unapplied
	isDisputed := suggestsSuccess && outcome != events.OutcomeUnknown && outcome != events.OutcomeSucceeded
	isDoubtful := e.MayBeReturned || hasCostWithoutEffect || isDisputed
	isNew := isDoubtful && !e.InDoubt
	if isNew {
		a.putStepInDoubt(e)
	}
	return isNew
}

// putStepInDoubt records that the action of e's step may have been performed, whatever its attempts'
// outcomes are.
func (a *Audit) putStepInDoubt(e *effectRecord) {
	if r := a.lookupRun(e); r != nil && !e.InDoubt {
		r.Doubts++
	}
	e.InDoubt = true
}
