package auditor

import (
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// DiffCmd shows what changed between two points in the log. With --projection, it instead shows how
// a data directory's projection differs from the log.
type DiffCmd struct {
	cli.LogSourceFlags
	From string `arg:"" optional:"" help:"Point to compare from: a log position (SEQ.N), a time, or a duration (for example, 1h means one hour ago)."`
	To   string `arg:"" optional:"" help:"Point to compare to (default: the end of the log)."`
	scopeFlags
	cli.FromLogFlag
	Projection bool `help:"Compare the data directory's projection with one rebuilt from the log, instead of comparing two points in the log."`
}

// Validate checks that either a starting point or --projection is given. It is called by kong.
func (c *DiffCmd) Validate() error {
	if c.Projection == (c.From != "") {
		return clierr.Usage("specify either a starting point in the log or --projection, but not both", "")
	}
	return nil
}

// scopeFlags select the part of the ledger to show.
type scopeFlags struct {
	Effect string `placeholder:"ID" help:"Show only this effect, its run, and the tasks that it is charged to."`
	Task   string `short:"t" placeholder:"ID" help:"Show only this task, its subtasks and their effects."`
	Tenant string `placeholder:"NAME" help:"Show only this tenant."`
}

func (f *scopeFlags) replayScope() replay.Part {
	return replay.Part{Tenant: events.Tenant(f.Tenant), Task: events.TaskID(f.Task), Effect: events.EffectID(f.Effect)}
}

// Run implements the command.
func (c *DiffCmd) Run(e *cli.Env) error {
	if c.Projection {
		return c.diffProjection(e)
	}
	var points [2]replay.Point
	var err error
	for i, text := range []string{c.From, c.To} {
		if points[i], err = cli.ParseReplayPoint([]string{"from", "to"}[i], text, e.Now()); err != nil {
			return err
		}
	}
	past, err := c.LoadPast(e, &c.LogSourceFlags, points[:]...)
	if err != nil {
		return err
	}
	if from, to := past.Moments[0].Position(), past.Then().Position(); to.Less(from) {
		return clierr.Usage(to.String()+" is before "+from.String(), "specify the earlier point first")
	}
	compare := replay.CompareWithoutDigests
	if e.JSON {
		compare = replay.Compare
	}
	var d *wire.Difference
	var refusal *wire.Error
	if err := past.Ask(func() { d, refusal = compare(past.Moments[0], past.Then(), c.replayScope()) }); err != nil {
		return err
	}
	if refusal != nil {
		return refusal
	}
	d.Damage = toWireDamage(past.Damage)
	e.Show(d, func(p *cli.Page) { printDifference(p, d, past.Then().State, c.replayScope()) })
	return e.ReportDamage(past.Damage)
}
