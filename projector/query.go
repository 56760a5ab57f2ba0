package projector

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// Standing holds the parts of a node's status that the projection cannot determine. The zero value
// describes an untrusted ledger.
type Standing struct {
	Trusted      bool
	Reason       string // why the log is distrusted, and at which position
	ClockTrusted bool
	Dispatching  bool
	Node         string
	Program      string
	Standby      bool   // true if another node is the leader
	Troubles     string // current failures, one per line
	Warnings     string // problems that need attention, one per line
	LogBytes     int64
	Intake       wire.Intake
	Heads        wire.Heads
	Feed         wire.Feed
}

// A node reports the local node's status, and the sequence number of the last entry that the node
// has acknowledged to a caller.
type node interface {
	Standing() Standing
	Acknowledged() uint64
	// Distrust reports that the log cannot be trusted.
	Distrust(reason string)
}

// Queries serves reads from the projection, even if the log is distrusted.
type Queries struct {
	projection *Projection
	log        reader
	node       node
	explainer  replay.Explainer
	denials    DenialSource // may be nil
}

// NewQueries returns the read handlers for a projection. They read event histories from l.
func NewQueries(p *Projection, l reader, n node) *Queries {
	return &Queries{projection: p, log: l, node: n}
}

// Serve returns the handler for each read-only verb.
func (q *Queries) Serve() map[wire.Verb]endpoint.Serve {
	return map[wire.Verb]endpoint.Serve{
		wire.EffectGet:     q.failOnReadError(endpoint.Decoded(q.get)),
		wire.EffectList:    q.failOnReadError(endpoint.Decoded(q.list)),
		wire.EffectChanges: q.failOnReadError(endpoint.Decoded(q.changes)),
		wire.EffectHistory: q.failOnReadError(endpoint.Decoded(q.history)),
		wire.PermitPending: q.failOnReadError(endpoint.Decoded(q.listPending)),
		wire.TaskGet:       q.failOnReadError(endpoint.Decoded(q.getTask)),
		wire.TaskList:      q.failOnReadError(endpoint.Decoded(q.listTasks)),
		wire.LedgerReport:  q.failOnReadError(endpoint.Decoded(q.report)),
		wire.RunGet:        q.failOnReadError(endpoint.Decoded(q.getRun)),
		wire.OperationList: endpoint.Decoded(q.listOperations),
		wire.LedgerStatus:  endpoint.Decoded(q.getStatus),
	}
}

// failOnReadError wraps a handler so that the request fails if any record read fails while the
// handler is running. Otherwise an unreadable terminal record would be reported as nonexistent.
func (q *Queries) failOnReadError(serve endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		before := q.projection.currentFailedReadCount()
		reply, refusal := serve(ctx, r)
		if q.projection.currentFailedReadCount() != before {
			return nil, newUnavailableError(ErrUnread)
		}
		return reply, refusal
	}
}

// freshnessTimeout limits how long a read waits for the projection to apply acknowledged entries.
// If the wait times out, [Queries.Fresh] waits once more, so that the projection still has a chance
// to catch up if the whole machine was stalled during the first wait.
const freshnessTimeout = 2 * time.Second

// awaitMinPosition blocks until the projection reaches the request's min_position. If min_position
// is not set, it calls Fresh instead.
func (q *Queries) awaitMinPosition(ctx context.Context, minPosition string, timeoutMS int64) *wire.Error {
	if minPosition == "" {
		return q.Fresh(ctx)
	}
	at, err := events.ParsePosition(minPosition)
	if err != nil {
		return wire.FieldError(wire.InvalidRequest, "min_position", "must be a log position, such as 1042.0")
	}
	err = q.awaitWithTimeout(ctx, wire.WaitFor(timeoutMS), at)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return wire.FieldError(wire.WaitTimeout, "min_position", "the projection has not caught up to this log position yet; "+
			"retry the request")
	}
	return newUnavailableError(err)
}

// Fresh waits until the projection has applied every entry that this node has acknowledged, so that
// callers can read their own writes. If the projection does not catch up in time, Fresh still
// returns nil, and the reply will show the older position. If the request is canceled, Fresh
// returns an error rather than allowing a stale reply.
func (q *Queries) Fresh(ctx context.Context) *wire.Error {
	if q.projection.stopped.Load() {
		return nil
	}
	at := events.Position{Seq: q.node.Acknowledged()}
	for range 2 {
		err := q.awaitWithTimeout(ctx, freshnessTimeout, at)
		if err == nil {
			return nil
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			return newUnavailableError(err)
		}
	}
	return nil
}

func (q *Queries) awaitWithTimeout(ctx context.Context, d time.Duration, at events.Position) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return q.projection.AwaitPosition(ctx, at)
}

func newUnavailableError(err error) *wire.Error {
	if errors.Is(err, ErrClosed) || errors.Is(err, context.Canceled) {
		return wire.NewError(wire.LedgerUnavailable, "the node is stopping")
	}
	if errors.Is(err, eventlog.ErrArchive) {
		return eventlog.UnavailableRefusal(err)
	}
	return wire.NewError(wire.LedgerUnavailable, "the requested data could not be read")
}
