package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// Begin asks for the claim of an effect that the producer performs itself.
func (c *Client) Begin(ctx context.Context, r wire.BeginRequest) (wire.Effect, error) {
	return Call[wire.BeginRequest, wire.Effect](ctx, c, wire.EffectBegin, r)
}

// FinishEffect reports the result of an effect that [Client.Begin] has granted.
func (c *Client) FinishEffect(ctx context.Context, r wire.FinishRequest) (wire.Effect, error) {
	return Call[wire.FinishRequest, wire.Effect](ctx, c, wire.EffectFinish, r)
}
