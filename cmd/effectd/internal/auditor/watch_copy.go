package auditor

import (
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
)

// printCopy prints the matching events of an export or a backup, and ends with it.
func (c *WatchCmd) printCopy(e *cli.Env, q *cli.EventQuery, from replay.Point) error {
	if c.CursorFile != "" {
		return clierr.Usage("--cursor-file requires a ledger, because an export or a backup is not followed", "to skip earlier events, pass --from POSITION")
	}
	spool, end, err := c.SpoolCopy(e, q)
	if err != nil {
		return err
	}
	if err := cli.CheckStart(from.Entry(), end.Seq); err != nil {
		return err
	}
	reader := c.newReader(e, q, spool.Read)
	var start events.Position // stays zero for a time
	if from.Entry() > 0 {
		start, err = reader.Read.Start(from, 0)
	}
	if err != nil {
		return err
	}
	left := c.Count
	err = spool.Each(e.Ctx, start.Seq, func(s events.Stored) error {
		if from.Compare(&s) < 0 {
			return nil
		}
		for _, item := range q.Select(reader, &s) {
			if item.Position.Less(start) {
				continue
			}
			view.PrintEvent(e, item)
			left--
			if left == 0 || e.IsOutputBroken() {
				return logsource.ErrStop
			}
		}
		return nil
	})
	for _, caveat := range reader.Caveats() {
		e.Note("note: %s", caveat)
	}
	return err
}
