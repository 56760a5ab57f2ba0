package effects

import (
	"context"
	"errors"
	"strings"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// printLedger prints the log's events that match the filter, oldest first.
func (c *HistoryCmd) printLedger(e *cli.Env) error {
	if err := cli.CheckCSV(e, c.CSV); err != nil {
		return err
	}
	filter, err := c.ParseFilter(e)
	if err != nil {
		return err
	}
	entries, err := (&cli.LogSourceFlags{Target: c.Target}).Open(e)
	if err != nil {
		return err
	}
	defer entries.Close()
	end, err := entries.Log.Last(e.Ctx)
	if err != nil {
		return err
	}
	scan := e.NewScan("history")
	reader := &replay.Reader{Filter: filter, Read: scan.Reading(entries.Log), Units: e.Units(), Diffs: c.Changes || !e.JSON}
	first, last, err := reader.Range(end)
	if err != nil {
		return err
	}
	out := &eventPrinter{env: e, isCSV: c.CSV}
	err = entries.Each(e.Ctx, first, func(uint64, uint64) {}, func(s events.Stored) error {
		if s.Seq > last {
			return logsource.ErrStop
		}
		for _, item := range reader.Select(&s) {
			out.print(item)
		}
		scan.Report(s.Seq-first+1, last-first+1)
		isPeriodDone := s.Seq == last && last < end // at the end of the log, Each checks for lost entries
		if isPeriodDone || e.IsOutputBroken() {
			return logsource.ErrStop
		}
		return nil
	})
	out.finish()
	var damage *eventlog.Distrust
	if err != nil && !errors.As(err, &damage) {
		return err
	}
	if out.count == 0 && damage == nil {
		e.Note("No event matches in the %s of this period. Requests that were refused without creating an effect are not in the log.",
			words.Count(int64(last+1-min(first, last+1)), "entry", "entries"))
	}
	for _, caveat := range reader.Caveats() {
		e.Note("note: %s", caveat)
	}
	c.noteWhatTheNodeKnows(e)
	return e.ReportDamage(damage)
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
	env   *cli.Env
	isCSV bool
	count int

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
	if p.count == 1 && !p.env.JSON {
		p.env.Printf("%s", view.EventHeading)
	}
	view.PrintEvent(p.env, item)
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
		if text = historyHeader + text; needsMark {
			text = "\ufeff" + text
		}
	}
	p.isStarted = true
	p.rows.Reset()
	_, _ = p.env.Out.Write([]byte(text)) // the writer records an error
}
