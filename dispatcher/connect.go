package dispatcher

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
)

// connect does the I/O that is allowed before the claim (invariant D1), and waits for the operation's rate.
// It reports whether the effect can be claimed now. `otherwise` is what to do with an effect that cannot.
func (d *Dispatcher) connect(ctx context.Context, ticket scheduler.Ticket, e *aggregate.Effect, ready renderedSend) (ok bool, otherwise nextAction) {
	if ready.isHelping && !d.reachesService(ticket, ready) {
		return false, actionDone
	}
	if !ready.isHelping && !d.prepare(ticket, ready) {
		return false, actionRequeue
	}
	if shot, isExchange := ready.Shot.(exchangeShot); isExchange && shot.unsendable != nil && shot.unsendable() != nil {
		return false, d.abandon(ctx, e, shot.unsendable())
	}
	return true, actionDone
}

// disconnect releases whatever [Dispatcher.connect] has acquired.
func (rs renderedSend) disconnect() {
	if shot, ok := rs.Shot.(exchangeShot); ok && shot.close != nil {
		shot.close()
	}
}
