package main

import (
	"context"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// revokeCmd revokes the authority of an effect that has not been claimed yet.
type revokeCmd struct {
	target
	effectRef
	Reason string `placeholder:"TEXT" help:"Reason for revoking the effect, recorded in the log."`
}

// Run implements the command.
func (c *revokeCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := c.resolveLatest(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Revoke(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		return e.showEffect(&x, markOutcomeUnknown(err), false)
	})
}
