package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// A turn is the place of a query or resubmission in its operation's queue. It uses the operation's
// rate, but no send slot.
type turn struct {
	interval  time.Duration // minimum time between requests
	ServiceID ServiceID
	isUrgent  bool
	// result receives nil when the turn is granted, or an error when the scheduler stops.
	result chan error
}

// ErrStopped is returned for a turn that is requested after [Scheduler.Stop], or is waiting then.
var ErrStopped = errors.New("the node is no longer sending requests")

// AwaitTurn waits until an operation's pacing allows another query or resubmission, which then counts
// toward its rate. A request with a deadline precedes those without one, and fails if its turn
// would come later.
func (sch *Scheduler) AwaitTurn(ctx context.Context, name events.OperationName, id ServiceID, interval time.Duration, deadline time.Time) error {
	t := &turn{interval: interval, ServiceID: id, isUrgent: !deadline.IsZero(), result: make(chan error, 1)}
	var expired <-chan time.Time
	if t.isUrgent {
		expired = time.After(deadline.Sub(sch.cfg.Now()))
	}
	if err := sch.addTurn(name, t, deadline); err != nil {
		return err
	}
	defer sch.removeTurn(name, t)
	select {
	case err := <-t.result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-expired:
		return errors.New("the operation's pacing allowed no request before the attempt's deadline; reconcile again with a longer deadline")
	}
}

// AwaitSend keeps a request that was held up after its turn from leaving together with another one.
func (sch *Scheduler) AwaitSend(ctx context.Context, name events.OperationName, interval time.Duration) {
	sch.awaitStage(ctx, name, StageClaim, interval)
	for hasLeft := false; !hasLeft && ctx.Err() == nil; {
		sch.awaitStage(ctx, name, StageSend, interval)
		sch.updateQueue(name, func(q *operationQueue) {
			now, spacing := sch.cfg.Now(), q.turnInterval(interval)
			hasLeft = q.rate.canDepart(now, spacing)
			if hasLeft {
				q.rate.depart(now, spacing)
			}
		})
	}
}

func (sch *Scheduler) awaitStage(ctx context.Context, name events.OperationName, s Stage, interval time.Duration) {
	var delay time.Duration
	sch.updateQueue(name, func(q *operationQueue) {
		delay = q.rate.reserve(s, sch.cfg.Now(), q.turnInterval(interval))
	})
	if delay > 0 {
		wait.For(ctx, delay)
	}
}

// queryGrace is how long the sends to a resource leave its turn to a query that has asked for it.
const queryGrace = time.Second

// TakeResourceTurn counts a query or resubmission toward the rate of a resource, and returns zero.
// If the resource is not ready, it returns how long to wait before the next call.
func (sch *Scheduler) TakeResourceTurn(name events.OperationName, r Route, resource string) (delay time.Duration) {
	key, p := r.resourceScope(resource), sch.cfg.PacingOf(name, r.Version)
	if !p.IsPaced {
		return 0
	}
	sch.updateQueue(name, func(q *operationQueue) {
		now := sch.cfg.Now()
		if h := q.serviceOf(p.ServiceID).health.records[key]; h != nil && now.Before(h.retryAfter) {
			delay = h.retryAfter.Sub(now)
		} else if p.PerResource.Interval > 0 {
			delay = q.paceOf(key, now).takeTurn(now, p.PerResource.Interval)
			q.review(key)
		}
	})
	return delay
}

func (p *resourcePace) takeTurn(now time.Time, interval time.Duration) (delay time.Duration) {
	at := p.rate.nextOfAll(interval)
	if p.queryWasLast { // a waiting send goes first
		at = at.Add(rateMargin)
	} else {
		p.queryUntil = at.Add(queryGrace)
	}
	if now.Before(at) {
		return at.Sub(now)
	}
	for stage := range numStages {
		p.rate.reserve(stage, now, interval)
	}
	p.queryUntil, p.queryWasLast = time.Time{}, true
	return 0
}

// DelayResource keeps all requests from a resource for the given delay. It does nothing, and returns
// false, unless `per_resource` applies.
func (sch *Scheduler) DelayResource(name events.OperationName, r Route, resource string, delay time.Duration) bool {
	p := sch.cfg.PacingOf(name, r.Version)
	if p.PerResource.IsSet && delay > 0 {
		sch.updateQueue(name, func(q *operationQueue) {
			q.delayScope(q.serviceOf(p.ServiceID), r.resourceScope(resource), sch.cfg.Now(), delay)
		})
	}
	return p.PerResource.IsSet
}

func (sch *Scheduler) addTurn(name events.OperationName, t *turn, deadline time.Time) (err error) {
	sch.updateQueue(name, func(q *operationQueue) {
		i := len(q.turns)
		for t.isUrgent && i > 0 && !q.turns[i-1].isUrgent {
			i--
		}
		switch at := q.turnTime(t); {
		case sch.stopped:
			err = ErrStopped
		case t.isUrgent && at.After(deadline):
			err = fmt.Errorf("the operation's pacing allows no request before %s, which is after the attempt's deadline; "+
				"reconcile again then, or with a longer deadline", at.UTC().Format(time.RFC3339))
		default:
			q.turns = slices.Insert(q.turns, i, t)
		}
	})
	return err
}

func (sch *Scheduler) removeTurn(name events.OperationName, t *turn) {
	sch.updateQueue(name, func(q *operationQueue) {
		q.turns = slices.DeleteFunc(q.turns, func(other *turn) bool { return other == t })
	})
}

// turnInterval returns the interval for a request whose own pacing has the given one.
func (q *operationQueue) turnInterval(own time.Duration) time.Duration {
	if shared := q.interval(); own > 0 && shared > 0 {
		return shared
	}
	return own
}

// turnTime returns the earliest time at which t can be granted.
func (q *operationQueue) turnTime(t *turn) time.Time {
	retryAfter := q.serviceOf(t.ServiceID).retryAfter
	if t.interval == 0 {
		return retryAfter
	}
	return maxTime(retryAfter, q.rate.next(stageStart, q.turnInterval(t.interval)))
}

// grantTurn grants the first waiting turn whose time has come, and sets the timer for those before it.
// The caller must hold sch.mu.
func (sch *Scheduler) grantTurn(q *operationQueue) bool {
	for i, t := range q.turns {
		now := sch.cfg.Now()
		if at := q.turnTime(t); at.After(now) {
			sch.scheduleWakeup(q, now, at)
			continue
		}
		if t.interval > 0 {
			q.rate.reserve(stageStart, now, q.turnInterval(t.interval))
		}
		q.turns, q.turnWasLast = slices.Delete(q.turns, i, i+1), true
		t.result <- nil
		return true
	}
	return false
}
