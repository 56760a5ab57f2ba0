package audit

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// checkCollected checks that the effects listed in the event are safe to garbage-collect, meaning
// that no later event can change them. It then removes their records.
func (a *Audit) checkCollected(d events.Collected) {
	for _, id := range d.Effects {
		e := a.effects.get(string(id))
		if !a.check(ruleCollected, e != nil, IllegalTransition, "the event garbage-collects an effect that does not exist") {
			continue
		}
		a.check(rulePairs, !e.Admitted || e.Stage == stageSettled, IntentNoResult, "an admitted effect was garbage-collected "+
			"before it was settled")
		a.check(ruleCollected, e.Stage == stageSettled || e.Stage == stageRefused, IllegalTransition, "an effect was garbage-collected before it "+
			"reached a terminal state")
		horizon := max(e.Prepared.Binding.ExpiresAt, e.TaskExpires)
		if e.isCall() && !e.isAccepted() {
			horizon = e.Prepared.Binding.ExpiresAt
			a.check(ruleCollected, e.LastEvent.Add(callRetention) < a.now, CollectedEarly, "a call was garbage-collected within 30 days of its last event")
		}
		if e.Claim != nil {
			horizon = max(horizon, e.Claim.IdempotencyUntil, e.Claimed.Add(time.Duration(e.Claim.DeadlineMS)*time.Millisecond))
		}
		a.check(ruleCollected, horizon < a.now && d.Horizon <= a.now, CollectedEarly, "an effect was garbage-collected before its "+
			"binding, task and idempotency window had all expired")
		if outcome, _ := e.finalOutcome(); outcome == events.OutcomeSucceeded && e.ReturnableUntil != 0 {
			a.check(ruleCollected, e.ReturnableUntil < a.now, CollectedEarly, "a success that can be returned was garbage-collected within 90 days")
		}
		if e.PollUntil != 0 {
			a.check(ruleCollected, !e.isAccepted(), CollectedEarly, "an accepted job was garbage-collected while it was still being polled")
		}
		if a.head.Format >= 4 {
			a.check(ruleCollected, !e.Alarm, CollectedEarly, "an effect was garbage-collected while it had an open contradiction")
			a.check(ruleCollected, a.jobRetention(e) <= a.now, CollectedEarly, "an accepted job was garbage-collected before its "+
				"task expired, although its result could still arrive")
		}
		// Older formats keep less about a collected effect.
		if r := a.lookupRun(e); r != nil && e.Incomplete && a.head.Format < 2 {
			r.Marked--
		}
		if r := a.lookupRun(e); r != nil && e.InDoubt && a.head.Format < 4 {
			r.Doubts--
		}
		if e.Unapplied {
			a.noteUnreadEvidence(&aggregate.Causal{Tenant: e.Tenant, RunID: e.Prepared.Context.RunID, EffectID: id, Retry: e.Prepared.Binding.Retry})
		}
		a.keepIfReplaceable(e)
		a.keepStepKeys(e)
		a.effects.drop(string(id))
	}
}

// jobRetention returns the current expiry of the effect's task if the effect is an accepted job that
// a query or a webhook can still complete. Otherwise it returns zero.
func (a *Audit) jobRetention(e *effectRecord) events.Instant {
	c, t := a.rules.lookupContract(&e.Prepared.Binding), a.books[taskKey{e.Tenant, e.Prepared.Binding.TaskID}]
	if !e.isAccepted() || c == nil || t == nil || c.Webhook == nil && (c.Reconcile == nil || !c.Reconcile.Query) {
		return 0
	}
	return t.Expires
}

func (a *Audit) checkRetained(e *effectRecord, d events.Retained) {
	a.check(ruleCollected, d.Until != 0 && d.Until == a.jobRetention(e), IllegalTransition, "only an accepted job whose result can "+
		"still arrive is retained, and only until its task expires")
}
