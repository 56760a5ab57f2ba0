package cli

import (
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file puts the ledger's advice for an effect into words. The commands that continue or close its
// step come from the verdict, in hints_remedy.go.

// CheckBeforeNewStep warns against requesting an action that an earlier step may have performed.
const CheckBeforeNewStep = "do not request the action in another way until an operator has confirmed from the service's records that no step has performed it"

const stillAsking = "the effect may have happened, so do not submit it as a new request; the node is still asking the service"

// PrintEffectHints prints the advice and the remedies for an effect after the effect has been displayed.
func (e *Env) PrintEffectHints(x *wire.Effect) {
	if e.JSON && !x.State.Terminal() {
		return
	}
	if x.AdviceOrFallback() != wire.AdviceDone || x.LatestAttempt != "" {
		e.Note("  → %s", Sanitize(e.describeAdvice(e.restateBlocker(x))))
	}
	if x.NotDone != nil && x.NotDone.BeforeGap {
		e.Note("warning: the step is %s", words.GapWarning)
	}
	e.PrintRemedies(x)
	switch {
	case e.JSON, x.Outcome == events.OutcomeSucceeded, x.Evidence == nil:
	case x.Evidence.Source == string(events.MethodQuery): // the response to a query is never stored
	case !x.Guarded && x.Evidence.Status != 0:
		e.Note("  → an operator can read the service's response, if it was stored: %s", forOperator(hint.New("response", "%s", x.EffectID)))
	}
}

// forOperator marks a command that several roles may run, but whose result only an operator gets.
func forOperator(c hint.Command) hint.Command {
	c.Role = events.RoleOperator
	return c
}

// EffectHint returns the advice and the remedies for an effect, as the hint of an error.
func (e *Env) EffectHint(x *wire.Effect) string {
	lines := append([]string{e.describeAdvice(x)}, e.describeRemedies(x)...)
	for i, line := range lines {
		lines[i] = Sanitize(line)
	}
	return strings.Join(lines, "\n  → ")
}

// describeAdvice explains where an effect stands, including any caveat.
func (e *Env) describeAdvice(x *wire.Effect) string {
	var text string
	switch advice := x.AdviceOrFallback(); {
	case x.LatestAttempt != "":
		text = e.describeLaterAttempt(x)
	case x.ByCaller && x.State == wire.StateDispatched:
		return x.Next() + "; " + e.CallDeadlineHint(x)
	case x.ByCaller && x.AlreadySent:
		return x.Next()
	case x.Guarded && e.describeGuardedAdvice(x) != "":
		text = e.describeGuardedAdvice(x)
	case advice == wire.AdviceRepeat:
		text = e.describeAdmission(x)
	case x.ByCaller && advice == wire.AdviceStop:
		return addressProducer(x) + x.Next() + e.stopDetail(x)
	case advice == wire.AdviceStop && x.Verdict != nil && x.Verdict.Instead != "":
		text = addressProducer(x) + advice.Meaning() + ", unless an operator asks for it" + e.stopDetail(x)
	case advice == wire.AdviceStop:
		text = addressProducer(x) + advice.Meaning() + e.stopDetail(x)
	case x.IsBeingQueried(): // the verdict's outlook follows, with the time
		text = stillAsking
	case advice == wire.AdviceWait && !x.ByCaller:
		text = e.describeWait(x)
	case x.Verdict == nil && x.ByCaller:
		return x.Next()
	case x.Verdict == nil:
		text = describeBareAdvice(x)
	default:
		text = describeEnd(x)
	}
	if caveat := x.Caveat(); caveat != "" {
		return caveat + "; " + text
	}
	return text
}

// addressProducer introduces the advice `stop` if an operator can nevertheless have the work done.
func addressProducer(x *wire.Effect) string {
	hasOtherWay := x.Verdict != nil && x.Verdict.Instead != ""
	if !hasOtherWay && x.Verdict.Remedy(wire.EffectRetry, true) == nil {
		return ""
	}
	return "advice for the producer: "
}

func (e *Env) describeLaterAttempt(x *wire.Effect) string {
	text := "this step has been retried"
	if x.ReplacedBy != "" {
		text = "this attempt has been replaced"
	}
	if x.IsBeingQueried() {
		text = stillAsking + "; " + text
	} else if advice := display.UnderlyingAdvice(x); advice == wire.AdviceAskOperator {
		text = advice.Meaning() + "; " + text
	}
	return text + "; to see the latest attempt, run: " + e.Suggest(hint.New("get", "%s", x.LatestAttempt))
}

func (e *Env) describeWait(x *wire.Effect) string {
	get := hint.New("get", "%s", x.EffectID)
	if x.BlockedBy != nil {
		return "an approval alone would not send the effect now (" + x.BlockedBy.Message + "); to see its state, run: " + e.Suggest(get)
	}
	return "wait for the effect's outcome: " + e.Suggest(get.With("--wait terminal"))
}

// describeAdmission explains why a permitted effect has not been admitted.
func (e *Env) describeAdmission(x *wire.Effect) string {
	switch refusal := x.AdmitError; {
	case HasFinishedRun(x):
		return "the effect will never be sent, because its run has finished"
	case refusal == nil && x.ByCaller:
		return "the action has not begun, and begins only when its producer calls again with the same key"
	case refusal == nil:
		return "the effect will not be sent until its producer admits it or submits the same request, with the kind of credentials " +
			"(key or token) that prepared it"
	case refusal.Code == wire.EffectContextMismatch:
		return "repeating this request will not send the effect; use the context flags and the kind of credentials of the first request"
	default:
		return "the effect will not be sent automatically; " + e.admissionRemedy(refusal)
	}
}

// HasFinishedRun reports whether the run of a permitted effect has finished. The effect keeps its last
// refusal, so only the verdict's obstacles show that the run has finished since then.
func HasFinishedRun(x *wire.Effect) bool {
	if x.AdmitError != nil && x.AdmitError.Code == wire.RunFinished {
		return true
	}
	return x.Verdict != nil && slices.ContainsFunc(x.Verdict.Obstacles, func(o wire.Obstacle) bool {
		return o.Why == "its run has finished" || o.Why == "its run has ended"
	})
}

// describeEnd explains the advice for an attempt that is not waiting, and leaves the next step to the remedies.
func describeEnd(x *wire.Effect) string {
	var text string
	switch advice := display.UnderlyingAdvice(x); {
	case advice == wire.AdviceAskOperator && x.ByCaller:
		return strings.TrimSuffix("the action may have happened, so do not use another key; "+x.RunningWarning(), "; ")
	case advice == wire.AdviceAskOperator && x.State == wire.StateUnknown:
		return "the effect may have happened, so do not submit it as a new request"
	case advice != wire.AdviceRetry && advice != wire.AdviceNewStep:
		return advice.Meaning()
	case x.Fate == wire.FateSuperseded && x.Replaceable:
		text = "a correction has stopped this request; only its producer can go back to these or earlier values, with --replaces " +
			hint.Quote(string(x.EffectID))
	case x.Fate == wire.FateSuperseded:
		text = "a correction has stopped this request, which is not sent unless its producer returns to it"
	case x.Undone:
		text = "the action no longer stands"
	case x.Reason == events.ReasonConditionUnmet && x.Replaceable:
		text = "an effect that it refers to has been returned, replaced, contradicted or corrected, so this payload is never sent; " +
			"if you still need the action, refer to the effect that has taken its place"
	case advice == wire.AdviceRetry:
		text = describeRetryable(x)
	case x.Replaceable:
		text = "the attempt has ended without performing the action; fix the cause before you request it again"
	case x.NotReplaceable == "": // the log's format has no replacements
		return describeBareAdvice(x)
	default:
		text = "the attempt has ended without performing the action"
	}
	if x.NotReplaceable != "" && x.ByCaller {
		return text + "; " + x.Next()
	}
	if x.AwaitsReview() {
		return text + "; its producer cannot replace it, because " + x.NotReplaceable + "; do not request it under another step"
	}
	if x.NotReplaceable != "" && !x.Retryable {
		text += "; its producer cannot replace it, because " + x.NotReplaceable + "; " + CheckBeforeNewStep
	}
	return text
}

// describeBareAdvice names the flags that carry out the advice, for a ledger that offers no remedy for it.
func describeBareAdvice(x *wire.Effect) string {
	const ended = "the step has ended without performing the action; "
	step := FormatStepFlags(string(x.RunID), display.OriginalCausalID(x))
	switch advice := x.AdviceOrFallback(); {
	case advice == wire.AdviceRetry:
		return describeRetryable(x) + "; to try again, submit the same request with --retry " + step
	case advice != wire.AdviceNewStep:
		return advice.Meaning()
	case x.Replaceable:
		return ended + "if you still need it, and have not requested it elsewhere, fix the cause and submit it with --replace " + step
	case x.NotReplaceable != "":
		return ended + "the effect cannot be replaced, because " + x.NotReplaceable + "; " + CheckBeforeNewStep
	}
	return ended + "if you still need it, fix the cause and submit it with a new --step; do not also retry this step under another task"
}

func describeRetryable(x *wire.Effect) string {
	if x.RetryAfterMS == 0 {
		return "the effect did not happen"
	}
	return "the effect did not happen; before a retry, wait " + words.Duration(time.Duration(x.RetryAfterMS)*time.Millisecond) + " as the service requested"
}

// describeGuardedAdvice returns "" if the usual words apply. Only the agent can send or repeat a guarded call.
func (e *Env) describeGuardedAdvice(x *wire.Effect) string {
	switch x.Advice {
	case wire.AdviceCheckFirst:
		return "the tool returned an error, and may have changed something; check what happened before the agent repeats the call"
	case wire.AdviceStop:
		if x.State == wire.StateRefused {
			return "the call was not sent, and will not be"
		}
	case wire.AdviceRepeat:
		if x.AdmitError != nil {
			return "the call has not started; " + e.admissionRemedy(x.AdmitError) + "; then tell the agent to continue"
		}
		return "the call has not started; tell the agent to continue, unless it is still waiting for an earlier call"
	case wire.AdviceRetry, wire.AdviceNewStep:
		if x.Outcome == events.OutcomeFailed {
			return "the call failed; if you still need the action, ask the agent for a corrected call"
		}
		return "if you still need the action, ask the agent to call the tool again"
	}
	return ""
}

// FormatStepFlags returns the flags that name a step.
func FormatStepFlags(run, step string) string {
	flag := func(name, value string) string {
		if strings.HasPrefix(value, "-") { // as a separate word, the value would be parsed as a flag
			return name + "=" + hint.Quote(value)
		}
		return name + " " + hint.Quote(value)
	}
	return flag("--run-id", run) + " " + flag("--step", step)
}

const alreadySentHint = "the ledger's owner has recorded this request's key as already sent; the service's records have the outcome"

// stopDetail returns the clause that tells the user where to find out why an effect was stopped.
func (e *Env) stopDetail(x *wire.Effect) string {
	const duplicate = "; the effect was not sent, because another effect held its business key at the time, or was waiting for approval with it; "
	switch {
	case x.AlreadySent:
		return "; " + alreadySentHint
	case x.KeyReserved && x.ReservedBy != x.EffectID:
		return "; " + wire.DescribeReservedKey(x.ReservedBy)
	case x.Reason == events.ReasonDuplicate && x.DuplicateOf != "":
		return duplicate + "to see the outcome of the earlier effect, run: " + e.Suggest(hint.New("get", "%s", x.DuplicateOf))
	case x.Reason == events.ReasonDuplicate:
		return duplicate + "an operator can find the earlier effect by running: " + e.Suggest(forOperator(hint.New("get", "%s", x.EffectID)))
	case x.Undone && x.BusinessKey != "" && x.StepEnded == nil:
		return "; another effect may have replaced it; to list the effects with its business key, run: " + e.Suggest(hint.New("list", "--search %s", x.BusinessKey))
	case x.Reason == events.ReasonPolicyDenied:
		return "; " + e.adviceForDenial()
	}
	return "; to see what happened to the effect, run: " + e.Suggest(hint.New("history", "%s", x.EffectID))
}

// restateBlocker returns x, or a copy in which the amounts of BlockedBy are formatted for people.
func (e *Env) restateBlocker(x *wire.Effect) *wire.Effect {
	if x.BlockedBy == nil {
		return x
	}
	shown := *x
	shown.BlockedBy = &wire.AdmitError{Code: x.BlockedBy.Code, Message: e.Units().AdmitError(x.BlockedBy)}
	return &shown
}
