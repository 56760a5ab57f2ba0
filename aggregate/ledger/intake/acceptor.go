package intake

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
)

// An acceptor is the ledger to which the intake submits requests. Accept blocks until the decision is
// durable.
type acceptor interface {
	Accept(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, since events.Instant) *wire.Error
	// Protects reports whether requests for operation o may contain protected payloads. If o is
	// empty, it reports whether that is true of any operation.
	Protects(o events.OperationName) bool
}

// A batchAcceptor can also decide several requests at once, like [ledger.Endpoints].
type batchAcceptor interface {
	acceptor
	AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (accepted int, refusal *wire.Error)
}

var _ batchAcceptor = (*ledger.Endpoints)(nil)

// inBatches returns a, or an adapter that gives it one request at a time.
func inBatches(a acceptor) batchAcceptor {
	if batches, ok := a.(batchAcceptor); ok {
		return batches
	}
	return oneAtATime{a}
}

type oneAtATime struct{ acceptor }

func (a oneAtATime) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (int, *wire.Error) {
	r := &requests[0]
	if refusal := a.Accept(tracecontext.Extract(ctx, r.Header), c, r.Request, r.Since); refusal != nil {
		return 0, refusal
	}
	return 1, nil
}
