package effects

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// RetryCmd continues steps without their producers.
type RetryCmd struct {
	cli.Target
	backlogFlags
}

// maxOrderedRetries is the largest backlog that is retried one step at a time. In a larger one, only the
// steps within a group of [backlogConcurrency] can change places.
const maxOrderedRetries = 1000

// Validate is called by kong.
func (c *RetryCmd) Validate() error { return c.validate() }

// Run implements the command.
func (c *RetryCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r := c.buildRequest()
		r.ForRetry = true
		b, err := c.load(e, l, r)
		if err != nil {
			return err
		}
		for _, s := range b {
			s.skip(s.concern.NoRetry)
		}
		consequence := "each is sent as its producer requested it, with the current credential"
		if slices.ContainsFunc(b.open(), func(s *backlogStep) bool { return !s.hasKey }) {
			consequence += "; without a business key, " + words.KeylessWarning
		}
		if err := b.confirm(e, c.Yes, "Retry them?", consequence); err != nil {
			return err
		}
		width := 1
		if len(b.open()) > maxOrderedRetries {
			width = backlogConcurrency
		}
		var pending, repeats atomic.Int64
		err = b.apply(e, width, func(s *backlogStep) error {
			x, err := client.Call[wire.RetryRequest, wire.Effect](ctx, l, wire.EffectRetry, wire.RetryRequest{EffectID: s.EffectID})
			if err != nil {
				return err
			}
			if refusal := words.CheckRetried(&x); refusal != nil {
				return refusal
			}
			if x.Repeat {
				repeats.Add(1)
			} else if x.State == wire.StatePrepared {
				pending.Add(1)
			}
			return nil
		})
		err = b.report(e, "retried", err)
		if n := repeats.Load(); n > 0 {
			e.Note("note: %s already had a later attempt, so no new one was made", words.Count(int(n), "step", "steps"))
		}
		if n := pending.Load(); n > 0 {
			e.Note("%s waiting for approval; an approver can run: effectd pending", words.Count(int(n), "step is", "steps are"))
		}
		return err
	})
}
