package console

import (
	"errors"
	"net/http"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// policyPage is the policy in force, and what another one would have decided.
type policyPage struct {
	Revision int64
	Text     string
	Faults   error // of the other policy
	Found    *wire.Retrial
	Turns    []turn
}

// turn counts effects that are decided otherwise in the same way.
type turn struct {
	From, To string
	Count    int
}

// mostOtherwise bounds the effects that a page shows one by one.
const mostOtherwise = 200

// More is how many are not shown.
func (p policyPage) More() int { return max(0, len(p.Found.Otherwise)-mostOtherwise) }

// Shown are those that are.
func (p policyPage) Shown() []wire.Otherwise {
	return p.Found.Otherwise[:min(mostOtherwise, len(p.Found.Otherwise))]
}

// policy shows the policy, and tries another one on every effect of the log.
func (v *visit) policy() {
	if !v.readsLog() {
		v.refuse(notReader())
		return
	}
	s := v.state()
	body := policyPage{}
	body.Text, _, body.Revision = s.Policy()
	if v.r.Method == http.MethodPost {
		body.Text = v.r.PostFormValue("policy")
		if !v.try(&body) {
			return
		}
	}
	v.show("policy", page{Title: "Policy", Here: "/policy", Body: body})
}

// try judges the effects of the log by the policy of a page. It reports false while the log is
// still read: then the browser has been told to ask again.
func (v *visit) try(p *policyPage) bool {
	var known []policy.Operation
	for _, o := range v.node.State().Operations() {
		known = append(known, policy.Operation{Name: o.Contract.Name, Exposes: o.Contract.Exposes, Units: o.Contract.Units})
	}
	other, err := policy.Parse([]byte(p.Text), known)
	if err != nil {
		var faults policy.Faults
		if errors.As(err, &faults) {
			err = faults.In("policy")
		}
		p.Faults = err
		return true
	}
	name := "policy " + string(v.who.Tenant) + " " + string(events.DigestBytes([]byte(p.Text)))
	begin := func(m *moment) { m.trial = replay.Try(other, replay.Point{}, replay.Part{Tenant: v.who.Tenant}) }
	m := v.history.moment(name, begin)
	if m.outdated(v.node.State().Seq()) {
		v.history.forget(m)
		m = v.history.moment(name, begin)
	}
	select {
	case <-m.ready:
	case <-time.After(patienceForTrial):
		p.Faults = errors.New("the log is still read: try again in a moment, and it goes on where it is")
		return true
	case <-v.r.Context().Done():
		return false
	}
	if p.Faults = m.err; m.err != nil {
		return true
	}
	p.Found = m.found
	m.shown.Store(true)
	counts := map[turn]int{}
	for _, o := range p.Found.Otherwise {
		counts[turn{From: o.Logged.Decision, To: o.Other.Decision}]++
	}
	for _, from := range decisions {
		for _, to := range decisions {
			if n := counts[turn{From: from, To: to}]; n > 0 {
				p.Turns = append(p.Turns, turn{from, to, n})
			}
		}
	}
	return true
}

// outdated reports whether a trial says nothing of what the log has by now. Its result is shown
// once all the same: on a busy ledger the log has always grown while it was read.
func (m *moment) outdated(seq uint64) bool {
	return m.shown.Load() && m.found.Position.Seq < seq
}

// patienceForTrial is how long a browser waits for the log to be read.
const patienceForTrial = 20 * time.Second

var decisions = []string{"commit", "request_approval", "deny"}
