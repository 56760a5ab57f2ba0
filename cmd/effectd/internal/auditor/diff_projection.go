package auditor

import (
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/projector"
)

// A projectionDiff lists the differences between a stored projection and one rebuilt from the same
// log.
type projectionDiff struct {
	Seq   uint64                    `json:"seq"` // the last entry applied to the stored projection
	Equal bool                      `json:"equal"`
	Count int                       `json:"count"`
	Rows  []projector.RowDifference `json:"rows"` // truncated to maxDifferences rows
}

// maxDifferences limits the number of rows that are reported.
const maxDifferences = 1000

// diffProjection compares the stored projection with one rebuilt from the log. The exit code is 1
// if they differ.
func (c *DiffCmd) diffProjection(e *cli.Env) error {
	stored, err := datadir.OpenProjection(c.Data)
	if err != nil {
		return err
	}
	defer stored.Close() //nolint:errcheck // a copy
	found := projectionDiff{Seq: stored.Seq(), Rows: []projector.RowDifference{}}
	err = stored.Compare(e.Ctx, c.Entries(e, "projection"), func(d projector.RowDifference) {
		found.Count++
		if found.Count <= maxDifferences {
			found.Rows = append(found.Rows, d)
		}
	})
	if err != nil {
		return datadir.SuggestRebuild(err)
	}
	found.Equal = found.Count == 0
	e.Show(found, func(p *cli.Page) { printProjectionDiff(p, &found) })
	if !found.Equal {
		return cli.ExitRefused
	}
	return nil
}

func printProjectionDiff(p *cli.Page, d *projectionDiff) {
	upTo := " up to entry " + words.Number(int64(d.Seq))
	if d.Seq == 0 {
		p.Line("The projection is still empty. If the node is running, it adds new entries to the projection within a minute or two.")
		return
	}
	if d.Equal {
		p.Line("The projection matches the log" + upTo + ".")
		return
	}
	p.Row("TABLE", "ROW", "DIFFERENCE")
	for _, row := range d.Rows[:min(maxRows, len(d.Rows))] {
		p.Row(row.Table, row.ID, row.How)
	}
	p.Line("")
	p.Line(p.AddConnectionFlags(words.Count(d.Count, "row differs", "rows differ") + " between the stored projection and one rebuilt from the log" + upTo + ". To find the first entry that causes a difference, run effectd doctor --bisect. To rebuild the projection, run: effectd rebuild"))
}
