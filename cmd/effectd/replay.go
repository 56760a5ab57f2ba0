package main

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// replayCmd replays the log and shows the full ledger state at a given position or time. It never
// sends an effect.
type replayCmd struct {
	logSourceFlags
	Until  string `placeholder:"SEQ.N|TIME|1h" help:"Where to stop: a log position, a time, or a duration (for example, 1h means one hour ago). Defaults to the end of the log."`
	Policy string `placeholder:"FILE" type:"existingfile" help:"List the effects that would have been decided differently under this policy file, instead of showing the ledger's state."`
	scopeFlags
}

// Run implements the command.
func (c *replayCmd) Run(e *env) error {
	if c.Policy != "" {
		return c.replayPolicy(e)
	}
	now, damage, err := c.loadStateFromFlag(e, "--until", c.Until)
	if err != nil {
		return err
	}
	shown, refusal := now.Show(c.replayScope())
	if refusal != nil {
		refusal.Message += " at " + now.Position().String()
		return refusal
	}
	shown.Damage = toWireDamage(damage)
	e.show(shown, func(p *page) { printReplay(p, shown) })
	return e.reportDamage(damage)
}

// maxRows is the maximum number of effects shown in a table. JSON output is not limited.
const maxRows = 50

// printReplay prints the replayed ledger's summary, rules, tasks and effects.
func printReplay(p *page, r *wire.Replay) {
	if r.Position.IsZero() {
		p.line(map[bool]string{true: "The log has no entries before that point.", false: "No entries could be read."}[r.Damage == nil])
		return
	}
	now := r.Time.Time()
	p.field("ledger", string(r.LedgerID))
	p.field("position", r.Position.String())
	p.field("time", formatClockTime(r.Time))
	p.field("digest", string(r.Digest))
	p.field("records", formatUsage(r.EffectRecords, r.Limits.EffectRecords, formatNumber))
	p.field("policy", "revision "+formatNumber(r.Policy.Revision)+", "+string(r.Policy.PolicySHA256))
	p.field("operations", formatOperationNames(r.Operations))
	printPauses(p, "paused", r.Pauses, now)
	for i, u := range r.Users {
		name := ""
		if i == 0 {
			name = "users"
		}
		p.row(name, string(events.ActorOf(u.Tenant, u.Principal))+", "+describeRole(u))
	}
	for _, tenant := range groupByTenant(r.Tasks) {
		p.line("")
		if tenant.name != "main" {
			p.line("Tenant " + string(tenant.name))
		}
		printTaskTree(p, tenant.tasks, now)
	}
	if len(r.Effects) == 0 {
		p.line("")
		p.line("No effects.")
		return
	}
	p.line("")
	p.line(formatStateCounts(r.States))
	items := r.Effects[:min(maxRows, len(r.Effects))]
	printEffectTable(p, derefAll(items), now)
	if more := len(r.Effects) - len(items); more > 0 {
		p.line(p.addConnectionFlags(formatNumber(int64(more)) + " older effects are not shown; to see them, use --json or run effectd list --as-of " + r.Position.String()))
	}
}

func formatOperationNames(all []wire.Operation) string {
	names := make([]string, len(all))
	for i, o := range all {
		names[i] = string(o.Name) + " v" + formatNumber(o.Version)
		if o.Retired {
			names[i] += " (retired)"
		}
	}
	return strings.Join(names, ", ")
}

// formatStateCounts returns a summary such as "12 effects: 10 settled, 2 unknown".
func formatStateCounts(states map[wire.State]int64) string {
	var all int64
	var parts []string
	for _, s := range wire.States() {
		if n := states[s]; n > 0 {
			all += n
			parts = append(parts, formatNumber(n)+" "+string(s))
		}
	}
	return formatCount(all, "effect", "effects") + ": " + strings.Join(parts, ", ")
}

type tenantTasks struct {
	name  events.Tenant
	tasks []wire.Task
}

// groupByTenant groups tasks, which must be sorted by tenant.
func groupByTenant(all []wire.TenantTask) (out []tenantTasks) {
	for _, t := range all {
		if len(out) == 0 || out[len(out)-1].name != t.Tenant {
			out = append(out, tenantTasks{name: t.Tenant})
		}
		last := &out[len(out)-1]
		last.tasks = append(last.tasks, t.Task)
	}
	return out
}

func derefAll[T any](items []*T) []T {
	out := make([]T, 0, len(items))
	for x := range slices.Values(items) {
		out = append(out, *x)
	}
	return out
}
