package main

import (
	"context"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// payloadCmd are the commands about protected payloads.
type payloadCmd struct {
	Shred payloadShredCmd `cmd:"" help:"Overwrite the kept responses of an effect, and its protected payload once it is terminal; the log stays as it is."`
}

// payloadShredCmd removes a protected payload for good.
type payloadShredCmd struct {
	target
	effectRef
	Reason string `placeholder:"TEXT" help:"Why; the node's own log keeps it."`
}

// Run implements the command.
func (c *payloadShredCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := c.id(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Shred(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		if err != nil {
			return changed(err)
		}
		e.show(x, func(p *page) {
			if x.Repeat {
				p.line("The payload of " + string(x.EffectID) + " is gone already.")
				return
			}
			p.line("The data that was kept for " + string(x.EffectID) + " outside the log is shredded: responses and any protected payload.")
			p.line("A plain payload stays in the log, which can be verified as before.")
		})
		return nil
	})
}
