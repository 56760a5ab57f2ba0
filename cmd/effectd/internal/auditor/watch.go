package auditor

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
)

// WatchCmd follows the log and prints matching events. It reads the log instead of the feed,
// because the feed can lag or be unavailable, and reading the log also verifies its hash chain.
type WatchCmd struct {
	cli.CheckedSourceFlags
	Effect string `arg:"" optional:"" help:"Show only this effect, given by its ID, idempotency key or intent_sha256 digest."`
	cli.EventFilterFlags
	From       string `placeholder:"SEQ.N|TIME|1h" help:"Where to start: a log position (the first entry is 1), a time, or a duration such as 1h for one hour ago (default: --since, or else only new events; all events of an export or a backup)."`
	CursorFile string `placeholder:"FILE" type:"path" help:"Store the position in this file, and continue after it at the next start. A line may repeat, but none is lost. Without the file, start at --from or at entry 1."`
	Count      int    `short:"n" placeholder:"N" help:"Exit after this many events."`
}

// Run implements the command.
func (c *WatchCmd) Run(e *cli.Env) error {
	if err := c.ValidateSource(); err != nil {
		return err
	}
	q, err := c.ParseQuery(e, &c.LogSourceFlags, c.Effect)
	if err != nil {
		return err
	}
	point, err := c.parseStart(e, q)
	if err != nil {
		return err
	}
	if c.IsCopy() {
		return c.printCopy(e, q, point)
	}
	if err := c.resolveEffect(e, q.Choice); err != nil {
		return err
	}
	unlock, err := lockCursor(c.CursorFile)
	if err != nil {
		return err
	}
	defer unlock()
	stored, err := readCursor(c.CursorFile)
	if err != nil {
		return err
	}
	if _, err := duration.Parse(c.Since); err == nil && stored != nil {
		q.Since = 0 // it has chosen the first start, and would now skip the events of a long outage
	}
	log, closeLog, err := c.OpenLiveLog(e)
	if err != nil {
		return err
	}
	defer closeLog()
	reader := c.newReader(e, q, e.NewScan("watch").Reading(log))
	start, stored, err := c.findStart(e, log, q, reader.Read, point, stored)
	if err != nil {
		return err
	}
	if c.Operation != "" {
		// if the lookup fails, only the note is missing
		_ = c.Call(e, events.RoleAuditor, func(_ context.Context, l *client.Client) error {
			e.NoteUnknownOperation(l, c.Operation)
			return nil
		})
	}
	if c.CursorFile != "" && e.IsOutputPipe() {
		e.Note("warning: lines in the pipe are lost if its reader exits; to lose none, append to a file")
	}
	end, err := findEnd(e, log, reader)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(e.Ctx)
	defer stop()
	saver, err := startCursorSaver(e, c.CursorFile, stored, stop)
	if err != nil {
		return err
	}
	end = min(end, q.Last.Seq)
	if start.Seq <= end {
		err = c.follow(ctx, e, log, q, reader, period{start, end}, stored, saver)
	}
	if q.HasEnd() {
		for _, caveat := range reader.Caveats() {
			e.Note("note: %s", caveat)
		}
	}
	if errors.Is(err, logsource.ErrStop) || ctx.Err() != nil {
		err = nil
	}
	return errors.Join(err, saver.close())
}

func (c *WatchCmd) newReader(e *cli.Env, q *cli.EventQuery, read replay.ReadFunc) *replay.Reader {
	reader := &replay.Reader{Filter: q.Filter, Read: read, Diffs: c.Changes}
	if !e.JSON || c.Changes {
		reader.Units = e.Units()
	}
	return reader
}

// resolveEffect asks the node for the ID of an effect that is named by its key or its intent.
func (c *WatchCmd) resolveEffect(e *cli.Env, choice *cli.EffectChoice) error {
	if !choice.IsIndirect() {
		return nil
	}
	return c.Call(e, events.RoleAuditor, func(ctx context.Context, l *client.Client) error {
		id, err := choice.ResolveLatest(ctx, l)
		choice.Effect = string(id)
		return err
	})
}

// parseStart returns the point at which to start without a stored cursor.
func (c *WatchCmd) parseStart(e *cli.Env, q *cli.EventQuery) (replay.Point, error) {
	switch {
	case c.From != "":
		return c.ParsePoint(e, "--from", c.From)
	case q.Since != 0:
		return replay.AsOf(q.Since), nil
	case !q.First.IsZero():
		return replay.At(q.First), nil
	case c.CursorFile != "", q.HasEnd(), c.IsCopy():
		return replay.Behind(1), nil
	}
	return replay.Point{}, nil
}

// findStart returns the first position to print, and the cursor that precedes it, if one is needed.
func (c *WatchCmd) findStart(e *cli.Env, log eventlog.Log, q *cli.EventQuery, read replay.ReadFunc, point replay.Point, stored *cursor) (events.Position, *cursor, error) {
	last, err := log.Last(e.Ctx)
	if err != nil {
		return events.Position{}, nil, err
	}
	if q.First.Seq > last+1 { // a watch may wait for the next entry
		return events.Position{}, nil, cli.CheckStart(q.First.Seq, last)
	}
	if stored != nil {
		return events.Position{Seq: stored.Position.Seq, Index: stored.Position.Index + 1}, stored, stored.check(e.Ctx, log, last, c.CursorFile)
	}
	start, err := read.Start(point, last)
	// A duration would select a later start after a crash, so a time is stored as a cursor at once.
	needsCursor := c.CursorFile != "" && point.Entry() == 0 && start.Seq > 1
	if err != nil || !needsCursor {
		return start, nil, err
	}
	before, err := eventlog.Seen(e.Ctx, log, start.Seq-1)
	return start, cursorAt(&before, len(before.Events)-1), err
}

// findEnd returns the last entry to print, which has no limit unless --until has passed.
func findEnd(e *cli.Env, log eventlog.Log, reader *replay.Reader) (uint64, error) {
	if until := reader.Filter.Until; until == 0 || until > events.InstantOf(e.Now()) {
		return math.MaxUint64, nil
	}
	newest, err := log.Last(e.Ctx)
	if err != nil {
		return 0, err
	}
	_, end, err := reader.Range(newest)
	return end, err
}

// A period is the first position and the last entry that are printed.
type period struct {
	start events.Position
	end   uint64
}

// follow prints the events of a period. It advances the cursor only over events that have been
// written or that the filter excludes.
func (c *WatchCmd) follow(ctx context.Context, e *cli.Env, log eventlog.Log, q *cli.EventQuery, reader *replay.Reader, p period, stored *cursor, saver *cursorSaver) error {
	left, start := c.Count, p.start
	from := start.Seq
	if stored != nil { // the log may have been replaced since the cursor was checked
		from = stored.Position.Seq
	}
	hasRead := false
	err := log.Tail(ctx, from, "", func(s events.Stored) error {
		if stored != nil && s.Seq == from && s.SHA256 != stored.SHA256 {
			return newRewrittenError(stored, c.CursorFile)
		}
		hasRead = true
		if until := reader.Filter.Until; until != 0 && s.Time >= until {
			return logsource.ErrStop
		}
		if !q.HasEnd() && slices.ContainsFunc(s.Events, recordsGap) {
			e.Note("note: entry %d records a gap in the ledger's history, so earlier events may be missing", s.Seq)
		}
		for _, item := range q.Select(reader, &s) {
			if item.Position.Less(start) {
				continue
			}
			if view.PrintEvent(e, item); e.IsOutputBroken() {
				return logsource.ErrStop
			}
			saver.advance(cursorAt(&s, item.Position.Index))
			left--
			if left == 0 {
				return logsource.ErrStop
			}
		}
		if !q.Last.Less(events.Position{Seq: s.Seq, Index: len(s.Events) - 1}) { // a later run must print the rest
			saver.advance(cursorAt(&s, len(s.Events)-1))
		}
		if s.Seq == p.end {
			return logsource.ErrStop
		}
		return nil
	})
	if hasRead && errors.Is(err, eventlog.ErrUntrusted) && !errors.Is(err, events.ErrNewer) {
		return clierr.Hint(err, "if the ledger was restored, printed events may no longer be in it, so read again with --from 1 "+
			"and a new cursor file, if you use one; otherwise, to find the cause, run: effectd doctor")
	}
	return err
}

func recordsGap(ev events.Event) bool {
	d, _ := ev.Data.(events.LedgerRecovered)
	return d.HistoryMissing
}
