package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// historyCmd shows an effect's events and the time elapsed between them.
type historyCmd struct {
	target
	effectRef
}

// Run implements the command.
func (c *historyCmd) Run(e *env) error {
	err := c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		attempts, err := c.resolveAll(ctx, l)
		if err != nil {
			return err
		}
		for i, id := range attempts {
			pages, err := connect.History(ctx, l, id)
			if err != nil {
				return err
			}
			e.printAttemptHeading(attempts, i)
			if err := e.printHistory(pages); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, connect.ErrNotRunning) {
		return c.runOffline(e)
	}
	return err
}

func (e *env) printAttemptHeading(attempts []events.EffectID, i int) {
	if e.json || len(attempts) == 1 {
		return
	}
	e.printPage(func(p *page) {
		if i > 0 {
			p.line("")
		}
		p.line(fmt.Sprintf("attempt %d of %d: effect %s", i+1, len(attempts), attempts[i]))
	})
}

func (e *env) printHistory(pages []wire.History) error {
	if e.json {
		for _, page := range pages {
			e.printJSON(page)
		}
		return nil
	}
	steps, err := decodeHistory(pages)
	if err != nil {
		return err
	}
	e.printPage(func(p *page) { printTimeline(p, steps) })
	if len(steps) > 0 {
		e.printCurrentCost(steps[0].ev.EffectID)
	}
	if id := unresolvedEffectID(steps); id != "" {
		x := wire.Effect{EffectID: id}
		if e.ledger != nil { // Fetch the effect, because the hint depends on its contract.
			if current, err := e.ledger.Get(e.ctx, wire.GetRequest{EffectID: id}); err == nil {
				x = current
			}
		}
		e.printUnknownEffectHint(&x)
	}
	return nil
}

// unresolvedEffectID returns the effect's ID if, after the last event in the timeline, its outcome
// is still unknown and has not been acknowledged. Otherwise it returns "".
func unresolvedEffectID(steps []timelineEvent) (id events.EffectID) {
	for _, s := range steps {
		switch s.ev.Type {
		case events.TypeUnknown:
			id = s.ev.EffectID
		case events.TypeSettled, events.TypeAcknowledged:
			id = ""
		}
	}
	return id
}

// runOffline reads the history from the log of a stopped node.
func (c *historyCmd) runOffline(e *env) error {
	effect := c.buildGetRequest().EffectID
	if effect == "" {
		var err error
		if effect, err = c.findUnambiguousID(e); err != nil {
			return err
		}
	}
	attempts, items := []events.EffectID{effect}, map[events.EffectID][]wire.HistoryItem{}
	var at events.Position
	err := (&logSourceFlags{target: c.target}).read(e, "history", func(s *events.Stored) (bool, error) {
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
	for i, id := range attempts {
		e.printAttemptHeading(attempts, i)
		if err := e.printHistory([]wire.History{{Items: items[id], Position: at}}); err != nil {
			return err
		}
	}
	return e.reportDamage(damage)
}

// findUnambiguousID is like [getUnambiguous] for a stopped node.
func (c *historyCmd) findUnambiguousID(e *env) (events.EffectID, error) {
	r := c.buildGetRequest()
	if rival, ok := rivalKeyRequest(r); ok {
		switch id, err := c.findEffectID(e, rival); {
		case err != nil:
			return "", err
		case id != "":
			return "", newAmbiguousStepError(r, id)
		}
	}
	return c.findEffectID(e, r)
}

// findEffectID scans the log for the first event that matches the effect reference, and returns
// that event's effect ID.
func (c *historyCmd) findEffectID(e *env, r wire.GetRequest) (id events.EffectID, err error) {
	err = (&logSourceFlags{target: c.target}).read(e, "find", func(s *events.Stored) (bool, error) {
		for i := range s.Events {
			ev := &s.Events[i]
			p, prepared := ev.Data.(events.Prepared)
			if r.IntentSHA256 != "" && ev.IntentSHA256 == r.IntentSHA256 || prepared && r.IdempotencyKey != "" && operation.KeyIn(r.IdempotencyKey, p.Binding.IdempotencyKey) ||
				prepared && r.RunID != "" && ev.Tenant == c.tenant() && ev.RunID == r.RunID && ev.CausalID == r.CausalID {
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

// A timelineEvent pairs an event with its log position.
type timelineEvent struct {
	at events.Position
	ev events.Event
}

func decodeHistory(pages []wire.History) ([]timelineEvent, error) {
	var steps []timelineEvent
	for _, page := range pages {
		for _, item := range page.Items {
			ev, err := item.Open()
			if err != nil {
				return nil, fmt.Errorf("event at %s: %w", item.Position, err)
			}
			steps = append(steps, timelineEvent{item.Position, ev})
		}
	}
	return steps, nil
}

// printTimeline shows each event with the time since the previous event.
func printTimeline(p *page, steps []timelineEvent) {
	p.row("TIME", "AFTER", "EVENT", "WHAT", "BY", "POSITION")
	for i, s := range steps {
		after := ""
		if i > 0 {
			after = "+" + formatDuration(s.ev.Time.Sub(steps[i-1].ev.Time))
		}
		p.row(formatClockTime(s.ev.Time), after, string(s.ev.Type), p.event(&s.ev), describeActor(s.ev.Actor), s.at.String())
	}
}

func describeActor(a events.Actor) string {
	if a == events.SystemActor {
		return "the ledger"
	}
	return string(a)
}
