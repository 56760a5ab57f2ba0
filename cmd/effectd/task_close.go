package main

import (
	"context"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// taskCloseCmd closes a task.
type taskCloseCmd struct {
	target
	Task   string `arg:"" help:"Task ID."`
	Reason string `placeholder:"TEXT" help:"Reason for closing the task, recorded in the log."`
	yesFlag
}

// Run implements the command.
func (c *taskCloseCmd) Run(e *env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if c.Asks(e) {
			t, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: events.TaskID(c.Task)})
			if err == nil && t.Closed == nil {
				err = c.Ask(e, "Close the task?", func(p *page) { printClosure(e, p, l, t.TaskID) })
			}
			if err != nil {
				return err
			}
		}
		t, err := l.TaskClose(ctx, wire.TaskCloseRequest{TaskID: events.TaskID(c.Task), Reason: c.Reason})
		if err == nil {
			defer e.NotePage(func(p *page) { printUnfinished(e, p, l, t.TaskID) })
		}
		return showTask(e, &t, markOutcomeUnknown(err))
	})
}

// printClosure shows what closing a task does.
func printClosure(e *env, p *page, l *client.Client, id events.TaskID) {
	p.Field("closes", "the task "+string(id)+" and its subtasks; a closed task cannot be opened again")
	// if a lookup fails, the description is just less specific
	below, _ := l.TaskList(e.Ctx, wire.TaskListRequest{Under: id, Limit: maxPageRows})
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
	PrintCanceled(e, p, l, r)
	if checkAttentionSupport(e.Ctx, l) == nil {
		printUnfinished(e, p, l, id)
	} else {
		PrintGivenUp(e, p, l, r)
	}
	sent, _ := listInStates(e.Ctx, l, r, wire.StateDispatched, wire.StateUnknown)
	if text := DescribeEffects(p, sent, "effect", "effects"); text != "" {
		p.Field("unresolved", text+", which may have happened and can no longer be resubmitted")
	}
}

// printUnfinished names the steps of a task that have ended without being done.
func printUnfinished(e *env, p *page, l *client.Client, id events.TaskID) {
	r := wire.ListRequest{TaskID: id, Subtasks: true, EffectFilter: wire.EffectFilter{Attention: true, ForRetry: true}}
	var ended []stepName
	sum := events.Amounts{}
	err := forEachEffect(e.Ctx, l, r, func(x *wire.Effect) {
		if !x.State.Terminal() {
			return
		}
		ended = append(ended, stepName{x.EffectID, x.RunID, originalCausalID(x)})
		addAmounts(sum, x.MaxCost)
	})
	if err != nil || len(ended) == 0 {
		return // if the lookup fails, `attention` still reports them
	}
	slices.Reverse(ended)
	p.Field("unfinished", describeSteps(p, len(ended), sum)+", which closing the task does not give up; an operator cannot retry the steps of a closed task")
	printStepNames(p, ended, p.AddConnectionFlags("see effectd list --attention --subtasks --task "+display.ShellWord(string(id))))
}
