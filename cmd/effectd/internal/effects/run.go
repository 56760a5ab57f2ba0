package effects

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// RunCmd groups the subcommands that manage runs.
type RunCmd struct {
	Get    runGetCmd    `cmd:"" users:"its producer, operator, auditor" help:"Show a run's outcome and the number of effects in each state."`
	Cancel runCancelCmd `cmd:"" help:"Cancel a run. New effects are refused, and unsent effects are canceled."`
	Finish runFinishCmd `cmd:"" help:"Record the final outcome of a run. The outcome cannot be changed later."`
}

// runCancelCmd cancels one of the caller's runs, so that no more of the run's effects are admitted.
type runCancelCmd struct {
	cli.Target
	RunID  string `arg:"" name:"run" help:"Run ID."`
	Reason string `placeholder:"TEXT" help:"Reason for canceling the run, recorded in the log."`
	cli.YesFlag
}

// Run implements the command.
func (c *runCancelCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		if err := c.Ask(e, "Cancel the run?", func(p *cli.Page) {
			p.Field("ends", "the run "+c.RunID+", which cannot be continued")
			r := wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: events.RunID(c.RunID)}}
			view.PrintCanceled(e, p, l, r)
			view.PrintGivenUp(e, p, l, r)
		}); err != nil {
			return err
		}
		r, err := l.RunCancel(ctx, wire.RunRequest{RunID: events.RunID(c.RunID), Reason: c.Reason})
		return showRun(e, &r, err)
	})
}

// runFinishCmd records the outcome of one of the caller's runs.
type runFinishCmd struct {
	cli.Target
	RunID   string `arg:"" name:"run" help:"Run ID."`
	Outcome string `arg:"" enum:"succeeded,rejected,application_failed,execution_failed,cancelled" help:"Outcome of the run: ${enum}."`
}

// Run implements the command.
func (c *runFinishCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		r, err := l.RunFinish(ctx, wire.RunRequest{RunID: events.RunID(c.RunID), Outcome: events.RunOutcome(c.Outcome)})
		return showRun(e, &r, err)
	})
}

// showRun prints a run after it has been canceled or finished.
func showRun(e *cli.Env, r *wire.Run, err error) error {
	if err != nil {
		return cli.MarkOutcomeUnknown(err)
	}
	e.Show(r, func(p *cli.Page) { PrintRun(p, r) })
	return nil
}

// runGetCmd shows one of the caller's runs.
type runGetCmd struct {
	cli.Target
	RunID string `arg:"" name:"run" help:"Run ID."`
}

// Run implements the command.
func (c *runGetCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		r, err := l.RunGet(ctx, wire.RunRequest{RunID: events.RunID(c.RunID)})
		if err != nil {
			return err
		}
		e.Show(r, func(p *cli.Page) { PrintRun(p, &r) })
		if r.Effects[wire.StateUnknown] > 0 {
			// if the lookup fails, the hint is just less specific
			unknown, _ := l.List(ctx, wire.ListRequest{State: string(wire.StateUnknown), EffectFilter: wire.EffectFilter{RunID: r.RunID}})
			e.PrintUnknownListingHint(unknown.Items...)
		}
		if r.Contradicted > 0 && !e.JSON {
			e.Note("  → to see what differs and the cost that is now charged, run: %s", hint.New("list", "--run-id %s", r.RunID))
		}
		return nil
	})
}

// PrintRun prints a run and the numbers of its effects.
func PrintRun(p *cli.Page, r *wire.Run) {
	p.Field("run", string(r.RunID))
	p.Field("requested by", string(r.Principal))
	p.Field("outcome", cmp.Or(string(r.Outcome), "open"))
	for _, state := range wire.States() {
		if n := r.Effects[state]; n > 0 {
			p.Field(string(state), words.Number(n))
		}
	}
	for _, o := range slices.Sorted(maps.Keys(r.Outcomes)) {
		p.Field("proven", string(o)+": "+words.Number(r.Outcomes[o]))
	}
	if r.Contradicted > 0 {
		p.Field("contradicted", words.Count(r.Contradicted, "effect", "effects")+", by later evidence")
	}
	if r.AuditIncomplete > 0 {
		p.Field("audit incomplete", words.Count(int(r.AuditIncomplete), "result was", "results were")+" saved to the local spool before being written to the log")
	}
	for _, o := range slices.Sorted(maps.Keys(r.Completions)) {
		p.Field("completion", string(o)+": "+words.Number(r.Completions[o]))
	}
}
