package local

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxSleep is well below taskRenewal, so that a wrong clock does not end the task and its limits.
	maxSleep = 30 * 24 * time.Hour
	// repeatWindow is the time for which the ledger asks a person before it repeats an unknown call.
	repeatWindow = 24 * time.Hour
)

// resumeAfterSleep handles clock_untrusted. No monotonic clock of WSL counts the time for which
// Windows slept, so waking up looks like a jump. The guard cannot prove that the new time is right,
// and so confirms it only where a wrong one would permit no further call.
func (n Node) resumeAfterSleep(ctx context.Context) error {
	err := errors.New("a virtual machine's sleep can cause that")
	if n.Env.IsWSL() {
		err = n.asOperator(func(c *client.Client) error { return confirmHarmlessJump(ctx, c, time.Now()) })
	}
	if err != nil {
		return fmt.Errorf("writes are paused because the clock has jumped (%s; %s); if the time is right, the user runs: %s",
			wire.ClockUntrusted, err.Error(), n.command("ledger confirm-clock"))
	}
	return nil
}

// confirmHarmlessJump relies on the logged confirmation to keep the skipped time out of the limits.
func confirmHarmlessJump(ctx context.Context, c *client.Client, now time.Time) error {
	status, err := c.Status(ctx)
	if err != nil || status.ClockTrusted {
		return err
	}
	if jump := now.Sub(status.WallTime().Time()); jump < 0 || jump > maxSleep || status.ClockOffsetMS != 0 {
		return errors.New("a sleep does not explain it")
	}
	operations, err := c.Operations(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(operations.Items, func(o wire.Operation) bool {
		return o.Name != wire.GuardOperation && o.Name != wire.GuardAllowedOperation
	}) {
		return errors.New("the ledger also has other operations than the guard's")
	}
	if err := checkNoUnknownSince(ctx, c, status.WallTime().Add(-repeatWindow)); err != nil {
		return err
	}
	_, err = client.Call[wire.EmptyRequest, wire.ClockReply](ctx, c, wire.LedgerConfirm, wire.EmptyRequest{})
	return err
}

func checkNoUnknownSince(ctx context.Context, c *client.Client, since events.Instant) error {
	for r := (wire.ListRequest{State: string(wire.StateUnknown)}); ; {
		page, err := c.List(ctx, r)
		if slices.ContainsFunc(page.Items, func(x wire.Effect) bool { return x.UpdatedAt >= since }) {
			return errors.New("a wrong time could let an unknown call be repeated")
		}
		if err != nil || page.Cursor == "" {
			return err
		}
		r.Cursor = page.Cursor
	}
}
