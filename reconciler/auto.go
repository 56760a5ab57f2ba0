package reconciler

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// maxConcurrentAutoAttempts limits the number of concurrent automatic attempts.
const maxConcurrentAutoAttempts = 4

// Run starts automatic reconciliation attempts as they become due (invariant R5). It checks for due
// attempts at the given interval until ctx is canceled.
func (r *Reconciler) Run(ctx context.Context, every time.Duration) {
	var running errgroup.Group
	running.SetLimit(maxConcurrentAutoAttempts)
	defer func() { _ = running.Wait() }()
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for id := r.nextDueEffect(); id != "" && ctx.Err() == nil; id = r.nextDueEffect() {
			o, err := r.ledger.Do(ctx, events.SystemActor, aggregate.AutoAttempt{EffectID: id, Dispatcher: r.cfg.Self})
			if err != nil || o.AttemptID == "" {
				break // retry on the next tick
			}
			running.Go(func() error {
				// The error can be ignored. If the result is not recorded, the ledger's sweep later
				// ends the attempt as interrupted.
				_, _ = r.Attempt(ctx, id, o.AttemptID)
				return nil
			})
		}
	}
}

// nextDueEffect returns an effect whose automatic attempt is due, or "" if there is none.
func (r *Reconciler) nextDueEffect() events.EffectID {
	id, at := r.ledger.State().NextAuto()
	if now, trusted := r.ledger.Now(); !trusted || at == 0 || at > now {
		return ""
	}
	return id
}
