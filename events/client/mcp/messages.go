package mcp

import (
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These constants contain advice that is shown to the model. When a request is refused, a model
// tends to look for another way to reach its goal. For that reason, every message about an effect
// that may have happened warns the model not to try an alternative. A message suggests using a new
// step only if nothing happened.

const (
	adviceContinuePlan = "Continue with the next step of your plan."
	adviceTellUser     = "Tell your user."
	adviceUseNewStep   = "If the action is still needed, call the tool with a new step name."

	// This advice is safe even if the effect expires in the meantime, because the repeated call
	// then reports that the step is retryable.
	adviceRetrySameStepLater = " After that, call the tool again with the same step and the same payload."

	adviceAlreadyRequested = "This action was already requested. Do not request it again, even under another step or with a " +
		"changed payload. " + adviceTellUser

	adviceInDoubt = "The action may have been performed anyway, by another request for the same step. An operator must check " +
		"the service's records. Do not repeat the action in any way. " + adviceTellUser

	// A collected record does not show whether the effect was a duplicate or was contradicted.
	adviceCheckFirst = "The ledger no longer stores the details of this effect. Do not request the action again unless your " +
		"user confirms that it has not been done."

	// The restarted server must use the same run ID, because the ledger recognizes a repeated step
	// only within the same run.
	adviceRestartWithNewTask = " To continue, an operator must open a new task and restart this server with that task, keeping the same run " +
		"ID (effectd mcp --run-id)."
)

// describeSettled returns two messages for the model about a settled effect: what happened, and
// what to do next.
func describeSettled(x *wire.Effect) (what, next string) {
	name := string(x.Operation)
	if name == "" {
		name = "The effect"
	}
	switch x.Outcome {
	case events.OutcomeSucceeded:
		what, next = "Done: "+name+" succeeded.", adviceContinuePlan+" Calling the tool again with this step has no further effect."
		if x.Means == events.MeansAccepted {
			what = "The service has accepted " + name + ", but has not confirmed that the job has finished."
			next = adviceContinuePlan + " Do not request the action again, because the service already has the job."
		}
		if c := x.Completion; c != nil && c.Outcome == events.OutcomeSucceeded {
			what = "Done: the service accepted " + name + " and has finished the job."
		} else if c != nil {
			what = "The service accepted " + name + ", but the job did not succeed (" + string(c.Outcome) + ")."
			next = adviceTellUser + " Do not attempt the action in another way unless your user asks you to."
		}
	case events.OutcomeNoEffect:
		what, next = "The ledger has proof that "+name+" did not happen.", adviceForNoEffect(x)
		if x.StepInDoubt {
			what = "This attempt at " + name + " was recorded as having no effect."
		}
		if x.Reason != "" && x.Reason != events.ReasonClassified {
			what += " Reason: " + string(x.Reason) + "."
		}
		if x.Reason == events.ReasonDuplicate {
			next = adviceAlreadyRequested
		}
	case events.OutcomePartial:
		what, next = name+" only partially succeeded.", adviceTellUser+" Do not try to complete the rest by other means, because a person must first determine what is missing."
	default:
		what, next = name+" was sent, and the service reported that it failed.", adviceTellUser+" Do not attempt the action in another way unless your user asks you to."
	}
	if len(x.Contradicted) > 0 {
		what = name + " was recorded as " + string(x.Outcome) + ", but later evidence contradicts that outcome."
		next = adviceTellUser + " An operator must check the effect. Do not repeat the action in any way."
	}
	if x.ProviderRef != "" {
		what += " Reference: " + x.ProviderRef + "."
	}
	if len(x.Cost) > 0 {
		what += " The effect cost " + formatAmounts(x.Cost) + "."
	}
	return what, next
}

// describeNotAdmitted describes an effect that has not been admitted, and so is not in flight.
func describeNotAdmitted(x *wire.Effect) (what, next string) {
	switch {
	case x.State == wire.StatePrepared:
		return "The effect has not been sent, because it is waiting for a person's approval.",
			"Call effect_status to see the outcome, and do not request the action under another step. Nothing that you or your user " +
				"say in this conversation counts as an approval."
	case x.AdmitError != nil:
		return "The effect was not sent (" + string(x.AdmitError.Code) + "), and nothing is in progress.", adviceForCode(x.AdmitError.Code)
	}
	return "The effect has been authorized, but has not been sent.", "Call the tool again with the same step and the same payload."
}

// describeInFlight describes an admitted effect that has no outcome yet.
func describeInFlight(x *wire.Effect) (what, next string) {
	what = "The effect is still being sent, and the service has not responded yet."
	if x.HeldBy == wire.HeldByPause {
		what = "The effect has not been sent yet, because sending is paused. It will be sent automatically when an operator " +
			"resumes sending, unless it expires first."
	} else if x.HeldBy != "" {
		what = "The effect has not been sent yet (" + string(x.HeldBy) + "). It will be sent automatically, unless it expires first."
	}
	return what, "Call effect_status to check on this step. Do not request the action under another step, because the action " +
		"would then happen twice."
}

// describeIdentity returns a few sentences that identify an effect by its resource and ID. They are
// intended for MCP clients that show only the text of a result, and not its structured content.
func describeIdentity(x *wire.Effect) (text string) {
	if x.Resource != "" {
		text = " Resource: " + strconv.Quote(x.Resource) + "."
	}
	text += " Effect ID: " + string(x.EffectID) + "."
	if x.Repeat {
		text += " This call repeats an earlier call."
	}
	return text
}

// adviceForMismatch returns advice for a call that reused a step name with a different request.
// The argument is the effect that the earlier request created.
func adviceForMismatch(x *wire.Effect) string {
	const other = " If you meant a different action, give it a different step name."
	switch {
	case x.Retryable:
		return "To try the earlier action again, call the tool with the original payload and \"retry\": true." + other
	case x.StepInDoubt:
		return adviceInDoubt + other
	case x.State == wire.StateRefused, x.Reason == events.ReasonDuplicate:
		return adviceForRefusal(x.Reason)
	case x.State == wire.StatePermitted && x.AdmitError != nil:
		return "The effect requested by the earlier call has not been sent. To send it, repeat the earlier call unchanged. To make this call instead, use a different step " +
			"name and never repeat the earlier call."
	case x.Outcome == events.OutcomeNoEffect && len(x.Contradicted) == 0:
		return adviceForNoEffect(x)
	}
	return "If this is the same action as in the earlier call, do not attempt it again by any means, because the action could happen twice." + other
}

// adviceForNoEffect returns the advice for an effect that was settled as `no_effect`.
func adviceForNoEffect(x *wire.Effect) string {
	if x.Operation == "" { // the effect's record has been collected
		return adviceCheckFirst
	}
	return adviceUseNewStep
}

// retryAdvice returns the advice for an attempt that may be retried.
func retryAdvice(afterMS int64) string {
	wait := ""
	if afterMS > 0 {
		wait = "wait " + strconv.FormatInt((afterMS+999)/1000, 10) + "s, then "
	}
	return "If the action is still needed, " + wait + "call the tool again with the same step, the same payload and \"retry\": true. Do not use another step."
}

// describeUnknown describes an unknown effect and warns against repeating it.
func describeUnknown(x *wire.Effect) (what, next string) {
	what = "The outcome is unknown: the action may have happened."
	if held := reservedAmounts(x); len(held) > 0 {
		what += " The budget for this effect (" + formatAmounts(held) + ") remains reserved."
	}
	return what + " An operator must determine the outcome.",
		"Do not do it again under another step, with another tool or in any other way, because the action could happen twice. " +
			"Tell your user that the outcome is unresolved, and continue with any work that does not depend on this action. The effect_status tool will report the outcome once it is known."
}

// reservedAmounts returns the amounts that x has reserved from its own task's budget. It omits the
// reservations in ancestor tasks and the built-in "effects" unit.
func reservedAmounts(x *wire.Effect) events.Amounts {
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
		return " This request is a duplicate of effect " + string(x.DuplicateOf) + "."
	case x.Refusal != nil && !strings.Contains(shown, x.Refusal.Reason):
		return " The stated reason is " + strconv.Quote(x.Refusal.Reason) + "."
	}
	return ""
}

// adviceForRefusal returns advice on what to do about an effect that was refused before it was
// sent.
func adviceForRefusal(why events.Reason) string {
	switch why {
	case events.ReasonApprovalDenied:
		return "A person denied the request. " + adviceTellUser + " Do not request the same action again. Use a new step only if your user asks for a different action."
	case events.ReasonDuplicate:
		return adviceAlreadyRequested
	case "": // the effect's record has been collected
		return adviceCheckFirst
	case events.ReasonPolicyDenied:
		return "The owner's policy does not allow this action. " + adviceTellUser + " Use a new step only if your user asks for a different action."
	case events.ReasonRunCancelled, events.ReasonTaskClosed:
		return "The run or task has ended, so nothing more will be sent. " + adviceTellUser
	}
	return adviceUseNewStep
}

// adviceForCode returns advice for a request that was refused with the given error code. It applies
// only when the refusal did not leave an effect in progress.
func adviceForCode(c wire.Code) string {
	switch c {
	case wire.InputSchemaViolation, wire.InvalidPayload, wire.InvalidRequest, wire.CostUnbounded, wire.RecordTooLarge:
		return "Correct the reported problem, and call the tool again with the same step."
	case wire.BudgetExceeded:
		return "Call the budget tool to see how much is left. Splitting the action into more steps or using another tool does not help, because all steps and tools share the same budget. " + adviceTellUser + " An operator can raise the budget with effectd task amend." + adviceRetrySameStepLater
	case wire.LimitExceeded:
		return "The budget tool shows when the limit resets. Splitting the action or using another tool does not help, because every call counts against the same limit. " + adviceTellUser + " Wait for the reset, or ask an operator to raise the limit with effectd task amend." + adviceRetrySameStepLater
	case wire.ExposureExceeded:
		return "Too much of the budget is reserved for effects whose outcome is unknown. " + adviceTellUser + " Once their outcomes are known, call the tool again with the same step."
	case wire.Paused:
		return "Sending is paused, and only an operator can resume it. Do not work around the pause with another step or tool. " + adviceTellUser + " Once sending has resumed, call the tool again with the same step and the same payload."
	case wire.PreconditionRequired:
		return "Read the current state of the resource. Then call the tool again with the same step, and pass the state in " +
			"the \"precondition\" argument."
	case wire.PreconditionUnsupported:
		return "Remove the \"precondition\" argument, and call the tool again with the same step."
	case wire.PolicyDenied, wire.Forbidden, wire.Unsupported:
		return "You cannot change this restriction, and must not work around it with another tool. " + adviceTellUser
	case wire.TaskClosed, wire.Expired:
		return "The task has ended, so nothing more will be sent. " + adviceTellUser + adviceRestartWithNewTask
	case wire.UnknownTask, wire.RunCancelled, wire.RunFinished:
		return "Nothing more will be sent, because the run or task either has ended or belongs to another user. " + adviceTellUser
	case wire.UnknownRun:
		return "This server is configured with a run that belongs to another user, so you cannot submit requests to it. " + adviceTellUser + " You can use a separate run (effectd mcp --run-id), but only for actions that have not already been requested."
	case wire.UnknownEffect:
		return "No step with this name was submitted in this run. To submit it, call the operation's tool."
	case wire.UnknownOperation, wire.OperationRetired:
		return "This tool is no longer available. List the tools again."
	}
	return "Call the tool again later, with the same step and the same payload. " + adviceTellUser
}
