package auditor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// WatchCmd follows the log and prints matching events. It reads the log instead of the feed for
// three reasons: auditors are not allowed to create filtered consumers, the feed can lag or be
// unavailable, and reading the log also verifies its hash chain.
type WatchCmd struct {
	cli.Target
	Operation string   `short:"o" placeholder:"NAME" help:"Filter by operation."`
	Type      []string `placeholder:"TYPE" help:"Filter by event type, such as settled or unknown."`
	Effect    string   `placeholder:"ID" help:"Filter by effect."`
	Task      string   `short:"t" placeholder:"ID" help:"Filter by task."`
	Tenant    string   `placeholder:"NAME" help:"Filter by tenant."`
	From      string   `placeholder:"SEQ|TIME|1h" help:"Where to start: an entry number (the first entry is 1), a time, or a duration such as 1h for one hour ago (default: show only new events)."`
	Count     int      `short:"n" placeholder:"N" help:"Exit after this many events."`
}

// Run implements the command.
func (c *WatchCmd) Run(e *cli.Env) error {
	for _, t := range c.Type {
		if !slices.ContainsFunc(events.Types(), func(d events.Data) bool { return string(d.Type()) == t }) {
			return clierr.Usage("--type: unknown event type "+t, "effectd schema --list")
		}
	}
	point, err := cli.ParseReplayPoint("--from", c.From, e.Now())
	if err != nil {
		return err
	}
	log, closeLog, err := c.Resolver().OpenLiveLog(e.Ctx)
	if err != nil {
		return err
	}
	defer closeLog()
	from, err := c.findStartSeq(e, log, point)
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
	left := c.Count
	err = log.Tail(e.Ctx, from, "", func(s events.Stored) error {
		for i := range s.Events {
			if !c.matches(&s.Events[i]) {
				continue
			}
			printEvent(e, events.Position{Seq: s.Seq, Index: i}, &s.Events[i])
			if left--; left == 0 || e.IsOutputBroken() {
				return logsource.ErrStop
			}
		}
		return nil
	})
	if errors.Is(err, logsource.ErrStop) || e.Ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *WatchCmd) findStartSeq(e *cli.Env, log eventlog.Log, from replay.Point) (uint64, error) {
	if c.From != "" {
		return findFirstEntryAtOrAfter(e.Ctx, log, from)
	}
	last, err := log.Last(e.Ctx)
	return last + 1, err
}

func (c *WatchCmd) matches(ev *events.Event) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	return is(c.Operation, string(ev.Operation)) && is(c.Effect, string(ev.EffectID)) && is(c.Task, string(ev.TaskID)) &&
		is(c.Tenant, string(ev.Tenant)) && (len(c.Type) == 0 || slices.Contains(c.Type, string(ev.Type)))
}

func printEvent(e *cli.Env, at events.Position, ev *events.Event) {
	if e.JSON {
		e.PrintJSON(wire.HistoryItem{Position: at, Event: events.CanonicalOf(ev)})
		return
	}
	about := string(ev.EffectID)
	if about == "" {
		about = cmp.Or(string(ev.TaskID), string(ev.RunID))
	}
	text := fmt.Sprintf("%s  %-8s  %-20s  %-26s", display.Time(ev.Time), at, ev.Type, about)
	e.Printf("%s", strings.TrimRight(cli.Sanitize(text+"  "+e.Units().Event(ev)), " "))
}
