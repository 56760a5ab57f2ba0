package audit

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// pauseState is the audit's record of the active pauses. The map keys come from [scopeKey].
type pauseState struct {
	InForce map[string]bool `json:"in_force,omitempty"`
	// Unknowns counts each operation's consecutive unknown outcomes. It is keyed by the operation's
	// [scopeKey].
	Unknowns map[string]int64 `json:"unknowns,omitempty"`
	// due is the key of the scope that must be paused automatically by the next event, or "" if
	// there is none. That event must be in the same entry, so due is always empty between entries.
	due string
}

func scopeKey(tenant events.Tenant, o events.OperationName, task events.TaskID, p events.Principal) string {
	return strings.Join([]string{string(tenant), string(o), string(task), string(p)}, "\x00")
}

// checkPaused checks that a pause was either requested by an operator or triggered automatically as
// the contract requires.
func (a *Audit) checkPaused(ev *events.Event, d events.Paused) {
	p, key := &a.head.Pauses, a.checkPauseScope(ev, d.Principal)
	a.check(ruleTransitions, !p.InForce[key], IllegalTransition, "the event pauses a scope that is already paused")
	if ev.Actor == events.SystemActor || d.AfterUnknown != 0 {
		a.check(ruleAuthority, ev.Actor == events.SystemActor && key == p.due && d.AfterUnknown == p.Unknowns[key], ReasonUnfounded,
			"the pause is attributed to consecutive unknown outcomes, but the log does not contain those outcomes")
		p.due = ""
	} else {
		a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
	}
	if p.InForce == nil {
		p.InForce = map[string]bool{}
	}
	p.InForce[key] = true
}

// checkResumed checks that a resume was requested by an operator, and that the scope was paused,
// was held or had a delayed retry.
func (a *Audit) checkResumed(ev *events.Event, d events.Resumed) {
	p, key := &a.head.Pauses, a.checkPauseScope(ev, d.Principal)
	wasDelayed := a.endDelays(ev.Tenant, ev.Operation)
	wasHeld := a.resumeHolds(ev.Operation)
	a.check(ruleTransitions, p.InForce[key] || wasHeld || wasDelayed, IllegalTransition, "the event resumes a scope that is not paused")
	a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
	delete(p.InForce, key)
	delete(p.Unknowns, key)
}

// checkPauseScope validates the scope of a pause or resume event, and returns the scope's key.
func (a *Audit) checkPauseScope(ev *events.Event, p events.Principal) string {
	a.requireFormat3("a pause")
	selectors := 0
	for _, name := range []string{string(ev.Operation), string(ev.TaskID), string(p)} {
		selectors += min(len(name), 1)
	}
	a.check(rulePairs, selectors <= 1 && ev.EffectID == "", EnvelopeMismatch, "the pause has an invalid scope: it can "+
		"specify at most one operation, task or principal, and cannot specify an effect")
	return scopeKey(ev.Tenant, ev.Operation, ev.TaskID, p)
}

// checkNotPaused checks that no pause covers an effect that was just prepared, claimed or
// resubmitted.
func (a *Audit) checkNotPaused(e *effectRecord, action string) {
	inForce, b := a.head.Pauses.InForce, &e.Prepared.Binding
	if len(inForce) == 0 {
		return
	}
	paused := a.isProducerPaused(e) || inForce[scopeKey(e.Tenant, b.Operation, "", "")]
	ids, _ := a.books.taskWithAncestors(e.Tenant, b.TaskID)
	for _, id := range ids {
		paused = paused || inForce[scopeKey(e.Tenant, "", id, "")]
	}
	a.check(ruleAuthority, !paused, PauseIgnored, "the effect was "+action+" while it was blocked by a pause")
}

// isProducerPaused reports whether e's producer or its whole tenant is paused.
func (a *Audit) isProducerPaused(e *effectRecord) bool {
	inForce := a.head.Pauses.InForce
	return inForce[scopeKey(e.Tenant, "", "", "")] || inForce[scopeKey(e.Tenant, "", "", e.Prepared.Context.Principal)]
}

// checkRequestNotPaused checks that no pause should have refused a new effect. The log does not record
// whether a request was queued, but only a producer's submission over NATS can have been.
func (a *Audit) checkRequestNotPaused(e *effectRecord) {
	if len(a.head.Pauses.InForce) == 0 {
		return
	}
	mayBeQueued := e.link().By == "" && e.Prepared.OnPermit == events.OnPermitAdmit && e.Prepared.Context.Auth.Source != events.AuthToken
	if a.head.Format < 8 || !mayBeQueued || !a.keepsTrying(e) || a.isProducerPaused(e) {
		a.checkNotPaused(e, "prepared")
	}
}

// countSendResult updates an operation's count of consecutive unknown outcomes. Only the first
// result recorded after a send affects the count, so countSendResult must be called before the
// effect advances to its next stage.
func (a *Audit) countSendResult(ev *events.Event, e *effectRecord) {
	p, b := &a.head.Pauses, &e.Prepared.Binding
	switch {
	case e.Stage != stageDispatched:
	case ev.Type == events.TypeSettled && len(p.Unknowns) > 0:
		delete(p.Unknowns, scopeKey(e.Tenant, b.Operation, "", ""))
	case ev.Type == events.TypeUnknown && !isUnknownDueToGap(ev):
		c := a.rules.lookupContract(b)
		if c == nil || c.PauseAfterUnknown == 0 {
			return
		}
		if p.Unknowns == nil {
			p.Unknowns = map[string]int64{}
		}
		key := scopeKey(e.Tenant, b.Operation, "", "")
		p.Unknowns[key]++
		if p.Unknowns[key] >= c.PauseAfterUnknown && !p.InForce[key] {
			p.due = key
		}
	}
}

// checkAutomaticPauseRecorded checks that, if the event at index i triggered an automatic pause,
// the next event records that pause.
func (a *Audit) checkAutomaticPauseRecorded(e *events.Stored, i int) {
	p := &a.head.Pauses
	if p.due == "" {
		return
	}
	follows := i+1 < len(e.Events) && e.Events[i+1].Type == events.TypePaused
	if !a.check(ruleAuthority, follows, PauseIgnored, "the operation reached its \"pause_after_unknown\" threshold, but was not paused") {
		p.due = ""
	}
}
