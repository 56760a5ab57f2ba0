package dispatcher

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	// The delay between the leader's scans for paced effects is pacedScanInterval, plus
	// pacedScanDelayPerEffect for each admitted effect without a group. A scan includes the groups only
	// after pacedScanDelayPerGroup for each. The scans therefore become less frequent as their cost grows.
	pacedScanInterval       = 50 * time.Millisecond
	pacedScanDelayPerEffect = 20 * time.Microsecond
	pacedScanDelayPerGroup  = time.Millisecond
)

// pacingOf returns the current pacing of an operation version. It changes when another version is
// registered or retired, and with the results of sends.
func (d *Dispatcher) pacingOf(name events.OperationName, version int64) scheduler.Pacing {
	state := d.ledger.State()
	o := state.Operation(name, version)
	if o == nil {
		return scheduler.Pacing{}
	}
	of := state.PacingOf(o.Contract)
	p := scheduler.Pacing{Settings: scheduler.Settings{IsPaced: of.IsPaced, Interval: scheduler.SendInterval(of.Rate), WaitsForService: of.WaitsForService,
		ServiceID: scheduler.ServiceID(version)}}
	if r := of.PerResource; r != nil {
		p.PerResource = scheduler.ResourceLimits{IsSet: true, Interval: scheduler.SendInterval(r.Rate), Slots: r.Concurrency}
	}
	if of.HoldAfter > 0 {
		p.Hold = d.holdOf(state, name, version)
	}
	p.HoldAfter = int(of.HoldAfter)
	p.AwaitsRestore = p.IsPaced && d.awaitsRestore() // also without a hold, to keep the order across versions
	return p
}

// scanPacedEffects periodically looks for admitted effects of paced operations and queues them,
// until ctx is canceled. The scan is needed because the log entry that admitted such an effect may
// have been delivered before a takeover (invariant D8). Each scan applies any change of pacing to
// the effects that are already queued.
func (d *Dispatcher) scanPacedEffects(ctx context.Context) {
	var scanned uint64
	var groupDelay time.Duration
	d.restoreHoldsOncePerTerm(ctx)
	for delay := pacedScanInterval; wait.For(ctx, delay); {
		d.restoreHoldsOncePerTerm(ctx)
		if !d.isLeader() || d.ledger.State().Seq() == scanned {
			d.awaitUnscannedState(ctx, scanned)
			continue
		}
		state := d.ledger.State()
		scanned, delay, groupDelay = state.Seq(), pacedScanInterval, max(0, groupDelay-delay)
		d.applyLoggedResumes(state)
		d.scheduler.Reassign(d.ledgerTime(d.cfg.Now()))
		var unqueued []*aggregate.Effect
		state.EachUngrouped(func(e *aggregate.Effect) {
			if !d.scheduler.HasUndelayed(e.ID) && isPaced(state, e) {
				unqueued = append(unqueued, e)
			}
			delay += pacedScanDelayPerEffect
		})
		var groups []scheduler.Group
		if groupDelay > 0 {
			scanned = 0
		} else {
			groups = d.groupTickets(state, func(e *aggregate.Effect) bool {
				groupDelay += pacedScanDelayPerGroup
				return isPaced(state, e)
			})
		}
		d.scheduler.AddAll(groups, d.effectTickets(state, unqueued))
	}
}

func isPaced(s *aggregate.State, e *aggregate.Effect) bool {
	o := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	return o != nil && s.PacingOf(o.Contract).IsPaced
}

// awaitUnscannedState blocks while there is nothing to scan, because this node is a standby or its
// state is still at the given entry. It returns at once if the ledger does not announce changes.
func (d *Dispatcher) awaitUnscannedState(ctx context.Context, scanned uint64) {
	// Get the channels before the check, so that no change is lost.
	roleChanged, stateChanged := d.roleChanged(), d.stateChanged()
	if roleChanged == nil || d.awaitsRestore() {
		return
	}
	if d.isLeader() && d.ledger.State().Seq() != scanned {
		return
	}
	select {
	case <-roleChanged:
	case <-stateChanged:
	case <-ctx.Done():
	}
}

// prepare performs the I/O that is needed before an effect is claimed, and then waits until the
// rate limit allows the claim. It reports whether the effect can be claimed now.
//
// An I/O failure prevents the claim only if the contract sets `on_unreachable: wait`. Otherwise,
// the effect is still claimed, and is then reported as not sent.
func (d *Dispatcher) prepare(ticket scheduler.Ticket, ready renderedSend) bool {
	if shot, ok := ready.Shot.(exchangeShot); ok && shot.prepare != nil {
		err := shot.prepare(d.intake, d.cfg.Now().Add(ready.contract.Timeout))
		if err != nil && ready.contract.WaitsIfUnreachable {
			d.markUnreachable(ticket, ready, err.Error())
			return false
		}
	}
	if !ticket.IsPaced {
		return d.intake.Err() == nil
	}
	if ended := d.scheduler.MarkReachable(ticket); ended != "" {
		d.cfg.Logger.Info("a hold has ended", "operation", ticket.Operation, "held_by", ended)
	}
	if delay := d.scheduler.Reserve(ticket, scheduler.StageClaim); delay > 0 {
		wait.For(d.intake, delay)
	}
	return d.mayStillClaim(ticket)
}

// mayStillClaim reports whether the leader can claim an effect that has waited in its slot.
func (d *Dispatcher) mayStillClaim(ticket scheduler.Ticket) bool {
	isDelayed := ticket.IsPaced && d.scheduler.IsDelayed(ticket)
	return d.intake.Err() == nil && !isDelayed && d.isLeader()
}

func (d *Dispatcher) markUnreachable(ticket scheduler.Ticket, ready renderedSend, cause string) {
	cause = ready.contract.Scrubber(ready.valuesToScrub()).Text(cause)
	if d.scheduler.MarkUnreachable(ticket, cause) && d.intake.Err() == nil {
		d.cfg.Logger.Warn("the service is unreachable; its admitted effects are waiting to be sent", "operation", ticket.Operation, "error", cause)
	}
}

// waitForSendRateLimit waits until the rate limit allows the effect to be sent. Without this wait,
// several claims that are acknowledged at once would cause a burst of sends. It reports false if ctx
// is canceled, or at once if the wait would take more than half of the time that remains until the deadline.
func (d *Dispatcher) waitForSendRateLimit(ctx context.Context, ticket scheduler.Ticket, deadline time.Time) bool {
	for {
		if delay := d.scheduler.Reserve(ticket, scheduler.StageSend); delay > 0 {
			if delay > deadline.Sub(d.cfg.Now())/2 || !wait.For(ctx, delay) {
				return false
			}
		}
		if d.scheduler.Depart(ticket) {
			return true
		}
	}
}

func (d *Dispatcher) delaySends(name events.OperationName, id scheduler.ServiceID, delay time.Duration) {
	if d.scheduler.DelaySends(name, id, delay) {
		d.cfg.Logger.Info("the service has asked for a delay; its admitted effects are waiting", "operation", name, "until", events.InstantOf(d.cfg.Now().Add(delay)).String())
	}
}

// applyBackoff delays subsequent sends of a paced operation if the result of this send calls for a
// backoff. e is the effect with its claim.
func (d *Dispatcher) applyBackoff(ticket scheduler.Ticket, e *aggregate.Effect, ready renderedSend, x Exchange) {
	if response := cmp.Or(x.Answer, x.Partial); ticket.IsPaced && response != nil {
		delay := max(x.retryAfter, response.RetryAfter(d.cfg.Now()))
		if delay > 0 && !d.scheduler.DelayAlone(ticket, delay) {
			d.delaySends(ticket.Operation, ticket.ServiceID, delay)
		}
	}
	if x.Result.Reason == events.ReasonNotSent && ready.contract.WaitsIfUnreachable {
		d.markUnreachable(ticket, ready, x.Result.Evidence.Detail)
	}
	if ticket.IsPaced && x.Result.Reason != events.ReasonShutdown {
		d.markResult(ticket, e, x.Result)
	}
}

func (d *Dispatcher) holdOf(s *aggregate.State, name events.OperationName, version int64) scheduler.Hold {
	h := s.HoldOfVersion(name, version)
	if !h.InForce() {
		return scheduler.Hold{}
	}
	now := d.cfg.Now()
	return scheduler.Hold{IsInForce: true, ProbeAt: now.Add(h.ProbeAt.Sub(d.ledgerTime(now))), Logged: h}
}

// ledgerTime returns the ledger's time, which can differ from the wall clock.
func (d *Dispatcher) ledgerTime(wall time.Time) events.Instant {
	if l, ok := d.ledger.(interface{ Now() (events.Instant, bool) }); ok {
		at, _ := l.Now()
		return at
	}
	return events.InstantOf(wall)
}
