package local

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// The guards' task is meant to outlast ordinary use. Its owner can amend it.
const (
	taskCalls    = 1_000_000_000
	taskLife     = 365 * 24 * time.Hour
	taskRenewal  = 90 * 24 * time.Hour // the remaining life below which a guard extends the task
	callsPerHour = 1000                // above which an allowed write needs approval
)

var defaultLimit = events.TaskLimit{Unit: operation.EffectsUnit, Max: callsPerHour, Window: "1h", Over: events.OverApproval}

// taskID returns "guard" for the first task, and "guard.2" and so on for its successors.
func taskID(number int) events.TaskID {
	return events.TaskID(strings.TrimSuffix(string(producer)+"."+strconv.Itoa(number), ".1"))
}

// findTask returns the newest of the guards' tasks and its number, which is 0 if there is none.
func findTask(ctx context.Context, c *client.Client) (newest wire.Task, number int, err error) {
	for r := (wire.TaskListRequest{Limit: 500}); ; {
		page, err := c.TaskList(ctx, r)
		for _, t := range page.Items {
			n, _ := strconv.Atoi(strings.TrimPrefix(string(t.TaskID), string(producer)+"."))
			n = max(n, 1)
			if t.TaskID == taskID(n) && t.Parent == "" && n > number {
				newest, number = t, n
			}
		}
		r.Cursor = events.TaskID(page.Cursor)
		if err != nil || r.Cursor == "" {
			return newest, number, err
		}
	}
}

// renewTask returns an open task, which it extends or opens if necessary.
func (n Node) renewTask(ctx context.Context) (id events.TaskID, err error) {
	unlock, err := n.lock(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	err = n.asOperator(func(c *client.Client) error {
		t, number, err := findTask(ctx, c)
		if err != nil {
			return err
		}
		expiry, calls := time.Now().Add(taskLife).UTC().Format(time.RFC3339Nano), int64(taskCalls)
		if left := time.Until(t.ExpiresAt.Time()); t.Closed == nil && left > 0 {
			id = t.TaskID
			if left < taskRenewal {
				_, err = c.TaskAmend(ctx, wire.TaskAmendRequest{TaskID: id, ExpiresAt: expiry})
			}
			return err
		}
		id = taskID(number + 1)
		if number > 0 {
			if err := n.checkReplaceable(ctx, c, t, id); err != nil {
				return err
			}
			calls = max(0, t.Budgets[operation.EffectsUnit].Available)
		}
		_, err = c.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: id, Holders: []events.Actor{events.ActorOf(home.DefaultTenant, producer)},
			Budgets: events.Amounts{operation.EffectsUnit: calls}, ExpiresAt: expiry, Limits: []events.TaskLimit{defaultLimit}})
		return err
	})
	return id, err
}

// checkReplaceable refuses to replace a task that the owner has restricted, because a successor would
// escape its pause, and count its limits from zero (invariant L3).
func (n Node) checkReplaceable(ctx context.Context, c *client.Client, t wire.Task, next events.TaskID) error {
	status, err := c.Status(ctx)
	isPaused := slices.ContainsFunc(status.Pauses, func(p wire.Pause) bool { return p.TaskID == t.TaskID })
	isLimited := slices.ContainsFunc(t.Limits, func(l wire.LimitStatus) bool { return l.TaskLimit != defaultLimit })
	if isPaused || isLimited || len(t.Exposure) > 0 || !slices.Contains(t.Holders, events.ActorOf(home.DefaultTenant, producer)) {
		return fmt.Errorf("the task %s has ended, and its owner had restricted it; to continue, the owner opens the next one, with any limits: %s", t.TaskID,
			n.command("task open "+string(next)+" --holder guard --budget effects=1000000 --approve-above effects=1000/1h --expires 365d"))
	}
	return err
}
