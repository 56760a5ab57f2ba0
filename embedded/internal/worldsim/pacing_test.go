package worldsim

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// This file checks that a backlog obeys the owner's `rate` and `hold_after` (invariant X13).

// A pacing is the recent history of the payment operation's sends.
type pacing struct {
	last  *departure    // of the current incarnation, if any
	holds map[int]*hold // by version
}

type hold struct {
	failures int // the number of sends in a row that have failed
	probes   int // the number of claims since those failures reached hold_after
	probedAt time.Time
	vendors  []string // of those failures
	// throttled is the number of probes that got a 429, and lastThrottled the latest of them.
	throttled, lastThrottled int
}

// leastDelay returns the time that must pass after the latest probe. Only an outage builds up a delay.
func (h *hold) leastDelay() time.Duration {
	if h.lastThrottled == h.probes {
		return 5 * time.Second
	}
	return min(5*time.Second<<min(h.probes-h.throttled, 10), 5*time.Minute)
}

func (w *world) noteThrottled(e *effect) {
	if h := w.holdOf(int(e.version)); !e.step.invoice.isRefund() && h.lastThrottled < h.probes {
		h.throttled, h.lastThrottled = h.throttled+1, h.probes
	}
}

func (w *world) holdOf(version int) *hold {
	if w.pacing.holds == nil {
		w.pacing.holds = map[int]*hold{}
	}
	if w.pacing.holds[version] == nil {
		w.pacing.holds[version] = &hold{}
	}
	return w.pacing.holds[version]
}

// pacingOf returns the `rate` and `hold_after` that apply to e.
func (r *rules) pacingOf(e *effect) (perMinute, holdAfter int) {
	if e.step.invoice.isRefund() {
		return 0, 0
	}
	own, newest := r.versions[e.version-1], r.newest()
	return cmp.Or(newest.perMinute, own.perMinute), cmp.Or(newest.holdAfter, own.holdAfter)
}

// checkRate compares a departure with the one before it. A slow node can delay the earlier one
// until its timeout, and can hold a payment that got its turn before the rate changed ("Pacing" in
// specification section 8).
func (w *world) checkRate(d *departure) {
	perMinute, _ := w.rules.pacingOf(d.effect)
	if perMinute == 0 || d.isResubmission {
		return
	}
	last := w.pacing.last
	w.pacing.last = d
	if last == nil || last.at.Sub(w.rules.versionsChangedAt) < 15*time.Second {
		return
	}
	if got, want := d.at.Sub(last.at), time.Minute/time.Duration(perMinute); got < want-sendTimeout {
		w.violate("X13", "%v left %v after %v, want %v at a rate of %d/m", d, got, last, want, perMinute)
	}
	w.countIf(w.rules.versions[d.effect.version-1].perMinute > perMinute, backlogSlowed)
}

// noteResult counts the failed sends in a row, given the first result of a send.
func (w *world) noteResult(e *effect, isFailure bool) {
	_, holdAfter := w.rules.pacingOf(e)
	switch h := w.holdOf(int(e.version)); {
	case e.step.invoice.isRefund():
	case isFailure && e.isResourceTest && h.failures < holdAfter: // a vendor that is known to fail does not hold the others
	case isFailure && holdAfter > 0:
		h.failures++
		h.vendors = append(h.vendors, e.step.invoice.vendor)
	default:
		*h = hold{}
	}
}

func (p *pacing) endHold() { p.holds = nil }

// checkHold checks that the claims slow down while the sends keep failing. Untried resources have
// their own schedule ("Holds" in specification section 8).
func (w *world) checkHold(e *effect, at time.Time) {
	p := w.holdOf(int(e.version))
	if _, holdAfter := w.rules.pacingOf(e); holdAfter == 0 || p.failures < holdAfter {
		return
	}
	if p.probes > 0 && slices.Contains(p.vendors, e.step.invoice.vendor) { // nothing is known against another vendor
		if got, want := at.Sub(p.probedAt), p.leastDelay(); got < want {
			w.violate("X13", "%v was claimed %v after the last probe, want %v after %d failed sends", e, got, want, p.failures)
		}
		w.countIf(w.service.isDown && !w.site.isCutOff.Load(), gatewayProbed)
	}
	p.probes, p.probedAt = p.probes+1, at
}

// resumeOperation ends a hold, as an operator does who believes that the service is back.
func (w *world) resumeOperation() { w.resume(wire.PauseScope{Operation: payOperation}) }
