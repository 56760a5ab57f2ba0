package projector

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func taskEventPrefix(t events.Tenant, id events.TaskID) []byte {
	return makeKey(tableTaskEvent, string(t), string(id))
}

// writeTaskEvent adds a row to b if the event opens, amends, pauses, resumes or closes a task.
func writeTaskEvent(b *pebble.Batch, ev *events.Event, at events.Position) error {
	switch ev.Data.(type) {
	case events.TaskOpened, events.TaskAmended, events.TaskClosed, events.Paused, events.Resumed:
		if ev.TaskID != "" {
			key := binary.BigEndian.AppendUint64(taskEventPrefix(ev.Tenant, ev.TaskID), at.Seq)
			return b.Set(binary.BigEndian.AppendUint32(key, uint32(at.Index)), nil, nil)
		}
	default: // other events do not change a task's terms
	}
	return nil
}

// TaskHistory returns the latest events that opened, amended, paused, resumed or closed a task,
// newest first. It returns at most `most` events, and none that is later than `until`.
func (q *Queries) TaskHistory(ctx context.Context, c aggregate.Caller, id events.TaskID, until events.Position, most int) ([]*events.Event, *wire.Error) {
	if refusal := q.awaitMinPosition(ctx, until.String(), 0); refusal != nil {
		return nil, refusal
	}
	if s := q.projection.State(); !s.MaySeeTask(c, s.Task(c.Tenant, id)) {
		return nil, wire.NoSuchTask("task_id")
	}
	var positions []events.Position
	err := q.projection.withSnapshot(func(s snapshot) error {
		prefix := taskEventPrefix(c.Tenant, id)
		it, err := s.rows.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
		if err != nil {
			return err
		}
		for valid := it.Last(); valid && err == nil && len(positions) < most; valid = it.Prev() {
			var at events.Position
			at, err = parsePositionKey(it.Key()[len(prefix):])
			if !until.Less(at) {
				positions = append(positions, at)
			}
		}
		return errors.Join(err, it.Error(), it.Close())
	})
	if err != nil {
		return nil, newUnavailableError(err)
	}
	all := make([]*events.Event, len(positions))
	for i, at := range positions {
		record, _, refusal := q.readTrustedRecord(ctx, at)
		if refusal != nil {
			return nil, refusal
		}
		all[i] = record.Event
	}
	return all, nil
}
