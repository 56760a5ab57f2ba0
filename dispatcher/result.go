package dispatcher

import (
	"cmp"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
)

// reportExchange records what a send has returned, without its secrets.
func (d *Dispatcher) reportExchange(ticket scheduler.Ticket, e *aggregate.Effect, ready renderedSend, x Exchange, slot recordWriter) {
	d.storeResponse(e, ready, x)
	result := ready.sanitizeResult(x.Result)
	if result.Outcome == events.OutcomeSucceeded && d.isLeader() {
		d.scheduler.OfferSlot(ticket) // the next claim may share an entry with this result (invariant D22)
	}
	d.report(e, ready.nonce, result, slot)
	d.awaitLateReply(e, ready, x.late)
}

func (d *Dispatcher) storeResponse(e *aggregate.Effect, ready renderedSend, x Exchange) {
	response, truncated := cmp.Or(x.Answer, x.Partial), x.Answer == nil && !x.isWhole
	if response == nil || d.cfg.KeepResponse == nil || ready.contract.ResponseLimit(x.Result.Outcome) == 0 {
		return
	}
	response.Tokens = append(response.Tokens, ready.nonce) // an executor could echo the nonce
	d.cfg.KeepResponse(e, ready.contract, x.Result.Outcome, len(response.Body), func() operation.Response {
		kept, _ := aggregate.KeptResponse(ready.contract, *response, truncated, x.Result.Outcome, ready.valuesToScrub())
		return kept
	}, truncated)
}

// sanitizeResult makes a result safe to store in the spool and the log. It removes secrets from the
// result (invariant D9). If the effect's payload is protected, it also seals the result.
func (rs renderedSend) sanitizeResult(r aggregate.Result) aggregate.Result {
	return r.Kept(rs.contract, rs.payload, append(rs.secrets.Values(), rs.nonce)).Sealed(rs.contract, rs.seal)
}

// valuesToScrub returns the payload and secrets that must be scrubbed from responses and error
// messages.
func (rs renderedSend) valuesToScrub() operation.Input {
	return operation.Input{Payload: rs.payload, Secret: rs.secrets.Value}
}

func notSentResult(at time.Time, detail string) aggregate.Result {
	return aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonNotSent,
		Evidence: events.Evidence{Source: "adapter", At: events.InstantOf(at), Detail: detail}}
}
