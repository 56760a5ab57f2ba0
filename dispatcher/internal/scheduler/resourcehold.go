package scheduler

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file counts the failures of each resource, as [aggregate.Hold] does for a version (invariant D20).

const (
	// The delay before a test starts at firstTestDelay, and doubles up to maxTestDelay.
	firstTestDelay = 5 * time.Second
	maxTestDelay   = 5 * time.Minute
	// failuresKeptFor is the least time for which a resource without further sends is remembered.
	failuresKeptFor = 24 * time.Hour
)

// A resourceHealth is what the responses of one [service] have shown about a resource.
type resourceHealth struct {
	failed   []events.Position // the claims of the failures that count, in order
	failedAt time.Time         // zero after an answer
	// The resource has been asked to wait until retryAfter, and has not answered since delayedSince.
	retryAfter, delayedSince time.Time
	isTesting                bool
	resourceHold
}

// A resourceHold is zero unless the resource is held.
type resourceHold struct {
	since, testAt time.Time
	began         events.Position // the latest failed claim at that time
	// Throttled tests in a row have their own delay, as in [aggregate.Hold].
	delay, throttleDelay time.Duration
}

// isHeld accepts a nil receiver.
func (h *resourceHealth) isHeld() bool { return h != nil && !h.since.IsZero() }

func (h *resourceHealth) postponeTest(now time.Time, isThrottled bool) {
	delay := &h.throttleDelay
	if !isThrottled {
		delay, h.throttleDelay = &h.delay, 0
	}
	*delay = min(max(2*(*delay), firstTestDelay), maxTestDelay)
	h.testAt = now.Add(*delay)
}

func (h *resourceHealth) countBefore(claim events.Position) int {
	n, _ := slices.BinarySearchFunc(h.failed, claim, comparePositions)
	return n
}

func (h *resourceHealth) addFailure(claim events.Position, threshold int) {
	h.failed = slices.Insert(h.failed, h.countBefore(claim), claim)
	h.failed = h.failed[max(0, len(h.failed)-threshold):]
}

// clearBefore forgets the failures that were claimed before a position. If there are any, the hold ends.
func (h *resourceHealth) clearBefore(p events.Position) {
	if n := h.countBefore(p); n > 0 {
		h.failed, h.resourceHold = h.failed[n:], resourceHold{}
	}
}

func (s *service) healthOf(key resourceKey, now time.Time) *resourceHealth {
	return s.health.getOrCreate(key, func(h *resourceHealth) bool {
		isInUse := h.isTesting || now.Before(h.retryAfter)
		return !isInUse && now.Sub(h.failedAt) > failuresKeptFor
	})
}

// failsAlone reports whether a resource is held, and another has answered since that began.
func (s *service) failsAlone(key resourceKey) bool {
	h := s.health.records[key]
	return h.isHeld() && h.began.Less(s.answered)
}

// A Result is what the scheduler needs to know about a finished send.
type Result struct {
	aggregate.Result
	Claim         events.Position
	IsLedgerRetry bool
}

// MarkResult applies the result of a running effect to its resource, and reports whether the resource was and is held.
func (sch *Scheduler) MarkResult(t Ticket, r Result) (wasHeld, isHeld bool) {
	sch.update(t, func(e *entry) {
		key, health := t.resourceKey(), &e.service.health
		wasHeld = health.records[key].isHeld()
		switch {
		case r.Reason == events.ReasonNotSent && !e.IsResourceTest: // all resources share the connection
		case r.Reason == events.ReasonNotSent, r.Outcome == events.OutcomeUnknown, r.Retry:
			e.markFailed(key, r, sch.cfg.Now())
		default:
			e.markAnswered(key, r.Claim, sch.cfg.Now())
		}
		isHeld = health.records[key].isHeld()
		e.queue.review(key)
	})
	return wasHeld, isHeld
}

func (e *entry) markFailed(key resourceKey, r Result, now time.Time) {
	s, threshold := e.service, e.lane.HoldAfter
	h := s.healthOf(key, now)
	h.failedAt = now
	isStepCounted := r.IsLedgerRetry && r.Outcome != events.OutcomeUnknown
	if !isStepCounted {
		h.addFailure(r.Claim, threshold)
	}
	switch {
	case h.isHeld() && e.IsResourceTest:
		h.postponeTest(now, r.IsThrottled())
		if e.IsProbe {
			s.unanswered[key] = r.Claim
		}
	case !h.isHeld() && threshold > 0 && len(h.failed) >= threshold:
		h.since, h.began = now, h.failed[len(h.failed)-1]
		h.postponeTest(now, r.IsThrottled())
		h.delay, s.unanswered[key] = firstTestDelay, h.began
	}
}

func (e *entry) markAnswered(key resourceKey, claim events.Position, now time.Time) {
	s := e.service
	s.answered = laterOf(s.answered, claim)
	if h := s.health.records[key]; h != nil {
		h.clearBefore(claim)
		if !h.isHeld() {
			h.failedAt, h.delayedSince = time.Time{}, now
		}
	}
	// This may be the end of an outage, so the resources that it held do not wait for the delays that it built up.
	for other, failed := range s.unanswered {
		if !failed.Less(claim) {
			continue
		}
		delete(s.unanswered, other)
		if h := s.health.records[other]; h.isHeld() {
			h.testAt = h.failedAt.Add(firstTestDelay)
			e.queue.review(other)
		}
	}
}

// delayResource keeps all requests from a resource for at least the given delay.
func (q *operationQueue) delayResource(s *service, key resourceKey, now time.Time, delay time.Duration) {
	h := s.healthOf(key, now)
	if now.Sub(h.retryAfter) > behindFor {
		h.delayedSince = now
	}
	h.retryAfter = maxTime(h.retryAfter, now.Add(delay))
	q.review(key)
}

// Resume clears the failures that were claimed before a resume, so that it can be applied late or
// twice. It returns the number of holds that have ended.
func (sch *Scheduler) Resume(name events.OperationName, resume events.Position) (ended int) {
	sch.updateQueue(name, func(q *operationQueue) {
		if !q.resourcesResumed.Less(resume) {
			return
		}
		q.resourcesResumed = resume
		for _, s := range q.services {
			for key, h := range s.health.records {
				wasHeld := h.isHeld()
				if h.clearBefore(resume); wasHeld && !h.isHeld() {
					ended++
					q.review(key)
				}
			}
		}
	})
	return ended
}
