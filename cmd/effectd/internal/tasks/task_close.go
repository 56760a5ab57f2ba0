package tasks

import (
	"context"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// taskCloseCmd closes a task.
type taskCloseCmd struct {
	cli.Target
	Task   string `arg:"" help:"Task ID."`
	Reason string `placeholder:"TEXT" help:"Reason for closing the task, recorded in the log."`
	cli.YesFlag
}

// Run implements the command.
func (c *taskCloseCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if c.Asks(e) {
			t, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: events.TaskID(c.Task)})
			if err == nil && t.Closed == nil {
				err = c.Ask(e, "Close the task?", func(p *cli.Page) { printClosure(e, p, l, t.TaskID) })
			}
			if err != nil {
				return err
			}
		}
		t, err := l.TaskClose(ctx, wire.TaskCloseRequest{TaskID: events.TaskID(c.Task), Reason: c.Reason})
		if err == nil {
			defer e.NotePage(func(p *cli.Page) { printUnfinished(e, p, l, t.TaskID) })
		}
		return showTask(e, &t, cli.MarkOutcomeUnknown(err))
	})
}

// printClosure shows what closing a task does.
func printClosure(e *cli.Env, p *cli.Page, l *client.Client, id events.TaskID) {
	p.Field("closes", "the task "+string(id)+" and its subtasks; a closed task cannot be opened again")
	// if a lookup fails, the description is just less specific
	below, _ := l.TaskList(e.Ctx, wire.TaskListRequest{Under: id, Limit: view.MaxPageRows})
	var open []string
	for _, t := range below.Items {
		if t.TaskID != id && t.Closed == nil {
			open = append(open, string(t.TaskID))
		}
	}
	if below.Cursor != "" {
		open = append(open, "and more")
	}
	p.Field("subtasks", strings.Join(open, ", "))
	r := wire.ListRequest{TaskID: id, Subtasks: true}
	view.PrintCanceled(e, p, l, r)
	if view.CheckAttentionSupport(e.Ctx, l) == nil {
		printUnfinished(e, p, l, id)
	} else {
		view.PrintGivenUp(e, p, l, r)
	}
	sent, _ := view.ListInStates(e.Ctx, l, r, wire.StateDispatched, wire.StateUnknown)
	if text := view.DescribeEffects(p, sent, "effect", "effects"); text != "" {
		p.Field("unresolved", text+", which may have happened and can no longer be resubmitted")
	}
}

// printUnfinished names the steps of a task that have ended without being done.
func printUnfinished(e *cli.Env, p *cli.Page, l *client.Client, id events.TaskID) {
	r := wire.ListRequest{TaskID: id, Subtasks: true, EffectFilter: wire.EffectFilter{Attention: true, ForRetry: true}}
	var ended []view.StepName
	sum := events.Amounts{}
	err := paging.EachEffect(e.Ctx, l, r, func(x *wire.Effect) {
		if !x.State.Terminal() {
			return
		}
		ended = append(ended, view.StepName{EffectID: x.EffectID, RunID: x.RunID, Step: display.OriginalCausalID(x)})
		view.AddAmounts(sum, x.MaxCost)
	})
	if err != nil || len(ended) == 0 {
		return // if the lookup fails, `attention` still reports them
	}
	slices.Reverse(ended)
	p.Field("unfinished", view.DescribeSteps(p, len(ended), sum)+", which closing the task does not give up; an operator cannot retry the steps of a closed task")
	view.PrintStepNames(p, ended, p.AddConnectionFlags("see effectd list --attention --subtasks --task "+hint.Quote(string(id))))
}
