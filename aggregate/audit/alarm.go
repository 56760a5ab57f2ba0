package audit

import (
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// A warning is the audit's record of the evidence that could not be applied to one effect. It
// outlives the effect's record.
type warning struct {
	Open         bool            `json:"open,omitzero"`
	Fingerprints []events.Digest `json:"fingerprints"`
}

// maxFingerprints is the number of an effect's latest fingerprints that must not be logged again.
const maxFingerprints = 32

// checkUnapplied checks that the event's effect exists or existed, and that the cause applies to it.
// The log need not have recorded the shredding of a payload.
func (a *Audit) checkUnapplied(ev *events.Event, d events.EvidenceUnapplied) {
	a.check(ruleAuthority, ev.Actor == events.SystemActor, Unauthorized, "unapplied evidence was recorded by an actor other than the ledger")
	e := a.effects.get(string(ev.EffectID))
	if !a.checkStep(ev, e) {
		return
	}
	needsEffect := d.Cause == events.UnappliedShredded || d.Cause == events.UnappliedNoReturnRule
	founded := d.Cause == events.UnappliedCollected && e == nil
	if needsEffect && e != nil {
		founded = e.Claim != nil || e.Lost
	}
	a.check(ruleTransitions, founded, ReasonUnfounded, "the cause of the unapplied evidence does not apply to the effect")
	w := a.warnings.get(string(ev.EffectID))
	if w == nil {
		w = new(warning)
		a.warnings.set(string(ev.EffectID), w)
		a.warnings.markChanged(string(ev.EffectID), w)
	}
	a.check(ruleTransitions, events.ValidDigest(string(d.Fingerprint)) && !slices.Contains(w.Fingerprints, d.Fingerprint), IllegalTransition,
		"the unapplied evidence has an invalid fingerprint, or has already been recorded")
	w.Open, w.Fingerprints = true, append(w.Fingerprints, d.Fingerprint)
	w.Fingerprints = w.Fingerprints[max(0, len(w.Fingerprints)-maxFingerprints):]
	if e != nil {
		e.Unapplied = true
		if d.Cause == events.UnappliedNoReturnRule {
			e.MayBeReturned = true
			a.markRevised(e)
		}
		a.noteCallEvent(e)
		a.auditBusinessKey(ev, e)
		a.noteDoubt(e)
		return
	}
	step := a.before.state.Causal(ev.Tenant, ev.RunID, ev.CausalID)
	a.noteUnreadEvidence(step)
	if step.ReleasedKey != "" {
		name := qualifyKey(ev.Tenant, step.Operation, step.ReleasedKey)
		k := a.loadKey(name)
		k.Holds[ev.EffectID] = keyHold{Contradicted: a.at}
		a.keys.markChanged(name, k)
	}
}

// checkStep checks the envelope of an event whose effect may have been garbage-collected, in which
// case e is nil. It reports whether the effect was ever prepared.
func (a *Audit) checkStep(ev *events.Event, e *effectRecord) bool {
	if e != nil {
		a.checkStepFields(ev, e)
		return true
	}
	step := a.before.state.Causal(ev.Tenant, ev.RunID, ev.CausalID)
	return a.check(ruleTransitions, step != nil && step.EffectID == ev.EffectID, IllegalTransition, "the effect was never prepared")
}

// checkAcknowledged checks that an operator acknowledged something that was open: an unknown outcome
// or, since log format 4, a contradiction or a warning about unapplied evidence.
func (a *Audit) checkAcknowledged(ev *events.Event, d events.Acknowledged) {
	id := string(ev.EffectID)
	e, w := a.effects.get(id), a.warnings.get(id)
	if !a.checkStep(ev, e) {
		return
	}
	isOpen := w != nil && w.Open
	if isOpen {
		w.Open = false
	}
	if e == nil {
		a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
	} else {
		a.checkCommonFields(ev, e)
		a.checkOperator(ev, e, policy.ActionAcknowledge)
		a.noteCallEvent(e)
		isOpen = isOpen || e.Stage == stageUnknown && !e.Acked || e.Alarm && a.head.Format >= 4
		e.Acked, e.Alarm = e.Acked || e.Stage == stageUnknown, false
	}
	a.check(ruleTransitions, isOpen, IllegalTransition, "the effect has no unknown outcome, contradiction or warning that is "+
		"still to be acknowledged")
	a.check(ruleAuthority, d.By == ev.Actor, Unauthorized, `"by" does not match the actor that acknowledged the effect`)
}
