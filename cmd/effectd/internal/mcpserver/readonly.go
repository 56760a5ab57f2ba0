package mcpserver

import (
	"context"
	"crypto/rand"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// readStepPrefix is the prefix of the step names that the server generates for calls to read-only
// operations.
const readStepPrefix = "read-"

// callReadOnlyOperation handles a call to a `read_only` operation by submitting a new effect under
// a generated step name. The request pins the operation's version, because a later version might
// have side effects and must never be called with a generated step name (invariant T9).
func (s *Server) callReadOnlyOperation(ctx context.Context, o catalogEntry, arguments []byte) Result {
	a, argErr := wire.Decode[struct {
		Payload      events.Raw `json:"payload"`
		Precondition events.Raw `json:"precondition"`
	}](arguments)
	if argErr == nil && len(a.Payload) == 0 {
		argErr = wire.FieldError(wire.InvalidRequest, "payload", "is required")
	}
	if argErr != nil {
		return newRefusedResult("", argErr).withReadOnlyAdvice()
	}
	step := events.CausalID(readStepPrefix + rand.Text())
	r := s.submit(ctx, o.Name, &toolArgs{Step: step, Payload: a.Payload, Precondition: a.Precondition, version: o.Version})
	if r.EffectID == "" {
		r = r.withReadOnlyAdvice()
	}
	return r
}

// withReadOnlyAdvice adapts a result for a `read_only` operation. The usual advice assumes that the
// agent named the step and that the call changed something, so withReadOnlyAdvice replaces that
// advice.
func (r Result) withReadOnlyAdvice() Result {
	const again = "This tool does not change anything, so it is safe to call it again."
	r.dropReplacement()
	switch {
	case r.Code == wire.InvalidRequest || r.Code == wire.InputSchemaViolation || r.Code == wire.InvalidPayload:
		r.Next = "Correct the reported problem, and call the tool again. The tool takes a \"payload\" argument but not a " +
			"\"step\" argument."
	case r.Outcome == events.OutcomeSucceeded:
		r.Next = adviceContinuePlan
	case r.Outcome == events.OutcomeNoEffect:
		r.summary = "The read did not succeed"
		if r.reason != "" {
			r.summary += " (" + string(r.reason) + ")"
		}
		r.summary, r.Next = r.summary+". Effect ID: "+string(r.EffectID)+".", again
	case r.State == wire.StateSettled, r.Code == wire.CommitUnknown, r.Code == wire.LedgerUnavailable:
		r.Next = again
	case r.State == wire.StatePrepared, r.State == wire.StateAdmitted, r.State == wire.StateDispatched:
		r.Next = "Call effect_status with this effect ID to get the response."
	}
	return r
}
