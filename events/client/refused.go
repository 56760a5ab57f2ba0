package client

import (
	"time"

	"github.com/effectd/effectd/events/wire"
)

// preLookupCodes contains the error codes with which the ledger can refuse a request before it has
// looked up the step. Such a refusal does not reveal whether an earlier request for the same step
// took effect.
var preLookupCodes = map[wire.Code]bool{
	wire.QuotaExceeded: true, wire.CapacityExhausted: true, wire.Forbidden: true, wire.LedgerUntrusted: true, wire.ClockUntrusted: true, wire.NotDispatching: true,
	wire.UnknownVerb: true, wire.MethodNotAllowed: true,
}

// adviceByCode maps an error code to advice for the caller. It is used for refusals that did not
// create an effect. The advice never suggests using a new step if the original step may have taken
// effect.
var adviceByCode = map[wire.Code]string{
	wire.InvalidRequest:       "correct the request and retry the same step",
	wire.InvalidPayload:       "correct the payload and retry the same step",
	wire.InputSchemaViolation: "make the payload match the operation's input schema and retry the same step",
	wire.RecordTooLarge:       "reduce the size of the payload and retry the same step",
	wire.CostUnbounded: "the operation's cost expression cannot be evaluated for this payload; correct the payload or the " +
		"expression and retry the same step",

	wire.PreconditionRequired:    "read the current state of the resource, pass it as the precondition, and retry the same step",
	wire.PreconditionUnsupported: "the operation does not support preconditions; retry the same step without one",

	wire.UnknownOperation: "call Operations to list the registered operations, then retry the same step",
	wire.OperationRetired: "call Operations to list the registered operations, then retry the same step",
	wire.Unsupported: "the request requires a guarantee that the operation or the ledger does not provide; see the " +
		"error message for details",

	wire.UnknownTask: "ask an operator to open the task with this user as one of its holders, then retry the same step",
	wire.TaskClosed:  "the task is closed; make sure that this action was not submitted under another step, then use an open task",
	wire.Expired: "the task or the request has expired; make sure that this action was not submitted under another step, " +
		"then submit it with a task that has not expired and an expiry time in the future",

	wire.UnknownRun: "the run belongs to another user; use a run of your own, but only for actions that have not been submitted before",
	wire.RunCancelled: "the run was canceled; call RunGet to see its outcome, and use another run only for actions that have " +
		"not been submitted before",
	wire.RunFinished: "the run has finished; call RunGet to see its outcome, and use another run only for actions that have " +
		"not been submitted before",

	wire.BindingMismatch: "this step was already used for a different request; call Step to see the outcome of that request. To repeat that " +
		"request, send it unchanged. Use a new step only for a new action",

	wire.Paused:       "this request had no effect; retry the same step after an operator has lifted the pause",
	wire.PolicyDenied: "the owner's policy does not allow this request",
	wire.BudgetExceeded: "the cost exceeds the task's budget or the request's maximum cost. Raise the budget (effectd task amend) or " +
		"the maximum cost, or wait until reserved budget is released. Then retry the same step",
	wire.LimitExceeded: "the cost exceeds one of the task's limits; retry the same step after the limit has reset or has been raised " +
		"(effectd task amend). Set Request.Retry when you do, because the effect may have expired by then",
	wire.ExposureExceeded: "too much of the task's budget is reserved for effects whose outcome is unknown; retry the same " +
		"step after those effects have been settled",
	wire.CapacityExhausted: "the ledger is full; retry the same step after an operator has freed space",
	wire.QuotaExceeded: "this user has too many open requests or effects; retry the same step later. An earlier request " +
		"for this step may still have taken effect",
	wire.Forbidden: "this user's role is not allowed to submit effects, or the user has expired. An earlier request for this " +
		"step may still have taken effect",
	wire.LedgerUntrusted: "the ledger cannot record or send effects; retry the same step after an operator has repaired the ledger. " +
		"An earlier request for this step may still have taken effect",
	wire.ClockUntrusted: "retry the same step after an operator has corrected the ledger's clock. An earlier request for " +
		"this step may still have taken effect",
	wire.NotDispatching: "the ledger is not sending effects at the moment; retry the same step later. An earlier request " +
		"for this step may still have taken effect",
	wire.UnknownVerb: "correct the URL of the HTTP API; then retry the same step. An earlier request for this step may still have taken effect",
	wire.MethodNotAllowed: "configure the proxy to preserve the request's method; then retry the same step. An earlier " +
		"request for this step may still have taken effect",
	wire.UnknownEffect: "this user has no effect with the given run and step; call Do to submit the step. Doing so is safe even if " +
		"the step was already submitted",
}

// stepConsumedCodes contains the error codes after which the caller cannot reuse the same run and
// step, even though the refused request did not create an effect.
var stepConsumedCodes = map[wire.Code]bool{wire.BindingMismatch: true, wire.UnknownRun: true, wire.RunCancelled: true, wire.RunFinished: true}

// newRefusedResult converts the ledger's refusal into a result that includes advice on what to do
// next.
func newRefusedResult(e *wire.Error) Refused {
	r := Refused{Code: e.Code, Field: e.Field, Message: e.Message, Next: adviceByCode[e.Code], Again: !stepConsumedCodes[e.Code], Effect: e.Effect}
	r.Limit, r.RetryAfter = e.Limit, time.Duration(e.RetryAfterMS)*time.Millisecond
	if r.Next == "" {
		r.Next = "follow the advice in the error message, and keep using the same step"
	}
	if e.Effect == nil {
		return r
	}
	if e.Code == wire.DuplicateEffect {
		r.Again, r.Next = false, "the effect was not sent, because the action was already requested; do not submit it under "+
			"another step, and do not change its payload to bypass the duplicate check"
		return r
	}
	switch e.Effect.State {
	case wire.StatePrepared, wire.StatePermitted:
		r.Again = true
	case wire.StateRefused:
		if e.Effect.Retryable && e.Code == wire.Expired {
			r.Again, r.Next = true, "the effect was not sent; to try again, submit the same request under the same step with "+
				"Request.Retry set to true"
			break
		}
		r.Again, r.Next = false, "the effect was not sent and never will be; if you still need the action, fix the problem described in the "+
			"error message and submit the action as a new step"
	default:
		r.Again, r.Next = false, "call Step to see the effect's outcome, and do not submit the action under another step"
	}
	return r
}
