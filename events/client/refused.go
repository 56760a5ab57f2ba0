package client

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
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
// create an effect, or that left it unadmitted. The advice never suggests using a new step if the
// original step may have taken effect.
var adviceByCode = map[wire.Code]string{
	wire.InvalidRequest:       "correct the request and retry the same step",
	wire.InvalidPayload:       "correct the payload and retry the same step",
	wire.InputSchemaViolation: "make the payload match the operation's input schema and retry the same step",
	wire.RecordTooLarge:       "reduce the size of the payload and retry the same step",
	wire.CostUnbounded: "the operation's cost expression cannot be evaluated for this payload; correct the payload or the " +
		"expression, then retry the same step",
	wire.ConditionUnmet: "the request does not meet a condition that the operation's owner has set; if the payload is wrong, correct it and " +
		"retry the same step. Do not perform the action in another way",

	wire.PreconditionRequired:    "read the current state of the resource, pass it as the precondition, and retry the same step",
	wire.PreconditionUnsupported: "the operation does not support preconditions; retry the same step without one",

	wire.UnknownOperation: "call Operations to list the registered operations, then retry the same step",
	wire.OperationRetired: "call Operations to list the registered operations, then retry the same step",
	wire.Unsupported: "the request requires a guarantee that the operation or the ledger does not provide; see the " +
		"error message for details",

	wire.UnknownTask: "ask an operator to open the task and make this user one of its holders, then retry the same step",
	wire.TaskClosed: "the task is closed; check that this action was not already submitted under another step, then submit " +
		"it under an open task",
	wire.Expired: "the task or the request has expired. Check that this action was not already submitted under another step. " +
		"Then submit it under an unexpired task, with an expiry time in the future",

	wire.UnknownRun: "the run belongs to another user; you can use one of your own runs instead, but only for actions that " +
		"have not already been submitted",
	wire.RunCancelled: "the run was canceled; call RunGet to see its outcome. Do not use another run for actions that have " +
		"already been submitted",
	wire.RunFinished: "the run has finished; call RunGet to see its outcome. Do not use another run for actions that have " +
		"already been submitted",

	wire.BindingMismatch: "this step was already used for a different request; call Step to see that request's outcome. If you meant to retry " +
		"the original request, resend it unchanged. If this is a new action, use a new step",

	wire.Paused:       "this request was not sent; repeat it under the same step after an operator has lifted the pause",
	wire.PolicyDenied: "the owner's policy does not allow this request",
	wire.BudgetExceeded: "the cost exceeds the task's budget or the request's maximum cost. You can raise the budget (effectd task amend), raise " +
		"the maximum cost, or wait for reserved budget to be released. Then retry the same step",
	wire.LimitExceeded: "the cost exceeds one of the task's limits. Wait for the limit to reset or raise it (effectd task amend), then retry " +
		"the same step",
	wire.ExposureExceeded: "too much of the task's budget is reserved for effects whose outcome is unknown; retry the same " +
		"step after those effects have been settled",
	wire.CapacityExhausted: "the ledger is full; retry the same step after an operator has freed space",
	wire.QuotaExceeded: "this user has too many open requests or effects; retry the same step later. An earlier request " +
		"for this step may still have taken effect",
	wire.Forbidden: "this user's role does not allow submitting effects, or the user's access has expired. An earlier request for this " +
		"step may still have taken effect",
	wire.LedgerUntrusted: "the ledger cannot record or send effects; retry the same step after an operator has repaired the ledger. " +
		"An earlier request for this step may still have taken effect",
	wire.ClockUntrusted: "the ledger's clock is not trusted; retry the same step after an operator has corrected it. An earlier request for " +
		"this step may still have taken effect",
	wire.NotDispatching: "the ledger is not sending effects at the moment; retry the same step later. An earlier request " +
		"for this step may still have taken effect",
	wire.UnknownVerb: "correct the URL of the HTTP API, then retry the same step. An earlier request for this step may still " +
		"have taken effect",
	wire.MethodNotAllowed: "configure the proxy to preserve the HTTP method, then retry the same step. An earlier " +
		"request for this step may still have taken effect",
	wire.UnknownEffect: "no effect with this run and step was found for this user; call Do to submit the step. Calling Do is safe even if " +
		"the step was already submitted",
}

// stepConsumedCodes contains the error codes after which the caller cannot reuse the same run and
// step, even though the refused request did not create an effect.
var stepConsumedCodes = map[wire.Code]bool{wire.BindingMismatch: true, wire.UnknownRun: true, wire.RunCancelled: true, wire.RunFinished: true}

// newRefusedResult converts the ledger's refusal into a result that includes advice on what to do
// next.
func newRefusedResult(e *wire.Error) Refused {
	cause := e.Code
	if e.Request != nil {
		cause = e.Request.Code
	}
	r := Refused{Code: e.Code, Field: e.Field, Message: e.Message, Next: cmp.Or(replacementAdvice(e), adviceByCode[cause]), Again: !stepConsumedCodes[cause], Effect: e.Effect,
		Request: e.Request, Mismatch: e.Mismatch, NotReplaced: e.NotReplaced, DueTo: e.DueTo}
	r.Limit, r.RetryAfter = e.Limit, time.Duration(e.RetryAfterMS)*time.Millisecond
	if r.Next == "" {
		r.Next = "follow the advice in the error message, and keep using the same step"
	}
	switch {
	case e.Request == nil && e.DueTo == wire.CauseGap:
		r.Next = "the log may have lost this step; if it may have been submitted before, check the service's records first, and never use a new step"
	case e.Request == nil:
	case e.Request.Advice != "":
		r.Advice, r.Again, r.Next = wire.AdviceAskOperator, false, wire.AdviceAskOperator.Meaning()
	case cause == wire.BindingMismatch:
		r.Next = "the step's newest queued request was denied, because the step already has the effect of a different request; " +
			"check that effect, and use a new step only for a different action"
	case r.Again:
		r.Next += ". Never use a new step for this action"
	}
	// After a binding mismatch or a denial, the effect and its advice belong to a different request.
	if e.Effect == nil || e.Code == wire.BindingMismatch || e.Request != nil {
		return r
	}
	e.Effect.Advice = e.Effect.AdviceOrFallback()
	r.Advice, r.Fate = e.Effect.Advice, e.Effect.Fate
	isUnadmitted := e.Effect.State == wire.StatePrepared || e.Effect.State == wire.StatePermitted
	r.Again = r.Advice == wire.AdviceRetry || r.Advice == wire.AdviceRepeat || r.Advice == wire.AdviceWait && isUnadmitted
	if !r.Again || !isUnadmitted { // otherwise the code has the more specific remedy
		r.Next = e.Effect.Next()
	}
	return r
}

// adviceAfterAction has the advice for an action that has happened, or may have.
var adviceAfterAction = []wire.Advice{wire.AdviceDone, wire.AdviceAccepted, wire.AdviceAskOperator, wire.AdviceCheckFirst}

// replacementAdvice returns the advice for a refusal that concerns a replacement, or "".
func replacementAdvice(e *wire.Error) string {
	switch m := e.Mismatch; {
	case e.NotReplaced != "":
		return "the open attempt was not replaced, and can still be sent; withdraw it, or fix the cause and repeat the replacement"
	case e.Code == wire.BindingMismatch && e.Field == "replaces":
		return "replaces must name an attempt of the same run and step; look up the step, and do not submit the action under another step"
	case m == nil:
	case m.Superseded:
		return "this payload has been superseded, so do not submit it again; check the step's latest attempt, and do not submit the action under another step"
	case m.Stopped && slices.Contains(adviceAfterAction, m.Advice):
		return "the correction came too late, and was not applied; for the step's earlier request, " + m.Advice.Meaning()
	case m.Replaceable && !slices.Contains(m.Members, "operation"):
		return "the step has a different request; if this one corrects it, submit it under the same step with replaces set to " + string(m.LatestAttempt)
	case m.Stopped:
		return "a correction has stopped the step's request, and this request was not applied; see the error message, and do not submit the action under another step"
	}
	return ""
}

// minLargePayload is the size in bytes below which a payload is an unlikely cause of "record_too_large".
const minLargePayload = 4096

// describeLargestField returns a clause for the refusal of a payload that is too large, or else "".
func describeLargestField(code wire.Code, payload events.Raw) string {
	var fields map[string]events.Raw
	if code != wire.RecordTooLarge || len(payload) < minLargePayload || json.Unmarshal(payload, &fields) != nil || len(fields) == 0 {
		return ""
	}
	name := slices.MaxFunc(slices.Sorted(maps.Keys(fields)), func(a, b string) int { return len(fields[a]) - len(fields[b]) })
	return fmt.Sprintf("; the payload's largest field is %.80q, with %d bytes", name, len(fields[name]))
}
