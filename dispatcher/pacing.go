package dispatcher

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	// The leader scans for paced effects every pacedScanInterval, plus pacedScanCost for each
	// admitted effect, so that a backlog cannot make the scans expensive.
	pacedScanInterval = 50 * time.Millisecond
	pacedScanCost     = 20 * time.Microsecond
)

// scanPacedEffects periodically queues paced effects until ctx is canceled. Their entries may have
// been delivered to a standby, which does not send them (D8).
func (d *Dispatcher) scanPacedEffects(ctx context.Context) {
	var scanned uint64
	for delay := pacedScanInterval; wait.For(ctx, delay); {
		if !d.cfg.Last() || d.ledger.State().Seq() == scanned {
			continue
		}
		state := d.ledger.State()
		scanned, delay = state.Seq(), pacedScanInterval
		state.Longest(wire.StateAdmitted, func(e *aggregate.Effect, _ events.Instant) bool {
			if t := taskOf(state, e); t.paced && isClaimable(state, e) {
				d.scheduler.add(t)
			}
			delay += pacedScanCost
			return true
		})
	}
}

// prepare performs the I/O that precedes the claim, and waits for the effect's turn. It reports
// whether the effect may be claimed now. An I/O failure prevents the claim only if the contract
// sets `on_unreachable: wait`. Otherwise the effect is claimed and reported as not sent.
func (d *Dispatcher) prepare(t dispatchTask, ready renderedSend) bool {
	if shot, ok := ready.Shot.(exchangeShot); ok && shot.prepare != nil {
		err := shot.prepare(d.intake, d.cfg.Now().Add(ready.contract.Timeout))
		if err != nil && ready.contract.WaitsIfUnreachable {
			d.markUnreachable(t, ready, err.Error())
			return false
		}
	}
	if !t.paced {
		return d.intake.Err() == nil
	}
	d.scheduler.markReachable(t)
	if delay := d.scheduler.reserve(t, stageClaim); delay > 0 {
		wait.For(d.intake, delay)
	}
	return d.intake.Err() == nil && !d.scheduler.isDelayed(t) && d.cfg.Last()
}

func (d *Dispatcher) markUnreachable(t dispatchTask, ready renderedSend, cause string) {
	cause = ready.contract.Scrubber(ready.scrubInput()).Text(cause)
	if d.scheduler.markUnreachable(t, cause) && d.intake.Err() == nil {
		d.cfg.Logger.Warn("service is unreachable; effects for it remain admitted and are not being sent", "operation", t.operation, "error", cause)
	}
}

// awaitSendTurn delays a send to stay within the rate limit when several claims are acknowledged at
// once. It waits at most half the time remaining until the deadline.
func (d *Dispatcher) awaitSendTurn(ctx context.Context, t dispatchTask, deadline time.Time) {
	if delay := d.scheduler.reserve(t, stageSend); delay > 0 {
		wait.For(ctx, min(delay, deadline.Sub(d.cfg.Now())/2))
	}
}

// slowDown delays subsequent sends of a paced operation if the result of this send calls for a
// backoff.
func (d *Dispatcher) slowDown(t dispatchTask, ready renderedSend, x Exchange) {
	if response := cmp.Or(x.Answer, x.Partial); t.paced && response != nil {
		d.scheduler.delaySends(t, response.RetryAfter(d.cfg.Now()))
	}
	if x.Result.Reason == events.ReasonNotSent && ready.contract.WaitsIfUnreachable {
		d.markUnreachable(t, ready, x.Result.Evidence.Detail)
	}
}
