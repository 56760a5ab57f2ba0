package scheduler

import "time"

// A resourcePace is the state of `per_resource` for one resource. All versions share it.
type resourcePace struct {
	running int
	rate    rateLimiter
	// Sends and queries take turns, so no send starts before queryUntil while a query waits.
	queryUntil   time.Time
	queryWasLast bool
}

func (q *operationQueue) paceOf(key scope, now time.Time) *resourcePace {
	return q.paces.getOrCreate(key, func(p *resourcePace) bool {
		return p.running == 0 && !now.Before(p.rate.nextOfAll(p.rate.interval[stageStart]))
	})
}

func (e *entry) acquirePace(now time.Time) {
	e.pace = e.queue.paceOf(e.resourceScope(), now)
	e.pace.running++
	e.pace.queryWasLast = false
	e.pace.rate.reserve(stageStart, now, e.PerResource.Interval)
}

// releasePace undoes acquirePace. It returns the turn of an effect that was not sent.
func (e *entry) releasePace() {
	e.pace.running--
	if e.stage < numStages {
		e.pace.rate.refund(e.stage, e.resourceClaimTurn, e.PerResource.Interval)
	}
	e.pace = nil
}
