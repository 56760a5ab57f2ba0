package projector

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// Standing is what the projection cannot know of its node. The zero Standing
// trusts nothing.
type Standing struct {
	Trusted      bool
	Reason       string // why it is not trusted, and at which position
	ClockTrusted bool
	Dispatching  bool
	Node         string
	Program      string
	Standby      bool   // another node writes
	Troubles     string // what does not work at present, a line each; empty if everything does
	Warnings     string // what needs somebody before it stops something, a line each
	LogBytes     int64
	Intake       wire.Intake
	Heads        wire.Heads
	Feed         wire.Feed
}

// node says how it stands, and which entry it has acknowledged to callers last.
type node interface {
	Standing() Standing
	Acknowledged() uint64
	// Distrust says that the log was found unfit.
	Distrust(reason string)
}

// Queries answers reads from the projection, also when the log is not trusted any
// more.
type Queries struct {
	projection *Projection
	log        reader
	node       node
}

// NewQueries connects a projection with the log, which holds the events of a
// history, and with its node.
func NewQueries(p *Projection, l reader, n node) *Queries {
	return &Queries{projection: p, log: l, node: n}
}

// Serve returns what serves each verb that reads.
func (q *Queries) Serve() map[wire.Verb]endpoint.Serve {
	return map[wire.Verb]endpoint.Serve{
		wire.EffectGet:     q.whole(endpoint.Decoded(q.get)),
		wire.EffectList:    q.whole(endpoint.Decoded(q.list)),
		wire.EffectHistory: q.whole(endpoint.Decoded(q.history)),
		wire.PermitPending: q.whole(endpoint.Decoded(q.pending)),
		wire.TaskGet:       q.whole(endpoint.Decoded(q.task)),
		wire.TaskList:      q.whole(endpoint.Decoded(q.tasks)),
		wire.RunGet:        q.whole(endpoint.Decoded(q.run)),
		wire.OperationList: endpoint.Decoded(q.operations),
		wire.LedgerStatus:  endpoint.Decoded(q.status),
	}
}

// whole gives no answer while which a record could not be read: it would say that what is
// over was never there.
func (q *Queries) whole(serve endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		before := q.projection.misses()
		reply, refusal := serve(ctx, r)
		if q.projection.misses() != before {
			return nil, unreadable(ErrUnread)
		}
		return reply, refusal
	}
}

// freshness bounds the wait for what this node has acknowledged itself. There are two
// of them: a machine that stands still uses up one and leaves the projection the other.
const freshness = 2 * time.Second

// reach waits until the projection is at the position that a request asks for;
// without one, until it is fresh.
func (q *Queries) reach(ctx context.Context, minPosition string, timeoutMS int64) *wire.Error {
	if minPosition == "" {
		return q.Fresh(ctx)
	}
	at, err := events.ParsePosition(minPosition)
	if err != nil {
		return wire.FieldError(wire.InvalidRequest, "min_position", "want a position such as 1042.0")
	}
	err = q.within(ctx, wire.WaitFor(timeoutMS), at)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return wire.FieldError(wire.WaitTimeout, "min_position", "the projection is not there yet; ask again")
	}
	return unreadable(err)
}

// Fresh waits until the projection holds what this node has acknowledged: who got
// a reply here reads its own write here. A projection that does not get there
// answers with the position it has; a request that is ended meanwhile is not
// answered from before that write.
func (q *Queries) Fresh(ctx context.Context) *wire.Error {
	if q.projection.stopped.Load() {
		return nil
	}
	at := events.Position{Seq: q.node.Acknowledged()}
	for range 2 {
		err := q.within(ctx, freshness, at)
		if err == nil {
			return nil
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			return unreadable(err)
		}
	}
	return nil
}

func (q *Queries) within(ctx context.Context, d time.Duration, at events.Position) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return q.projection.AwaitPosition(ctx, at)
}

func unreadable(err error) *wire.Error {
	if errors.Is(err, ErrClosed) || errors.Is(err, context.Canceled) {
		return wire.NewError(wire.LedgerUnavailable, "the node is stopping")
	}
	return wire.NewError(wire.LedgerUnavailable, "what was asked for could not be read")
}
