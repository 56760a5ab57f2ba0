package main

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// getCmd shows one effect. With --wait the exit code speaks of its outcome.
type getCmd struct {
	target
	effectRef
	Wait        string        `enum:"none,admitted,terminal" default:"none" placeholder:"none|admitted|terminal" help:"Wait until it is admitted or its end is known (terminal)."`
	Timeout     time.Duration `placeholder:"4s" help:"How long to wait (default: 4s, for the end 20s)."`
	MinPosition string        `name:"min-position" placeholder:"SEQ.N" help:"Answer from this position of the log or later."`
	asOf
}

// Run implements the command.
func (c *getCmd) Run(e *env) error {
	if c.AsOf != "" {
		return c.past(e)
	}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r := c.named()
		r.Wait, r.TimeoutMS, r.MinPosition = c.Wait, waitMS(c.Wait, c.Timeout), c.MinPosition
		x, err := l.Get(ctx, r)
		// A read is done when it is answered; only an unknown outcome shows anyhow.
		return e.effect(&x, err, c.Wait != wire.WaitNone || x.State == wire.StateUnknown)
	})
}

// past shows the effect as it was at a point of the log.
func (c *getCmd) past(e *env) error {
	then, damage, err := c.then(e, c.target)
	if err != nil {
		return err
	}
	x, refusal := then.Find(c.tenant(), c.named())
	if refusal != nil {
		return refusal
	}
	e.show(x, func(p *page) { effectPage(p, x, then.Time.Time()) })
	return e.damaged(damage)
}
