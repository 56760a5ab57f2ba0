package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Accept decides a request that was queued at the given time. It returns once the decision is
// durable, without waiting for the send. If the request is refused, the error includes the effect,
// if one exists.
func (e *Endpoints) Accept(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, since events.Instant) *wire.Error {
	if r.Retry { // a redelivered request could create a second attempt
		return wire.FieldError(wire.InvalidRequest, "retry", "retries are not supported for queued requests; use "+
			"\"effect.submit\" instead")
	}
	cmd, refusal := e.prepareCommand(ctx, c, r, true)
	cmd.Queued = since
	if r.ExpiresInMS > 0 { // measured from when the request was queued
		cmd.ExpiresAt, _ = requestedExpiry("", r.ExpiresInMS, since)
	}
	if refusal == nil {
		_, refusal = e.bind(ctx, &cmd)
	}
	return refusal
}
