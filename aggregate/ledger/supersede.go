package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file handles the corrections that cannot be applied at once (specification section 5).

// CanSupersede reports whether the log's format can record that a correction has stopped a request.
func (e *Endpoints) CanSupersede() bool { return e.ledger.State().Format() >= 7 }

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
	if r.Replaces == "" || !e.CanSupersede() {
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
		if cmd.Sealing, refusal = e.payloads.Seal(context.WithoutCancel(ctx), *cmd); refusal != nil {
			return o, refusal
		}
	}
}

// submitAfterResult is like [Endpoints.submitPrepare], but a correction that finds an attempt in flight waits
// for its result until ctx is done.
func (e *Endpoints) submitAfterResult(ctx context.Context, cmd *aggregate.Prepare) (Outcome, *wire.Error) {
	for {
		o, refusal := e.submitPrepare(ctx, cmd)
		if o.AwaitsResult == "" || !e.awaitResult(ctx, o) {
			return o, refusal
		}
		if cmd.ReceivedAt == 0 {
			cmd.ReceivedAt = o.At
		}
	}
}

// awaitResult blocks until the stopped attempt has a result, or has been stopped or revoked again. It
// returns false if ctx ends first.
func (e *Endpoints) awaitResult(ctx context.Context, o Outcome) bool {
	stopped := o.State.Effect(o.AwaitsResult)
	if stopped == nil {
		return false
	}
	seen := o.State.View(stopped, o.At)
	_, err := e.watcher.Await(ctx, seen, func(v *wire.Effect) bool {
		return v.State != wire.StateDispatched || events.DigestOf(v.StepEnded) != events.DigestOf(seen.StepEnded)
	})
	return err == nil
}
