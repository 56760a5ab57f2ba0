package console

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// policyPage is the data for the page that shows the current policy, or the decisions that a
// candidate policy would have made for past effects.
type policyPage struct {
	Revision int64
	Text     string
	Err      error // error from parsing or testing the candidate policy
	Found    *wire.Retrial
	Changes  []decisionChange

	Revisions        []replay.Item // newest first
	Older            int64         // the newest revision that is not listed, or 0
	IsHistoryMissing bool
}

// A decisionChange counts the effects for which a candidate policy would change the decision from
// From to To.
type decisionChange struct {
	From, To string
	Count    int
}

// maxChangesShown is the maximum number of effects that the policy page lists individually.
const maxChangesShown = 200

// More returns the number of effects with a changed decision that are left out of the list because
// it is limited to maxChangesShown.
func (p policyPage) More() int { return max(0, len(p.Found.Otherwise)-maxChangesShown) }

// Shown returns up to maxChangesShown of the effects that the candidate policy would have decided
// differently.
func (p policyPage) Shown() []wire.Otherwise {
	return p.Found.Otherwise[:min(maxChangesShown, len(p.Found.Otherwise))]
}

// servePolicy serves the page that shows the current policy. For a POST request, it tests a
// candidate policy against every effect in the log.
func (v *userRequest) servePolicy() {
	if !v.canReadLog() {
		v.renderRefusal(newLogForbiddenError())
		return
	}
	s := v.state()
	body := policyPage{}
	body.Text, _, body.Revision = s.Policy()
	if v.r.Method == http.MethodPost {
		body.Text = v.r.PostFormValue("policy")
		if !v.testCandidatePolicy(&body) {
			return
		}
	}
	v.loadPolicyRevisions(&body)
	v.showPage("policy", page{Title: "Policy", Here: "/policy", Body: body})
}

const revisionsPerPage = 10

// loadPolicyRevisions lists the revisions up to the one in the "revision" parameter.
func (v *userRequest) loadPolicyRevisions(p *policyPage) {
	newest, err := strconv.ParseInt(v.r.URL.Query().Get("revision"), 10, 64)
	if err != nil || newest < 1 || newest > p.Revision {
		newest = p.Revision
	}
	p.Revisions, err = v.newLogReader(replay.Filter{}).Policies(newest, revisionsPerPage)
	p.Older, p.IsHistoryMissing = max(0, newest-revisionsPerPage), err != nil
}

// testCandidatePolicy re-evaluates the logged effects against the candidate policy in p. It returns
// false if the request is canceled.
func (v *userRequest) testCandidatePolicy(p *policyPage) bool {
	var known []policy.Operation
	for _, o := range v.node.State().Operations() {
		known = append(known, policy.Operation{Name: o.Contract.Name, Exposes: o.Contract.Exposes, Units: o.Contract.Units})
	}
	candidate, err := policy.Parse([]byte(p.Text), known)
	if err == nil {
		err = candidate.CheckQuorums()
	}
	if err != nil {
		if errs, ok := errors.AsType[policy.Faults](err); ok {
			err = errs.In("policy")
		}
		p.Err = err
		return true
	}
	name := "policy " + string(v.who.Tenant) + " " + string(events.DigestBytes([]byte(p.Text)))
	begin := func(m *pastState) { m.trial = replay.Try(candidate, replay.Point{}, replay.Part{Tenant: v.who.Tenant}) }
	m := v.history.getOrCreatePastState(name, begin)
	if m.isStale(v.node.State().Seq()) {
		v.history.evict(m)
		m = v.history.getOrCreatePastState(name, begin)
	}
	select {
	case <-m.ready:
	case <-time.After(policyTestTimeout):
		p.Err = errors.New("the log is still being replayed; try again in a moment to see the result")
		return true
	case <-v.r.Context().Done():
		return false
	}
	p.Err = m.err
	if m.err != nil {
		return true
	}
	p.Found = m.found
	m.shown.Store(true)
	counts := map[decisionChange]int{}
	for _, o := range p.Found.Otherwise {
		counts[decisionChange{From: o.Logged.Decision, To: o.Other.Decision}]++
	}
	for _, from := range policyDecisions {
		for _, to := range policyDecisions {
			if n := counts[decisionChange{From: from, To: to}]; n > 0 {
				p.Changes = append(p.Changes, decisionChange{from, to, n})
			}
		}
	}
	return true
}

// isStale reports whether the result of a policy test has already been shown and the log has grown
// since the test ran. A result is never stale before it has been shown. Otherwise a busy ledger
// would never show one, because its log always grows while the test is replaying it.
func (m *pastState) isStale(seq uint64) bool {
	return m.shown.Load() && m.found.Position.Seq < seq
}

// policyTestTimeout is how long a request waits for a policy test to finish replaying the log.
const policyTestTimeout = 20 * time.Second

var policyDecisions = []string{"commit", "request_approval", "deny"}
