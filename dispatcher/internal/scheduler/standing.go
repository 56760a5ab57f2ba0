package scheduler

import (
	"time"

	"github.com/effectd/effectd/events/wire"
)

// This file decides when the effects of a scope may start (invariants D15, D20 and D21).
//
// A scope is slowed down before it is held, once another scope has been answered after its first failure:
//
//   - A resource gets one new send at a time, which is a test from the second failure on.
//   - Each send of a task is a test, and from the second failure on they start one at a time.
//
// These tests have no delay, and are ordinary probes if the version is held. The tests of held scopes,
// and of tasks that have failed twice, use at most a quarter of the slots, or one. When such a slot
// becomes free, a task that is not held gets it first.
//
// If an operation waits for its service, the effects of a failed resource also go behind all others for
// behindFor. Among such resources, the one that failed longest ago comes first.

// A standing is how a scope affects the start of its effects.
type standing int

const (
	standingReady    standing = iota
	standingBehind            // they start when no other effect can
	standingDelayed           // they wait for a time
	standingBusy              // they wait for the result of one of the scope's sends
	standingUntested          // the scope's test is due, but the tests of others fill their slots
)

func (s standing) isWaiting() bool { return s != standingReady && s != standingBehind }

// Tests get one slot in slotsPerTest, so that those that hang leave the rest to others.
const slotsPerTest = 4

func (n *lane) hasSlotForTest() bool { return n.service.tests < max(1, n.Slots/slotsPerTest) }

// standingOf returns the standing of a scope. The time is the end of a delay, or else that of the
// latest failure.
func (n *lane) standingOf(key scope, now time.Time) (standing, time.Time) {
	if !n.IsPaced {
		return standingReady, time.Time{}
	}
	if heldBy, until := n.waitOf(key, now); heldBy != "" && until.IsZero() {
		return standingBusy, until
	} else if heldBy != "" {
		return standingDelayed, until
	}
	var failedAt time.Time
	if h := n.service.health.records[key]; h != nil {
		failedAt = h.failedAt
	}
	isHeld := n.holds(key)
	switch {
	case n.Hold.IsInForce && (isHeld || n.isPoorProbe(key)):
		return standingBehind, failedAt
	case (isHeld || key.isTask && n.suspects(key)) && !n.hasSlotForTest():
		return standingUntested, failedAt
	case !isHeld && !key.isTask && n.WaitsForService && n.service.isRecent(failedAt, now):
		return standingBehind, failedAt
	}
	return standingReady, failedAt
}

// waitOf returns why no effect of a scope may start now, or "". The time is zero if the wait ends
// with the result of a send.
func (n *lane) waitOf(key scope, now time.Time) (wire.HeldBy, time.Time) {
	h, p := n.service.health.records[key], n.queue.paces.records[key]
	switch isHeld := n.holds(key); {
	case isHeld && h.isTesting:
		return wire.HeldByFailing, time.Time{}
	case isHeld && now.Before(maxTime(h.testAt, h.retryAfter)):
		return wire.HeldByFailing, maxTime(h.testAt, h.retryAfter)
	case h != nil && now.Before(h.retryAfter):
		return wire.HeldByRetryAfter, h.retryAfter
	case n.suspects(key) && h.isTesting:
		return wire.HeldByConcurrency, time.Time{}
	case p == nil:
	case n.PerResource.Slots > 0 && p.running >= n.PerResource.Slots:
		return wire.HeldByConcurrency, time.Time{}
	case n.PerResource.Interval > 0:
		if at := maxTime(p.rate.next(stageStart, n.PerResource.Interval), p.queryUntil); now.Before(at) {
			return wire.HeldByRate, at
		}
	}
	return "", time.Time{}
}

// holds reports whether a scope has a hold that applies to the lane.
func (n *lane) holds(key scope) bool { return n.HoldAfter > 0 && n.service.holds(key) }

// ownFailures returns the number of a scope's failures in a row, if another scope has been answered
// since the first of them. Otherwise they may be those of the service, and the result is zero.
func (n *lane) ownFailures(key scope) int {
	h := n.service.health.records[key]
	if n.HoldAfter == 0 || h == nil || len(h.failed) == 0 || !h.failed[0].claim.Less(n.service.answered) {
		return 0
	}
	return len(h.failed)
}

// suspects reports whether a scope's effects start one at a time because of its own failures, or
// each broken scope would in turn get every slot. One failing resource is not its task's fault.
func (n *lane) suspects(key scope) bool {
	if key.isTask {
		return n.ownFailures(key) >= minTaskResources
	}
	return n.ownFailures(key) > 0
}

// startsSingly reports whether the start of one effect is likely to make the scope's others wait.
func (n *lane) startsSingly(key scope) bool {
	hasPace := !key.isTask && (n.PerResource.Interval > 0 || n.PerResource.Slots > 0)
	return hasPace || n.holds(key) || n.suspects(key)
}

// acquireScopes counts an effect that gets a slot toward the limits of its resource and its task,
// and decides whether it is a test.
func (e *entry) acquireScopes(now time.Time) {
	n, resource, task := e.lane, e.resourceScope(), e.taskScope()
	records := e.service.health.records
	if n.holds(resource) || n.suspects(resource) {
		e.tested = append(e.tested, records[resource])
	}
	// The send of a failing resource would say nothing new about a suspected task.
	if n.holds(task) || n.suspects(task) && len(e.tested) == 0 {
		e.tested = append(e.tested, records[task])
	}
	for _, h := range e.tested {
		h.isTesting = true
	}
	// One failure of a resource is too common to keep the next from the version's count. That of a
	// task is enough, because tasks take turns, so that failing ones would hold the version again.
	e.usesTestSlot = e.isHeld() || !e.IsProbe && (n.ownFailures(resource) > 1 || n.suspects(task))
	e.IsTest = e.usesTestSlot || !e.IsProbe && n.ownFailures(task) > 0 || e.yieldsSchedule()
	if e.usesTestSlot {
		e.service.tests++
	}
	if e.PerResource.IsSet {
		e.acquirePace(now)
	}
	e.queue.review(resource, task)
}

// releaseScopes undoes acquireScopes.
func (e *entry) releaseScopes() {
	if e.usesTestSlot {
		e.service.tests--
	}
	for _, h := range e.tested {
		h.isTesting = false
	}
	if e.pace != nil {
		e.releasePace()
	}
	e.tested, e.IsTest, e.usesTestSlot = nil, false, false
	e.queue.review(e.resourceScope(), e.taskScope())
}

// isHeld reports whether the effect's resource or task is held.
func (e *entry) isHeld() bool { return e.lane.holds(e.resourceScope()) || e.lane.holds(e.taskScope()) }
