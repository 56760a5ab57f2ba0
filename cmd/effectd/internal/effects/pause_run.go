package effects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// The log has no pause of a run. So `pause --run-id` pauses a child of each of the run's tasks, and
// only then moves the waiting effects there. Every step can be repeated, and none ends a request.

// pauseRun sets the waiting effects of a run aside.
func (c *PauseCmd) pauseRun(e *cli.Env, run events.RunID) error {
	if run == "" {
		return clierr.Usage("the value of --run-id is empty", "specify a run, or omit the flag to select the whole tenant")
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if status, err := l.Status(ctx); err != nil {
			return err
		} else if status.Format < 7 {
			return clierr.Hint(wire.NewError(wire.Unsupported, "pause --run-id requires log format 7"), "pause its task, or run: effectd ledger upgrade")
		}
		owner, err := l.RunGet(ctx, wire.RunRequest{RunID: run})
		if err != nil {
			return err
		}
		waiting, err := listBacklog(e, l, wire.ListRequest{State: string(wire.StateAdmitted), EffectFilter: wire.EffectFilter{RunID: run}})
		if err != nil {
			return err
		}
		waiting = waiting.where(func(s *backlogStep) bool { return !s.isCall }) // its producer performs a call
		if len(waiting) == 0 {
			return clierr.Hint(fmt.Errorf("run %s has no waiting effect that you may see, so nothing was paused", run),
				"to stop later requests too, pause their task: effectd pause --task TASK --reason TEXT")
		}
		err = c.Ask(e, "Set them aside?", func(p *cli.Page) {
			p.Field("selected", waiting.describe(p))
			p.Field("note", "each gets a new attempt in a paused child of its task, with a new expiry, and needs any approvals again")
		})
		if err != nil {
			return err
		}
		tasks, err := c.pauseChildTasks(e, l, run, owner.Principal, waiting)
		if err != nil {
			return err
		}
		err = moveAside(e, l, run, waiting)
		e.Note("note: the run's later requests are not paused, and the moved effects can expire")
		e.Note("note: other held work follows at the hold's next test; to see when, run: effectd attention --held")
		for _, task := range tasks {
			e.Note("  → to send the moved effects (%s): %s", words.ResumeRisk, cli.Sanitize(words.ResumeCommand(wire.PauseScope{TaskID: task})))
		}
		return err
	})
}

// asideTask returns the task for a run's effects of the given task, which may already be that one.
func asideTask(task events.TaskID, run events.RunID) events.TaskID {
	suffix := ".aside." + string(run)
	return events.TaskID(strings.TrimSuffix(string(task), suffix) + suffix)
}

// pauseChildTasks opens and pauses the tasks that take the waiting effects, and returns them.
func (c *PauseCmd) pauseChildTasks(e *cli.Env, l *client.Client, run events.RunID, producer events.Principal, waiting backlog) (paused []events.TaskID, _ error) {
	for _, s := range waiting {
		child := asideTask(s.task, run)
		if slices.Contains(paused, child) {
			continue
		}
		if child != s.task {
			if err := openChildTask(e.Ctx, l, s.task, child, producer); err != nil {
				return nil, fmt.Errorf("open task %s, so no effect was moved: %w", child, err)
			}
		}
		scope := wire.PauseScope{TaskID: child}
		reply, err := l.Pause(e.Ctx, wire.PauseRequest{PauseScope: scope, Reason: c.Reason})
		if err != nil {
			return nil, cli.MarkOutcomeUnknown(err)
		}
		e.Show(reply, func(p *cli.Page) { p.Field("paused", scope.Describe()) })
		paused = append(paused, child)
	}
	return paused, nil
}

// openChildTask gives the child its parent's budgets and expiry. The parent's limits apply to it anyway.
func openChildTask(ctx context.Context, l *client.Client, parent, child events.TaskID, producer events.Principal) error {
	existing, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: child})
	refusal, isRefused := errors.AsType[*wire.Error](err)
	switch {
	case err == nil && existing.Parent != parent:
		return wire.NewError(wire.TaskExists, "a task with that ID exists, and is not a child of task "+string(parent))
	case !isRefused || refusal.Code != wire.UnknownTask:
		return err
	}
	terms, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: parent})
	if err != nil {
		return err
	}
	holders := slices.DeleteFunc(terms.Holders, func(a events.Actor) bool { return !strings.HasSuffix(string(a), "/"+string(producer)) })
	if len(holders) == 0 {
		return wire.NewError(wire.IllegalTransition, "the run's producer no longer holds task "+string(parent))
	}
	r := wire.TaskOpenRequest{TaskID: child, Parent: parent, Budgets: events.Amounts{}, Holders: holders,
		ExpiresAt: terms.ExpiresAt.Time().Format(time.RFC3339Nano)}
	for unit, budget := range terms.Budgets {
		r.Budgets[unit] = budget.Max
	}
	_, err = l.TaskOpen(ctx, r)
	return err
}

// moveAside moves the effects that are not in their paused task yet, and reports the result.
func moveAside(e *cli.Env, l *client.Client, run events.RunID, waiting backlog) error {
	b := waiting.where(func(s *backlogStep) bool { return s.task != asideTask(s.task, run) })
	return b.retryAll(e, "moved", func(s *backlogStep) error {
		move := RetryCmd{Replace: true, ToTask: string(asideTask(s.task, run))}
		return move.retry(e.Ctx, l, s)
	})
}
