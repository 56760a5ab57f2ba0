package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
)

// A turn is the place of a query or resubmission in its operation's queue. It uses the operation's
// rate, but no send slot.
type turn struct {
	interval  time.Duration // minimum time between requests; see [Dispatcher.turnPacing]
	serviceID serviceID
	isUrgent  bool
	// result receives nil when the turn is granted, or an error when the scheduler stops.
	result chan error
}

var errStopped = errors.New("the node is no longer sending requests")

// turnPacing returns the pacing for the queries and resubmissions of c. The operation's newest
// version takes precedence, because a job can be polled for months after its version was replaced.
func (d *Dispatcher) turnPacing(c *operation.Contract) (interval time.Duration, isPaced bool) {
	state := d.ledger.State()
	p, newest := state.PacingOf(c), state.Operation(c.Name, 0)
	isNewestPaced := newest != nil && newest.Contract.HonorsRetryAfter()
	return sendInterval(p.Rate), p.IsPaced || isNewestPaced
}

// AwaitTurn waits until the pacing of c's operation allows another query or resubmission, which
// then counts toward its rate (invariant D11). Call [Dispatcher.AwaitSend] just before the request.
//
// A request with a deadline precedes those without one, and fails if its turn would come later.
func (d *Dispatcher) AwaitTurn(ctx context.Context, c *operation.Contract, deadline time.Time) error {
	interval, isPaced := d.turnPacing(c)
	if !isPaced {
		return nil
	}
	t := &turn{interval: interval, serviceID: serviceIDOf(d.ledger.State(), c.Version), isUrgent: !deadline.IsZero(), result: make(chan error, 1)}
	var expired <-chan time.Time
	if t.isUrgent {
		timer := time.NewTimer(deadline.Sub(d.cfg.Now()))
		defer timer.Stop()
		expired = timer.C
	}
	if err := d.scheduler.addTurn(c.Name, t, deadline); err != nil {
		return err
	}
	defer d.scheduler.removeTurn(c.Name, t)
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
func (d *Dispatcher) AwaitSend(ctx context.Context, c *operation.Contract) {
	interval, _ := d.turnPacing(c)
	if interval == 0 {
		return
	}
	for _, stage := range []rateLimitStage{stageClaim, stageSend} {
		var delay time.Duration
		d.scheduler.updateQueue(c.Name, func(q *operationQueue) {
			delay = q.rate.reserve(stage, d.cfg.Now(), q.turnInterval(interval))
		})
		if delay > 0 {
			wait.For(ctx, delay)
		}
	}
}

// Delay holds back the requests of c's version for as long as the response to a query or
// resubmission has asked. It does nothing unless the operation is paced.
func (d *Dispatcher) Delay(c *operation.Contract, delay time.Duration) {
	if _, isPaced := d.turnPacing(c); isPaced {
		d.delaySends(c.Name, serviceIDOf(d.ledger.State(), c.Version), delay)
	}
}

// queryGrace is how long the sends to a resource leave its turn to a query that has asked for it.
const queryGrace = time.Second

// TakeResourceTurn counts a query or resubmission toward the rate of e's resource, and returns zero. If the
// resource is not ready, it returns how long to wait before the next call.
func (d *Dispatcher) TakeResourceTurn(e *aggregate.Effect) (delay time.Duration) {
	key, p := d.resourceOf(e)
	if !p.isPaced {
		return 0
	}
	d.scheduler.updateQueue(e.Operation(), func(q *operationQueue) {
		now := d.cfg.Now()
		if h := q.serviceOf(p.serviceID).health.records[key]; h != nil && now.Before(h.retryAfter) {
			delay = h.retryAfter.Sub(now)
		} else if p.perResource.interval > 0 {
			delay = q.paceOf(key, now).takeTurn(now, p.perResource.interval)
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

// DelayResource is like [Dispatcher.Delay] for only the resource of e. It does nothing, and returns false,
// unless `per_resource` applies to e.
func (d *Dispatcher) DelayResource(e *aggregate.Effect, delay time.Duration) bool {
	key, p := d.resourceOf(e)
	if p.perResource.isSet && delay > 0 {
		d.scheduler.updateQueue(e.Operation(), func(q *operationQueue) { q.delayResource(q.serviceOf(p.serviceID), key, d.cfg.Now(), delay) })
	}
	return p.perResource.isSet
}

func (d *Dispatcher) resourceOf(e *aggregate.Effect) (resourceKey, pacing) {
	r := routeOf(d.ledger.State(), e)
	return r.resourceKey(e.Prepared.Binding.Resource), d.pacingOf(e.Operation(), r.version)
}

func (sch *scheduler) addTurn(name events.OperationName, t *turn, deadline time.Time) (err error) {
	sch.updateQueue(name, func(q *operationQueue) {
		i := len(q.turns)
		for t.isUrgent && i > 0 && !q.turns[i-1].isUrgent {
			i--
		}
		switch at := q.turnTime(t); {
		case sch.stopped:
			err = errStopped
		case t.isUrgent && at.After(deadline):
			err = fmt.Errorf("the operation's pacing allows no request before %s, which is after the attempt's deadline; "+
				"reconcile again then, or with a longer deadline", at.UTC().Format(time.RFC3339))
		default:
			q.turns = slices.Insert(q.turns, i, t)
		}
	})
	return err
}

func (sch *scheduler) removeTurn(name events.OperationName, t *turn) {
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
	retryAfter := q.serviceOf(t.serviceID).retryAfter
	if t.interval == 0 {
		return retryAfter
	}
	return maxTime(retryAfter, q.rate.next(stageStart, q.turnInterval(t.interval)))
}

// grantTurn grants the first waiting turn whose time has come, and sets the timer for those before it.
// The caller must hold sch.mu.
func (sch *scheduler) grantTurn(q *operationQueue) bool {
	for i, t := range q.turns {
		now := sch.now()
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
