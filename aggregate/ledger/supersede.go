package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/wire"
)

// This file handles the corrections that cannot be applied at once (specification section 5).

// Supersede stops the request that a queued correction names, and returns when that is durable. It does not
// decide the correction, which needs only its step, its payload and `replaces` to be valid.
func (e *Endpoints) Supersede(ctx context.Context, c aggregate.Caller, r QueuedRequest) *wire.Error {
	cmd := newCorrection(c, r.Request)
	cmd.Queued = r.Since
	_, refusal := e.supersede(ctx, &cmd)
	return refusal
}

func newCorrection(c aggregate.Caller, r wire.SubmitRequest) aggregate.Prepare {
	return aggregate.Prepare{Caller: c, Request: r.PrepareRequest, Replaces: r.Replaces, NoRevert: r.NoRevert}
}

// stopAfterRefusal lets a direct request that was refused before its decision stop the old request, if it is a
// correction. It returns the refusal with that news.
func (e *Endpoints) stopAfterRefusal(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, refusal *wire.Error) *wire.Error {
	if r.Replaces == "" {
		return refusal
	}
	cmd := newCorrection(c, r)
	if e.ledger.Full() == "" {
		switch o, failure := e.supersede(ctx, &cmd); {
		case failure == nil:
			return o.State.Reading().ExplainUndecided(cmd, refusal, o.At)
		case failure.Code == wire.CommitUnknown:
			return failure
		}
	}
	now, _ := e.ledger.Now()
	return e.ledger.State().Reading().ExplainUndecided(cmd, refusal, now)
}

func (e *Endpoints) supersede(ctx context.Context, cmd *aggregate.Prepare) (Outcome, *wire.Error) {
	var err error
	if cmd.Payload, err = operation.ParsePayload(cmd.Request.Payload); err != nil {
		cmd.Request.Operation = "" // it has no cost
	} else {
		*cmd = e.ledger.State().Evaluate(*cmd)
	}
	for {
		o, refusal := e.do(ctx, cmd.Caller, aggregate.Supersede{Prepare: *cmd})
		if refusal != nil || !o.Seal {
			return o, refusal
		}
		cmd.Sealing, refusal = e.payloads.Seal(context.WithoutCancel(ctx), *cmd)
		if refusal != nil {
			return o, refusal
		}
	}
}
