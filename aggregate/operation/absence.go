package operation

import (
	"slices"
	"time"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
)

// This file warns about query rules that report a failure because the service has no record of an action.

const howToRetryAbsence = `; to have a lost request sent again, write {when: …, outcome: no_effect, retry: true}, and set "keep_trying: true", ` +
	`"reconcile.auto: true" and "reconcile.settling_window"; a window that is shorter than the service can take to show an action repeats the action`

const setSettlingWindow = `set "reconcile.settling_window" to the longest time that the service can take to show an action`

// keyMargin is the time for which the service must still retain a key after the ledger's retry has timed out.
const keyMargin = time.Minute

// warnAboutAbsences warns about each rule for an absence that counts never, or too late for a retry.
func (c *compiler) warnAboutAbsences(out *Contract, reconcile *node) {
	r, items := out.Reconcile, reconcile.get("rules")
	if r == nil || items == nil || len(c.faults) > 0 || out.Kind == KindCaller {
		return
	}
	isRetried, absences := false, 0
	for i := range r.rules {
		if r.rules[i].notFound || out.isRuleForAbsence(&r.rules[i]) {
			absences++
		}
	}
	for i := range r.rules {
		rule, item := &r.rules[i], items.items[i]
		switch {
		case !out.needsWindow(rule):
		case out.MCP != nil && out.MCP.Command != nil:
			c.warn(item, "this rule never settles an unknown effect, because the MCP server keeps running and may process a call late", "remove the rule")
		case r.SettlingWindow > 0 && rule.retry:
			isRetried = true
		case r.SettlingWindow == 0 && rule.isUnnamedFailure() && !rule.testsOnlyForLack && out.canMatchSuccess(rule):
			c.warn(item, `this rule identifies no record, so without a positive "settling_window" it never counts for an unknown effect`,
				`if it describes the service's record, add its "provider_ref"; otherwise `+setSettlingWindow)
		case r.SettlingWindow == 0:
			c.warn(item, `without a positive "settling_window", this rule never counts, so a lost request stays unknown`, setSettlingWindow)
		case absences > 1 && out.isRuleForAbsence(rule) && out.canMatchSuccess(rule):
			c.warn(item, `without a "provider_ref", this rule means that the service has no record of the action`,
				`if it describes a decline, add the "provider_ref" of the service's record`)
		}
	}
	if isRetried {
		c.warnAboutLongWindow(out, reconcile.get("settling_window"))
	}
}

// needsWindow reports whether a query rule settles an unknown effect only after a positive settling window,
// whatever the response is.
func (c *Contract) needsWindow(r *rule) bool {
	switch {
	case r.notFound:
		return c.Reconcile.NotFoundIsConclusive
	case r.testsOnlyForLack:
		return true
	case r.outcome == events.OutcomeFailed:
		isForUnknownEffects := !c.QueryNeedsProviderRef()
		return isForUnknownEffects && r.isUnnamedFailure() && !identifiesEffect(r.when)
	}
	return r.retry || c.isRuleForAbsence(r)
}

func (r *rule) isUnnamedFailure() bool {
	isFailure := r.outcome == events.OutcomeFailed || r.outcome == events.OutcomeNoEffect
	return isFailure && !r.retry && r.providerRef == nil
}

// isRuleForAbsence reports whether a query rule records `no_effect` without the service's record of the action.
func (c *Contract) isRuleForAbsence(r *rule) bool {
	if r.outcome != events.OutcomeNoEffect {
		return false
	}
	return r.providerRef == nil || !c.canMatchSuccess(r)
}

func (c *Contract) canMatchSuccess(r *rule) bool {
	return slices.ContainsFunc([]int64{200, 201, 202, 204}, func(status int64) bool {
		match, _ := (&loggedScope{contract: c, logged: LoggedResponse{Status: status}}).eval(r.when)
		return match != types.False
	})
}

// warnAboutLongWindow warns if a send that times out and its window leave no time for the ledger's retry.
func (c *compiler) warnAboutLongWindow(out *Contract, window *node) {
	wait := out.Timeout + out.Reconcile.SettlingWindow
	if out.KeepTrying && wait >= out.Expires {
		c.warn(window, `a lost request is not sent again, because the "timeout" and the window take `+duration.Format(wait)+
			`, and the effect "expires" after `+duration.Format(out.Expires), `raise "expires" to several times that wait`)
	}
	if i := out.Idempotency; i != nil && i.Retention > 0 && wait+out.Timeout+keyMargin >= i.Retention {
		c.warn(window, `a lost request is not sent again, because two sends, the window and a minute take `+duration.Format(wait+out.Timeout+keyMargin)+
			`, and "idempotency.retention" is `+duration.Format(i.Retention), "check both times with the service, and never shorten the window to make it fit")
	}
}
