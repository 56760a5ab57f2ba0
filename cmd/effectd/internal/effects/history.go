package effects

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// HistoryCmd shows an effect's events and the time elapsed between them, or the ledger's events that
// match a filter.
type HistoryCmd struct {
	cli.Target
	optionalEffectRef
	cli.EventFilterFlags
	CSV bool `name:"csv" help:"Print the ledger's events as CSV."`

	stopped *replay.Moment // the state of a stopped node whose log is intact
}

// Validate checks that either an effect or a filter is given. It is called by kong.
func (c *HistoryCmd) Validate() error {
	hasEffect := c.EffectRef != cli.EffectRef{}
	switch {
	case hasEffect && c.isOfLedger():
		return clierr.Usage("an effect cannot be combined with filters or --csv", "omit the effect to see the ledger's history")
	case hasEffect:
		return c.EffectRef.Validate()
	case !c.isOfLedger():
		return clierr.Usage("specify an effect ID, or both --run-id and --step, or a filter for the ledger's history",
			"for example: effectd history --since 1h --changes")
	}
	return nil
}

func (c *HistoryCmd) isOfLedger() bool { return c.CSV || c.HasFilter() }

// Run implements the command.
func (c *HistoryCmd) Run(e *cli.Env) error {
	if c.isOfLedger() {
		return c.printLedger(e)
	}
	err := c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		attempts, err := c.ResolveAll(ctx, l)
		if err != nil {
			return err
		}
		return c.printAttempts(e, attempts, func(id events.EffectID) ([]wire.History, error) { return connect.History(ctx, l, id) })
	})
	if errors.Is(err, connect.ErrNotRunning) {
		return c.runOffline(e)
	}
	return err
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
	if isApprovalUnexplained(steps) {
		e.Note("note: the node has not named the rules that demanded the approval, which requires version 0.7.0")
	}
	return nil
}

// isApprovalUnexplained reports whether a timeline has an approval, but nothing that demanded one.
func isApprovalUnexplained(steps []TimelineEvent) bool {
	isApproved := false
	for _, s := range steps {
		d, _ := s.Event.Data.(events.Permitted)
		if len(s.Remarks) > 0 || d.Permit.Authorization.Lifts != nil {
			return false
		}
		isApproved = isApproved || d.Permit.Authorization.Kind == events.AuthorizationApproval
	}
	return isApproved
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
