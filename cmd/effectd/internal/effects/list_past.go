package effects

import (
	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// runFromLog lists the effects as of a log position or time, or at the end of a copy.
func (c *ListCmd) runFromLog(e *cli.Env, r wire.ListRequest) error {
	if _, err := ulid.ParseStrict(c.Cursor); err != nil && c.Cursor != "" {
		return clierr.Usage("--cursor is not valid for this list", "use a cursor that the same command has printed")
	}
	past, err := c.LoadState(e, c.FromLogFlag, r.Fields)
	if err != nil {
		return err
	}
	read := func(r wire.ListRequest) (wire.List[wire.Effect], error) {
		part := replay.Part{Tenant: c.Tenant(), Task: r.TaskID, NoSubtasks: !r.Subtasks, State: wire.State(r.State), Operation: r.Operation, EffectFilter: r.EffectFilter}
		part.Search, part.Fields, part.ShowFields = aggregate.SearchFor(r.Search), r.Fields, r.ShowFields
		part.Since, _ = events.ParseInstant(r.Since) // already validated; empty means unbounded
		part.Until, _ = events.ParseInstant(r.Until)
		var list *wire.List[*wire.Effect]
		err := past.Ask(func() { list = past.Then().List(part, events.EffectID(r.Cursor), int(r.Limit)) })
		return wire.List[wire.Effect]{Items: cli.DerefAll(list.Items), Cursor: list.Cursor, Position: list.Position, MayOmit: list.MayOmit}, err
	}
	outcome, err := c.print(e, past.Then().Time.Time, nil, func(cursor string) (wire.List[wire.Effect], error) {
		r.Cursor = cursor
		return read(r)
	})
	if err != nil {
		return err
	}
	c.noteOmissions(e, r, outcome)
	if outcome.isEmpty {
		explainEmptyList(e, r, c.Tenant(), factsAt(past.Then(), c.Tenant(), r))
		c.noteEarlierStates(e, r)
	}
	if r.TaskID != "" && !r.Subtasks {
		if tasks, _ := past.Then().Tasks(c.Tenant(), r.TaskID); tasks != nil && len(tasks.Items) > 1 {
			noteSubtasks(e, r.TaskID)
		}
	}
	if c.wantsAllNotDone() {
		e.Note("note: this list omits requests that were in the queue or were denied there, because the log does not record them")
		c.noteOmittedSteps(e, r, false, read) // attention cannot report on the past
	}
	return e.ReportDamage(past.Damage)
}
