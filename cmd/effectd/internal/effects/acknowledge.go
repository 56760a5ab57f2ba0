package effects

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// AcknowledgeCmd records that an operator accepts the risk of an unknown effect, or closes an
// effect's open contradictions and its warning about unapplied evidence.
type AcknowledgeCmd struct {
	cli.Target
	cli.EffectRef
	Reason string `required:"" placeholder:"TEXT" help:"Reason for accepting the risk or closing the alarm, recorded in the log."`
}

// Run implements the command.
func (c *AcknowledgeCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := resolveForEvidence(e, &c.EffectRef, l, nil, false)
		if err != nil {
			return err
		}
		x, err := l.Acknowledge(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		return showEffect(e, &x, cli.MarkOutcomeUnknown(err), false)
	})
}
