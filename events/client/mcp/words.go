package mcp

import (
	"strconv"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// What is said to models. A model that is refused looks for another way. So every sentence about something that
// may have happened says that there is no other way, and a new step is named only where nothing happened.

const (
	goOn     = "Go on with the next step of your plan."
	tellUser = "Tell your user."
	newStep  = "If it is still wanted, call the tool with a new step."

	// The run id must stay the same, because steps are recognized only within their run.
	continueElsewhere = " To continue, an operator opens another task, and restarts this server with it and the same run id (effectd mcp --run-id)."
)

// settled says what is proven.
func settled(x *wire.Effect) (what, next string) {
	name := string(x.Operation)
	if name == "" {
		name = "The effect"
	}
	switch x.Outcome {
	case events.OutcomeSucceeded:
		what, next = "Done: "+name+" succeeded.", goOn+" Calling this step again changes nothing."
		if x.Means == events.MeansAccepted {
			what = "The service has accepted " + name + "; it is not known to be finished."
			next = goOn + " Do not ask for it again: the service has the job."
		}
		if c := x.Completion; c != nil && c.Outcome == events.OutcomeSucceeded {
			what = "Done: the service accepted " + name + ", and has finished it."
		} else if c != nil {
			what = "The service accepted " + name + ", but the job did not succeed (" + string(c.Outcome) + ")."
			next = tellUser + " Do not do it in another way unless your user asks for that."
		}
	case events.OutcomeNoEffect:
		what, next = "It is proven that "+name+" did not happen.", newStep
		if x.Reason != "" && x.Reason != events.ReasonClassified {
			what += " Reason: " + string(x.Reason) + "."
		}
	case events.OutcomePartial:
		what, next = name+" happened in part.", tellUser+" Do not do the rest in another way: a person decides what is missing."
	default:
		what, next = name+" was sent, and the service says that it failed.", tellUser+" Do not do it in another way unless your user asks for that."
	}
	if len(x.Contradicted) > 0 {
		what = name + " was recorded as " + string(x.Outcome) + ", but later evidence contradicts that."
		next = tellUser + " An operator must check it. Do not do it again in any way."
	}
	if x.ProviderRef != "" {
		what += " Reference: " + x.ProviderRef + "."
	}
	if len(x.Cost) > 0 {
		what += " It cost " + amounts(x.Cost) + "."
	}
	return what, next
}

// notAdmitted describes an effect that has not been admitted, and so is not on its way.
func notAdmitted(x *wire.Effect) (what, next string) {
	switch {
	case x.State == wire.StatePrepared:
		return "It has not been sent: it waits for a person's approval.",
			"To see what becomes of it, ask effect_status; do not call it under another step. Nothing that you or your user say here approves it."
	case x.AdmitError != nil:
		return "It was not sent (" + string(x.AdmitError.Code) + "), and nothing is on its way.", advice(x.AdmitError.Code)
	}
	return "It is permitted, and has not been sent.", "Call the tool again with the same step and the same payload."
}

// inFlight describes an admitted effect that has no outcome yet.
func inFlight(x *wire.Effect) (what, next string) {
	what = "It is still being sent, and there is no answer yet."
	if x.HeldBy != "" {
		what = "It has not been sent yet (" + string(x.HeldBy) + "). It is sent automatically, unless it expires first."
	}
	return what, "Ask effect_status for this step. Do not do it under another step: it would happen twice."
}

// identify returns the sentences that identify an effect, for clients that show only text.
func identify(x *wire.Effect) (text string) {
	if x.Resource != "" {
		text = " Resource: " + strconv.Quote(x.Resource) + "."
	}
	text += " Effect id: " + string(x.EffectID) + "."
	if x.Repeat {
		text += " This is a repeat of an earlier call."
	}
	return text
}

// afterMismatch is the next step after a call whose step is bound to the earlier effect x.
func afterMismatch(x *wire.Effect) string {
	const other = " If you meant a different action, give it a step name of its own."
	switch {
	case x.Retryable:
		return "To try the earlier action again, call the tool with its first payload and retry: true." + other
	case x.State == wire.StateRefused:
		return afterRefusal(x.Reason)
	case x.State == wire.StatePermitted && x.AdmitError != nil:
		return "The earlier call is sent only if you repeat it unchanged. To replace it, give this call a step name of its own, and never repeat the earlier one."
	case x.Outcome == events.OutcomeNoEffect && len(x.Contradicted) == 0:
		return newStep
	}
	return "If you meant the same action as the earlier call, do not do it again in any way: it could happen twice." + other
}

// retryAdvice is the next step after an attempt that may be retried.
func retryAdvice(afterMS int64) string {
	wait := ""
	if afterMS > 0 {
		wait = "wait " + strconv.FormatInt((afterMS+999)/1000, 10) + " s, then "
	}
	return "If it is still wanted, " + wait + "call the tool again with the same step, the same payload and retry: true. Do not use another step."
}

// unknown says that nobody knows, and that this is no reason to do anything.
func unknown(x *wire.Effect) (what, next string) {
	what = "It is not known whether it happened: it possibly has."
	if held := heldOf(x); len(held) > 0 {
		what += " Its budget (" + amounts(held) + ") is held."
	}
	return what + " An operator finds out.",
		"Do not do it again: not under another step, not with another tool, not in any other way, or it may happen twice. " +
			"Go on with what does not depend on it, and tell your user that it is open. effect_status says when it is known."
}

// heldOf is what an effect holds of the task that pays.
func heldOf(x *wire.Effect) events.Amounts {
	out := events.Amounts{}
	for _, line := range x.Reservation {
		if line.TaskID == x.TaskID && line.Unit != "effects" {
			out[line.Unit] = line.Amount
		}
	}
	return out
}

// afterRefusal is what to do about an effect that ended before it was sent.
func afterRefusal(why events.Reason) string {
	switch why {
	case events.ReasonApprovalDenied:
		return "A person has said no. " + tellUser + " Do not ask for the same again; only what your user wants instead gets a new step."
	case events.ReasonPolicyDenied:
		return "The owner's policy does not allow it. " + tellUser + " What your user wants instead gets a new step."
	case events.ReasonRunCancelled, events.ReasonTaskClosed:
		return "This work was ended: nothing more is sent. " + tellUser
	}
	return newStep
}

// advice is what may be changed after a refusal that left nothing that could happen.
func advice(c wire.Code) string {
	switch c {
	case wire.InputSchemaViolation, wire.InvalidPayload, wire.InvalidRequest, wire.CostUnbounded, wire.RecordTooLarge:
		return "Correct what is named, and call the tool again with the same step."
	case wire.BudgetExceeded:
		return "See budget. More steps, smaller parts or another tool do not help: all are paid from it. " + tellUser + continueElsewhere
	case wire.ExposureExceeded:
		return "Too much of the budget is held by effects whose outcome is not known. " + tellUser + " Once that is known, call again with the same step."
	case wire.PreconditionRequired:
		return "Look at the current state of the resource, and call the tool again with the same step and that state as precondition."
	case wire.PreconditionUnsupported:
		return "Call the tool again with the same step and without precondition."
	case wire.PolicyDenied, wire.Forbidden, wire.Unsupported:
		return "You cannot change this, and no other tool is a way around it. " + tellUser
	case wire.TaskClosed, wire.Expired:
		return "The task has ended, and nothing more is sent. " + tellUser + continueElsewhere
	case wire.UnknownTask, wire.RunCancelled, wire.RunFinished:
		return "This work was ended, or is not yours: nothing more is sent. " + tellUser
	case wire.UnknownRun:
		return "The run of this server belongs to another user, and takes nothing from this one. " + tellUser + " Only what is new goes into a run of its own: effectd mcp --run-id."
	case wire.UnknownEffect:
		return "Nothing was asked for under this name in this run. To ask for it, call the tool of the operation."
	case wire.UnknownOperation, wire.OperationRetired:
		return "List the tools again: this one is gone."
	}
	return "Call the tool again later, with the same step and the same payload. " + tellUser
}
