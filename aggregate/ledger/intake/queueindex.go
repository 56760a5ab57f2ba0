package intake

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// A queueIndex indexes one producer's queued requests by step. It reads each request once. Requests
// are decided in order (invariant I2), so every request before the oldest one has been decided.
type queueIndex struct {
	tail    tail
	polling chan struct{} // held by the one waiter that polls for all of them

	mu       sync.Mutex
	requests []*queuedRequest // oldest first, as are the lists in byStep
	byStep   map[stepKey][]*queuedRequest
}

type queuedRequest struct {
	seq     uint64
	step    stepKey
	queued  events.Instant
	removed chan struct{}

	operation events.OperationName
	task      events.TaskID
	expires   events.Instant
	bytes     int
}

func newQueueIndex(r *streamReader, c aggregate.Caller) *queueIndex {
	x := &queueIndex{polling: make(chan struct{}, 1), byStep: map[stepKey][]*queuedRequest{}}
	x.tail = tail{streamReader: r, stream: wire.RequestStream, subject: wire.RequestsSubject(c.Tenant, c.Principal), turn: make(chan struct{}, 1),
		add: func(m *jetstream.RawStreamMsg) {
			run, step := malformed.Step(m.Data)
			u := parseUndecided(c, m.Sequence, events.InstantOf(m.Time), m.Data)
			request := &queuedRequest{m.Sequence, newStepKey(c, run, step), u.QueuedAt, make(chan struct{}), u.Operation, u.TaskID, u.ExpiresAt,
				(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}).Size()}
			x.mu.Lock()
			defer x.mu.Unlock()
			x.requests, x.byStep[request.step] = append(x.requests, request), append(x.byStep[request.step], request)
		}}
	return x
}

// refresh adds the new requests, and drops those that have left the queue.
func (x *queueIndex) refresh(ctx context.Context) error {
	if err := x.tail.catchUp(ctx); err != nil {
		return err
	}
	return x.dropRemoved(ctx)
}

func (x *queueIndex) dropRemoved(ctx context.Context) error {
	x.mu.Lock()
	known := x.requests
	x.mu.Unlock()
	if len(known) == 0 {
		return nil
	}
	oldest, err := x.tail.get(ctx, wire.RequestStream, beside.Request{Seq: known[0].seq, NextFor: x.tail.subject})
	if err != nil {
		return err
	}
	gone := known[len(known)-1].seq
	if oldest != nil {
		gone = oldest.Sequence - 1
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for ; len(x.requests) > 0 && x.requests[0].seq <= gone; x.requests = x.requests[1:] {
		r := x.requests[0]
		close(r.removed)
		x.byStep[r.step] = x.byStep[r.step][1:]
		if len(x.byStep[r.step]) == 0 {
			delete(x.byStep, r.step)
		}
	}
	return nil
}

func (x *queueIndex) countBytes() (n int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range x.requests {
		n += r.bytes
	}
	return n
}

// first returns the oldest indexed request that matches a query, or nil.
func (x *queueIndex) first(q Query) *queuedRequest {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range x.byStep[q.key()] {
		if q.IsOwn(r.queued) {
			return r
		}
	}
	return nil
}

// awaitRemoval blocks until a request has left the queue, or until ctx is done.
func (x *queueIndex) awaitRemoval(ctx context.Context, r *queuedRequest) {
	select {
	case x.polling <- struct{}{}:
		defer func() { <-x.polling }()
	case <-r.removed:
		return
	case <-ctx.Done():
		return
	}
	for pause := minPollInterval; ; pause = min(2*pause, maxPollInterval) {
		select {
		case <-time.After(pause):
			_ = x.dropRemoved(ctx) // the next poll tries again
		case <-r.removed:
			return
		case <-ctx.Done():
			return
		}
	}
}
