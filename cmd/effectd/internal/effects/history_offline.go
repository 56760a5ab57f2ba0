package effects

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// explainingTypes are the events that a [replay.Explainer] looks up. An index of all changes would
// grow with the number of tasks.
var explainingTypes = []events.Type{events.TypePolicyChanged, events.TypeOperationRegistered, events.TypePaused, events.TypeResumed, events.TypeLedgerOpened}

// printTimelineFromLog shows an effect or a step without asking a node.
func (c *HistoryCmd) printTimelineFromLog(e *cli.Env, q *cli.EventQuery) error {
	finder, err := c.NewAttemptFinder(e, q.Choice)
	if err != nil {
		return err
	}
	topics := replay.MemoryIndex{}
	end, damage, err := c.readWholeLog(e, func(s *events.Stored) {
		finder.Add(s)
		if slices.ContainsFunc(s.Events, func(ev events.Event) bool { return slices.Contains(explainingTypes, ev.Type) }) {
			topics.Add(s)
		}
	})
	if err != nil {
		return err
	}
	attempts, err := finder.Attempts(end)
	err = cmp.Or(err, q.CheckBounds(end.Position().Seq))
	if err != nil {
		return cmp.Or(e.ReportDamage(damage), err)
	}
	t := timeline{query: q, attempts: attempts, hasRemedies: !c.isBeyondNode(q)}
	t.read = func(id events.EffectID) ([]wire.History, error) {
		page := wire.History{Position: end.Position()}
		for _, r := range finder.Records[id] {
			page.Items = append(page.Items, wire.HistoryItem{Position: r.Position, Event: events.CanonicalOf(r.Event)})
		}
		new(replay.Explainer).Explain(end.State, topics.Lookup, finder.Records[id], page.Items)
		return []wire.History{page}, nil
	}
	t.lookUp = func(id events.EffectID) *wire.Effect {
		if damage != nil {
			return nil
		}
		x, _ := end.Effect(id)
		return x
	}
	if err := t.print(e); err != nil {
		return err
	}
	return e.ReportDamage(damage)
}

// readWholeLog returns the state at the end of the source. It refuses a damaged copy. A ledger may
// have no other copy, so it is read up to its damage.
func (c *HistoryCmd) readWholeLog(e *cli.Env, visit func(*events.Stored)) (replay.Moment, *eventlog.Distrust, error) {
	if c.IsCopy() {
		end, err := c.CheckCopy(e, func(s *events.Stored) error {
			visit(s)
			return nil
		})
		return end, nil, err
	}
	moments, damage, err := c.FoldLog(e, replay.New(replay.Point{}), visit)
	if err != nil {
		return replay.Moment{}, nil, err
	}
	return moments[0], damage, nil
}
