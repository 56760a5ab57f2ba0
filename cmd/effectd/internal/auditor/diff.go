package auditor

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/wire"
)

// DiffCmd shows what changed between two points in the log. With --projection, it instead shows how
// a data directory's projection differs from the log.
type DiffCmd struct {
	cli.LogSourceFlags
	From     string `arg:"" optional:"" help:"Point to compare from: a log position (SEQ.N), a time, or a duration (for example, 1h means one hour ago)."`
	To       string `arg:"" optional:"" help:"Point to compare to (default: the end of the log)."`
	Effect   string `arg:"" optional:"" help:"Show only this effect, its run, and the tasks that it is charged to. It may also precede the points."`
	FromFlag string `name:"from" aliases:"since" placeholder:"SEQ.N|TIME|1h" help:"Same as the first point (default with --until, an effect or a run: before the first entry)."`
	Until    string `placeholder:"SEQ.N|TIME|1h" help:"Same as the second point."`
	scopeFlags
	cli.FromLogFlag
	Projection bool `help:"Compare the data directory's projection with one rebuilt from the log, instead of comparing two points in the log."`
}

// Validate checks that either a comparison of two points or --projection is given. It is called by
// kong.
func (c *DiffCmd) Validate() error {
	hasPoint := c.From+c.FromFlag+c.Until != ""
	hasChoice := c.EffectChoiceFlags != cli.EffectChoiceFlags{}
	switch {
	case c.Projection && hasPoint:
		return clierr.Usage("specify either a starting point in the log or --projection, but not both", "")
	case !c.Projection && !hasPoint && !hasChoice:
		return clierr.Usage("specify a starting point in the log, an effect, a run or --projection; "+
			"for example, add 1h for the last hour, 7 12 for two positions, or 0 for the whole log", "")
	}
	return nil
}

// parseArguments returns the two points and the effect, whichever arguments and flags have named
// them.
func (c *DiffCmd) parseArguments(e *cli.Env) (points [2]replay.Point, effect string, err error) {
	texts := [2]string{c.FromFlag, c.Until}
	for _, argument := range []string{c.From, c.To, c.Effect} {
		if err := e.RefuseCopyAsArgument(argument); err != nil {
			return points, "", err
		}
		switch {
		case argument == "":
		case effect == "" && cli.IsEffectName(argument):
			effect = argument
		case texts[0] == "":
			texts[0] = argument
		case texts[1] == "":
			texts[1] = argument
		default:
			return points, "", clierr.Usage(cli.Sanitize(argument)+" is not an effect, and two points are already given", "for example, effectd diff 7 12")
		}
	}
	points[0], err = c.ParsePoint(e, "from", cmp.Or(texts[0], "0"))
	if err != nil {
		return points, "", err
	}
	points[1], err = c.ParsePoint(e, "to", texts[1])
	return points, effect, err
}

// Run implements the command.
func (c *DiffCmd) Run(e *cli.Env) error {
	if c.Projection {
		return c.diffProjection(e)
	}
	points, effect, err := c.parseArguments(e)
	if err != nil {
		return err
	}
	choice, err := c.ParseChoice(e, &c.LogSourceFlags, effect, c.Tenant)
	if err != nil {
		return err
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
	var parts []replay.Part
	var notFound error
	err = past.Ask(func() {
		parts, notFound = choice.Narrow(c.replayScope(), past.Then())
		if notFound != nil {
			return
		}
		var refusal *wire.Error
		d, refusal = compareParts(compare, past.Moments[0], past.Then(), parts)
		if refusal != nil {
			notFound = refusal
		}
	})
	if err != nil {
		return err
	}
	if notFound != nil {
		return blameDamage(past.Damage, notFound)
	}
	part := parts[0]
	// An effect with a starting point has always been shown with the changes of rules.
	hasStart := points[0] != replay.Behind(0)
	isWholeLifeOfEffect := choice.IsEffect() && !hasStart
	if choice.RunID != "" || isWholeLifeOfEffect {
		dropUnrelatedChanges(d, past.Then().State, part)
	}
	d.Runs = slices.DeleteFunc(d.Runs, func(r wire.Change[wire.TenantRun]) bool { return isOtherRun(part, r.Was) || isOtherRun(part, r.Is) })
	d.Damage = toWireDamage(past.Damage)
	e.Show(d, func(p *cli.Page) { printDifference(p, d, past.Then().State, part) })
	return e.ReportDamage(past.Damage)
}
