package auditor

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
)

// ExportCmd writes the log as JSON Lines. Each line contains the exact stored bytes of one entry.
type ExportCmd struct {
	cli.LogSourceFlags
	Out    string `short:"o" placeholder:"FILE" type:"path" help:"File to write to (default: standard output). The output is compressed if the name ends in .gz or .zst. If the file already contains an export, new entries are appended to it."`
	From   string `placeholder:"SEQ|TIME|1h" help:"Where to start: an entry number, a time, or a duration (for example, 1h means one hour ago)."`
	Until  string `placeholder:"SEQ|TIME|1h" help:"Where to stop: an entry number, a time, or a duration (for example, 1h means one hour ago)."`
	Tenant string `placeholder:"NAME" help:"Export only entries that contain an event for this tenant. Entries are always written in full."`
	Effect string `placeholder:"ID" help:"Export this effect's passport instead of the log. A passport contains the effect's events and proof that they are in the log."`
	RunID  string `name:"run-id" placeholder:"ID" help:"Export a passport for each attempt of a step in this run. Use with --step, and with --out for the directory."`
	Step   string `aliases:"causal-id" placeholder:"ID" help:"Name of that step within its run."`

	from, until replay.Point
}

// exportResult is the command's JSON output.
type exportResult struct {
	File    string `json:"file"`
	Entries int64  `json:"entries"`
	Events  int    `json:"events,omitzero"` // set only when exporting a passport
	// First and Last are sequence numbers, or 0 if nothing was written
	First uint64 `json:"first,omitzero"`
	Last  uint64 `json:"last,omitzero"`
}

// Run implements the command.
func (c *ExportCmd) Run(e *cli.Env) error {
	if cmp.Or(c.Effect, c.RunID, c.Step) != "" {
		return c.exportPassports(e)
	}
	var err error
	if c.from, err = cli.ParseReplayPoint("--from", c.From, e.Now()); err != nil {
		return err
	}
	if c.until, err = cli.ParseReplayPoint("--until", c.Until, e.Now()); err != nil {
		return err
	}
	entries, err := c.Open(e)
	if err != nil {
		return err
	}
	defer entries.Close()
	if c.Out == "" {
		var done exportResult
		err := c.writeEntries(e, entries, 0, lineWriter{e.Out}, &done)
		return explainDamagedCopy(entries, done, err)
	}
	_, absent := os.Lstat(c.Out)
	file, err := archive.Append(c.Out)
	if err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	done := exportResult{File: c.Out}
	from, err := c.findResumePoint(e, entries, file)
	if err == nil {
		err = c.writeEntries(e, entries, from, file, &done)
	}
	if closeErr := file.Close(); closeErr == nil {
		err = explainDamagedCopy(entries, done, err)
	} else if err == nil {
		err = fmt.Errorf("--out: %w", closeErr)
	}
	if err != nil {
		if info, _ := os.Lstat(c.Out); absent != nil && info != nil && info.Size() == 0 {
			_ = os.Remove(c.Out) // an empty file could be mistaken for a valid export
		}
		return err
	}
	e.Show(done, func(p *cli.Page) {
		switch {
		case done.Entries > 0:
			p.Line(fmt.Sprintf("%s written to %s (sequence numbers %d to %d).", words.Count(done.Entries, "entry", "entries"), c.Out, done.First, done.Last))
		case from > 0:
			p.Line(c.Out + " is already up to date.")
		default:
			p.Line("No entries match, so " + c.Out + " is empty.")
		}
	})
	return nil
}

// explainDamagedCopy adds a hint if damage to a copy of the log has cut its export short. The usual
// hint is about the node, whose own log may be intact.
func explainDamagedCopy(entries *logsource.Entries, done exportResult, err error) error {
	if damage, ok := errors.AsType[*eventlog.Distrust](err); !ok || damage.Newer || entries.File == nil || done.Entries == 0 {
		return err
	}
	return clierr.Hint(err, "the copy is damaged, so the output ends with entry %d; any later entries need another copy", done.Last)
}

// A lineWriter appends a newline to each write.
type lineWriter struct{ w io.Writer }

func (l lineWriter) Write(body []byte) (int, error) {
	return l.w.Write(append(slices.Clip(body), '\n'))
}

// findResumePoint verifies that an existing export file was taken from this log, and returns the
// sequence number of the first entry not yet exported.
func (c *ExportCmd) findResumePoint(e *cli.Env, entries *logsource.Entries, file *archive.Writer) (uint64, error) {
	last := file.Last()
	if last.Seq == 0 {
		return 0, nil
	}
	var first, same events.Stored
	err := entries.At(e.Ctx, 0, func(s events.Stored) { first = s })
	if err == nil && first.LedgerID != last.LedgerID {
		err = clierr.Hint(fmt.Errorf("--out: %s is an export of another ledger", c.Out), "specify another file")
	}
	if err != nil {
		return 0, err
	}
	err = entries.At(e.Ctx, last.Seq, func(s events.Stored) { same = s })
	damage, isDamage := errors.AsType[*eventlog.Distrust](err)
	switch {
	case err == nil && same.SHA256 == last.SHA256:
		return file.Next(), nil
	case err != nil && !isDamage, isDamage && damage.Newer:
		return 0, err
	}
	if gap := findGapAfter(e, entries, last.Time); gap != nil {
		return 0, clierr.Hint(fmt.Errorf("--out: the ledger was restored at %s (entry %d), and no longer has entry %d of %s",
			display.Time(gap.Time), gap.Seq, last.Seq, c.Out),
			"keep that file, which has events that the restore has lost, and pass a new file to --out")
	}
	switch {
	case err != nil:
	case same.Seq == 0 && entries.File != nil:
		return 0, clierr.Hint(&eventlog.Distrust{Seq: last.Seq, Reason: "this is the last entry in " + c.Out + ", but the log being exported ends before it"},
			"export from a newer copy of the log, or specify another file")
	default:
		err = &eventlog.Distrust{Seq: last.Seq, Reason: "the entry differs from the last entry in " + c.Out}
	}
	return 0, clierr.Hint(err, "no later restore was found, so the log or the file may have been altered or rolled back; "+
		"keep the file, and run %s and %s", hint.New("verify", ""), "effectd verify --export "+hint.Quote(c.Out))
}

// findGapAfter returns the first entry after a time that records a gap in the history, or nil if none can
// be read.
func findGapAfter(e *cli.Env, entries *logsource.Entries, at events.Instant) (gap *events.Stored) {
	from, err := findStartSeq(e, entries, replay.AsOf(at))
	if err != nil {
		return nil
	}
	_ = entries.EachAgain(e.Ctx, from, func(uint64, uint64) {}, func(s events.Stored) error { // the caller reports the mismatch
		if s.Time <= at || !slices.ContainsFunc(s.Events, recordsGap) {
			return nil
		}
		gap = &s
		return logsource.ErrStop
	})
	return gap
}

// writeEntries writes the selected entries, starting at the given sequence number.
func (c *ExportCmd) writeEntries(e *cli.Env, entries *logsource.Entries, from uint64, out io.Writer, done *exportResult) error {
	bars := cli.NewProgress(e.Err)
	defer bars.Close()
	start := c.from.Entry()
	if c.From != "" {
		var err error
		if start, err = findStartSeq(e, entries, c.from); err != nil {
			return err
		}
	}
	if from > 0 && start > from {
		return clierr.Usage(fmt.Sprintf("--from would leave a gap, because %s ends before entry %d", c.Out, from), "omit --from, or specify another file")
	}
	return entries.Each(e.Ctx, max(from, start), func(n, total uint64) { bars.UpdateBar("export", n, total) }, func(s events.Stored) error {
		switch {
		case c.until.Compare(&s) > 0:
			return logsource.ErrStop
		case c.From != "" && c.from.Compare(&s) < 0 || !c.matchesTenant(&s):
			return nil
		}
		if _, err := out.Write(s.Body); err != nil {
			return err
		}
		done.Entries++
		done.First, done.Last = cmp.Or(done.First, s.Seq), s.Seq
		return nil
	})
}

func (c *ExportCmd) matchesTenant(s *events.Stored) bool {
	return c.Tenant == "" || slices.ContainsFunc(s.Events, func(ev events.Event) bool { return string(ev.Tenant) == c.Tenant })
}

// findStartSeq returns the sequence number of the first entry to read. If the source is a log, it
// searches the log for the point. An export file cannot be searched by time, so it has to be
// scanned from the beginning.
func findStartSeq(e *cli.Env, entries *logsource.Entries, point replay.Point) (uint64, error) {
	if entries.Log == nil {
		return point.Entry(), nil
	}
	last, err := entries.Log.Last(e.Ctx)
	if err != nil {
		return 0, err
	}
	start, err := e.NewScan("export").Reading(entries.Log).Start(point, last)
	return start.Seq, err
}
