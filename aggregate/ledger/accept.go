package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Accept decides a submitted effect for who will not wait for more: it answers when
// the decision is durable. A refusal holds the effect, if there is one. Since is when the
// request began to wait.
func (e *Endpoints) Accept(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, since events.Instant) *wire.Error {
	if r.Retry { // a redelivered request could create a second attempt
		return wire.FieldError(wire.InvalidRequest, "retry", "a queued request cannot retry; use effect.submit")
	}
	cmd, refusal := e.prepareCommand(ctx, c, r, true)
	cmd.Queued = since
	if r.ExpiresInMS > 0 { // it began when it was asked for
		cmd.ExpiresAt, _ = expiry("", r.ExpiresInMS, since)
	}
	if refusal == nil {
		_, refusal = e.bind(ctx, &cmd)
	}
	return refusal
}
