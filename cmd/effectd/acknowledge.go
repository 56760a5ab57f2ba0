package main

import (
	"context"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// acknowledgeCmd records that an operator accepts the risk of an unknown effect, or closes an
// effect's open contradictions and its warning about unapplied evidence.
type acknowledgeCmd struct {
	target
	effectRef
	Reason string `required:"" placeholder:"TEXT" help:"Reason for accepting the risk or closing the alarm, recorded in the log."`
}

// Run implements the command.
func (c *acknowledgeCmd) Run(e *env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := resolveForEvidence(e, &c.effectRef, l, nil)
		if err != nil {
			return err
		}
		x, err := l.Acknowledge(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		return showEffect(e, &x, markOutcomeUnknown(err), false)
	})
}
