package dispatcher

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
)

// turnPacing returns the pacing for the queries and resubmissions of c. The operation's newest
// version takes precedence, because a job can be polled for months after its version was replaced.
func (d *Dispatcher) turnPacing(c *operation.Contract) (interval time.Duration, isPaced bool) {
	state := d.ledger.State()
	p, newest := state.PacingOf(c), state.Operation(c.Name, 0)
	isNewestPaced := newest != nil && newest.Contract.HonorsRetryAfter()
	return scheduler.SendInterval(p.Rate), p.IsPaced || isNewestPaced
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
	return d.scheduler.AwaitTurn(ctx, c.Name, scheduler.ServiceID(c.Version), interval, deadline)
}

// AwaitSend keeps a request that was held up after its turn from leaving together with another one.
func (d *Dispatcher) AwaitSend(ctx context.Context, c *operation.Contract) {
	if interval, _ := d.turnPacing(c); interval > 0 {
		d.scheduler.AwaitSend(ctx, c.Name, interval)
	}
}

// Delay holds back the requests of c's version for as long as the response to a query or
// resubmission has asked. It does nothing unless the operation is paced.
func (d *Dispatcher) Delay(c *operation.Contract, delay time.Duration) {
	if _, isPaced := d.turnPacing(c); isPaced {
		d.delaySends(c.Name, scheduler.ServiceID(c.Version), delay)
	}
}

// TakeResourceTurn counts a query or resubmission toward the rate of e's resource, and returns zero. If the
// resource is not ready, it returns how long to wait before the next call.
func (d *Dispatcher) TakeResourceTurn(e *aggregate.Effect) (delay time.Duration) {
	return d.scheduler.TakeResourceTurn(e.Operation(), routeOf(d.ledger.State(), e), e.Prepared.Binding.Resource)
}

// DelayResource is like [Dispatcher.Delay] for only the resource of e. It does nothing, and returns false,
// unless `per_resource` applies to e.
func (d *Dispatcher) DelayResource(e *aggregate.Effect, delay time.Duration) bool {
	return d.scheduler.DelayResource(e.Operation(), routeOf(d.ledger.State(), e), e.Prepared.Binding.Resource, delay)
}
