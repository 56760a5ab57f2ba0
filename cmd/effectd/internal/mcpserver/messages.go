package mcpserver

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These constants contain advice that is shown to the model. When a request is refused, a model
// tends to look for another way to reach its goal. For that reason, every message about an effect
// that may have happened warns the model not to try an alternative. A message suggests a retry or a
// new step only if the ledger advises it.

const (
	adviceContinuePlan = "Continue with the next step of your plan."
	adviceTellUser     = "Tell your user."

	// This advice is safe even if the effect expires in the meantime, because the repeated call
	// then reports that the step is retryable.
	adviceRetrySameStepLater = " After that, call the tool again with the same step and the same payload."
)

// describeAdvice puts the ledger's advice and verdict for an effect into words.
func describeAdvice(x *wire.Effect) string {
	if x.Fate == wire.FateSuperseded {
		return adviceForSuperseded(x)
	}
	if x.Verdict != nil && x.Verdict.Superseded != nil {
		return adviceUnappliedCorrection + meaningOfAdvice(x)
	}
	return meaningOfAdvice(x)
}

func meaningOfAdvice(x *wire.Effect) string {
	if x.AwaitsReview() {
		return "The action does not stand, but another action that relies on it has been sent. Do not request it again, under any " +
			"step or in any other way. Tell your user that an operator must review the step."
	}
	switch display.UnderlyingAdvice(x) {
	case wire.AdviceCheckFirst:
		return "The tool may have changed something, so check what happened first. A corrected call needs a new step and a new approval."
	case wire.AdviceAccepted:
		return adviceContinuePlan + " Do not request the action again, because the service already has the job. The job can still fail."
	case wire.AdviceDone:
		return adviceContinuePlan + " Calling the tool again with this step has no further effect."
	case wire.AdviceWait:
		if x.State == wire.StatePrepared {
			return "Call effect_status to see the outcome, and do not request the action under another step. Nothing that you or " +
				"your user say in this conversation counts as an approval."
		}
		return "Call effect_status to check on this step. Do not request the action under another step, because the action " +
			"would then happen twice."
	case wire.AdviceRepeat:
		if x.AdmitError != nil {
			return adviceForCode(x.AdmitError.Code)
		}
		return "Call the tool again with the same step and the same payload."
	case wire.AdviceRetry:
		return retryAdvice(x.RetryAfterMS) + describePrerequisites(x.Verdict.Remedy(wire.EffectSubmit, false))
	case wire.AdviceStop:
		return "Do not request it again, even under another step or with a changed payload, and do not try another way. " +
			adviceTellUser
	case wire.AdviceNewStep:
		return adviceForEnded(x)
	}
	next := "Do not do it again under another step, with another tool or in any other way, because the action could happen twice. "
	if x.IsBeingQueried() {
		return next + "Continue with any work that does not depend on this action, and call effect_status later to see the outcome."
	}
	if x.State == wire.StateUnknown {
		return next + "Tell your user that the outcome is unresolved, and continue with any work that does not depend on this " +
			"action. The effect_status tool will report the outcome once it is known."
	}
	return "The action may have happened, or partly happened. " + next + "Tell your user that an operator must check the service's records."
}

// describeSettled describes the outcome and cost of a settled effect.
func describeSettled(x *wire.Effect) (what string) {
	name := cmp.Or(string(x.Operation), "The effect")
	switch c := x.Completion; {
	case x.Undone && x.Returned != nil:
		what = "NOT done: the service performed " + name + ", but has since reported that all of it came back."
	case x.Undone:
		what = name + " was recorded as " + string(x.Outcome) + ", but an operator has since recorded that it was undone."
	case len(x.Contradicted) > 0:
		what = name + " was recorded as " + string(x.Outcome) + "."
		for _, later := range x.Contradicted {
			what += " Later evidence contradicts that record, and reports the outcome " + string(later.Outcome) + "."
		}
	case x.Unapplied != nil && x.Unapplied.Cause == events.UnappliedNoReturnRule:
		what = name + " was recorded as " + string(x.Outcome) + ", but the service may since have reported that it came back."
	case x.StepInDoubt:
		what = "This attempt at " + name + " was recorded as " + string(x.Outcome) + ", but another request for the same step may have taken effect."
	case c != nil && c.Outcome == events.OutcomeSucceeded:
		what = "Done: the service accepted " + name + " and has finished the job."
	case c != nil:
		what = "The service accepted " + name + ", but the job did not succeed (" + string(c.Outcome) + ")."
	case x.Outcome == events.OutcomeSucceeded && x.Means == events.MeansAccepted:
		what = "The service has accepted " + name + "."
	case x.Outcome == events.OutcomeSucceeded:
		what = "Done: " + name + " succeeded."
	case x.Outcome == events.OutcomeNoEffect:
		what = "The ledger has proof that " + name + " did not happen."
	case x.Outcome == events.OutcomePartial:
		what = name + " only partially succeeded."
	default:
		what = name + " was sent, and the service reported that it failed."
	}
	if x.Outcome == events.OutcomeNoEffect && x.Reason != "" && x.Reason != events.ReasonClassified {
		what += " Reason: " + string(x.Reason) + "."
	}
	if x.StepEnded != nil {
		what += " The step was then " + string(x.StepEnded.Reason) + "."
	}
	if x.ProviderRef != "" {
		what += " Reference: " + x.ProviderRef + "."
	}
	if x.Undone && x.HasCost() {
		what += " The service has kept a fee of " + formatAmounts(words.Charged(x)) + "."
	} else if cost := x.Charged; len(cost) > 0 {
		what += " The effect cost " + formatAmounts(cost) + "."
	}
	if len(x.Corrections) > 0 {
		what += " The cost was corrected by an operator."
	}
	return what
}

// describeRefused explains why an effect was refused.
func describeRefused(x *wire.Effect) string {
	if x.Reason == "" {
		return "The effect was refused and never sent. The ledger no longer stores the reason."
	}
	why := wire.RefusalError(x.Reason).Message
	return "The effect was refused and never sent: " + why + "." + describeRefusal(x, why)
}

// describeNotAdmitted describes an effect that has not been admitted, and so is not in flight.
func describeNotAdmitted(x *wire.Effect) string {
	switch {
	case x.State == wire.StatePrepared:
		return "The effect has not been sent, because it is waiting for a person's approval."
	case x.AdmitError != nil:
		return "The effect was not sent (" + string(x.AdmitError.Code) + "), and nothing is in progress."
	}
	return "The effect has been authorized, but has not been sent."
}

// describeInFlight describes an admitted effect that has no outcome yet.
func describeInFlight(x *wire.Effect) string {
	switch x.HeldBy {
	case "":
		return "The effect is still being sent, and the service has not responded yet."
	case wire.HeldByPause:
		return "The effect has not been sent yet, because sending is paused. It will be sent automatically when an operator " +
			"resumes sending, unless it expires first."
	case wire.HeldByFailing:
		return "The effect has not been sent yet, because the service's latest requests failed. It will be sent automatically " +
			"when the service works again, unless it expires first."
	}
	return "The effect has not been sent yet (" + string(x.HeldBy) + "). It will be sent automatically, unless it expires first."
}

// describeIdentity returns a few sentences that identify an effect by its resource and ID. They are
// intended for MCP clients that show only the text of a result, and not its structured content.
func describeIdentity(x *wire.Effect) (text string) {
	if x.Resource != "" {
		text = " Resource: " + strconv.Quote(x.Resource) + "."
	}
	text += " Effect ID: " + string(x.EffectID) + "."
	if x.Replaces != "" {
		text += " It replaces effect " + string(x.Replaces) + ", whose request may have been different."
	}
	if x.Repeat {
		text += " This call repeats an earlier call."
	}
	if caveat := x.Caveat(); caveat != "" && len(x.Contradicted) == 0 && !x.Undone { // describeSettled reports those
		text += " Note that " + caveat + "."
	}
	return text
}

// adviceForMismatch returns advice for a call that reused a step name with a different request.
// x is the effect that the earlier request created.
func adviceForMismatch(x *wire.Effect, isSameTool bool) string {
	other, instead := " If you meant a different action, give it a different step name.", adviceAbandonEarlier
	// A correction also stops a request that is in flight, although it cannot replace that at once.
	canBeStopped := isSameTool && x.Fate == wire.FateUnderway
	isCorrectable := x.Replaceable && x.Advice != wire.AdviceStop // an agent must not search for a payload that the policy allows
	if isCorrectable || canBeStopped {
		other, instead = adviceCorrectEarlier(x.EffectID)+other, adviceReplaceUnsent(x.EffectID)
	}
	switch display.UnderlyingAdvice(x) {
	case wire.AdviceRetry:
		return `To try the earlier action again, call the tool with the original payload and "retry": true.` + other
	case wire.AdviceRepeat:
		return "The effect requested by the earlier call has not been sent. To send it, repeat the earlier call unchanged." + instead
	case wire.AdviceNewStep, wire.AdviceCheckFirst:
		return describeAdvice(x)
	case wire.AdviceStop:
		return "If this is the same action as in the earlier call, do not request it again, and do not try another way." + other
	}
	return "If this is the same action as in the earlier call, do not attempt it again by any means, because the action could happen twice." + other
}

// retryAdvice returns the advice for an attempt that may be retried.
func retryAdvice(afterMS int64) string {
	wait := ""
	if afterMS > 0 {
		wait = "wait " + strconv.FormatInt((afterMS+999)/1000, 10) + "s, then "
	}
	return "If the action is still needed, " + wait + `call the tool again with the same step, the same payload and "retry": true. Do not use another step.`
}

// describeUnknown describes an unknown effect.
func describeUnknown(x *wire.Effect) string {
	if x.Advice == wire.AdviceCheckFirst {
		return "The tool returned an error, so the outcome is unknown."
	}
	what := "The outcome is unknown: the action may have happened."
	if held := reservedAmounts(x); len(held) > 0 {
		what += " The budget for this effect (" + formatAmounts(held) + ") remains reserved."
	}
	if len(x.Deferred) > 0 {
		what += " In addition, " + words.DeferredReport(x.Deferred) + " that could not be applied."
	}
	if x.IsBeingQueried() {
		return what + " No person is needed yet, because " + display.NextQuery(x) + "."
	}
	return what + " An operator must determine the outcome."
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
	case x.Reason == events.ReasonDuplicate && x.KeyReserved && !strings.Contains(shown, "--release-key"):
		return " Tell your user that " + wire.DescribeReservedKey(x.ReservedBy) + "."
	case x.Reason == events.ReasonDuplicate && x.DuplicateOf != "" && !strings.Contains(shown, string(x.DuplicateOf)):
		return " This request is a duplicate of effect " + string(x.DuplicateOf) + "."
	case x.Refusal != nil && !strings.Contains(shown, x.Refusal.Reason):
		return " The stated reason is " + strconv.Quote(x.Refusal.Reason) + "."
	}
	return ""
}

// adviceForCode returns advice for a request that was refused with the given error code. It applies
// only when the refusal did not leave an effect in progress.
func adviceForCode(c wire.Code) string {
	switch c {
	case wire.InputSchemaViolation, wire.InvalidPayload, wire.InvalidRequest, wire.CostUnbounded, wire.RecordTooLarge:
		return "Correct the reported problem, and call the tool again with the same step."
	case wire.ConditionUnmet:
		return "The owner allows this action only under conditions, and you must not work around them with another tool. If the payload is wrong, correct it and call the tool again with the same step. Otherwise, tell your user."
	case wire.BudgetExceeded:
		return "Call the budget tool to see how much is left. Splitting the action into more steps or using another tool does not help, because all steps and tools share the same budget. " + adviceTellUser + " An operator can raise the budget with effectd task amend." + adviceRetrySameStepLater
	case wire.LimitExceeded:
		return "The budget tool shows when the limit resets. Splitting the action or using another tool does not help, because every call counts against the same limit. " + adviceTellUser + " Wait for the reset, or ask an operator to raise the limit with effectd task amend. Waiting does not help an action that costs more than the whole limit." + adviceRetrySameStepLater
	case wire.EffectContextMismatch:
		return "Another client requested this step, so calling the tool again cannot send it. Do not use another step. " + adviceTellUser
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
		// A server with another --run-id would not recognize a repeated step.
		return "The task has ended, so nothing more will be sent. " + adviceTellUser +
			" To continue, an operator must open a new task and restart this server with that task, without changing --run-id."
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
