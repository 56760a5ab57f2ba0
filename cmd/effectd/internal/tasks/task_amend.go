package tasks

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// taskAmendCmd changes the budgets, limits, holders or expiry time of an open task.
type taskAmendCmd struct {
	cli.Target
	Task     string          `arg:"" help:"Task ID."`
	Budget   cli.AmountsFlag `short:"b" sep:"none" placeholder:"UNIT=N" help:"New total budget for a unit, including the amount already spent. Budgets for other units are unchanged. Money can be written in its currency, as in USD=12.50."`
	Exposure cli.AmountsFlag `sep:"none" placeholder:"UNIT=N" help:"New maximum amount of a unit that can be reserved for unresolved effects at one time."`
	limitFlags
	RemoveLimit        []string `placeholder:"UNIT/WINDOW" help:"Remove a limit, such as usd_cents/day. Other limits are unchanged."`
	RemoveApproveAbove []string `placeholder:"UNIT/WINDOW" help:"Remove a threshold that was set with --approve-above."`
	Holder             []string `placeholder:"USER" help:"User who is allowed to use the task. The users you specify replace all current holders."`
	Expires            string   `placeholder:"TIME|24h" help:"When the task expires, as a time or a duration from now."`
	Revision           int64    `placeholder:"N" help:"Fail if the task has been amended since this revision (default: the current revision)."`
	cli.YesFlag
}

// Run implements the command.
func (c *taskAmendCmd) Run(e *cli.Env) error {
	expires, err := cli.ParseTime("expires", c.Expires, e.Now(), 1)
	if err != nil {
		return err
	}
	limits, err := c.parseLimits(e)
	if err != nil {
		return err
	}
	changesLimits := len(limits)+len(c.RemoveLimit)+len(c.RemoveApproveAbove) > 0
	if !changesLimits && len(c.Budget)+len(c.Exposure)+len(c.Holder) == 0 && expires == "" && c.Timezone == "" {
		return clierr.Usage("nothing to amend", "for example: effectd task amend "+hint.Quote(c.Task)+" --budget usd_cents=5000")
	}
	r := wire.TaskAmendRequest{TaskID: events.TaskID(c.Task), Holders: parseHolders(c.Holder, c.Tenant()),
		ExpiresAt: expires, Timezone: c.Timezone, Revision: c.Revision}
	if r.Budgets, err = c.Budget.Resolve(e, "budget"); err != nil {
		return err
	}
	if r.Exposure, err = c.Exposure.Resolve(e, "exposure"); err != nil {
		return err
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		before, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: r.TaskID})
		if err != nil {
			return err
		}
		r.Revision = cmp.Or(r.Revision, before.Revision)
		if changesLimits {
			if limits, err = c.mergeLimits(e, &before, limits); err != nil {
				return err
			}
			r.Limits = &limits
		}
		if isShortened(&before, &r) {
			e.WarnAboutMinutes("expires", c.Expires)
		}
		if err := c.confirmChanges(e, &before, &r); err != nil {
			return err
		}
		t, err := l.TaskAmend(ctx, r)
		if err == nil {
			defer warnAboutWaitingWork(e, l, &before, &t, r)
			defer warnAboutAmendment(e, &before, &t, expires)
			defer warnAboutTask(ctx, e, l, &c.Target, &t)
		}
		return showTask(e, &t, cli.MarkOutcomeUnknown(err))
	})
}

// confirmChanges shows how the amendment changes the task's terms, and asks on a
// terminal. The request names the task's revision, so the ledger refuses it if the old values change.
func (c *taskAmendCmd) confirmChanges(e *cli.Env, t *wire.Task, r *wire.TaskAmendRequest) error {
	if e.JSON {
		return nil
	}
	p := e.NewPage(e.Err)
	if printAmendment(p, t, r, e.Now()); len(p.Rows) == 0 {
		return nil
	}
	p.Flush()
	return c.Ask(e, "Amend the task?", func(*cli.Page) {})
}

// isShortened reports whether an amendment makes the task expire earlier.
func isShortened(t *wire.Task, r *wire.TaskAmendRequest) bool {
	at, err := events.ParseTime(r.ExpiresAt)
	return err == nil && at < t.ExpiresAt
}

// printAmendment shows each amount that changes as old → new, the holders that are removed, and an
// earlier expiry.
func printAmendment(p *cli.Page, t *wire.Task, r *wire.TaskAmendRequest, now time.Time) {
	change := func(name string, unit events.Unit, before int64, existed bool, after int64) {
		if units := p.UnitsFor(unit); !existed {
			p.Field(name, "none → "+units.Format(unit, after))
		} else if before != after {
			p.Field(name, units.FormatChange(unit, before, after))
		}
	}
	for _, u := range slices.Sorted(maps.Keys(r.Budgets)) {
		before, existed := t.Budgets[u]
		change("budget", u, before.Max, existed, r.Budgets[u])
	}
	for _, u := range slices.Sorted(maps.Keys(r.Exposure)) {
		before, existed := t.Exposure[u]
		change("exposure", u, before, existed, r.Exposure[u])
	}
	if r.Limits != nil {
		name := func(l events.TaskLimit) string {
			if l.IsSoft() {
				return "approval above, " + words.LimitWindow(l)
			}
			return "limit " + words.LimitWindow(l)
		}
		for _, l := range *r.Limits {
			var before int64
			i := slices.IndexFunc(t.Limits, func(old wire.LimitStatus) bool { return old.SameCounter(l) })
			if i >= 0 {
				before = t.Limits[i].Max
			}
			change(name(l), l.Unit, before, i >= 0, l.Max)
		}
		for _, old := range t.Limits {
			if !slices.ContainsFunc(*r.Limits, old.SameCounter) {
				p.Field(name(old.TaskLimit), p.UnitsFor(old.Unit).Format(old.Unit, old.Max)+" → none")
			}
		}
	}
	for _, h := range t.Holders {
		if len(r.Holders) > 0 && !slices.Contains(r.Holders, h) {
			p.Field("removes", "the holder "+string(h)+", and cancels their unsent effects in this task")
		}
	}
	if isShortened(t, r) {
		at, _ := events.ParseTime(r.ExpiresAt) // isShortened has parsed it
		p.Field("expires", cli.FormatTime(t.ExpiresAt, now)+" → "+cli.FormatTime(at, now)+"; an expired task cannot be extended")
	}
}

// mergeLimits returns the task's limits after applying the requested removals, additions and
// updates.
func (c *taskAmendCmd) mergeLimits(e *cli.Env, t *wire.Task, given []events.TaskLimit) ([]events.TaskLimit, error) {
	var all []events.TaskLimit
	for _, l := range t.Limits {
		all = append(all, l.TaskLimit)
	}
	for _, flag := range []limitFlag{{"remove-limit", c.RemoveLimit, ""}, {"remove-approve-above", c.RemoveApproveAbove, events.OverApproval}} {
		for _, text := range flag.values {
			removed, err := flag.parseRemoval(e, text)
			if err != nil {
				return nil, err
			}
			if !slices.ContainsFunc(all, removed.SameCounter) {
				e.Note("warning: --%s %s: the task has no such limit", flag.name, cli.Sanitize(text))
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
func warnAboutAmendment(e *cli.Env, before, after *wire.Task, expires string) {
	for _, h := range before.Holders {
		if !slices.Contains(after.Holders, h) {
			e.Note("%s was removed as a holder, so their unsent effects in this task and its subtasks were canceled", h)
		}
	}
	if wanted, err := events.ParseTime(expires); err == nil && after.ExpiresAt < wanted {
		e.Note("warning: the task cannot expire later than its parent; to set a later expiry, amend the parent task %s first", cli.Sanitize(string(after.Parent)))
	}
}

// warnAboutWaitingWork counts the work after the amendment, so that an urgent limit is not delayed.
func warnAboutWaitingWork(e *cli.Env, l *client.Client, before, after *wire.Task, r wire.TaskAmendRequest) {
	r.ExpiresAt = after.ExpiresAt.String() // the parent may have capped it
	list := func(r wire.ListRequest) (wire.List[wire.Effect], error) { return l.List(e.Ctx, r) }
	for _, warning := range e.Units().AmendmentWarnings(before, &r, list) {
		prefix := "warning: "
		for line := range strings.SplitSeq(warning, "\n") {
			e.Note("%s%s", prefix, cli.Sanitize(line))
			prefix = "  → "
		}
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
