package effects

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// WithdrawCmd cancels one of the caller's effects that has not been claimed yet.
type WithdrawCmd struct {
	cli.Target
	cli.EffectRef
	Reason string `placeholder:"TEXT" help:"Reason for withdrawing the effect, recorded in the log."`
}

// Run implements the command.
func (c *WithdrawCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Withdraw(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		return showEffect(e, &x, cli.MarkOutcomeUnknown(err), false)
	})
}
