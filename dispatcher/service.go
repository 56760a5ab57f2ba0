package dispatcher

import (
	"time"

	"github.com/effectd/effectd/aggregate"
)

// A service is what the responses to one version of an operation have shown. Versions do not share it,
// because a newer one may correct the URL (invariant D18).
type service struct {
	retryAfter time.Time // paced requests are not sent before this time
	failures   failedResources
	probe      *taskEntry // the running effect that was started during a hold, if any
}

// A serviceID identifies a [service] within its operation.
type serviceID int64

// serviceIDOf returns the same ID for all versions before log format 7, in which they share their hold.
func serviceIDOf(s *aggregate.State, version int64) serviceID {
	if s.Format() < 7 {
		return 0
	}
	return serviceID(version)
}

func (q *operationQueue) serviceOf(id serviceID) *service {
	if q.services[id] == nil {
		q.services[id] = &service{}
	}
	return q.services[id]
}

// endDelays forgets the delays that responses have requested.
func (q *operationQueue) endDelays() {
	for _, s := range q.services {
		s.retryAfter = time.Time{}
	}
}
