package auditor

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// ReplayCmd replays the log and shows the full ledger state at a given position or time. It never
// sends an effect.
type ReplayCmd struct {
	cli.LogSourceFlags
	Effect string `arg:"" optional:"" help:"Show only this effect, its run, and the tasks that it is charged to. Give its ID, idempotency key or intent_sha256 digest. A position or a time here means --until."`
	Until  string `placeholder:"SEQ.N|TIME|1h" help:"Where to stop: a log position, a time, or a duration (for example, 1h means one hour ago). Defaults to the end of the log."`
	Policy string `placeholder:"FILE" type:"existingfile" help:"List the effects that would have been decided differently under this policy file, instead of showing the ledger's state."`
	scopeFlags
}

// Run implements the command.
func (c *ReplayCmd) Run(e *cli.Env) error {
	if _, err := c.ParsePoint(e, "", c.Effect); err == nil && c.Until == "" { // as in `diff`, an argument may be a point
		c.Until, c.Effect = c.Effect, ""
	}
	choice, err := c.ParseChoice(e, &c.LogSourceFlags, c.Effect, c.Tenant)
	if err != nil {
		return err
	}
	until, err := c.ParsePoint(e, "--until", c.Until)
	if err != nil {
		return err
	}
	if c.Policy != "" {
		return c.replayPolicy(e, choice, until)
	}
	moments, damage, err := c.LoadStates(e, until)
	if err != nil {
		return err
	}
	now := moments[0]
	parts, err := choice.Narrow(c.replayScope(), now)
	if err != nil {
		return blameDamage(damage, err)
	}
	shown, refusal := showParts(now, parts)
	if refusal != nil {
		return blameDamage(damage, cli.MissingAt(refusal, now))
	}
	shown.Runs = slices.DeleteFunc(shown.Runs, func(r wire.TenantRun) bool { return isOtherRun(parts[0], &r) })
	shown.Damage = toWireDamage(damage)
	e.Show(shown, func(p *cli.Page) { printReplay(p, shown) })
	return e.ReportDamage(damage)
}

// maxRows is the maximum number of effects shown in a table. JSON output is not limited.
const maxRows = 50

// printReplay prints the replayed ledger's summary, rules, tasks and effects.
func printReplay(p *cli.Page, r *wire.Replay) {
	if r.Position.IsZero() {
		p.Line(map[bool]string{true: "The log has no entries before that point.", false: "No entries could be read."}[r.Damage == nil])
		return
	}
	now := r.Time.Time()
	p.Field("ledger", string(r.LedgerID))
	p.Field("position", r.Position.String())
	p.Field("time", display.Time(r.Time))
	p.Field("digest", string(r.Digest))
	p.Field("records", cli.FormatUsage(r.EffectRecords, r.Limits.EffectRecords, words.Number))
	p.Field("policy", "revision "+words.Number(r.Policy.Revision)+", "+string(r.Policy.PolicySHA256))
	p.Field("operations", formatOperationNames(r.Operations))
	view.PrintPauses(p, "paused", r.Pauses, now)
	view.PrintUsersAndTasks(p, r.Users, r.Tasks, now)
	if len(r.Effects) == 0 {
		p.Line("")
		p.Line("No effects.")
		return
	}
	p.Line("")
	p.Line(formatStateCounts(r.States))
	items := r.Effects[:min(maxRows, len(r.Effects))]
	view.PrintEffectTable(p, cli.DerefAll(items), now)
	if more := len(r.Effects) - len(items); more > 0 {
		p.Line(p.AddConnectionFlags(words.Number(int64(more)) + " older effects are not shown; to see them, use --json or run effectd list --as-of " + r.Position.String()))
	}
}

func formatOperationNames(all []wire.Operation) string {
	names := make([]string, len(all))
	for i, o := range all {
		names[i] = string(o.Name) + " v" + words.Number(o.Version)
		if o.Retired {
			names[i] += " (retired)"
		} else if o.Closed {
			names[i] += " (closed)"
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
			parts = append(parts, words.Number(n)+" "+string(s))
		}
	}
	return words.Count(all, "effect", "effects") + ": " + strings.Join(parts, ", ")
}

func toWireDamage(d *eventlog.Distrust) *wire.Damage {
	if d == nil {
		return nil
	}
	return &wire.Damage{Seq: d.Seq, Reason: d.Reason}
}
