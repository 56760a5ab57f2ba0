package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// attentionPage lists everything that needs human attention. Besides the fields below, it shows the
// number and the maximum cost of the dropped steps. Pending approvals come first for an approver.
//
// Contradictions and warnings about unapplied evidence are listed while they are open. Unknown has
// the number of unknown effects and the total that they reserve. Incidents has the operations that
// are failing or have unknown effects, each with those effects grouped by reason and status.
type attentionPage struct {
	Health       Health
	Caveat       string // what the page cannot show
	Contradicted effectGroup
	Unapplied    effectGroup // effects with evidence that could not be applied
	Unread       *wire.Error // set if Unapplied is incomplete
	Pauses       []wire.Pause
	Incidents    []*incident
	Unknown      effectGroup
	Unfinished   unfinishedWork
	Waiting      inbox
	Unadmitted   effectGroup    // permitted effects whose admission was refused, until they need attention
	Held         *effectGroup   // approved effects that a pause keeps from being sent
	Lapsed       []*wire.Effect // recent approved effects that expired before being sent
	Budgets      []budget       // nearly exhausted budgets, up to maxSummaryItems
	LowBudgets   int
	Limits       []wire.LimitStatus // nearly reached limits, up to maxSummaryItems
	NearLimits   int
}

// Calm reports whether nothing needs attention.
func (p *attentionPage) Calm() bool {
	return p.Unread == nil && p.Unfinished.isEmpty() && p.Health.Dropped == nil && p.Contradicted.Count+p.Unapplied.Count+len(p.Pauses)+len(p.Incidents)+p.Waiting.Count+p.Unadmitted.Count+p.LowBudgets+p.NearLimits+
		len(p.Health.Lacks)+len(p.Health.Warnings) == 0
}

// lapsedDisplayPeriod is how long the page keeps listing an approved effect that expired without
// being sent.
const lapsedDisplayPeriod = 24 * time.Hour

// maxLapsedCandidates limits the effects that the search for lapsed approvals reads.
const maxLapsedCandidates = 50

// lapsedApprovals returns the most recent few dropped steps that were approved but expired before being
// sent. The console shows them apart because the approver probably assumes that they were sent.
func (v *userRequest) lapsedApprovals() []*wire.Effect {
	all := slices.DeleteFunc(v.lapsedCandidates(), func(x *wire.Effect) bool {
		wasApproved := x.Permit != nil && x.Permit.Kind == events.AuthorizationApproval
		return !wasApproved || v.now().Sub(x.ExpiresAt) >= lapsedDisplayPeriod
	})
	slices.SortStableFunc(all, func(a, b *wire.Effect) int { return cmp.Compare(b.ExpiresAt, a.ExpiresAt) })
	return all[:min(len(all), maxSummaryItems)]
}

// lapsedCandidates returns the newest expired steps that somebody has approved or, if there are too
// many to examine, just the newest. It ignores errors, which the health status reports.
func (v *userRequest) lapsedCandidates() (all []*wire.Effect) {
	r := wire.ListRequest{EffectFilter: wire.EffectFilter{Dropped: true, Reason: events.ReasonExpired}}
	var ids []events.EffectID
	complete := v.surveyEffects(r, func(x *wire.Effect) {
		if len(x.ApprovedBy()) > 0 && len(ids) < maxLapsedCandidates {
			ids = append(ids, x.EffectID)
		}
	})
	if !complete {
		all, _ = v.latestEffects(r, maxLapsedCandidates)
		return all
	}
	for _, id := range ids {
		if x, refusal := v.getEffect(id); refusal == nil {
			all = append(all, x)
		}
	}
	return all
}

// attentionCaveat tells what the page cannot show, or returns "" if it is complete for the user's role.
func (v *userRequest) attentionCaveat() string {
	switch {
	case v.past != nil:
		return "The log does not record the node’s health, failing services, denied or queued requests, or why an effect waited, so a past state lacks them."
	case v.state().Format() < 6:
		return "Unfinished steps are reported only from log format 6. Until the log has switched, choose “Not done” on the Effects page."
	case !v.IsApprover() && v.IsRestricted():
		return "The policy does not let you observe every effect, and this page has only those that you may see."
	}
	return ""
}

// serveAttentionPage serves the "Needs you" page.
func (v *userRequest) serveAttentionPage() {
	body := &attentionPage{Held: &effectGroup{}, Pauses: v.Pauses(), Waiting: v.loadInbox(nil, maxSummaryItems)}
	if v.past == nil { // health data exists only for the present
		body.Health = v.health()
	}
	if body.Health.Dropped != nil {
		body.Lapsed = v.lapsedApprovals()
	}
	body.Caveat = v.attentionCaveat()
	body.Unfinished = v.loadUnfinishedWork()
	body.Contradicted = v.contradictedEffects("")
	body.Unapplied, body.Unread = v.unappliedEffects()
	body.Incidents, body.Unknown = v.collectIncidents(v.failingOperations())
	v.forEachOpenEffect(wire.StatePermitted, func(x *wire.Effect) {
		isReported := v.state().Format() >= 6 && v.state().ConcernAt(x.EffectID, aggregate.Wait{}, v.now()) != nil
		if x.AdmitError != nil && x.Dismissed == nil && !isReported {
			body.Unadmitted.add(x)
		}
	})
	if len(body.Pauses) > 0 {
		v.addAdmitted(body.Held, func(e *aggregate.Effect) bool {
			return e.Permit.Authorization.Kind == events.AuthorizationApproval && v.state().PauseOf(e) != nil
		})
	}
	low := v.lowBudgets()
	body.Budgets, body.LowBudgets = low[:min(len(low), maxSummaryItems)], len(low)
	near := v.nearlyReachedLimits()
	body.Limits, body.NearLimits = near[:min(len(near), maxSummaryItems)], len(near)
	title := "Needs you"
	// Put the count in the title, so that it is visible in the browser tab.
	if n := body.Contradicted.Count + body.Unapplied.Count + body.Unknown.Count + body.Unfinished.count() + body.Waiting.Count + body.Unadmitted.Count + body.Held.Count; n > 0 {
		title = fmt.Sprintf("(%d) %s", n, title)
	}
	v.showPage("needs", page{Title: title, Here: "/", Live: true, Body: body})
}
