package dispatcher

import (
	"time"

	"github.com/effectd/effectd/events/wire"
)

// secretCheckInterval is how often a route looks for a missing secret.
const secretCheckInterval = time.Second

// A missingSecretError names a secret that this node cannot read.
type missingSecretError string

func (name missingSecretError) Error() string { return "secret " + string(name) + " is not available" }

// awaitSecret holds the effects of t's route until the secret is back.
func (d *Dispatcher) awaitSecret(t dispatchTask, missing missingSecretError) nextAction {
	var isFirst bool
	d.scheduler.update(t, func(e *taskEntry) {
		// All routes look at the same time, so that the oldest effect is the first to find the secret.
		if now := d.cfg.Now(); !now.Before(e.queue.secretCheck) {
			e.queue.secretCheck = now.Add(secretCheckInterval)
		}
		n := e.lane
		isFirst = n.heldBy != wire.HeldByCredential
		n.heldBy, n.cause, n.backoff, n.until = wire.HeldByCredential, missing.Error(), minBackoff, e.queue.secretCheck
	})
	if isFirst {
		d.cfg.Logger.Warn("a secret is not available; the admitted effects that need it are waiting", "operation", t.operation, "secret", string(missing))
	}
	return actionRequeue
}
