package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The writer does no I/O for a request and never waits for one. Instead, its decision asks for another
// round: the request's own goroutine does the work, which delays only that caller, and submits the command again.

// asksForInput reports whether the request was not decided, because its caller must first supply a
// preview, a credential or a sealed payload.
func (o *Outcome) asksForInput() bool { return o.Seal || o.Preview != nil || o.Credential != nil }

// asksToAwaitResult reports whether the request is a correction that should be submitted again once the
// attempt in flight has a result.
func (o *Outcome) asksToAwaitResult() bool { return o.AwaitsResult != "" }

// submitPrepare submits a Prepare command to the writer, and supplies each input that the decision asks for.
//
// If the request is refused after its payload has been stored, the payload is removed later.
func (e *Endpoints) submitPrepare(ctx context.Context, cmd *aggregate.Prepare) (Outcome, *wire.Error) {
	return e.submitRounds(ctx, cmd, func() aggregate.Command { return *cmd })
}

// submitRounds implements [Endpoints.submitPrepare]. In each round, the writer gets the result of `command`, which
// must contain the current value of cmd.
func (e *Endpoints) submitRounds(ctx context.Context, cmd *aggregate.Prepare, command func() aggregate.Command) (Outcome, *wire.Error) {
	for {
		o, refusal := e.do(ctx, cmd.Caller, command())
		switch {
		case refusal != nil || !o.asksForInput():
			return o, refusal
		case o.Preview != nil:
			cmd.Payload = cmd.Payload.WithReferences(o.References)
			cmd.Reading = e.attempts.Preview(context.WithoutCancel(ctx), o.Preview, *cmd)
		case o.Credential != nil:
			// The contract was registered after the command was built, so the command does not have its
			// credential fingerprint yet.
			cmd.Credential = e.credentialFingerprint(o.Credential)
		case o.Seal:
			if o.SealAs != "" {
				cmd.Sealing.PayloadSHA256 = o.SealAs
			}
			defer e.holdPayloadOf(cmd)() // until the last round
			cmd.Sealing, refusal = e.payloads.Seal(context.WithoutCancel(ctx), *cmd)
			if refusal != nil {
				return o, refusal
			}
		}
	}
}

// submitAfterResult is like [Endpoints.submitPrepare], but a correction that finds an attempt in flight waits
// for its result until ctx is done.
func (e *Endpoints) submitAfterResult(ctx context.Context, cmd *aggregate.Prepare) (Outcome, *wire.Error) {
	for {
		o, refusal := e.submitPrepare(ctx, cmd)
		if !o.asksToAwaitResult() || !e.awaitResult(ctx, o) {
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
