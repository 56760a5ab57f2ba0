package local

import (
	"context"
	"fmt"
	"strconv"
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

// renewTask returns a task that the producer can use. A task that has ended gets a successor with its
// limits and the rest of its budget (invariant L3).
func (n Node) renewTask(ctx context.Context, asProducer *client.Client) (id events.TaskID, err error) {
	unlock, err := n.lock(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	next := wire.TaskOpenRequest{TaskID: events.TaskID(producer), Holders: []events.Actor{events.ActorOf(home.DefaultTenant, producer)},
		Budgets: events.Amounts{operation.EffectsUnit: taskCalls}, ExpiresAt: time.Now().Add(taskLife).UTC().Format(time.RFC3339Nano),
		Limits: []events.TaskLimit{{Unit: operation.EffectsUnit, Max: callsPerHour, Window: "1h", Over: events.OverApproval}}}
	for number := 2; ; number++ {
		t, err := asProducer.TaskGet(ctx, wire.TaskGetRequest{TaskID: next.TaskID})
		switch left := time.Until(t.ExpiresAt.Time()); {
		case codeOf(err) == wire.UnknownTask:
			err := n.asOperator(func(c *client.Client) error { _, err := c.TaskOpen(ctx, next); return err })
			if codeOf(err) != wire.TaskExists {
				return next.TaskID, err
			}
		case err != nil:
			return "", fmt.Errorf("read the task %s: %w", next.TaskID, err)
		case t.Closed != nil || left <= 0:
			next.Budgets[operation.EffectsUnit], next.Timezone, next.Limits = max(0, t.Budgets[operation.EffectsUnit].Available), t.Timezone, nil
			for _, l := range t.Limits {
				next.Limits = append(next.Limits, l.TaskLimit)
			}
		case left > taskRenewal:
			return t.TaskID, nil
		default:
			return t.TaskID, n.asOperator(func(c *client.Client) error {
				_, err := c.TaskAmend(ctx, wire.TaskAmendRequest{TaskID: t.TaskID, ExpiresAt: next.ExpiresAt})
				return err
			})
		}
		next.TaskID = events.TaskID(string(producer) + "." + strconv.Itoa(number))
	}
}
