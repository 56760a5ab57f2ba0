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
	case events.OutcomeNoEffect:
		what, next = "It is proven that "+name+" did not happen ("+string(x.Reason)+").", newStep
	case events.OutcomePartial:
		what, next = name+" happened in part.", tellUser+" Do not do the rest in another way: a person decides what is missing."
	default:
		what, next = name+" was sent, and the service says that it failed.", tellUser+" Do not do it in another way unless your user asks for that."
	}
	if c := x.Completion; c != nil {
		what += " What became of the job: " + string(c.Outcome) + "."
	}
	if x.ProviderRef != "" {
		what += " Reference: " + x.ProviderRef + "."
	}
	if len(x.Cost) > 0 {
		what += " It cost " + amounts(x.Cost) + "."
	}
	return what, next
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
	what = "It was sent, and it is not known whether it happened: it possibly has."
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
		return "See budget. More steps, smaller parts or another tool do not help: all are paid from it. " + tellUser + " Who opened the task can give it more; then call again with the same step."
	case wire.ExposureExceeded:
		return "Too much of the budget is held by effects whose outcome is not known. " + tellUser + " Once that is known, call again with the same step."
	case wire.PolicyDenied, wire.Forbidden, wire.Unsupported, wire.PreconditionRequired:
		return "You cannot change this, and no other tool is a way around it. " + tellUser
	case wire.UnknownTask, wire.TaskClosed, wire.Expired, wire.RunCancelled, wire.RunFinished:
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
