package effects

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// printEvents prints the events of the ledger or of a run that match the query, oldest first.
func (c *HistoryCmd) printEvents(e *cli.Env, q *cli.EventQuery) error {
	if err := cli.CheckCSV(e, c.CSV); err != nil {
		return err
	}
	if c.IsCopy() {
		return c.printEventsOfCopy(e, q)
	}
	mayAskNode := q.Choice.IsRun() && !c.isBeyondNode(q)
	if mayAskNode && c.lacksLogAccess() {
		return c.printRunFromNode(e, q)
	}
	entries, err := c.Open(e)
	if mayAskNode && (errors.Is(err, client.ErrDenied) || errors.Is(err, home.ErrNoKeyFile)) {
		return c.printRunFromNode(e, q)
	}
	if err != nil {
		return err
	}
	defer entries.Close()
	return c.printEventsOfLedger(e, q, entries)
}

func (c *HistoryCmd) newListing(e *cli.Env, q *cli.EventQuery, read replay.ReadFunc) *listing {
	reader := &replay.Reader{Filter: q.Filter, Read: read, Units: e.Units(), Diffs: (c.Changes || !e.JSON) && !q.Choice.IsRun()}
	return &listing{query: q, reader: reader, out: eventPrinter{env: e, isCSV: c.CSV, isRun: q.Choice.IsRun(), hasStep: len(q.Types) > 0}}
}

func (c *HistoryCmd) printEventsOfCopy(e *cli.Env, q *cli.EventQuery) error {
	spool, end, err := c.SpoolCopy(e, q)
	if err != nil {
		return err
	}
	l := c.newListing(e, q, spool.Read)
	err = spool.Each(e.Ctx, q.First.Seq, l.add)
	l.out.finish()
	if err != nil {
		return err
	}
	l.explain(words.Count(int64(end.Seq), "entry", "entries") + " of the copy")
	return nil
}

func (c *HistoryCmd) printEventsOfLedger(e *cli.Env, q *cli.EventQuery, entries *logsource.Entries) error {
	end, err := entries.Log.Last(e.Ctx)
	if err != nil {
		return err
	}
	if err := q.CheckBounds(end); err != nil {
		return err
	}
	scan := e.NewScan("history")
	l := c.newListing(e, q, scan.Reading(entries.Log))
	first, last, err := l.reader.Range(end)
	if err != nil {
		return err
	}
	first, last = min(max(first, q.First.Seq), end+1), min(last, q.Last.Seq)
	err = entries.Each(e.Ctx, first, func(uint64, uint64) {}, func(s events.Stored) error {
		if s.Seq > last {
			return logsource.ErrStop
		}
		if err := l.add(s); err != nil {
			return err
		}
		scan.Report(s.Seq-first+1, last-first+1)
		if s.Seq == last && last < end { // at the end of the log, Each checks for lost entries
			return logsource.ErrStop
		}
		return nil
	})
	l.out.finish()
	damage, isDamaged := errors.AsType[*eventlog.Distrust](err)
	switch {
	case isDamaged:
		l.noteCaveats()
	case err != nil:
		return err
	case l.out.count == 0 && q.Choice.IsRun() && !q.HasPeriod() && !c.FiltersByContent():
		entries.Close() // a stopped node's log has one reader at a time
		return c.explainMissingRun(e, l)
	default:
		l.explain(words.Count(int64(last+1-min(first, last+1)), "entry", "entries") + " of this period")
	}
	c.noteWhatTheNodeKnows(e)
	return e.ReportDamage(damage)
}

// explainMissingRun warns if the log may have lost the run. Only a log with a recovery can have a
// gap, so no other is replayed.
func (c *HistoryCmd) explainMissingRun(e *cli.Env, l *listing) error {
	state := aggregate.New()
	if l.hasRecovery {
		moments, _, err := c.LoadStates(e, replay.Point{})
		if err != nil {
			return err
		}
		state = moments[0].State
	}
	return l.query.Choice.NotFound(state, !c.isDistrustedByNode(e))
}

// isDistrustedByNode is false if no node answers.
func (c *HistoryCmd) isDistrustedByNode(e *cli.Env) (isDistrusted bool) {
	_ = c.Call(e, events.RoleAuditor, func(ctx context.Context, l *client.Client) error {
		status, err := l.Status(ctx)
		isDistrusted = err == nil && !status.Trusted
		return err
	})
	return isDistrusted
}

// A listing prints the events that match a query, as their entries are read.
type listing struct {
	query       *cli.EventQuery
	reader      *replay.Reader
	out         eventPrinter
	hasRecovery bool
}

func (l *listing) add(s events.Stored) error {
	if slices.ContainsFunc(s.Events, func(ev events.Event) bool { return ev.Type == events.TypeLedgerRecovered }) {
		l.hasRecovery = true
	}
	for _, item := range l.query.Select(l.reader, &s) {
		l.out.print(item)
	}
	if l.out.env.IsOutputBroken() {
		return logsource.ErrStop
	}
	return nil
}

// explain tells what the finished listing lacks.
func (l *listing) explain(searched string) {
	switch {
	case l.out.count == 0:
		l.out.env.Note("No event matches in the %s. Requests that were refused without creating an effect are not in the log.", searched)
	case l.out.isRun:
		noteQueueTime(l.out.env)
	}
	l.noteCaveats()
}

func (l *listing) noteCaveats() {
	for _, caveat := range l.reader.Caveats() {
		l.out.env.Note("note: %s", caveat)
	}
}

// noteWhatTheNodeKnows adds the notes that need a running node, and omits them if there is none.
func (c *HistoryCmd) noteWhatTheNodeKnows(e *cli.Env) {
	_ = c.Call(e, events.RoleAuditor, func(ctx context.Context, l *client.Client) error {
		if c.Operation != "" {
			e.NoteUnknownOperation(l, c.Operation)
		}
		if status, err := l.Status(ctx); err == nil && !status.Trusted {
			e.Note("note: %s", words.Omission(wire.OmitsUntrusted))
		}
		return nil
	})
}

// An eventPrinter prints events as a table, as JSON lines or as CSV.
type eventPrinter struct {
	env     *cli.Env
	isCSV   bool
	isRun   bool
	hasStep bool // the table has a column for the step, which a run's always has
	count   int

	rows      strings.Builder // CSV that has not been written yet
	isStarted bool
}

const historyHeader = "position,time,type,actor,tenant,operation,task_id,run_id,step,effect_id,stated_by,stated_reason,summary,diff\r\n"

// maxHeldCSV is how much of a file is held back to see whether it needs a byte order mark.
const maxHeldCSV = 1 << 20

func (p *eventPrinter) print(item replay.Item) {
	p.count++
	if p.isCSV {
		p.addRow(item)
		return
	}
	heading, printLine := view.EventHeading, view.PrintEvent
	if p.isRun {
		heading, printLine = view.RunHeading, view.PrintRunEvent
	} else if p.hasStep {
		heading, printLine = view.StepHeading, view.PrintEventWithStep
	}
	if p.count == 1 && !p.env.JSON {
		p.env.Printf("%s", heading)
	}
	printLine(p.env, item)
}

func (p *eventPrinter) addRow(item replay.Item) {
	ev, stated := item.Event, events.AttributionOf(item.Event.Data)
	p.rows.WriteString(item.Position.String() + "," + ev.Time.String())
	for _, cell := range []string{string(ev.Type), string(ev.Actor), string(ev.Tenant), string(ev.Operation), string(ev.TaskID), string(ev.RunID),
		string(ev.CausalID), string(ev.EffectID), stated.By, stated.Reason, item.Summary, strings.Join(view.DiffLines(item.Diff), "\n")} {
		p.rows.WriteString("," + sheet.Quote(cell))
	}
	if p.rows.WriteString("\r\n"); p.rows.Len() > maxHeldCSV {
		p.flushRows(true)
	}
}

func (p *eventPrinter) finish() {
	if p.isCSV {
		p.flushRows(strings.ContainsFunc(p.rows.String(), func(r rune) bool { return r > '~' }))
	}
}

// flushRows writes the held rows. A spreadsheet reads UTF-8 only after a byte order mark.
func (p *eventPrinter) flushRows(needsMark bool) {
	text := p.rows.String()
	if !p.isStarted {
		text = historyHeader + text
		if needsMark {
			text = "\ufeff" + text
		}
	}
	p.isStarted = true
	p.rows.Reset()
	_, _ = p.env.Out.Write([]byte(text)) // the writer records an error
}
