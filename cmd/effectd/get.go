package main

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// getCmd shows one effect. With --wait, the exit code reflects the effect's outcome.
type getCmd struct {
	target
	effectRef
	Wait        string        `enum:"none,admitted,terminal" default:"none" placeholder:"none|admitted|terminal" help:"Wait until the effect is admitted, or until it has a result (terminal)."`
	Timeout     time.Duration `placeholder:"4s" help:"How long to wait (default: 4s, or 20s with --wait terminal)."`
	MinPosition string        `name:"min-position" placeholder:"SEQ.N" help:"Require the result to reflect the log up to at least this position."`
	asOfFlag
}

// Run implements the command.
func (c *getCmd) Run(e *env) error {
	if c.AsOf != "" {
		return c.runAsOf(e)
	}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r := c.buildGetRequest()
		r.Wait, r.TimeoutMS, r.MinPosition = c.Wait, waitTimeoutMillis(c.Wait, c.Timeout), c.MinPosition
		x, err := l.Get(ctx, r)
		// Without --wait, a successful read exits with 0 unless the outcome is unknown.
		return e.showEffect(&x, err, c.Wait != wire.WaitNone || x.State == wire.StateUnknown)
	})
}

// runAsOf shows the effect as of an earlier log position or time.
func (c *getCmd) runAsOf(e *env) error {
	snapshot, damage, err := c.loadState(e, c.target)
	if err != nil {
		return err
	}
	x, refusal := snapshot.Find(c.tenant(), c.buildGetRequest())
	if refusal != nil {
		return refusal
	}
	e.show(x, func(p *page) { printEffect(p, x, snapshot.Time.Time()) })
	return e.reportDamage(damage)
}
