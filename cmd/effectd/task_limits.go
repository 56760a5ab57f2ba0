package main

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// limitFlags holds the flags that limit a task's spending per time window.
type limitFlags struct {
	Limit        []string `sep:"none" placeholder:"UNIT=N/WINDOW" help:"Limit spending of UNIT to N per WINDOW, and refuse any effect that would exceed the limit. WINDOW is hour, day, week, month, or a rolling duration from 1s to 90d. Append /resource or /principal to apply the limit separately to each resource or principal."`
	ApproveAbove []string `sep:"none" placeholder:"UNIT=N/WINDOW" help:"Like --limit, but an effect that would bring the total above N requires approval instead of being refused."`
	Timezone     string   `placeholder:"ZONE" help:"Time zone for calendar windows, such as Europe/Berlin (default for a new task: UTC)."`
}

// parseLimits parses the values of `--limit` and `--approve-above` into a single list of limits.
func (f *limitFlags) parseLimits() (all []events.TaskLimit, err error) {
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
				all = append(all, l)
			}
		}
	}
	return all, nil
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
			beyond = "approval"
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
