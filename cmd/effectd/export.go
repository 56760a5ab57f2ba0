package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sort"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
)

// exportCmd writes the log as JSON Lines: the exact stored bytes of one entry a line.
type exportCmd struct {
	source
	Out    string `short:"o" placeholder:"FILE" type:"path" help:"Write to this file, compressed if it ends in .gz or .zst (default: standard output). An existing export is continued."`
	From   string `placeholder:"SEQ|TIME|1h" help:"Begin with this entry, at this time, or this long ago."`
	Until  string `placeholder:"SEQ|TIME|1h" help:"End with this entry, at this time, or this long ago."`
	Tenant string `placeholder:"NAME" help:"Only entries with an event of this tenant. Entries are written whole."`
	Effect string `placeholder:"ID" help:"Write the passport of this effect instead: its events, with proof that they are in the log."`

	from, until replay.Point
}

// exported is what was done.
type exported struct {
	File    string `json:"file"`
	Entries int64  `json:"entries"`
	Events  int    `json:"events,omitzero"` // of a passport
	First   uint64 `json:"first,omitzero"`  // sequences; 0 if there was nothing to write
	Last    uint64 `json:"last,omitzero"`
}

// Run implements the command.
func (c *exportCmd) Run(e *env) error {
	if c.Effect != "" {
		return c.passport(e)
	}
	var err error
	if c.from, err = pointOf("--from", c.From, e.now()); err != nil {
		return err
	}
	if c.until, err = pointOf("--until", c.Until, e.now()); err != nil {
		return err
	}
	entries, err := c.open(e)
	if err != nil {
		return err
	}
	defer entries.Close()
	if c.Out == "" {
		return c.write(e, entries, 0, lineWriter{e.out}, &exported{})
	}
	file, err := archive.Append(c.Out)
	if err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	done := exported{File: c.Out}
	from, err := c.goOn(e, entries, file)
	if err == nil {
		err = c.write(e, entries, from, file, &done)
	}
	if closing := file.Close(); err == nil && closing != nil {
		err = fmt.Errorf("--out: %w", closing)
	}
	if err != nil {
		return err
	}
	e.show(done, func(p *page) {
		switch {
		case done.Entries > 0:
			p.line(fmt.Sprintf("%s written to %s: %d to %d.", count(done.Entries, "entry", "entries"), c.Out, done.First, done.Last))
		case from > 0:
			p.line(c.Out + " has everything already.")
		default:
			p.line("The log has no such entry: " + c.Out + " is empty.")
		}
	})
	return nil
}

// lineWriter ends what is written at once with a newline.
type lineWriter struct{ w io.Writer }

func (l lineWriter) Write(body []byte) (int, error) {
	return l.w.Write(append(slices.Clip(body), '\n'))
}

// goOn finds the entry that an existing file lacks, if it is of this very log.
func (c *exportCmd) goOn(e *env, entries *logsource.Entries, file *archive.Writer) (uint64, error) {
	has := file.Last()
	if has.Seq == 0 {
		return 0, nil
	}
	var first, same events.Stored
	err := entries.At(e.ctx, 0, func(s events.Stored) { first = s })
	if err == nil && first.LedgerID != has.LedgerID {
		err = clierr.Hint(fmt.Errorf("--out: %s is of another ledger", c.Out), "name another file")
	}
	if err == nil {
		err = entries.At(e.ctx, has.Seq, func(s events.Stored) { same = s })
	}
	if err == nil && same.Seq == 0 && entries.File != nil {
		err = clierr.Hint(&eventlog.Distrust{Seq: has.Seq, Reason: c.Out + " ends with it, and the source ends earlier"}, "read a later copy of the log, or name another file")
	}
	if err == nil && same.SHA256 != has.SHA256 {
		err = &eventlog.Distrust{Seq: has.Seq, Reason: "it is not the one that " + c.Out + " ends with"}
	}
	if err != nil {
		return 0, err
	}
	return file.Next(), nil
}

// write writes what was asked for, from a sequence on.
func (c *exportCmd) write(e *env, entries *logsource.Entries, from uint64, out io.Writer, done *exported) error {
	bars := newProgress(e.err)
	defer bars.end()
	start, err := c.start(e, entries)
	if err != nil {
		return err
	}
	if from > 0 && start > from {
		return clierr.Usage(fmt.Sprintf("--from: %s ends before entry %d: what is between would be missing", c.Out, from), "leave --from away, or name another file")
	}
	return entries.Each(e.ctx, max(from, start), func(n, total uint64) { bars.step("export", n, total) }, func(s events.Stored) error {
		switch {
		case c.until.Compare(&s) > 0:
			return logsource.ErrEnough
		case c.From != "" && c.from.Compare(&s) < 0 || !c.wants(&s):
			return nil
		}
		if _, err := out.Write(s.Body); err != nil {
			return err
		}
		if done.Entries++; done.First == 0 {
			done.First = s.Seq
		}
		done.Last = s.Seq
		return nil
	})
}

func (c *exportCmd) wants(s *events.Stored) bool {
	return c.Tenant == "" || slices.ContainsFunc(s.Events, func(ev events.Event) bool { return string(ev.Tenant) == c.Tenant })
}

// start is the first entry to read: a log is asked for the one of a time, a file is
// read through.
func (c *exportCmd) start(e *env, entries *logsource.Entries) (uint64, error) {
	if entries.Log == nil || c.From == "" {
		return c.from.Entry(), nil
	}
	return firstAt(e.ctx, entries.Log, c.from)
}

// firstAt finds the first entry of a log that is at a point or behind it.
func firstAt(ctx context.Context, log eventlog.Log, at replay.Point) (uint64, error) {
	if at.Entry() > 0 {
		return at.Entry(), nil
	}
	last, err := log.Last(ctx)
	if err != nil {
		return 0, err
	}
	found := sort.Search(int(last), func(i int) bool {
		if err != nil {
			return true
		}
		var s []events.Stored
		s, err = log.Read(ctx, uint64(i)+1, 1)
		if err == nil && len(s) == 0 {
			err = eventlog.ErrUnavailable
		}
		return err != nil || at.Compare(&s[0]) >= 0
	})
	return uint64(found) + 1, err
}
