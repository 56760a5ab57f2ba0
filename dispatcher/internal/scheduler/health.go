package scheduler

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file counts the failures of each scope, as [aggregate.Hold] does for a version (invariants
// D20 and D23).
//
// Each failure of a resource counts. A task counts one for each of its resources, and not the tests of
// held resources. standing.go has the limits on a scope that has failed but is not held yet.
//
// The first answer for another scope after a hold began, or after a failed probe, may be the end of an
// outage. The next test is then due firstTestDelay after the latest failure. From then on, a delay that
// a test's response requests applies only to its scope.

const (
	// The delay before a test starts at firstTestDelay, and doubles up to maxTestDelay.
	firstTestDelay = 5 * time.Second
	maxTestDelay   = 5 * time.Minute
	// testTolerance is how early the result of a due test can seem to be by the times in the log.
	testTolerance = time.Second
	// FailuresKeptFor is the least time for which a scope without further sends is remembered.
	FailuresKeptFor = 24 * time.Hour
	// minTaskResources is how many of a task's resources must fail, whatever `hold_after` is.
	minTaskResources = 2
)

// A health is what the responses of one [service] have shown about a scope.
type health struct {
	failed      []failure // those that count, in the order of their claims
	failedAt    time.Time // zero after an answer
	status      int64     // of the latest failure
	isThrottled bool      // likewise
	// The scope has been asked to wait until retryAfter, and has not answered since delayedSince.
	retryAfter, delayedSince time.Time
	isTesting                bool
	isChildTask              bool
	ownHold
}

type failure struct {
	claim    events.Position
	resource string
}

// An ownHold is zero unless a scope has failed often enough; see [service.holds].
type ownHold struct {
	since, testAt time.Time
	// began is the claim after which another scope's answer shows that the service works.
	began events.Position
	// Throttled tests in a row have their own delay, as in [aggregate.Hold].
	delay, throttleDelay time.Duration
}

// hasFailedEnough accepts a nil receiver.
func (h *health) hasFailedEnough() bool { return h != nil && !h.since.IsZero() }

// failsAlone reports whether a scope has failed often enough, and another has answered since.
func (s *service) failsAlone(key scope) bool {
	h := s.health.records[key]
	return h.hasFailedEnough() && h.began.Less(s.answered)
}

// holds reports whether a scope is held. A task must fail alone, so the only task is never held.
func (s *service) holds(key scope) bool {
	if key.isTask {
		return s.failsAlone(key)
	}
	return s.health.records[key].hasFailedEnough()
}

func (h *health) postponeTest(now time.Time) {
	delay := &h.throttleDelay
	if !h.isThrottled {
		delay, h.throttleDelay = &h.delay, 0
	}
	*delay = min(max(2*(*delay), firstTestDelay), maxTestDelay)
	h.testAt = now.Add(*delay)
}

func (h *health) countBefore(claim events.Position) int {
	n, _ := slices.BinarySearchFunc(h.failed, claim, func(f failure, p events.Position) int { return comparePositions(f.claim, p) })
	return n
}

// clearBefore forgets the failures that were claimed before a position. If there are any, or the
// hold began before it, the hold ends.
func (h *health) clearBefore(p events.Position) {
	if n := h.countBefore(p); n > 0 || h.began.Less(p) {
		h.failed, h.ownHold = h.failed[n:], ownHold{}
	}
}

func (s *service) healthOf(key scope, now time.Time) *health {
	return s.health.getOrCreate(key, func(h *health) bool {
		isInUse := h.isTesting || now.Before(h.retryAfter)
		return !isInUse && now.Sub(h.failedAt) > FailuresKeptFor
	})
}

// A Result is what the scheduler needs to know about a finished send.
type Result struct {
	aggregate.Result
	Claim         events.Position
	IsLedgerRetry bool
	IsChildTask   bool // needed only if the send has failed
}

// HasFailed reports whether the send has an unknown outcome, or may be repeated.
func (r *Result) HasFailed() bool {
	return r.Reason == events.ReasonNotSent || r.Outcome == events.OutcomeUnknown || r.Retry
}

// Held tells which of an effect's scopes are held.
type Held struct{ Resource, Task bool }

func (s *service) heldOf(ticket *Ticket) Held {
	return Held{s.holds(ticket.resourceScope()), s.holds(ticket.taskScope())}
}

// MarkResult applies the result of a running effect to its resource and its task. It also returns
// the tasks that an answer has shown to fail alone.
func (sch *Scheduler) MarkResult(ticket Ticket, r Result) (before, after Held, otherTasks []events.TaskID) {
	sch.update(ticket, func(e *entry) {
		before = e.service.heldOf(&e.Ticket)
		otherTasks = e.queue.applyResult(e.service, &e.Ticket, r, e.lane.HoldAfter, sch.cfg.Now())
		after = e.service.heldOf(&e.Ticket)
	})
	return before, after, otherTasks
}

func (q *operationQueue) applyResult(s *service, ticket *Ticket, r Result, holdAfter int, now time.Time) (newlyHeld []events.TaskID) {
	resource, task := ticket.resourceScope(), ticket.taskScope()
	defer q.review(resource, task)
	if !r.HasFailed() {
		return q.markAnswered(s, ticket, r.Claim, now)
	}
	h, isSent := s.health.records[resource], r.Reason != events.ReasonNotSent
	isResourceTest := ticket.IsTest && h.hasFailedEnough()
	// All resources share the connection, so its failure counts only for one that is being tested.
	if isSent || isResourceTest || ticket.IsTest && h != nil && len(h.failed) > 1 {
		s.markFailed(resource, ticket, r, holdAfter, now)
	}
	isOvertaken := r.Claim.Less(s.answers.of(task))
	if holdAfter > 0 && isSent && !isResourceTest && !isOvertaken {
		s.markFailed(task, ticket, r, max(holdAfter, minTaskResources), now)
	}
	return nil
}

func (s *service) markFailed(key scope, ticket *Ticket, r Result, threshold int, now time.Time) {
	h, f := s.healthOf(key, now), failure{r.Claim, ticket.resourceScope().resource}
	h.failedAt, h.status, h.isThrottled, h.isChildTask = now, r.Evidence.Status, r.IsThrottled(), r.IsChildTask
	isStepCounted := r.IsLedgerRetry && r.Outcome != events.OutcomeUnknown
	isResourceCounted := key.isTask && slices.ContainsFunc(h.failed, func(other failure) bool { return other.resource == f.resource })
	if !isStepCounted && !isResourceCounted {
		h.failed = slices.Insert(h.failed, h.countBefore(f.claim), f)
		h.failed = h.failed[max(0, len(h.failed)-threshold):]
	}
	switch {
	case h.hasFailedEnough() && ticket.IsTest:
		if h.testAt.Sub(now) < testTolerance { // else it has left before the hold, together with others
			h.postponeTest(now)
		}
		if ticket.IsProbe {
			s.unanswered[key] = r.Claim
		}
	case !h.hasFailedEnough() && threshold > 0 && len(h.failed) >= threshold:
		h.since, h.began = now, h.failed[len(h.failed)-1].claim
		if key.isTask { // its sends are already tests once the first has been followed by an answer
			h.began = h.failed[0].claim
		}
		h.postponeTest(now)
		h.delay, s.unanswered[key] = firstTestDelay, h.began
	}
}

// markAnswered returns the tasks whose holds begin with the answer.
func (q *operationQueue) markAnswered(s *service, ticket *Ticket, claim events.Position, now time.Time) (newlyHeld []events.TaskID) {
	for _, key := range ticket.scopes() {
		if h := s.health.records[key]; h != nil {
			h.clearBefore(claim)
			if !h.hasFailedEnough() {
				h.failedAt, h.delayedSince = time.Time{}, now
			}
		}
	}
	// This may be the end of an outage, so the scopes that it held do not wait for the delays that
	// it built up.
	for other, failed := range s.unanswered {
		if !failed.Less(claim) {
			continue
		}
		delete(s.unanswered, other)
		h := s.health.records[other]
		if !h.hasFailedEnough() {
			continue
		}
		if !s.holds(other) {
			newlyHeld = append(newlyHeld, other.task)
		}
		h.testAt = h.failedAt.Add(firstTestDelay)
		q.review(other)
	}
	s.answered = laterOf(s.answered, claim)
	s.answers.add(ticket.taskScope(), claim)
	return newlyHeld
}

// delayScope keeps all requests from a scope for at least the given delay.
func (q *operationQueue) delayScope(s *service, key scope, now time.Time, delay time.Duration) {
	h := s.healthOf(key, now)
	if now.Sub(h.retryAfter) > behindFor {
		h.delayedSince = now
	}
	h.retryAfter = maxTime(h.retryAfter, now.Add(delay))
	q.review(key)
}

// Resume clears an operation's failures that were claimed before a resume, so that it can be
// applied late or twice. It returns the number of holds that have ended.
func (sch *Scheduler) Resume(name events.OperationName, resume events.Position) (ended int) {
	sch.updateQueue(name, func(q *operationQueue) {
		if q.holdsResumed.Less(resume) {
			q.holdsResumed = resume
			ended = q.clearBefore(resume, func(scope) bool { return true })
		}
	})
	return ended
}

// ResumeTasks is like [Scheduler.Resume] for the selected tasks of all operations. isSelected must
// not call the scheduler.
func (sch *Scheduler) ResumeTasks(resume events.Position, isSelected func(events.Tenant, events.TaskID) bool) (ended int) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	for _, q := range sch.queues {
		ended += q.clearBefore(resume, func(key scope) bool { return key.isTask && isSelected(key.tenant, key.task) })
		sch.assignFreeSlots(q)
	}
	return ended
}

func (q *operationQueue) clearBefore(resume events.Position, isSelected func(scope) bool) (ended int) {
	for _, s := range q.services {
		for key, h := range s.health.records {
			if !isSelected(key) {
				continue
			}
			wasHeld := s.holds(key)
			h.clearBefore(resume)
			if wasHeld && !s.holds(key) {
				ended++
			}
			q.review(key)
		}
	}
	return ended
}
