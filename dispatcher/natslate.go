package dispatcher

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/natscall"
	"github.com/effectd/effectd/events"
)

// A lateReply is a reply that an executor still owes.
type lateReply struct {
	adapter NATS
	wait    *natscall.Late
}

// awaitLateReply records an executor's reply that arrives after its send has ended. The wait occupies
// no slot, and ends with the last send of a stopped dispatcher.
func (d *Dispatcher) awaitLateReply(e *aggregate.Effect, ready renderedSend, late *lateReply) {
	shot, ok := ready.Shot.(exchangeShot)
	if !ok || late == nil {
		return
	}
	send := shot.send
	ready.Shot = nil // it refers to the buffers of the send's connection
	d.followUps.Go(func() {
		a, ok := late.wait.Await(d.sendCtx)
		if !ok {
			return
		}
		x := send.classify(late.adapter.toExchange(a))
		if !hasFinalResponse(ready.contract, d.ledger.State().Effect(e.ID)) {
			d.storeResponse(e, ready, x)
		}
		if x.Result.Outcome != events.OutcomeUnknown {
			d.report(e, ready.nonce, ready.sanitizeResult(x.Result), d.spool)
		}
	})
}

// hasFinalResponse reports whether the producer may have read the response of a settled effect, which
// must then stay. e is nil if it has been collected.
func hasFinalResponse(c *operation.Contract, e *aggregate.Effect) bool {
	if e == nil {
		return true
	}
	return c.ReturnResponse && e.State.Terminal()
}
