package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// Pause stops new requests, claims and resubmissions for a scope within the operator's tenant.
// After Pause returns successfully, the ledger grants no more claims in that scope. Sends that were
// already claimed still finish.
func (c *Client) Pause(ctx context.Context, r wire.PauseRequest) (wire.PauseReply, error) {
	return Call[wire.PauseRequest, wire.PauseReply](ctx, c, wire.LedgerPause, r)
}

// Resume lifts the pause that has exactly the given scope. Other pauses may still cover the same
// effects, and the reply lists them.
func (c *Client) Resume(ctx context.Context, r wire.PauseRequest) (wire.PauseReply, error) {
	return Call[wire.PauseRequest, wire.PauseReply](ctx, c, wire.LedgerResume, r)
}
