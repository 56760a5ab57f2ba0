package scheduler

import (
	"maps"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides when the effects of a resource may start (invariants D15, D20 and D21).

// A resourceKey identifies a resource within its operation. Its name is normalized as it is for a limit, because a
// service may accept several spellings.
type resourceKey struct {
	tenant events.Tenant // as in [Route]
	name   string
}

func (r Route) resourceKey(resource string) resourceKey {
	return resourceKey{r.Tenant, operation.NormalizeKey(resource)}
}

func (t *Ticket) resourceKey() resourceKey { return t.Route.resourceKey(t.Resource) }

// A resourceTable has a record for each resource about which something must be remembered.
type resourceTable[R any] struct {
	records map[resourceKey]*R
	pruneAt int
}

const minPrunedResources = 1024

// getOrCreate returns a resource's record. Whenever the table has doubled, it first removes the obsolete ones.
func (t *resourceTable[R]) getOrCreate(key resourceKey, isObsolete func(*R) bool) *R {
	if r := t.records[key]; r != nil {
		return r
	}
	if t.records == nil {
		t.records = map[resourceKey]*R{}
	}
	if len(t.records) >= t.pruneAt {
		maps.DeleteFunc(t.records, func(_ resourceKey, r *R) bool { return isObsolete(r) })
		t.pruneAt = max(2*len(t.records), minPrunedResources)
	}
	t.records[key] = new(R)
	return t.records[key]
}

// A resourcePace is the state of `per_resource` for one resource. All versions share it.
type resourcePace struct {
	running int
	rate    rateLimiter
	// Sends and queries take turns, so no send starts before queryUntil while a query waits.
	queryUntil   time.Time
	queryWasLast bool
}

func (q *operationQueue) paceOf(key resourceKey, now time.Time) *resourcePace {
	return q.paces.getOrCreate(key, func(p *resourcePace) bool {
		return p.running == 0 && !now.Before(p.rate.nextOfAll(p.rate.interval[stageStart]))
	})
}

// A standing is how a resource affects the start of its effects.
type standing int

const (
	standingReady    standing = iota
	standingBehind            // they start when no other effect can
	standingDelayed           // they wait for a time
	standingBusy              // they wait for the result of one of the resource's sends
	standingUntested          // the resource's test is due, but the tests of others fill their slots
)

// The tests of held resources get one slot in slotsPerTest, so that those that hang leave the rest to others.
const slotsPerTest = 4

func (n *lane) hasSlotForTest() bool { return n.service.tests < max(1, n.Slots/slotsPerTest) }

// standingOf returns the standing of a resource. The time is the end of a delay, or else that of the latest failure.
func (n *lane) standingOf(key resourceKey, now time.Time) (standing, time.Time) {
	if !n.IsPaced {
		return standingReady, time.Time{}
	}
	if heldBy, until := n.resourceWait(key, now); heldBy != "" && until.IsZero() {
		return standingBusy, until
	} else if heldBy != "" {
		return standingDelayed, until
	}
	var failedAt time.Time
	if h := n.service.health.records[key]; h != nil {
		failedAt = h.failedAt
	}
	isHeld := n.holdsResource(key)
	switch {
	case isHeld && n.Hold.IsInForce, n.Hold.hasTried(key.name):
		return standingBehind, failedAt
	case isHeld && !n.hasSlotForTest():
		return standingUntested, failedAt
	case !isHeld && n.WaitsForService && n.service.isRecent(failedAt, now):
		return standingBehind, failedAt
	}
	return standingReady, failedAt
}

// resourceWait returns why no effect of a resource may start now, or "". The time is zero if the wait ends with
// the result of a send.
func (n *lane) resourceWait(key resourceKey, now time.Time) (wire.HeldBy, time.Time) {
	h, p := n.service.health.records[key], n.queue.paces.records[key]
	switch isHeld := n.holdsResource(key); {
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

// holdsResource reports whether a resource has a hold that applies to the lane.
func (n *lane) holdsResource(key resourceKey) bool {
	return n.HoldAfter > 0 && n.service.health.records[key].isHeld()
}

// suspects reports whether a resource has failed, and another has answered since. Its effects then start one at a
// time, or each broken resource would in turn get every slot.
func (n *lane) suspects(key resourceKey) bool {
	h := n.service.health.records[key]
	return n.HoldAfter > 0 && h != nil && len(h.failed) > 0 && h.failed[0].Less(n.service.answered)
}

// startsSingly reports whether the start of one effect is likely to make the resource's others wait.
func (n *lane) startsSingly(key resourceKey) bool {
	return n.PerResource.Interval > 0 || n.PerResource.Slots > 0 || n.holdsResource(key) || n.suspects(key)
}

// acquireResource counts an effect that gets a slot toward the limits of its resource.
func (e *entry) acquireResource(now time.Time) {
	n, key := e.lane, e.resourceKey()
	e.IsResourceTest = n.holdsResource(key)
	if e.IsResourceTest || n.suspects(key) {
		e.tested = e.service.health.records[key]
		e.tested.isTesting = true
		// One failure is too common to keep the next from the version's count.
		if len(e.tested.failed) > 1 && !e.IsProbe {
			e.IsResourceTest = true
		}
	}
	if e.IsResourceTest {
		e.service.tests++
	}
	if e.PerResource.IsSet {
		e.pace = e.queue.paceOf(key, now)
		e.pace.running++
		e.pace.queryWasLast = false
		e.pace.rate.reserve(stageStart, now, e.PerResource.Interval)
	}
	e.queue.review(key)
}

// releaseResource undoes acquireResource. It returns the turn of an effect that was not sent.
func (e *entry) releaseResource() {
	key := e.resourceKey()
	if e.IsResourceTest {
		e.service.tests--
	}
	if e.tested != nil {
		e.tested.isTesting = false
	}
	if e.pace != nil {
		e.pace.running--
		if e.stage < numStages {
			e.pace.rate.refund(e.stage, e.PerResource.Interval)
		}
	}
	e.pace, e.tested, e.IsResourceTest = nil, nil, false
	e.queue.review(key)
}
