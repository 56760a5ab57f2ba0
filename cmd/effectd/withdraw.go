package main

import (
	"context"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// withdrawCmd cancels one of the caller's effects that has not been claimed yet.
type withdrawCmd struct {
	target
	effectRef
	Reason string `placeholder:"TEXT" help:"Reason for withdrawing the effect, recorded in the log."`
}

// Run implements the command.
func (c *withdrawCmd) Run(e *env) error {
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Withdraw(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		return showEffect(e, &x, markOutcomeUnknown(err), false)
	})
}
