package console

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// needsPage lists everything that needs human attention.
type needsPage struct {
	Health     Health
	Pauses     []wire.Pause
	Incidents  []*incident
	Unknown    group
	Waiting    inbox
	Unadmitted group          // permitted effects whose admission was refused
	Lapsed     []*wire.Effect // the latest approved effects that expired unsent
	Budgets    []budget       // the first maxShown of LowBudgets
	LowBudgets int
	Limits     []wire.LimitStatus // the first maxShown of NearLimits
	NearLimits int
}

// Calm reports whether nothing needs attention.
func (p *needsPage) Calm() bool {
	return len(p.Pauses)+len(p.Incidents)+p.Waiting.Count+p.Unadmitted.Count+len(p.Lapsed)+p.LowBudgets+p.NearLimits+
		len(p.Health.Lacks)+len(p.Health.Warnings) == 0
}

// lapsedDisplayPeriod is how long the page keeps listing an approved effect that expired without
// being sent.
const lapsedDisplayPeriod = 24 * time.Hour

// The search for such effects reads at most lapsedPages pages of lapsedPage expired effects.
const (
	lapsedPage  = 100
	lapsedPages = 10
)

// lapsedApprovals returns a few of the latest effects that were approved but expired before
// admission. They are shown because the approver probably assumes that they were sent. Effects that
// expired without a decision can be far more numerous, so the search continues until a page has no
// effect that expired within lapsedDisplayPeriod.
func (v *visit) lapsedApprovals() (all []*wire.Effect) {
	r := wire.ListRequest{State: string(wire.StateRefused), Limit: lapsedPage}
	r.Reason = events.ReasonExpired
	for range lapsedPages {
		list, refusal := v.list(r)
		if refusal != nil {
			break // the role cannot list effects, or the node's health reports the cause
		}
		recent := slices.DeleteFunc(list.Items, func(x *wire.Effect) bool { return v.now().Sub(x.ExpiresAt) >= lapsedDisplayPeriod })
		for _, x := range recent {
			if x.Permit != nil && x.Permit.Kind == events.AuthorizationApproval && x.LatestAttempt == "" && len(all) < maxShown {
				all = append(all, x)
			}
		}
		if r.Cursor = list.Cursor; r.Cursor == "" || len(recent) == 0 || len(all) == maxShown {
			break
		}
	}
	return all
}

// needs serves the "Needs you" page.
func (v *visit) needs() {
	body := &needsPage{Pauses: v.pauses(), Waiting: v.inbox("", maxShown)}
	if v.past == nil { // a past state has no health, and no index of expired effects
		body.Health, body.Lapsed = v.health(), v.lapsedApprovals()
	}
	body.Incidents, body.Unknown = v.incidents(body.Health.Failing)
	v.eachOpen(wire.StatePermitted, func(x *wire.Effect) {
		if x.AdmitError != nil {
			body.Unadmitted.add(x)
		}
	})
	low := v.lowBudgets()
	body.Budgets, body.LowBudgets = low[:min(len(low), maxShown)], len(low)
	near := v.nearLimits()
	body.Limits, body.NearLimits = near[:min(len(near), maxShown)], len(near)
	title := "Needs you"
	// Put the count in the title, so that it is visible in the browser tab.
	if n := body.Unknown.Count + body.Waiting.Count + body.Unadmitted.Count; n > 0 {
		title = fmt.Sprintf("(%d) %s", n, title)
	}
	v.show("needs", page{Title: title, Here: "/", Live: true, Body: body})
}
