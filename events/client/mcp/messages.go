package mcp

import (
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These constants contain advice for models. When a request is refused, a model tends to look for
// another way to reach its goal, so every message about an effect that may have happened tells the
// model not to try another way. A new step is suggested only if nothing happened.

const (
	continuePlan = "Continue with the next step of your plan."
	tellUser     = "Tell your user."
	newStep      = "If the action is still needed, call the tool with a new step name."

	// If the effect has expired in the meantime, the repeated call reports it as retryable.
	sameStepLater = " After that, call the tool again with the same step and the same payload."

	alreadyRequested = "This action was already requested. Do not request it again: not under another step, and not with a " +
		"changed payload. " + tellUser

	// The run id must stay the same, because steps are recognized only within their run.
	continueElsewhere = " To continue, an operator must open another task and restart this server with it and the same run " +
		"id (effectd mcp --run-id)."
)

// describeSettled describes a settled effect.
func describeSettled(x *wire.Effect) (what, next string) {
	name := string(x.Operation)
	if name == "" {
		name = "The effect"
	}
	switch x.Outcome {
	case events.OutcomeSucceeded:
		what, next = "Done: "+name+" succeeded.", continuePlan+" Calling this step again changes nothing."
		if x.Means == events.MeansAccepted {
			what = "The service has accepted " + name + ", but has not confirmed that it finished."
			next = continuePlan + " Do not request it again: the service already has the job."
		}
		if c := x.Completion; c != nil && c.Outcome == events.OutcomeSucceeded {
			what = "Done: the service accepted " + name + ", and has finished it."
		} else if c != nil {
			what = "The service accepted " + name + ", but the job did not succeed (" + string(c.Outcome) + ")."
			next = tellUser + " Do not attempt the action in another way unless your user asks you to."
		}
	case events.OutcomeNoEffect:
		what, next = "It is proven that "+name+" did not happen.", newStep
		if x.Reason != "" && x.Reason != events.ReasonClassified {
			what += " Reason: " + string(x.Reason) + "."
		}
		if x.Reason == events.ReasonDuplicate {
			next = alreadyRequested
		}
	case events.OutcomePartial:
		what, next = name+" only partially succeeded.", tellUser+" Do not complete the rest in another way: a person must determine what is missing."
	default:
		what, next = name+" was sent, and the service reported that it failed.", tellUser+" Do not attempt the action in another way unless your user asks you to."
	}
	if len(x.Contradicted) > 0 {
		what = name + " was recorded as " + string(x.Outcome) + ", but later evidence contradicts that."
		next = tellUser + " An operator must check the effect. Do not repeat the action in any way."
	}
	if x.ProviderRef != "" {
		what += " Reference: " + x.ProviderRef + "."
	}
	if len(x.Cost) > 0 {
		what += " It cost " + formatAmounts(x.Cost) + "."
	}
	return what, next
}

// describeNotAdmitted describes an effect that has not been admitted, and so is not in flight.
func describeNotAdmitted(x *wire.Effect) (what, next string) {
	switch {
	case x.State == wire.StatePrepared:
		return "It has not been sent: it is waiting for a person's approval.",
			"Call effect_status to see its outcome; do not call it under another step. Nothing that you or your user say " +
				"here approves it."
	case x.AdmitError != nil:
		return "It was not sent (" + string(x.AdmitError.Code) + "), and nothing is in progress.", adviceForCode(x.AdmitError.Code)
	}
	return "It is permitted, and has not been sent.", "Call the tool again with the same step and the same payload."
}

// describeInFlight describes an admitted effect that has no outcome yet.
func describeInFlight(x *wire.Effect) (what, next string) {
	what = "It is still being sent, and there is no response yet."
	if x.HeldBy == wire.HeldByPause {
		what = "It has not been sent yet, because sending is paused. It is sent automatically when an operator resumes, unless it expires first."
	} else if x.HeldBy != "" {
		what = "It has not been sent yet (" + string(x.HeldBy) + "). It is sent automatically, unless it expires first."
	}
	return what, "Call effect_status for this step. Do not do it under another step: it would happen twice."
}

// describeIdentity returns the sentences that identify an effect, for clients that show only text.
func describeIdentity(x *wire.Effect) (text string) {
	if x.Resource != "" {
		text = " Resource: " + strconv.Quote(x.Resource) + "."
	}
	text += " Effect id: " + string(x.EffectID) + "."
	if x.Repeat {
		text += " This is a repeat of an earlier call."
	}
	return text
}

// adviceAfterMismatch returns the advice for a call whose step is already bound to the earlier
// effect x.
func adviceAfterMismatch(x *wire.Effect) string {
	const other = " If you meant a different action, give it a different step name."
	switch {
	case x.Retryable:
		return "To try the earlier action again, call the tool with the original payload and retry: true." + other
	case x.State == wire.StateRefused, x.Reason == events.ReasonDuplicate:
		return adviceAfterRefusal(x.Reason)
	case x.State == wire.StatePermitted && x.AdmitError != nil:
		return "The earlier call is sent only if you repeat it unchanged. To replace it, give this call a different step " +
			"name, and never repeat the earlier call."
	case x.Outcome == events.OutcomeNoEffect && len(x.Contradicted) == 0:
		return newStep
	}
	return "If you meant the same action as the earlier call, do not do it again in any way: it could happen twice." + other
}

// retryAdvice returns the advice for an attempt that may be retried.
func retryAdvice(afterMS int64) string {
	wait := ""
	if afterMS > 0 {
		wait = "wait " + strconv.FormatInt((afterMS+999)/1000, 10) + " s, then "
	}
	return "If the action is still needed, " + wait + "call the tool again with the same step, the same payload and retry: true. Do not use another step."
}

// describeUnknown describes an unknown effect and warns against repeating it.
func describeUnknown(x *wire.Effect) (what, next string) {
	what = "The outcome is unknown: the action may have happened."
	if held := reservedBy(x); len(held) > 0 {
		what += " Its budget (" + formatAmounts(held) + ") is held."
	}
	return what + " An operator must determine the outcome.",
		"Do not do it again: not under another step, not with another tool, not in any other way, or it may happen twice. " + "Continue with work that does not depend on it, and tell your user that it is unresolved. effect_status reports the outcome once it is known."
}

// reservedBy returns the amounts that x has reserved in its own task.
func reservedBy(x *wire.Effect) events.Amounts {
	out := events.Amounts{}
	for _, line := range x.Reservation {
		if line.TaskID == x.TaskID && line.Unit != "effects" {
			out[line.Unit] = line.Amount
		}
	}
	return out
}

// describeRefusal returns a sentence that explains why an effect was refused. It returns "" if
// `shown` already contains that reason.
func describeRefusal(x *wire.Effect, shown string) string {
	switch {
	case x.Reason == events.ReasonDuplicate && x.DuplicateOf != "" && !strings.Contains(shown, string(x.DuplicateOf)):
		return " It repeats the action of effect " + string(x.DuplicateOf) + "."
	case x.Refusal != nil && !strings.Contains(shown, x.Refusal.Reason):
		return " The reason given: " + strconv.Quote(x.Refusal.Reason) + "."
	}
	return ""
}

// adviceAfterRefusal returns the next step for an effect that was refused before it was sent.
func adviceAfterRefusal(why events.Reason) string {
	switch why {
	case events.ReasonApprovalDenied:
		return "A person denied it. " + tellUser + " Do not request the same thing again; use a new step only for what your user wants instead."
	case events.ReasonDuplicate:
		return alreadyRequested
	case events.ReasonPolicyDenied:
		return "The owner's policy does not allow it. " + tellUser + " Use a new step only for what your user wants instead."
	case events.ReasonRunCancelled, events.ReasonTaskClosed:
		return "The run or task has ended, and nothing more is sent. " + tellUser
	}
	return newStep
}

// adviceForCode returns the advice for a refusal that left no effect in progress.
func adviceForCode(c wire.Code) string {
	switch c {
	case wire.InputSchemaViolation, wire.InvalidPayload, wire.InvalidRequest, wire.CostUnbounded, wire.RecordTooLarge:
		return "Correct the reported problem, and call the tool again with the same step."
	case wire.BudgetExceeded:
		return "Check the budget tool. Splitting the action into more steps or using another tool does not help, because all steps and tools share the same budget. " + tellUser + " An operator can raise the budget with effectd task amend." + sameStepLater
	case wire.LimitExceeded:
		return "The budget tool shows when the limit resets. Splitting the action or using another tool does not help, because every call counts against the same limit. " + tellUser + " Wait for the reset, or ask an operator to raise the limit with effectd task amend." + sameStepLater
	case wire.ExposureExceeded:
		return "Too much of the budget is held by effects whose outcome is not known. " + tellUser + " Once their outcomes are known, call again with the same step."
	case wire.Paused:
		return "Sending is paused, and only an operator can resume it. Do not work around the pause with another step or tool. " + tellUser +
			" After the pause, call again with the same step and the same payload."
	case wire.PreconditionRequired:
		return "Read the current state of the resource, and call the tool again with the same step, passing that state in " +
			"the \"precondition\" argument."
	case wire.PreconditionUnsupported:
		return "Call the tool again with the same step and without the \"precondition\" argument."
	case wire.PolicyDenied, wire.Forbidden, wire.Unsupported:
		return "You cannot change this restriction, and must not work around it with another tool. " + tellUser
	case wire.TaskClosed, wire.Expired:
		return "The task has ended, and nothing more is sent. " + tellUser + continueElsewhere
	case wire.UnknownTask, wire.RunCancelled, wire.RunFinished:
		return "The run or task has ended or is not yours, and nothing more is sent. " + tellUser
	case wire.UnknownRun:
		return "This server's run belongs to another user, so it accepts no requests from this user. " + tellUser + " Use a separate run, but only for new actions: effectd mcp --run-id."
	case wire.UnknownEffect:
		return "No step with this name was submitted in this run. To submit it, call the operation's tool."
	case wire.UnknownOperation, wire.OperationRetired:
		return "List the tools again: this tool is no longer available."
	}
	return "Call the tool again later, with the same step and the same payload. " + tellUser
}
