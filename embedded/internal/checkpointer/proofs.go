package checkpointer

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/heads"
	"github.com/effectd/effectd/projector/tree"
)

// awaitHead blocks until there is a signed head that covers the given position. The head must also
// cover the entry with which the current leader opened the ledger, because an earlier head could be
// older than one that another node has already served.
func (c *Checkpointer) awaitHead(ctx context.Context, at events.Position, timeoutMS int64) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, wire.WaitFor(timeoutMS))
	defer cancel()
	for {
		next := c.nextHead()
		if last := c.Signer().Last(); last.Size > 0 && c.Signer().Own() && !last.Position.Less(at) && last.Time >= c.Ledger.State().Head().Writer().Since {
			return nil
		}
		if c.Ledger.Distrusted() != "" {
			return wire.NewError(wire.LedgerUntrusted, "no signed head covers this log position, and no more heads will be signed "+
				"because the ledger is not trusted: "+c.Ledger.Distrusted())
		}
		select {
		case c.wanted <- struct{}{}:
		default:
		}
		select {
		case <-next:
		case <-ctx.Done():
			return wire.NewError(wire.WaitTimeout, "no signed head covers this position yet; retry the same request")
		}
	}
}

// NewInclusionProofHandler returns a handler that serves proofs that an effect's events are
// included in the log.
func (c *Checkpointer) NewInclusionProofHandler(q *projector.Queries) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		request, refusal := wire.Decode[wire.InclusionRequest](r.Body)
		if refusal != nil {
			return nil, refusal
		}
		p, refusal := q.Included(ctx, aggregate.Caller{Tenant: r.Tenant, Principal: r.Principal}, request)
		if refusal == nil {
			refusal = c.requireSigner()
		}
		if refusal == nil && request.Head == "" {
			refusal = c.awaitHead(ctx, p.Events[len(p.Events)-1].Position, request.TimeoutMS)
		}
		if refusal != nil {
			return nil, refusal
		}
		head := cmp.Or(request.Head, c.Signer().Last().Note)
		p.Successors = c.CollectRotationStatements(head)
		err := c.Signer().Prove(c.tree, p, head)
		switch isForeign := errors.Is(err, heads.ErrForeignHead); {
		case isForeign && request.Head != "":
			return nil, wire.FieldError(wire.InvalidRequest, "head", "is not signed by the ledger's current key; request the proof again without a head")
		case isForeign, err == nil && !slices.Equal(p.Successors, c.CollectRotationStatements(head)):
			return nil, wire.NewError(wire.LedgerUnavailable, "the ledger's signing key was just rotated; retry the same request")
		}
		p.Events = p.Events[min(request.Offset, int64(len(p.Events))):]
		if request.Limit > 0 {
			p.Events = p.Events[:min(request.Limit, int64(len(p.Events)))]
		}
		return p, c.toProofRefusal(err)
	}
}

// ProveConsistency serves a proof that the latest signed head is an append-only extension of an earlier
// one.
func (c *Checkpointer) ProveConsistency(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	user, known := c.Projection.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known || user.Role != events.RoleOperator && user.Role != events.RoleAuditor {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can request a consistency proof")
	}
	request, refusal := wire.Decode[wire.ConsistencyRequest](r.Body)
	if refusal == nil {
		refusal = c.requireSigner()
	}
	if refusal == nil {
		refusal = c.awaitHead(ctx, events.Position{}, 0)
	}
	if refusal != nil {
		return nil, refusal
	}
	proof, err := c.Signer().Continue(c.tree, request.Size)
	if errors.Is(err, tree.ErrAbsent) {
		// The caller has seen a log that is longer than the latest head, so no consistency proof
		// exists. Reply with only the head.
		proof, err = &wire.Consistency{Head: c.Signer().Last().Note, Size: request.Size, Hashes: []string{}}, nil
	}
	if proof != nil {
		proof.Successors = c.CollectRotationStatements(proof.Head)
	}
	return proof, c.toProofRefusal(err)
}

// requireSigner returns a refusal if this node has no signing key, because a proof needs a signed
// head.
func (c *Checkpointer) requireSigner() *wire.Error {
	if c.Signer() == nil {
		return wire.NewError(wire.Unsupported, "this node cannot sign log heads: "+c.CannotSignReason())
	}
	return nil
}

func (c *Checkpointer) toProofRefusal(err error) *wire.Error {
	if err == nil {
		return nil
	}
	c.Logger.Warn("cannot build a proof", "error", err)
	return wire.NewError(wire.LedgerUnavailable, "the log's Merkle tree is being rebuilt; retry the same request")
}
