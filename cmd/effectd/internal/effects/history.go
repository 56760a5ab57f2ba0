package effects

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// HistoryCmd shows an effect's events and the time elapsed between them.
type HistoryCmd struct {
	cli.Target
	cli.EffectRef
}

// Run implements the command.
func (c *HistoryCmd) Run(e *cli.Env) error {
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
	return nil
}

// runOffline reads the history from the log of a stopped node.
func (c *HistoryCmd) runOffline(e *cli.Env) error {
	effect := c.BuildGetRequest().EffectID
	if effect == "" {
		var err error
		if effect, err = c.findUnambiguousID(e); err != nil {
			return err
		}
	}
	attempts, items := []events.EffectID{effect}, map[events.EffectID][]wire.HistoryItem{}
	var at events.Position
	err := (&cli.LogSourceFlags{Target: c.Target}).Read(e, "history", func(s *events.Stored) (bool, error) {
		for i := range s.Events {
			ev := &s.Events[i]
			at = events.Position{Seq: s.Seq, Index: i}
			if p, ok := ev.Data.(events.Prepared); ok && c.Effect == "" && p.Binding.Retry != nil && p.Binding.Retry.FirstEffectID == effect {
				attempts = append(attempts, ev.EffectID)
			}
			for _, id := range attempts {
				if id != "" && slices.Contains(ev.Effects(), id) {
					items[id] = append(items[id], wire.HistoryItem{Position: at, Event: events.CanonicalOf(ev)})
				}
			}
		}
		return true, nil
	})
	var damage *eventlog.Distrust
	if err != nil && !errors.As(err, &damage) {
		return err
	}
	if len(items) == 0 && damage == nil {
		return wire.NoSuchEffect()
	}
	if err := c.printAttempts(e, attempts, func(id events.EffectID) ([]wire.History, error) {
		return []wire.History{{Items: items[id], Position: at}}, nil
	}); err != nil {
		return err
	}
	return e.ReportDamage(damage)
}

// findUnambiguousID is like [cli.GetUnambiguous] for a stopped node.
func (c *HistoryCmd) findUnambiguousID(e *cli.Env) (events.EffectID, error) {
	r := c.BuildGetRequest()
	if rival, ok := cli.RivalKeyRequest(r); ok {
		switch id, err := c.findEffectID(e, rival); {
		case err != nil:
			return "", err
		case id != "":
			return "", cli.NewAmbiguousStepError(r, id)
		}
	}
	return c.findEffectID(e, r)
}

// findEffectID scans the log for the first event that matches the effect reference, and returns
// that event's effect ID.
func (c *HistoryCmd) findEffectID(e *cli.Env, r wire.GetRequest) (id events.EffectID, err error) {
	err = (&cli.LogSourceFlags{Target: c.Target}).Read(e, "find", func(s *events.Stored) (bool, error) {
		for i := range s.Events {
			ev := &s.Events[i]
			p, prepared := ev.Data.(events.Prepared)
			if r.IntentSHA256 != "" && ev.IntentSHA256 == r.IntentSHA256 || prepared && r.IdempotencyKey != "" && operation.KeyIn(r.IdempotencyKey, p.Binding.IdempotencyKey) ||
				prepared && r.RunID != "" && ev.Tenant == c.Tenant() && ev.RunID == r.RunID && ev.CausalID == r.CausalID {
				id = ev.EffectID
				return false, nil
			}
		}
		return true, nil
	})
	var damage *eventlog.Distrust
	if err != nil && !errors.As(err, &damage) {
		return "", err
	}
	return id, nil // the caller reports any damage to the log
}

// A TimelineEvent pairs an event with its log position.
type TimelineEvent struct {
	At    events.Position
	Event events.Event
}

func decodeHistory(pages []wire.History) ([]TimelineEvent, error) {
	var steps []TimelineEvent
	for _, page := range pages {
		for _, item := range page.Items {
			ev, err := item.Open()
			if err != nil {
				return nil, fmt.Errorf("event at %s: %w", item.Position, err)
			}
			steps = append(steps, TimelineEvent{item.Position, ev})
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
		p.Row(display.Time(s.Event.Time), after, string(s.Event.Type), p.Event(&s.Event), describeActor(s.Event.Actor), s.At.String())
	}
}

func describeActor(a events.Actor) string {
	if a == events.SystemActor {
		return "the ledger"
	}
	return string(a)
}
