package effects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// lacksLogAccess reports whether the user is known not to read the log. An attempt would be logged
// by the NATS server as a violation.
func (c *HistoryCmd) lacksLogAccess() bool {
	if c.APIURL != "" {
		return true
	}
	who, err := c.Identity(events.RoleAuditor)
	return err == nil && who.Role != "" && who.Role != events.RoleAuditor
}

// printRunFromNode merges the histories of the run's effects that the user may see.
func (c *HistoryCmd) printRunFromNode(e *cli.Env, q *cli.EventQuery) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		items, omissions, err := fetchRunEvents(ctx, l, q)
		if err != nil {
			return err
		}
		if len(items) == 0 { // the node's error tells whether the run may have been lost
			if _, err := l.RunGet(ctx, wire.RunRequest{RunID: events.RunID(q.Choice.RunID)}); err != nil {
				return err
			}
		}
		if err := c.printFetchedEvents(e, q, items); err != nil {
			return err
		}
		for _, o := range omissions {
			e.Note("note: %s", words.Omission(o))
		}
		e.Note("note: this has the effects that you may see, and omits the end of the run; an auditor's key or an export shows all of it")
		noteQueueTime(e)
		return nil
	})
}

// fetchRunEvents returns the events in the order of the log.
func fetchRunEvents(ctx context.Context, l *client.Client, q *cli.EventQuery) (items []wire.HistoryItem, omissions []wire.Omission, err error) {
	r := wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: events.RunID(q.Choice.RunID)}}
	err = paging.EachPage(ctx, l, r, func(list wire.List[wire.Effect]) error {
		if err := cli.CheckStart(q.First.Seq, list.Position.Seq); err != nil {
			return err
		}
		omissions = append(omissions, list.MayOmit...)
		for _, x := range list.Items {
			pages, err := connect.History(ctx, l, x.EffectID)
			if err != nil {
				return err
			}
			for _, page := range pages {
				items = append(items, page.Items...)
			}
		}
		return nil
	})
	slices.SortFunc(items, func(a, b wire.HistoryItem) int {
		return cmp.Or(cmp.Compare(a.Position.Seq, b.Position.Seq), cmp.Compare(a.Position.Index, b.Position.Index))
	})
	slices.Sort(omissions)
	return items, slices.Compact(omissions), err
}

func (c *HistoryCmd) printFetchedEvents(e *cli.Env, q *cli.EventQuery, items []wire.HistoryItem) error {
	l := c.newListing(e, q, func(uint64, int) ([]events.Stored, error) { return nil, errors.New("the log is not readable") })
	defer l.out.finish()
	for _, item := range items {
		ev, err := item.Open()
		if err != nil {
			return fmt.Errorf("event at %s: %w", item.Position, err)
		}
		selected := l.reader.Select(&events.Stored{Entry: events.Entry{Seq: item.Position.Seq, Events: []events.Event{ev}}})
		switch {
		case len(selected) == 0, ev.RunID == "", !q.IsInPeriod(item.Position, ev.Time):
		case e.JSON: // it tells whether the payload was removed
			e.PrintJSON(wire.HistoryItem{Position: item.Position, Event: item.Event, Redacted: item.Redacted})
		default:
			selected[0].Position = item.Position
			l.out.print(selected[0])
		}
	}
	return nil
}
