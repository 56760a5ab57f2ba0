package dispatcher

import "github.com/effectd/effectd/dispatcher/internal/scheduler"

// A missingSecretError names a secret that this node cannot read.
type missingSecretError string

func (name missingSecretError) Error() string { return "secret " + string(name) + " is not available" }

// awaitSecret holds the effects of t's route until the secret is back.
func (d *Dispatcher) awaitSecret(ticket scheduler.Ticket, missing missingSecretError) nextAction {
	if d.scheduler.MarkMissingSecret(ticket, missing.Error()) {
		d.cfg.Logger.Warn("a secret is not available; the admitted effects that need it are waiting", "operation", ticket.Operation, "secret", string(missing))
	}
	return actionRequeue
}
