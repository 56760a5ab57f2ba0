package console

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An agent waits while its guarded call is pending. So the inbox shows one such call ready to sign,
// and every decision leads back to the inbox, where the next call appears by itself.

// guardAdmitWait is the time in which a guard admits an approved call if the agent is still waiting.
const guardAdmitWait = 2 * time.Second

// firstGuardedCall returns the signing page for the first guarded call among the items, or nil.
func (v *userRequest) firstGuardedCall(items []*approval) *signPage {
	i := slices.IndexFunc(items, func(a *approval) bool { return a.Guarded })
	if i < 0 {
		return nil
	}
	// After a failure, the call still has its row, which leads to a page that reports the error.
	p, refusal := v.loadSignPage([]string{string(items[i].EffectID)}, false)
	if refusal != nil || len(p.Items) == 0 {
		return nil
	}
	return p
}

// serveGuardedCall serves the inbox with the call x ready to sign, if it is still pending. That is
// the signing page of one guarded call. Invariant C15 protects it from live updates.
func (v *userRequest) serveGuardedCall(x *wire.Effect, p *signPage) {
	if len(p.Items) > 0 {
		v.showInbox(p)
		return
	}
	if !isRefresh(v.r) {
		v.session.setNotice(&notice{Good: newVerdict(wire.PermitApprove, x, nil).IsGood, IsMuted: true,
			Text: "The call of " + escapeForDisplay(x.Tool) + " in your link no longer awaits your decision. " + describeState(x)})
	}
	v.redirect("/approvals")
}

// isAwaitingAgent reports whether x is an approved call that its guard has not admitted.
func isAwaitingAgent(x *wire.Effect) bool {
	return x.Guarded && x.State == wire.StatePermitted && x.Permit.Kind == events.AuthorizationApproval
}

// callsAwaitingAgent returns the newest few approved calls that no guard has admitted.
func (v *userRequest) callsAwaitingAgent() (all []*wire.Effect) {
	v.forEachOpenEffect(wire.StatePermitted, func(x *wire.Effect) {
		if isAwaitingAgent(x) {
			all = append(all, x)
		}
	})
	return all[max(0, len(all)-maxSummaryItems):]
}

// returnToInbox ends a request that has decided guarded calls. It does nothing, and returns false,
// if a result is a refusal or belongs to another kind of effect.
func (v *userRequest) returnToInbox(verb wire.Verb, results []actionResult) bool {
	if slices.ContainsFunc(results, func(r actionResult) bool { return r.Refusal != nil || !r.Guarded }) {
		return false
	}
	v.awaitResults(results, guardAdmitWait, isAwaitingAgent)
	v.awaitSends(results)
	p := newResultsPage("", verb, results)
	worst, text := p.Results[0], "Tool calls: "+p.Summary
	if len(results) == 1 {
		text = "Previous call, " + escapeForDisplay(worst.Tool) + ": " + worst.Verdict.Words
	}
	v.session.setNotice(&notice{Good: worst.Verdict.IsGood, IsMuted: true, Text: text + "."})
	v.redirect("/approvals")
	return true
}
