package intake

import (
	"context"
	"encoding/json/v2"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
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
	ExpiresAt events.Instant // the producer's own expiry, or zero

	// Only [Intake.Oldest] sets these.
	Version      int64
	RunID        events.RunID
	CausalID     events.CausalID
	IsCorrection bool
}

// parseUndecided is like [parseStep] for a request's operation, task and expiry.
func parseUndecided(c aggregate.Caller, seq uint64, queued events.Instant, body []byte) Undecided {
	var r struct {
		Operation   any `json:"operation"`
		TaskID      any `json:"task_id"`
		ExpiresAt   any `json:"expires_at"`
		ExpiresInMS any `json:"expires_in_ms"`
	}
	_ = json.Unmarshal(body, &r) // the members before an error are kept
	u := Undecided{Caller: c, Seq: seq, QueuedAt: queued, Operation: events.OperationName(malformed.ID(r.Operation)), TaskID: events.TaskID(malformed.ID(r.TaskID))}
	text, _ := r.ExpiresAt.(string)
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		u.ExpiresAt = events.InstantOf(at)
	}
	if ms, _ := r.ExpiresInMS.(float64); ms > 0 && ms < maxWatchedLifetimeMS {
		u.ExpiresAt = queued.Add(time.Duration(ms) * time.Millisecond)
	}
	return u
}

// withStep adds the members that tell why a valid request waits.
func (u Undecided) withStep(body []byte) Undecided {
	if r, refusal := wire.Decode[wire.SubmitRequest](body); refusal == nil {
		u.Version, u.RunID, u.CausalID, u.IsCorrection = r.Version, *r.RunID, *r.CausalID, r.Replaces != ""
	}
	return u
}

// maxWatchedLifetimeMS is about 30 years. It keeps an unchecked lifetime from overflowing.
const maxWatchedLifetimeMS = 1e12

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
			all = append(all, parseUndecided(c, m.Sequence, events.InstantOf(m.Time), m.Data).withStep(m.Data))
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
		all = append(all, Undecided{Caller: c, Seq: r.seq, QueuedAt: r.queued, Operation: r.operation, TaskID: r.task, ExpiresAt: r.expires})
	}
	return all, nil
}
