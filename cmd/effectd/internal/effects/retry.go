package effects

import (
	"cmp"
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// RetryCmd continues steps without their producers.
type RetryCmd struct {
	cli.Target
	backlogFlags
	Replace bool   `help:"Request each step again with the same payload, under the operation's newest version if it fits. Also applies to a waiting, declined or returned step."`
	ToTask  string `name:"to-task" placeholder:"ID" help:"With --replace: charge the new attempts to this task, which their producer must hold."`
	Again   bool   `help:"With effect IDs: retry a step even though its name or business key may be another spelling of a step that is or may be paid."`
}

// maxOrderedRetries is the largest backlog that is retried one step at a time. In a larger one, only the
// steps within a group of [backlogConcurrency] can change places.
const maxOrderedRetries = 1000

// Validate is called by kong.
func (c *RetryCmd) Validate() error {
	if c.ToTask != "" && !c.Replace {
		return clierr.Usage("--to-task requires --replace", "")
	}
	if c.Again && len(c.Effects) == 0 {
		return clierr.Usage("--again requires effect IDs", "")
	}
	return c.validate()
}

// Run implements the command.
func (c *RetryCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		b, err := c.selectSteps(e, l)
		if err != nil {
			return err
		}
		if err := b.confirm(e, c.Yes, "Retry them?", func(p *cli.Page) { c.printConsequences(p, b.open()) }); err != nil {
			return err
		}
		if !c.Yes { // the question may have been open for long
			if err := c.checkSpellings(ctx, l, b); err != nil {
				return err
			}
		}
		width := 1
		if len(b.open()) > maxOrderedRetries {
			width = backlogConcurrency
		}
		err = b.report(e, "retried", b.apply(e, width, func(s *backlogStep) error { return c.retry(ctx, l, s) }))
		b.done().eachGroup(func(s *backlogStep) string { return s.remark }, func(remark string, group backlog) {
			if remark != "" {
				e.Note("note: %s: %s", words.Count(len(group), "step", "steps"), cli.Sanitize(remark))
			}
		})
		return err
	})
}

// selectSteps returns the selected steps, and skips those that the ledger would refuse or that may repeat another.
func (c *RetryCmd) selectSteps(e *cli.Env, l *client.Client) (backlog, error) {
	r := c.buildRequest()
	r.ForRetry, r.ForReplace = !c.Replace, c.Replace
	b, err := c.load(e, l, r)
	if err != nil {
		return nil, err
	}
	for _, s := range b.open() {
		if !s.namesEarlierAttempt() {
			s.skip(c.findObstacle(s))
			continue
		}
		// Only the ledger can tell whether the request is a repeat, so it keeps the ID that was named.
		latest, err := l.Get(e.Ctx, wire.GetRequest{EffectID: s.verdict.Latest})
		if err != nil {
			return nil, err
		}
		id := s.EffectID
		*s = *newBacklogStep(&latest, latest.Position)
		s.EffectID, s.isRequested = id, true
	}
	if err := c.readRelying(e, l, b); err != nil {
		return nil, err
	}
	return b, c.checkSpellings(e.Ctx, l, b)
}

// findObstacle returns why the ledger would refuse the step, or why its flags must not select it, or "".
func (c *RetryCmd) findObstacle(s *backlogStep) string {
	if !c.Replace {
		return s.concern.NoRetry
	}
	why := cmp.Or(s.concern.NoRetry, s.verdict.WhyNotReplace())
	if c.ToTask == "" || c.ToTask == string(s.task) {
		if slices.Contains(c.remedyFor(s).After, wire.AfterTask) {
			return cmp.Or(why, "its task has expired; name another task that its producer holds, with --to-task")
		}
		return why
	}
	if o := s.verdict.Obstacle(wire.EffectRetry, true); o != nil && o.UnlessTask && o.Why == why {
		return ""
	}
	return why
}

// retry requests one step, and keeps what the operator should know about the result.
func (c *RetryCmd) retry(ctx context.Context, l *client.Client, s *backlogStep) error {
	r := wire.RetryRequest{EffectID: s.EffectID, Replace: c.Replace, TaskID: events.TaskID(c.ToTask), UnchangedSince: s.reviewed.String()}
	x, err := client.Call[wire.RetryRequest, wire.Effect](ctx, l, wire.EffectRetry, r)
	if err != nil {
		return err
	}
	if c.Replace && words.IsReopened(s.EffectID, &x) {
		s.isReopened = true
		return nil
	}
	if refusal := words.CheckRetried(&x); refusal != nil {
		return refusal
	}
	s.remark = describeRetried(&x)
	return nil
}
