package main

import (
	"context"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// taskAmendCmd changes the budgets, limits, holders or expiry time of an open task.
type taskAmendCmd struct {
	target
	Task     string         `arg:"" help:"Task ID."`
	Budget   events.Amounts `short:"b" mapsep:"," placeholder:"UNIT=N" help:"New total budget for a unit, including the amount already spent. Budgets for other units are unchanged."`
	Exposure events.Amounts `mapsep:"," placeholder:"UNIT=N" help:"New maximum amount of a unit that can be reserved for unresolved effects at one time."`
	limitFlags
	RemoveLimit        []string `placeholder:"UNIT/WINDOW" help:"Remove a limit, such as usd_cents/day. Other limits are unchanged."`
	RemoveApproveAbove []string `placeholder:"UNIT/WINDOW" help:"Remove a threshold that was set with --approve-above."`
	Holder             []string `placeholder:"USER" help:"User who is allowed to use the task. The users you specify replace all current holders."`
	Expires            string   `placeholder:"TIME|24h" help:"When the task expires, as a time or a duration from now."`
	Revision           int64    `placeholder:"N" help:"Fail if the task has been amended since this revision (default: the current revision)."`
}

// Run implements the command.
func (c *taskAmendCmd) Run(e *env) error {
	expires, err := parseTime("expires", c.Expires, e.now(), 1)
	if err != nil {
		return err
	}
	limits, err := c.parseLimits()
	if err != nil {
		return err
	}
	changesLimits := len(limits)+len(c.RemoveLimit)+len(c.RemoveApproveAbove) > 0
	if !changesLimits && len(c.Budget)+len(c.Exposure)+len(c.Holder) == 0 && expires == "" && c.Timezone == "" {
		return clierr.Usage("nothing to amend", "for example: effectd task amend "+shellQuote(c.Task)+" --budget usd_cents=5000")
	}
	r := wire.TaskAmendRequest{TaskID: events.TaskID(c.Task), Budgets: c.Budget, Exposure: c.Exposure, Holders: parseHolders(c.Holder, c.tenant()),
		ExpiresAt: expires, Timezone: c.Timezone, Revision: c.Revision}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		before, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: r.TaskID})
		if err != nil {
			return err
		}
		if r.Revision == 0 {
			r.Revision = before.Revision
		}
		if changesLimits {
			if limits, err = c.mergeLimits(e, &before, limits); err != nil {
				return err
			}
			r.Limits = &limits
		}
		t, err := l.TaskAmend(ctx, r)
		if err == nil {
			defer e.warnAboutAmendment(&before, &t, expires)
			defer e.warnAboutTask(ctx, l, &c.target, &t)
		}
		return e.showTask(&t, markOutcomeUnknown(err))
	})
}

// mergeLimits returns the task's limits after applying the requested removals, additions and
// updates.
func (c *taskAmendCmd) mergeLimits(e *env, t *wire.Task, given []events.TaskLimit) ([]events.TaskLimit, error) {
	var all []events.TaskLimit
	for _, l := range t.Limits {
		all = append(all, l.TaskLimit)
	}
	for _, flag := range []limitFlag{{"remove-limit", c.RemoveLimit, ""}, {"remove-approve-above", c.RemoveApproveAbove, events.OverApproval}} {
		for _, text := range flag.values {
			removed, err := flag.parseRemoval(text)
			if err != nil {
				return nil, err
			}
			if !slices.ContainsFunc(all, removed.SameCounter) {
				e.note("warning: --%s %s: the task has no such limit", flag.name, sanitize(text))
			}
			all = slices.DeleteFunc(all, removed.SameCounter)
		}
	}
	for _, l := range given {
		if i := slices.IndexFunc(all, l.SameCounter); i >= 0 {
			all[i] = l
		} else {
			all = append(all, l)
		}
	}
	return all, nil
}

// warnAboutAmendment warns about any side effects of amending a task that the user might not
// expect.
func (e *env) warnAboutAmendment(before, after *wire.Task, expires string) {
	for _, h := range before.Holders {
		if !slices.Contains(after.Holders, h) {
			e.note("%s was removed as a holder, so their unsent effects in this task and its subtasks were canceled", h)
		}
	}
	if wanted, err := events.ParseTime(expires); err == nil && after.ExpiresAt < wanted {
		e.note("warning: the task cannot expire later than its parent; to set a later expiry, amend the parent task %s first", sanitize(string(after.Parent)))
	}
}

// parseHolders converts user names to task holders. Unqualified names default to the given tenant.
func parseHolders(names []string, tenant events.Tenant) (holders []events.Actor) {
	for _, name := range names {
		if !strings.Contains(name, "/") {
			name = string(tenant) + "/" + name
		}
		holders = append(holders, events.Actor(name))
	}
	return holders
}
