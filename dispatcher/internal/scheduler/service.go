package scheduler

import (
	"time"

	"github.com/effectd/effectd/events"
)

// A service is what the responses to one version of an operation have shown. Versions do not share it,
// because a newer one may correct the URL (invariant D18).
type service struct {
	retryAfter time.Time // paced requests are not sent before this time
	// These are the running effects that were started during a hold, one for each of its schedules.
	probe, untriedProbe *entry
	isHeld              bool      // a hold was in force at the last look
	heldAt              time.Time // when a hold was last in force

	// These describe the latest hold.
	heldSince      events.Instant
	probes         int  // how many have been chosen among the untried resources
	hasProbedTried bool // so the schedule of the tests has become the slower one

	health   scopeTable[health]
	tests    int             // the number of the tests' slots that are in use
	answered events.Position // the latest claim whose send did not fail
	answers  latestAnswers
	// unanswered has the scopes whose failures may only be part of an outage, with a claim that no
	// answer has followed.
	unanswered map[scope]events.Position
}

// behindFor is how long a failure puts a resource behind the others, from when it happened or a hold ended. Without
// this limit, a steady stream of other effects would starve the resource.
const behindFor = time.Minute

func (s *service) isRecent(failedAt, now time.Time) bool {
	return !failedAt.IsZero() && now.Sub(maxTime(failedAt, s.heldAt)) < behindFor
}

// A ServiceID identifies a [service] within its operation.
type ServiceID int64

func (q *operationQueue) serviceOf(id ServiceID) *service {
	if q.services[id] == nil {
		q.services[id] = &service{unanswered: map[scope]events.Position{}}
	}
	return q.services[id]
}

// endDelays forgets the delays that responses have requested.
func (q *operationQueue) endDelays() {
	for _, s := range q.services {
		s.retryAfter = time.Time{}
		for key, h := range s.health.records {
			h.retryAfter = time.Time{}
			q.review(key)
		}
	}
}
