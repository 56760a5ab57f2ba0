package client

import (
	"context"

	"github.com/effectd/effectd/events/wire"
)

// Attention returns the work that needs attention.
func (c *Client) Attention(ctx context.Context) (wire.Attention, error) {
	return Call[wire.EmptyRequest, wire.Attention](ctx, c, wire.LedgerAttention, wire.EmptyRequest{})
}

// RetryEffect continues a step without its producer, and returns the step's latest attempt.
func (c *Client) RetryEffect(ctx context.Context, r wire.RetryRequest) (wire.Effect, error) {
	return Call[wire.RetryRequest, wire.Effect](ctx, c, wire.EffectRetry, r)
}

// Dismiss stops reporting an effect that needs attention. Its step can still be continued.
func (c *Client) Dismiss(ctx context.Context, r wire.DismissRequest) (wire.Effect, error) {
	return Call[wire.DismissRequest, wire.Effect](ctx, c, wire.EffectDismiss, r)
}

// DismissDenials stops reporting denied queued requests.
func (c *Client) DismissDenials(ctx context.Context, r wire.DenialDismissRequest) (wire.DenialDismissReply, error) {
	return Call[wire.DenialDismissRequest, wire.DenialDismissReply](ctx, c, wire.DenialDismiss, r)
}
