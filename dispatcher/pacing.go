package dispatcher

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
)

const (
	// The delay between the leader's scans for paced effects is pacedScanInterval, plus
	// pacedScanDelayPerEffect for each group, and each admitted effect without one. The scans therefore
	// become less frequent as their cost grows.
	pacedScanInterval       = 50 * time.Millisecond
	pacedScanDelayPerEffect = 20 * time.Microsecond
)

// A pacing determines when the effects of one operation version may start.
type pacing struct {
	settings
	hold hold
}

// settings is the part of a [pacing] that does not change with the results of sends.
type settings struct {
	isPaced         bool          // see [aggregate.Pacing]
	interval        time.Duration // minimum time between sends; zero if there is no rate limit
	perResource     resourceLimits
	holdAfter       int // for each resource
	waitsForService bool
	serviceID       serviceID
}

// resourceLimits is an operation's `per_resource`. A zero interval or number of slots sets no limit.
type resourceLimits struct {
	isSet    bool
	interval time.Duration
	slots    int
}

// pacingOf returns the current pacing of an operation version. It changes when another version is
// registered or retired, and with the results of sends.
func (d *Dispatcher) pacingOf(name events.OperationName, version int64) pacing {
	state := d.ledger.State()
	o := state.Operation(name, version)
	if o == nil {
		return pacing{}
	}
	of := state.PacingOf(o.Contract)
	p := pacing{settings: settings{isPaced: of.IsPaced, interval: sendInterval(of.Rate), waitsForService: of.WaitsForService,
		serviceID: serviceIDOf(state, version)}}
	if r := of.PerResource; r != nil {
		p.perResource = resourceLimits{isSet: true, interval: sendInterval(r.Rate), slots: r.Concurrency}
	}
	if of.HoldAfter > 0 {
		p.hold = d.holdOf(state, name, version)
	}
	if state.Format() >= 6 { // an earlier state does not show the resumes
		p.holdAfter = int(of.HoldAfter)
	}
	return p
}

// scanPacedEffects periodically looks for admitted effects of paced operations and queues them,
// until ctx is canceled. The scan is needed because the log entry that admitted such an effect may
// have been delivered before a takeover, or to another process that shares a durable consumer
// (invariant D8). Each scan applies any change of pacing to the effects that are already queued.
// The scan also queues the writes of wrapped servers.
func (d *Dispatcher) scanPacedEffects(ctx context.Context) {
	var scanned uint64
	for delay := pacedScanInterval; wait.For(ctx, delay); {
		if !d.cfg.Last() || d.ledger.State().Seq() == scanned {
			d.awaitUnscannedState(ctx, scanned)
			continue
		}
		state := d.ledger.State()
		scanned, delay = state.Seq(), pacedScanInterval
		d.applyLoggedResumes(state)
		d.scheduler.reassign(d.ledgerTime(d.cfg.Now()))
		writes := map[string][]*aggregate.Effect{}
		var unqueued []*aggregate.Effect
		state.EachUngrouped(func(e *aggregate.Effect) {
			if server := serverWrittenBy(state, e); server != "" {
				writes[server] = append(writes[server], e)
			} else if !d.scheduler.hasUndelayed(e.ID) && isPaced(state, e) {
				unqueued = append(unqueued, e)
			}
			delay += pacedScanDelayPerEffect
		})
		groups := d.groupTasks(state, func(e *aggregate.Effect) bool {
			delay += pacedScanDelayPerEffect
			return isPaced(state, e)
		})
		d.scheduler.addAll(groups, d.effectTasks(state, unqueued))
		if d.enqueueNextWrites(state, writes) {
			scanned = 0
		}
	}
}

func isPaced(s *aggregate.State, e *aggregate.Effect) bool {
	o := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	return o != nil && s.PacingOf(o.Contract).IsPaced
}

// hasUndelayed reports whether an effect is running, or waits for something other than its own delay.
func (sch *scheduler) hasUndelayed(id events.EffectID) bool {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.known[id]
	return e != nil && e.notBefore.IsZero()
}

// awaitUnscannedState blocks while there is nothing to scan, because this node is a standby or its
// state is still at the given entry. It returns at once if the ledger does not announce changes.
func (d *Dispatcher) awaitUnscannedState(ctx context.Context, scanned uint64) {
	l, ok := d.ledger.(interface{ RoleChanged() <-chan struct{} })
	if !ok {
		return
	}
	// Get the channels before the check, so that no change is lost.
	roleChanged, stateChanged := l.RoleChanged(), d.stateChanged()
	if d.cfg.Last() && d.ledger.State().Seq() != scanned {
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
	if ended := d.scheduler.markReachable(t); ended != "" {
		d.cfg.Logger.Info("a hold has ended", "operation", t.operation, "held_by", ended)
	}
	if delay := d.scheduler.reserve(t, stageClaim); delay > 0 {
		wait.For(d.intake, delay)
	}
	return d.mayStillClaim(t)
}

// mayStillClaim reports whether the leader can claim an effect that has waited in its slot.
func (d *Dispatcher) mayStillClaim(t dispatchTask) bool {
	isDelayed := t.paced && d.scheduler.isDelayed(t)
	return d.intake.Err() == nil && !isDelayed && d.cfg.Last()
}

func (d *Dispatcher) markUnreachable(t dispatchTask, ready renderedSend, cause string) {
	cause = ready.contract.Scrubber(ready.valuesToScrub()).Text(cause)
	if d.scheduler.markUnreachable(t, cause) && d.intake.Err() == nil {
		d.cfg.Logger.Warn("the service is unreachable; its admitted effects are waiting to be sent", "operation", t.operation, "error", cause)
	}
}

// waitForSendRateLimit waits until the rate limit allows the effect to be sent. Without this wait,
// several claims that are acknowledged at once would cause a burst of sends. It waits for at most
// half of the time that remains until the deadline.
func (d *Dispatcher) waitForSendRateLimit(ctx context.Context, t dispatchTask, deadline time.Time) {
	if delay := d.scheduler.reserve(t, stageSend); delay > 0 {
		wait.For(ctx, min(delay, deadline.Sub(d.cfg.Now())/2))
	}
}

func (d *Dispatcher) delaySends(name events.OperationName, id serviceID, delay time.Duration) {
	if d.scheduler.delaySends(name, id, delay) {
		d.cfg.Logger.Info("the service has asked for a delay; its admitted effects are waiting", "operation", name, "until", events.InstantOf(d.cfg.Now().Add(delay)).String())
	}
}

// applyBackoff delays subsequent sends of a paced operation if the result of this send calls for a
// backoff. e is the effect with its claim.
func (d *Dispatcher) applyBackoff(t dispatchTask, e *aggregate.Effect, ready renderedSend, x Exchange) {
	if response := cmp.Or(x.Answer, x.Partial); t.paced && response != nil {
		delay := max(x.retryAfter, response.RetryAfter(d.cfg.Now()))
		if delay > 0 && !d.scheduler.delayOwnResource(t, delay) {
			d.delaySends(t.operation, t.serviceID, delay)
		}
	}
	if x.Result.Reason == events.ReasonNotSent && ready.contract.WaitsIfUnreachable {
		d.markUnreachable(t, ready, x.Result.Evidence.Detail)
	}
	if !t.paced || x.Result.Reason == events.ReasonShutdown {
		return
	}
	retry := e.Prepared.Binding.Retry
	wasHeld, isHeld := d.scheduler.markResult(t, sendResult{x.Result, e.Claim.Position, retry != nil && retry.By == events.SystemActor})
	switch { // an effect stands for its resource, whose name can be personal data
	case isHeld && !wasHeld:
		d.cfg.Logger.Warn("a resource is held, because its latest sends failed", "operation", t.operation, "effect_id", t.id)
	case wasHeld && !isHeld:
		d.cfg.Logger.Info("a held resource has answered", "operation", t.operation, "effect_id", t.id)
	}
}
