package intake

import (
	"context"
	"maps"
	"slices"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// An Undecided is a request that is still in the queue.
type Undecided struct {
	aggregate.Caller
	Seq       uint64
	QueuedAt  events.Instant // by the server's clock
	Operation events.OperationName
	TaskID    events.TaskID
}

// parseTarget is like [parseStep] for a request's operation and task.
func parseTarget(body []byte) (events.OperationName, events.TaskID) {
	var names struct {
		Operation any `json:"operation"`
		TaskID    any `json:"task_id"`
	}
	_ = json.Unmarshal(body, &names) // the members before an error are kept
	return events.OperationName(validID(names.Operation)), events.TaskID(validID(names.TaskID))
}

// Oldest returns the oldest queued request of each producer. It costs one call if the queue is empty.
func (i *Intake) Oldest(ctx context.Context) (all []Undecided, _ error) {
	if i.stream.Off() != "" {
		return nil, nil
	}
	_, state, err := i.listWaitingSubjects(ctx)
	if err != nil {
		return nil, err
	}
	for _, subject := range slices.Sorted(maps.Keys(state.Subjects)) {
		m, err := i.indexes.reader.get(ctx, wire.RequestStream, beside.Request{Seq: state.FirstSeq, NextFor: subject})
		if err != nil {
			return nil, err
		}
		if c, ok := callerFromSubject(subject); ok && m != nil {
			name, task := parseTarget(m.Data)
			all = append(all, Undecided{c, m.Sequence, events.InstantOf(m.Time), name, task})
		}
	}
	return all, nil
}

// QueueOf returns a producer's queued requests, oldest first. It reads each request only once.
func (i *Intake) QueueOf(ctx context.Context, c aggregate.Caller) (all []Undecided, _ error) {
	x := i.indexes.queueOf(c)
	if err := x.refresh(ctx); err != nil {
		return nil, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range x.requests {
		all = append(all, Undecided{c, r.seq, r.queued, r.operation, r.task})
	}
	return all, nil
}
