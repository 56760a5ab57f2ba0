package effects

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// HistoryCmd shows an effect's events and the time elapsed between them, the events of a run, or
// the ledger's events that match a filter.
type HistoryCmd struct {
	cli.CheckedSourceFlags
	Effect string `arg:"" optional:"" help:"Effect ID, idempotency key or intent_sha256 digest. You can use the idempotency key shown by either effectd or the service."`
	cli.EventFilterFlags
	From string `placeholder:"SEQ.N|TIME|1h" help:"Same as --since."`
	CSV  bool   `name:"csv" help:"Print the events of the ledger or of a run as CSV."`
}

// Run implements the command.
func (c *HistoryCmd) Run(e *cli.Env) error {
	q, err := c.parseQuery(e)
	if err != nil {
		return err
	}
	if !q.Choice.IsEffect() {
		return c.printEvents(e, q)
	}
	if c.isBeyondNode(q) {
		return c.printTimelineFromLog(e, q)
	}
	err = c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		attempts, err := q.Choice.ResolveAll(ctx, l)
		if err != nil {
			return err
		}
		t := timeline{query: q, attempts: attempts, hasRemedies: true,
			read: func(id events.EffectID) ([]wire.History, error) { return connect.History(ctx, l, id) },
			lookUp: func(id events.EffectID) *wire.Effect {
				x, err := l.Get(ctx, wire.GetRequest{EffectID: id})
				if err != nil {
					return nil
				}
				return &x
			}}
		return t.print(e)
	})
	if errors.Is(err, connect.ErrNotRunning) {
		return c.printTimelineFromLog(e, q)
	}
	return err
}

// isBeyondNode reports whether only a log can answer. A node shows its users only their own tenant.
func (c *HistoryCmd) isBeyondNode(q *cli.EventQuery) bool {
	return c.IsCopy() || c.TenantName != "" && q.Choice.Tenant != c.Tenant()
}

func (c *HistoryCmd) parseQuery(e *cli.Env) (*cli.EventQuery, error) {
	if err := c.ValidateSource(); err != nil {
		return nil, err
	}
	if c.From != "" && c.Since != "" {
		return nil, clierr.Usage("--from and --since cannot be combined", "give only one of them")
	}
	c.Since += c.From
	q, err := c.ParseQuery(e, &c.LogSourceFlags, c.Effect)
	if err != nil {
		return nil, err
	}
	isList := c.CSV || c.FiltersByContent()
	isLimited := q.HasPeriod() || q.Choice.Tenant != "" || c.IsCopy()
	switch {
	case q.Choice.IsEffect() && isList:
		return nil, clierr.Usage("an effect can be combined with a period, but not with other filters or --csv",
			"omit the effect to see the ledger's history, or give only --run-id to see a run's")
	case !q.Choice.IsEffect() && !isList && !isLimited:
		return nil, clierr.UsageWithCommand("specify an effect ID, --run-id with or without --step, or a filter for the ledger's history",
			"for example:", hint.New("history", "--since 1h --changes"))
	}
	return q, nil
}

// noteQueueTime applies to every effect, because the log does not record whether one was queued.
func noteQueueTime(e *cli.Env) {
	if !e.JSON {
		e.Note("note: these times omit any wait in the queue before an effect was prepared")
	}
}

func printAttemptHeading(e *cli.Env, attempts []events.EffectID, i int) {
	if e.JSON || len(attempts) == 1 {
		return
	}
	e.PrintPage(func(p *cli.Page) {
		if i > 0 {
			p.Line("")
		}
		p.Line(fmt.Sprintf("attempt %d of %d: effect %s", i+1, len(attempts), attempts[i]))
	})
}

func printHistory(e *cli.Env, pages []wire.History) error {
	if e.JSON {
		for _, page := range pages {
			e.PrintJSON(page)
		}
		return nil
	}
	steps, err := decodeHistory(pages)
	if err != nil {
		return err
	}
	e.PrintPage(func(p *cli.Page) { PrintTimeline(p, steps) })
	return nil
}

// A TimelineEvent pairs an event with its log position.
type TimelineEvent struct {
	At      events.Position
	Event   events.Event
	Remarks []string // see [words.Explanation]
}

func decodeHistory(pages []wire.History) ([]TimelineEvent, error) {
	var steps []TimelineEvent
	for _, page := range pages {
		for _, item := range page.Items {
			ev, err := item.Open()
			if err != nil {
				return nil, fmt.Errorf("event at %s: %w", item.Position, err)
			}
			steps = append(steps, TimelineEvent{item.Position, ev, words.Explanation(item)})
		}
	}
	return steps, nil
}

// PrintTimeline shows each event with the time since the previous event.
func PrintTimeline(p *cli.Page, steps []TimelineEvent) {
	p.Row("TIME", "AFTER", "EVENT", "WHAT", "BY", "POSITION")
	for i, s := range steps {
		after := ""
		if i > 0 {
			after = "+" + words.Duration(s.Event.Time.Sub(steps[i-1].Event.Time))
		}
		p.Row(display.Time(s.Event.Time), after, string(s.Event.Type), p.Event(&s.Event), view.DescribeActor(s.Event.Actor), s.At.String())
		for _, remark := range s.Remarks {
			p.Row("", "", "", remark)
		}
	}
}
