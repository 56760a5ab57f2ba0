package main

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// limitFlags holds the flags that limit a task's spending per time window.
type limitFlags struct {
	Limit        []string `sep:"none" placeholder:"UNIT=N/WINDOW" help:"Limit spending of UNIT to N per WINDOW, and refuse any effect that would exceed the limit. WINDOW is hour, day, week, month, or a rolling duration from 1s to 90d. Append /resource or /principal to apply the limit separately to each resource or principal."`
	ApproveAbove []string `sep:"none" placeholder:"UNIT=N/WINDOW" help:"Like --limit, but an effect that would bring the total above N requires approval instead of being refused."`
	// Approvers and Approvals are pointers so that an empty or zero value can be rejected.
	Approvers *string `placeholder:"GROUP" help:"Group whose members may lift the --approve-above limits of this command. Use '*' for any approver (default: any approver, or unchanged in an amendment)."`
	Approvals *int    `placeholder:"N" help:"Number of approvers needed to lift the --approve-above limits of this command (default: 1, or unchanged in an amendment)."`
	Timezone  string  `placeholder:"ZONE" help:"Time zone for calendar windows, such as Europe/Berlin (default for a new task: UTC)."`
}

// parseLimits parses the values of `--limit` and `--approve-above` into a single list of limits.
func (f *limitFlags) parseLimits() (all []events.TaskLimit, err error) {
	group, approvals, err := f.parseApprovers()
	if err != nil {
		return nil, err
	}
	for _, flag := range []limitFlag{{"limit", f.Limit, ""}, {"approve-above", f.ApproveAbove, events.OverApproval}} {
		for _, value := range flag.values {
			for _, text := range splitLimits(value) {
				l, err := flag.parse(text)
				if err != nil {
					return nil, err
				}
				if slices.ContainsFunc(all, l.SameCounter) {
					return nil, clierr.Usage("--"+flag.name+" "+sanitize(text)+": more than one limit was given for this unit and window", "keep only one of them")
				}
				if l.IsSoft() {
					l.Approvers, l.Approvals = group, approvals
				}
				all = append(all, l)
			}
		}
	}
	return all, nil
}

// parseApprovers returns the values of `--approvers` and `--approvals`. An omitted value is zero.
func (f *limitFlags) parseApprovers() (group string, approvals int, err error) {
	group, approvals = *cmp.Or(f.Approvers, new(string)), *cmp.Or(f.Approvals, new(int))
	switch {
	case (f.Approvers != nil || f.Approvals != nil) && len(f.ApproveAbove) == 0:
		err = clierr.Usage("--approvers and --approvals apply to the --approve-above limits of the same command, but there are none",
			"for example, --approve-above usd_cents=5000/day --approvers finance --approvals 2")
	case f.Approvers != nil && group != wire.AnyApprover && !events.ValidToken(group):
		err = clierr.Usage("--approvers: the group must be 1 to 64 characters long and contain only a-z, 0-9, \"-\" and \"_\"",
			"to list the users and their groups, run effectd user list")
	case f.Approvals != nil && (approvals < 1 || approvals > events.MaxApprovals):
		err = clierr.Usage("--approvals must be from 1 to "+strconv.Itoa(events.MaxApprovals), "for example, --approvals 2")
	}
	return group, approvals, err
}

// warnIfTooFewApprovers warns about each soft limit of t that the given users cannot lift.
func (e *env) warnIfTooFewApprovers(users []events.User, tenant events.Tenant, t *wire.Task) {
	for _, l := range t.Limits {
		quorum, available := policy.Quorum{Group: l.Approvers, Count: max(l.Approvals, 1)}, 0
		for _, u := range users {
			if u.Role == events.RoleApprover && u.Tenant == tenant && !u.Expired(events.InstantOf(e.now())) && quorum.Includes(u) {
				available++
			}
		}
		if !l.IsSoft() || available >= quorum.Count {
			continue
		}
		group, flag := "", ""
		if l.Approvers != "" {
			group, flag = " in the group "+l.Approvers, " --group "+l.Approvers
		}
		e.note("warning: too few approvers%s (%d required, %d available), so the limit %s cannot be lifted; to add an approver, run: "+
			"effectd user add NAME --role approver%s", group, quorum.Count, available, l.TaskLimit, flag)
	}
}

// splitLimits splits a comma-separated list of limits. A malformed limit such as
// "usd_cents=5,000/day" is not split, so that the error message can quote it in full.
func splitLimits(text string) []string {
	parts := strings.Split(text, ",")
	if slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(p, "=") }) {
		return []string{text}
	}
	return parts
}

// A limitFlag holds the name and values of one limit-related flag, such as `--limit` for hard
// limits or `--approve-above` for soft limits.
type limitFlag struct {
	name   string
	values []string
	over   events.LimitOver
}

// parse parses a limit of the form `UNIT=N/WINDOW`, optionally followed by `/resource` or
// `/principal`.
func (f limitFlag) parse(text string) (events.TaskLimit, error) {
	l, problem := parseLimit(text)
	if l.Over = f.over; problem != "" {
		return l, clierr.Usage("--"+f.name+" "+sanitize(text)+": "+problem,
			"for example, --"+f.name+" usd_cents=5000/day or --"+f.name+" usd_cents=500/24h/resource")
	}
	return l, nil
}

// parseRemoval parses a limit that is to be removed. It accepts the same syntax as
// [limitFlag.parse], except that the `=N` part is optional.
func (f limitFlag) parseRemoval(text string) (events.TaskLimit, error) {
	full := text
	if !strings.Contains(text, "=") {
		full = strings.Replace(text, "/", "=0/", 1)
	}
	l, problem := parseLimit(full)
	if l.Over = f.over; problem != "" {
		return l, clierr.Usage("--"+f.name+" "+sanitize(text)+": "+problem, "for example, --"+f.name+" usd_cents/day")
	}
	return l, nil
}

func parseLimit(text string) (l events.TaskLimit, problem string) {
	unit, rest, hasUnit := strings.Cut(text, "=")
	amount, rest, hasWindow := strings.Cut(rest, "/")
	window, per, hasPer := strings.Cut(rest, "/")
	n, err := strconv.ParseUint(amount, 10, 53)
	l = events.TaskLimit{Unit: events.Unit(unit), Max: int64(n), Window: events.Window(window), Per: events.LimitScope(per)}
	_, rolls := l.Window.Rolling()
	switch {
	case !hasUnit || !hasWindow:
		return l, "a limit needs a unit, an amount and a window"
	case !events.ValidToken(unit):
		return l, "the unit must be 1 to 64 characters long and contain only a-z, 0-9, \"-\" and \"_\""
	case err != nil || len(amount) > 1 && amount[0] == '0':
		return l, "the amount must be a whole number below 2^53, without separators or leading zeros"
	case !rolls && !l.Window.IsCalendar():
		return l, "the window must be hour, day, week, month, or a duration from 1s to 90d"
	case hasPer && l.Per != events.PerResource && l.Per != events.PerPrincipal:
		return l, "only /resource or /principal may follow the window"
	}
	return l, ""
}

// printLimits shows the limits that apply to a task, and how much of each limit is used.
func printLimits(p *page, t *wire.Task, now time.Time) {
	all := slices.Concat(t.Limits, t.InheritedLimits)
	if len(all) == 0 {
		return
	}
	p.line("")
	p.row("LIMIT", "IF EXCEEDED", "USED", "(HELD)", "FREE", "RESETS")
	var unselected []events.LimitScope
	for _, l := range all {
		name, beyond := l.TaskLimit.String(), "refused"
		if l.TaskID != t.TaskID {
			name += " of " + string(l.TaskID)
		}
		if l.IsSoft() {
			beyond = "approval" + words.LiftedBy(l.Approvers, l.Approvals)
		}
		switch {
		case l.LimitUse == nil:
			p.row(name, beyond, "-", "-", "-", "-")
			unselected = append(unselected, l.Per)
		case l.ResetsAt == 0:
			p.row(name, beyond, formatNumber(l.Used), formatNumber(l.Held), formatNumber(l.Available), "-")
		default:
			p.row(name, beyond, formatNumber(l.Used), formatNumber(l.Held), formatNumber(l.Available), formatTime(l.ResetsAt, now))
		}
	}
	slices.Sort(unselected)
	for _, per := range slices.Compact(unselected) {
		p.line("to see the usage for a specific " + string(per) + ", run: effectd task get " + shellQuote(string(t.TaskID)) + " --" + string(per) + " NAME")
	}
}
