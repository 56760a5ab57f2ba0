package effects

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// PrepareCmd prepares an effect without admitting it.
type PrepareCmd struct {
	effectFlags
	Payload string `arg:"" placeholder:"JSON|@FILE|-" help:"Payload for the operation: JSON, @FILE, or - for standard input."`
}

// Run implements the command.
func (c *PrepareCmd) Run(e *cli.Env) error {
	r, err := c.buildRequest(e, c.Payload)
	if err != nil {
		return err
	}
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		x, err := l.Prepare(ctx, r)
		err = batch.ExplainMissingTask(ctx, l, r, err)
		err = showEffect(e, &x, cli.MarkOutcomeUnknown(err), false)
		if err == nil && !e.JSON && !x.State.Terminal() && x.State != wire.StateUnknown && !cli.HasFinishedRun(&x) {
			e.Note("to admit and send the effect, run: %s", c.addOptionalFlags(hint.New("admit", "%s", x.EffectID)))
		}
		return err
	})
}
