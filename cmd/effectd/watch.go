package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// watchCmd follows the log and prints the events that match. It does not read the feed:
// an auditor may not make the consumer that would filter there, the log is never behind
// or away, and its chain is checked on the way.
type watchCmd struct {
	target
	Operation string   `short:"o" placeholder:"NAME" help:"Only of this operation."`
	Type      []string `placeholder:"TYPE" help:"Only of these types, such as settled or unknown."`
	Effect    string   `placeholder:"ID" help:"Only of this effect."`
	Task      string   `short:"t" placeholder:"ID" help:"Only of this task."`
	Tenant    string   `placeholder:"NAME" help:"Only of this tenant."`
	From      string   `placeholder:"SEQ|TIME|1h" help:"Begin with this entry, at this time, or this long ago; 1 is the first entry (default: only new ones)."`
	Count     int      `short:"n" placeholder:"N" help:"End after this many events."`
}

// Run implements the command.
func (c *watchCmd) Run(e *env) error {
	for _, t := range c.Type {
		if !slices.ContainsFunc(events.Types(), func(d events.Data) bool { return string(d.Type()) == t }) {
			return clierr.Usage("--type: no event is called "+t, "effectd schema --list")
		}
	}
	point, err := pointOf("--from", c.From, e.now())
	if err != nil {
		return err
	}
	log, closeLog, err := c.resolver().OpenLiveLog(e.ctx)
	if err != nil {
		return err
	}
	defer closeLog()
	from, err := c.first(e, log, point)
	if err != nil {
		return err
	}
	left := c.Count
	err = log.Tail(e.ctx, from, "", func(s events.Stored) error {
		for i := range s.Events {
			if !c.matches(&s.Events[i]) {
				continue
			}
			e.event(events.Position{Seq: s.Seq, Index: i}, &s.Events[i])
			if left--; left == 0 || e.broken() {
				return logsource.ErrEnough
			}
		}
		return nil
	})
	if errors.Is(err, logsource.ErrEnough) || e.ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *watchCmd) first(e *env, log eventlog.Log, from replay.Point) (uint64, error) {
	if c.From != "" {
		return firstAt(e.ctx, log, from)
	}
	last, err := log.Last(e.ctx)
	return last + 1, err
}

func (c *watchCmd) matches(ev *events.Event) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	return is(c.Operation, string(ev.Operation)) && is(c.Effect, string(ev.EffectID)) && is(c.Task, string(ev.TaskID)) &&
		is(c.Tenant, string(ev.Tenant)) && (len(c.Type) == 0 || slices.Contains(c.Type, string(ev.Type)))
}

func (e *env) event(at events.Position, ev *events.Event) {
	if e.json {
		e.object(wire.HistoryItem{Position: at, Event: events.CanonicalOf(ev)})
		return
	}
	about := string(ev.EffectID)
	if about == "" {
		about = cmp.Or(string(ev.TaskID), string(ev.RunID))
	}
	text := fmt.Sprintf("%s  %-8s  %-20s  %-26s", clockTime(ev.Time), at, ev.Type, about)
	e.tell("%s", strings.TrimRight(plain(text+"  "+eventWords(ev)), " "))
}
