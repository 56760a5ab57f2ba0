package tasks

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// runFromLog answers from a temporary projection, because a state has no spending of collected effects.
func (c *ReportCmd) runFromLog(e *cli.Env, r wire.ReportRequest) error {
	point, err := c.ParseAsOf(e)
	if err != nil {
		return err
	}
	p, err := openTemporaryProjection(e)
	if err != nil {
		return verify.HintScratchSpace(err)
	}
	err = c.ReadSoundLog(e, func(entry *events.Stored) (bool, error) {
		if point.Compare(entry) > 0 {
			return false, nil
		}
		if err := p.Apply(e.Ctx, *entry); err != nil {
			return false, err
		}
		return true, verify.HintScratchSpace(p.Fault())
	})
	if err != nil {
		return err
	}
	end := replay.Moment{State: p.State(), Time: p.State().Head().Time}
	if err := checkReached(point, end.Position()); err != nil {
		return err
	}
	report, err := wire.ReadWholeReport(r, func(r wire.ReportRequest) (wire.Report, error) { return p.Report(e.Ctx, c.Tenant(), r) })
	if err != nil {
		return err
	}
	report.Units = map[events.Unit]wire.Currency{}
	for _, total := range report.Totals {
		if currency, isMoney := e.Units().Currency(total.Unit); isMoney {
			report.Units[total.Unit] = wire.Currency(currency)
		}
	}
	c.print(e, r, &report, func() bool {
		return len(end.List(replay.Part{Tenant: c.Tenant(), EffectFilter: wire.EffectFilter{Contradicted: true}}, "", 0).Items) > 0
	})
	return nil
}

// openTemporaryProjection returns an empty projection, which is removed after the command.
func openTemporaryProjection(e *cli.Env) (*projector.Projection, error) {
	scratch, err := home.NewScratch()
	if err != nil {
		return nil, err
	}
	p, err := projector.Open(scratch.Dir(), projector.Options{})
	if err != nil {
		return nil, errors.Join(err, scratch.Remove())
	}
	e.AddCleanup(func() error { return errors.Join(p.Close(), scratch.Remove()) })
	return p, nil
}

// checkReached fails for a position at which a projection cannot stop, because it applies whole entries.
func checkReached(point replay.Point, end events.Position) error {
	switch {
	case point.Entry() > end.Seq:
		return fmt.Errorf("position %s does not exist, because the log ends at %s", point, end)
	case point.Entry() > 0 && strings.Contains(point.String(), ".") && point != replay.At(end):
		return clierr.Usage(fmt.Sprintf("--as-of: a report covers whole entries, and entry %d ends at %s", end.Seq, end), fmt.Sprintf("pass --as-of %d", end.Seq))
	}
	return nil
}
