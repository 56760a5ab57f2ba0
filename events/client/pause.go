package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// Pause pauses the given scope within the operator's tenant. While a scope is paused, the ledger
// refuses new requests in that scope, and does not start or resubmit any sends. The pause is in
// force as soon as Pause returns successfully, but effects that a dispatcher has already claimed
// are still sent.
func (c *Client) Pause(ctx context.Context, r wire.PauseRequest) (wire.PauseReply, error) {
	return Call[wire.PauseRequest, wire.PauseReply](ctx, c, wire.LedgerPause, r)
}

// Resume lifts the pause that has exactly the given scope. Other pauses may still cover the same
// effects, and the reply lists them.
func (c *Client) Resume(ctx context.Context, r wire.PauseRequest) (wire.PauseReply, error) {
	return Call[wire.PauseRequest, wire.PauseReply](ctx, c, wire.LedgerResume, r)
}
