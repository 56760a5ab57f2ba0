package main

import (
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// projectionDiff says how a projection differs from a fresh one of the same log.
type projectionDiff struct {
	Seq   uint64                    `json:"seq"` // of the last entry stored
	Equal bool                      `json:"equal"`
	Count int                       `json:"count"`
	Rows  []projector.RowDifference `json:"rows"` // the first of them
}

// mostDifferences is how many rows are named.
const mostDifferences = 1000

// projection compares what is stored with what the log makes of it. One that differs is
// exit code 1.
func (c *diffCmd) projection(e *env) error {
	stored, err := datadir.OpenProjection(c.Data)
	if err != nil {
		return err
	}
	defer stored.Close() //nolint:errcheck // a copy
	found := projectionDiff{Seq: stored.Seq(), Rows: []projector.RowDifference{}}
	err = stored.Compare(e.ctx, c.log(e, "projection"), func(d projector.RowDifference) {
		if found.Count++; found.Count <= mostDifferences {
			found.Rows = append(found.Rows, d)
		}
	})
	if err != nil {
		return err
	}
	found.Equal = found.Count == 0
	e.show(found, func(p *page) { projectionPage(p, &found) })
	if !found.Equal {
		return exitRefused
	}
	return nil
}

func projectionPage(p *page, d *projectionDiff) {
	upTo := " up to entry " + number(int64(d.Seq))
	if d.Seq == 0 {
		p.line("Nothing is stored yet: a running node stores what is new within a minute or two.")
		return
	}
	if d.Equal {
		p.line("The projection is what the log makes of it," + upTo + ".")
		return
	}
	p.row("TABLE", "ROW", "IS")
	for _, row := range d.Rows[:min(mostRows, len(d.Rows))] {
		p.row(row.Table, row.ID, row.How)
	}
	p.line("")
	p.line(p.next(count(d.Count, "row differs", "rows differ") + " from a fresh projection" + upTo + ". Where it began: effectd doctor --bisect. To make it anew: effectd rebuild"))
}

// log is the source as a projection reads it.
func (s *source) log(e *env, what string) projector.Entries {
	return func(use func(*events.Stored) (bool, error)) error { return s.read(e, what, use) }
}
