package tasks

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// limitFlags holds the flags that limit a task's spending per time window.
type limitFlags struct {
	Limit        []string `sep:"none" placeholder:"UNIT=N/WINDOW" help:"Limit spending of UNIT to N per WINDOW, and refuse any effect that would exceed the limit. WINDOW is hour, day, week, month, or a rolling duration from 1s to 90d. Append /resource or /principal to apply the limit separately to each resource or principal. Money can be written in its currency, as in USD=50.00/day."`
	ApproveAbove []string `sep:"none" placeholder:"UNIT=N/WINDOW" help:"Like --limit, but an effect that would bring the total above N requires approval instead of being refused."`
	// Approvers and Approvals are pointers so that an empty or zero value can be rejected.
	Approvers *string `placeholder:"GROUP" help:"Group whose members may lift the --approve-above limits of this command. Use '*' for any approver (default: any approver, or unchanged in an amendment)."`
	Approvals *int    `placeholder:"N" help:"Number of approvers needed to lift the --approve-above limits of this command (default: 1, or unchanged in an amendment)."`
	Timezone  string  `placeholder:"ZONE" help:"Time zone for calendar windows, such as Europe/Berlin (default for a new task: UTC)."`
}

// parseLimits parses the values of `--limit` and `--approve-above` into a single list of limits.
func (f *limitFlags) parseLimits(e *cli.Env) (all []events.TaskLimit, err error) {
	group, approvals, err := f.parseApprovers()
	if err != nil {
		return nil, err
	}
	for _, flag := range []limitFlag{{"limit", f.Limit, ""}, {"approve-above", f.ApproveAbove, events.OverApproval}} {
		for _, value := range flag.values {
			for _, text := range cli.SplitAmounts(value) {
				l, err := flag.parse(e, text)
				if err != nil {
					return nil, err
				}
				if slices.ContainsFunc(all, l.SameCounter) {
					return nil, clierr.Usage("--"+flag.name+" "+cli.Sanitize(text)+": more than one limit was given for this unit and window", "keep only one of them")
				}
				warnAboutWindow(e, flag.name, l)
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
func warnIfTooFewApprovers(e *cli.Env, users []events.User, tenant events.Tenant, t *wire.Task) {
	for _, l := range t.Limits {
		quorum, available := policy.Quorum{Group: l.Approvers, Count: max(l.Approvals, 1)}, 0
		for _, u := range users {
			if u.Role == events.RoleApprover && u.Tenant == tenant && !u.Expired(events.InstantOf(e.Now())) && quorum.Includes(u) {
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
		e.Note("warning: too few approvers%s (%d required, %d available), so the limit %s cannot be lifted; to add an approver, run: "+
			"effectd user add NAME --role approver%s", group, quorum.Count, available, e.NewPage(e.Err).Limit(l.TaskLimit), flag)
	}
}

// warnAboutWindow warns about a limit on money whose window is a few minutes.
func warnAboutWindow(e *cli.Env, flag string, l events.TaskLimit) {
	if duration.MinutesWarning(string(l.Window)) == "" {
		return // without a lookup of the currencies
	}
	if warning := e.Units().WindowWarning(l); warning != "" {
		e.Note("warning: --%s: %s", flag, warning)
	}
}

// A limitFlag holds the name and values of one limit-related flag, such as `--limit` for hard
// limits or `--approve-above` for soft limits.
type limitFlag struct {
	name   string
	values []string
	over   events.LimitOver
}

// displayedLimit converts the words of a displayed limit to separators.
var displayedLimit = strings.NewReplacer(" per ", "/", " in any ", "/", " for each ", "/")

// parse parses a limit of the form `UNIT=N/WINDOW`, optionally followed by `/resource` or
// `/principal`. It also accepts a limit as it is displayed.
func (f limitFlag) parse(e *cli.Env, text string) (events.TaskLimit, error) {
	return f.parseAs(e, text, displayedLimit.Replace(text), "usd_cents=5000/day or --"+f.name+" USD=5.00/24h/resource")
}

// parseRemoval parses a limit that is to be removed. It accepts the same syntax as
// [limitFlag.parse], except that the `=N` part is optional.
func (f limitFlag) parseRemoval(e *cli.Env, text string) (events.TaskLimit, error) {
	full := displayedLimit.Replace(text)
	if !strings.ContainsAny(full, "= ") {
		full = strings.Replace(full, "/", "=0/", 1)
	}
	return f.parseAs(e, text, full, "usd_cents/day")
}

// parseAs parses `full`, which is the complete form of the text that the user typed.
func (f limitFlag) parseAs(e *cli.Env, typed, full, example string) (events.TaskLimit, error) {
	units, err := e.UnitsToRead(full)
	if err != nil {
		return events.TaskLimit{}, err
	}
	l, err := parseLimit(units, full)
	l.Over = f.over
	if err != nil {
		return l, clierr.Usage("--"+f.name+" "+cli.Sanitize(typed+": "+err.Error()), "for example, --"+f.name+" "+example)
	}
	return l, nil
}

func parseLimit(units words.Units, text string) (l events.TaskLimit, err error) {
	amount, rest, hasWindow := strings.Cut(text, "/")
	window, per, hasPer := strings.Cut(rest, "/")
	if !hasWindow || !strings.ContainsAny(amount, "= ") {
		return l, errors.New("a limit needs a unit, an amount and a window")
	}
	l.Per = events.LimitScope(per)
	l.Unit, l.Max, err = cli.ParseAmount(units, amount)
	switch {
	case err != nil:
		return l, err
	case !events.ValidToken(string(l.Unit)):
		return l, errors.New("the unit must be 1 to 64 characters long and contain only a-z, 0-9, \"-\" and \"_\"")
	case l.Max < 0 || l.Max > events.MaxAmount:
		return l, errors.New("the amount must be a whole number below 2^53")
	case hasPer && l.Per != events.PerResource && l.Per != events.PerPrincipal:
		return l, errors.New("only /resource or /principal may follow the window")
	}
	l.Window, err = words.ParseWindow(window)
	return l, err
}

// printLimits shows the limits that apply to a task, and how much of each limit is used.
func printLimits(p *cli.Page, t *wire.Task, now time.Time) {
	all := slices.Concat(t.Limits, t.InheritedLimits)
	if len(all) == 0 {
		return
	}
	p.Line("")
	p.Row("LIMIT", "IF EXCEEDED", "USED", "(HELD)", "FREE", "RESETS")
	var unselected []events.LimitScope
	for _, l := range all {
		name, beyond := p.Limit(l.TaskLimit), "refused"
		if l.TaskID != t.TaskID {
			name += " of " + string(l.TaskID)
		}
		if l.IsSoft() {
			beyond = "approval" + words.LiftedBy(l.Approvers, l.Approvals)
		}
		switch {
		case l.LimitUse == nil:
			p.Row(name, beyond, "-", "-", "-", "-")
			unselected = append(unselected, l.Per)
		case l.ResetsAt == 0:
			p.Row(name, beyond, p.Figure(l.Unit, l.Used), p.Figure(l.Unit, l.Held), p.Figure(l.Unit, l.Available), "-")
		default:
			p.Row(name, beyond, p.Figure(l.Unit, l.Used), p.Figure(l.Unit, l.Held), p.Figure(l.Unit, l.Available), cli.FormatTime(l.ResetsAt, now))
		}
	}
	slices.Sort(unselected)
	for _, per := range slices.Compact(unselected) {
		p.Line("to see the usage for a specific " + string(per) + ", run: effectd task get " + hint.Quote(string(t.TaskID)) + " --" + string(per) + " NAME")
	}
}
