package worldsim

import (
	"net/http"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// This file holds the waits that last for minutes.

// longWait is the longest outage or absence. It exceeds the product's default lifetimes.
const longWait = 11 * time.Minute

// takeServiceDown begins an outage, in which connections are refused or a load balancer answers.
func (w *world) takeServiceDown() {
	if w.service.isDown {
		return
	}
	w.beginOutage(pick(w, time.Minute, longWait, longWait)-w.upTo(time.Minute), w.chance(0.5))
}

func (w *world) beginOutage(length time.Duration, isCutOff bool) {
	w.tell("the service goes down for %v, refusing connections: %v", length, isCutOff)
	w.service.isDown = true
	w.site.isCutOff.Store(isCutOff)
	w.after(length, func() {
		w.tell("the service is back")
		for _, e := range filter(w.effects, w.isIn(wire.StateAdmitted)) {
			e.hasOutwaitedService = e.hasOutwaitedService || length > 5*time.Minute
		}
		w.service.isDown = false
		w.site.isCutOff.Store(false)
		if w.chance(0.5) {
			w.resumeOperation()
		}
	})
}

// balance passes a request to the service. During an outage it answers 502, although the service
// may still have received the request.
func (w *world) balance(arrive func() response) response {
	if w.traits.service.hasRouter && w.strays(0.25) {
		return w.routerResponse()
	}
	if !w.service.isDown {
		return arrive()
	}
	w.count(badGateway)
	if w.chance(0.2) {
		arrive()
	}
	return respond(http.StatusBadGateway, fact{})
}

// awaitedConnection keeps the effects unclaimed while `on_unreachable: wait` cannot connect. It
// stands in for the HTTP adapter, because only the built-in adapters can connect before the claim.
func (n *node) awaitedConnection() string {
	if n.w.traits.contract.waitsIfUnreachable && n.w.site.isCutOff.Load() {
		return "the service is unreachable"
	}
	return ""
}

// takeBreak lets minutes pass in which nobody approves, retries or extends anything.
func (w *world) takeBreak() { w.pass(w.upTo(longWait)) }

// noteWait counts the payments that left after a long wait.
func (w *world) noteWait(d *departure) {
	if e := d.effect; !d.isResubmission && d.at.Sub(e.admittedAt) > 5*time.Minute {
		w.countIf(e.hasOutwaitedService, sentAfterDowntime)
		w.countIf(!e.hasOutwaitedService && w.traits.contract.isPaced, sentAfterBacklog)
	}
}
