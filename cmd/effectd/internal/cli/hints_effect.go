package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the hints that suggest the next step for an effect. They only put the ledger's
// advice into words, so that following a hint never executes the effect a second time.

const (
	unknownOutcomeWarning = "the effect may have happened, so do not submit it as a new request; "
	settleHint            = "an operator can record the proven outcome: effectd settle EFFECT"
	queryHint             = "an operator can query the service: effectd reconcile EFFECT"
	resubmitHint          = "an operator can resend the request with the same key: effectd reconcile EFFECT --method resubmit_same_key"
)

// RecoveryOptions lists the reconciliation methods that are available for unknown effects.
type RecoveryOptions struct{ Query, Resubmit bool }

// Hint returns the hint for a single effect whose outcome is unknown, listing the available ways to
// resolve it.
func (r RecoveryOptions) Hint() HintTemplate {
	hint := HintTemplate(unknownOutcomeWarning)
	if r.Query {
		hint += queryHint + "; or "
	}
	if r.Resubmit {
		hint += resubmitHint + "; or "
	}
	return hint + settleHint
}

// LookUpRecoveryOptions returns the reconciliation methods available for at least one of the
// effects. If a contract cannot be read, the operation is assumed to support queries, because a
// query is always safe to try. Only the ledger decides whether a resubmission is safe.
func (e *Env) LookUpRecoveryOptions(effects ...wire.Effect) (r RecoveryOptions) {
	if e.Ledger == nil || len(effects) == 0 {
		return RecoveryOptions{Query: true}
	}
	// if the lookup fails, the hint is just less specific
	registered, _ := e.Ledger.Operations(e.Ctx)
	for _, x := range effects {
		i := slices.IndexFunc(registered.Items, func(o wire.Operation) bool { return o.Name == x.Operation && o.Version == x.Version })
		r.Query = r.Query || i < 0 || registered.Items[i].Supports[string(events.GuaranteeQuery)]
		r.Resubmit = r.Resubmit || x.Resubmittable
	}
	return r
}

// PrintUnknownEffectHint prints the hint for an unknown effect.
func (e *Env) PrintUnknownEffectHint(x *wire.Effect) {
	if e.JSON {
		return
	}
	ways := e.LookUpRecoveryOptions(*x)
	hint := e.CollectPlaceholders(x).Expand(ways.Hint())
	if x.ByCaller {
		hint = unknownCallHint(x, ways.Query)
	}
	e.Note("  → %s", hint)
}

// PrintUnknownListingHint prints the hint for a listing that contains unknown effects. The effects
// argument is optional, and is used to make the hint more specific.
func (e *Env) PrintUnknownListingHint(effects ...wire.Effect) {
	if e.JSON {
		return
	}
	text, ways := "effects in the unknown state may have happened, so do not submit them as new requests; ", e.LookUpRecoveryOptions(effects...)
	if ways.Query {
		text += "an operator can query the services: effectd reconcile --all"
	} else {
		text += settleHint
	}
	if ways.Resubmit {
		text += "; or resend the requests with the same keys, if their contracts allow it: effectd reconcile --all --method " +
			"resubmit_same_key"
	}
	e.Note("  → %s", text)
}

// adviceHint puts the ledger's advice for an effect into words, with the commands that carry it
// out.
func adviceHint(x *wire.Effect) string {
	advice, id := x.AdviceOrFallback(), display.ShellWord(string(x.EffectID))
	step := FormatStepFlags(string(x.RunID), OriginalCausalID(x))
	hint, hasReplacements := advice.Meaning(), x.Replaceable || x.NotReplaceable != ""
	switch guarded := guardedCallHint(x); {
	case guarded != "":
		hint = guarded
	case x.LatestAttempt != "":
		hint = "this step has been retried; to see the latest attempt, run: effectd get " + display.ShellWord(string(x.LatestAttempt))
		if x.ReplacedBy != "" {
			hint = "this attempt has been replaced; to see the latest attempt, run: effectd get " + display.ShellWord(string(x.LatestAttempt))
		}
		if advice == wire.AdviceAskOperator {
			hint = advice.Meaning() + "; " + hint
		}
	case x.ByCaller:
		return callHint(x)
	case advice == wire.AdviceAskOperator && x.State == wire.StateUnknown:
		hint = Placeholders{"EFFECT": id}.Expand(RecoveryOptions{Query: !x.Guarded, Resubmit: x.Resubmittable}.Hint())
	case advice == wire.AdviceCheckFirst:
		hint += "; an operator can record what happened: effectd settle " + id
	case advice == wire.AdviceWait && x.BlockedBy != nil:
		hint = "an approval alone would not send the effect now (" + x.BlockedBy.Message + "); to see its state, run: effectd get " + id
	case advice == wire.AdviceWait:
		hint = "wait for the effect's outcome: effectd get " + id + " --wait terminal"
	case advice == wire.AdviceRepeat && x.AdmitError != nil && x.AdmitError.Code == wire.EffectContextMismatch:
		hint = "repeating this request will not send the effect; use the context flags and the kind of credentials of the first request, " +
			"or run effectd withdraw " + id + " and then follow its hint"
		if x.Replaceable {
			hint += " to submit the action with --replace " + step
		}
	case advice == wire.AdviceRepeat && x.AdmitError != nil && x.AdmitError.Code == wire.RunFinished:
		hint = "the effect will never be sent, because its run has finished; if you still need the action, run effectd withdraw " + id +
			" and then submit it in another run"
	case advice == wire.AdviceRepeat && x.AdmitError != nil:
		hint = "the effect will not be sent automatically; " + admissionRemedy(x.AdmitError) + "; the producer must then repeat the request with " + step
	case advice == wire.AdviceRepeat:
		hint = "the effect will not be sent until its producer admits it, or submits the same request with " + step +
			", with the kind of credentials (key or token) that prepared it"
	case advice == wire.AdviceRetry:
		delay := ""
		if x.RetryAfterMS > 0 {
			delay = "wait " + words.Duration(time.Duration(x.RetryAfterMS)*time.Millisecond) + " as the service requested, then "
		}
		hint = "the effect did not happen; "
		if x.Replaceable {
			hint += "a changed request needs --replace; "
		}
		hint += "to try again, " + delay + "submit the same request with --retry " + step
	case advice == wire.AdviceStop:
		hint += stopDetail(x)
	case advice == wire.AdviceNewStep && x.Undone:
		hint = "its business key is free; " + nextAttemptHint(x)
	case advice == wire.AdviceNewStep && x.RetryNumber == events.MaxStepAttempts && !hasReplacements:
		hint = fmt.Sprintf("the step has used all %d attempts, and none of them took effect; %s", events.MaxStepAttempts, nextAttemptHint(x))
	case advice == wire.AdviceNewStep:
		hint = "the step has ended without performing the action; " + nextAttemptHint(x)
		if x.Outcome != events.OutcomeFailed && !hasReplacements { // it may be retryable apart from its task
			hint += "; do not also retry this step under another task"
		}
		if KeepsKeyAfterCorrection(x) && !x.Replaceable {
			hint += "; first, an operator must release its business key: effectd correct " + id + " --release-key --source TEXT --reference TEXT"
		}
	}
	if caveat := x.Caveat(); caveat != "" {
		return caveat + "; " + hint
	}
	return hint
}

// FormatStepFlags returns the flags that name a step.
func FormatStepFlags(run, step string) string {
	flag := func(name, value string) string {
		if strings.HasPrefix(value, "-") { // as a separate word, the value would be parsed as a flag
			return name + "=" + display.ShellWord(value)
		}
		return name + " " + display.ShellWord(value)
	}
	return flag("--run-id", run) + " " + flag("--step", step)
}

const alreadySentHint = "the ledger's owner has recorded this request's key as already sent; the service's records have the outcome"

// stopDetail returns the clause that tells the user where to find out why an effect was stopped.
func stopDetail(x *wire.Effect) string {
	const duplicate = "; the effect was not sent, because another effect held its business key at the time, or was waiting for approval with it; "
	switch {
	case x.AlreadySent:
		return "; " + alreadySentHint
	case x.Reason == events.ReasonDuplicate && x.DuplicateOf != "":
		return duplicate + "to see the outcome of the earlier effect, run: effectd get " + display.ShellWord(string(x.DuplicateOf))
	case x.Reason == events.ReasonDuplicate:
		return duplicate + "an operator can find the earlier effect by running: effectd get " + display.ShellWord(string(x.EffectID))
	case x.Undone && x.BusinessKey != "":
		return "; another effect may have replaced it; to list the effects with its business key, run: effectd list --search " + display.ShellWord(x.BusinessKey)
	case x.Reason == events.ReasonPolicyDenied:
		return "; " + string(adviceByCode[wire.PolicyDenied])
	case x.Advice == "":
		return "; the node is too old to give advice, so this is the most cautious advice"
	}
	return "; to see what happened to the effect, run: effectd history " + display.ShellWord(string(x.EffectID))
}

// OriginalCausalID returns the causal ID under which the effect's step was first submitted, without
// the "#n" suffix that later attempts carry.
func OriginalCausalID(x *wire.Effect) string {
	if x.RetryNumber == 0 {
		return string(x.CausalID)
	}
	return strings.TrimSuffix(string(x.CausalID), "#"+strconv.Itoa(x.RetryNumber))
}

// PrintEffectHints prints the next-step hints for an effect after the effect has been displayed.
func (e *Env) PrintEffectHints(x *wire.Effect) {
	switch advice := x.AdviceOrFallback(); {
	case advice == wire.AdviceAskOperator && x.State == wire.StateUnknown:
		e.PrintUnknownEffectHint(x)
	case advice == wire.AdviceDone && x.LatestAttempt == "", e.JSON && !x.State.Terminal():
	default:
		e.Note("  → %s", Sanitize(adviceHint(e.restateBlocker(x))))
	}
	if x.NotDone != nil && x.NotDone.BeforeGap {
		e.Note("warning: the step is %s", words.GapWarning)
	}
	if hint := operatorHint(x); hint != "" {
		e.Note("  → %s", Sanitize(hint))
	}
	if !e.JSON && !x.Guarded && x.Outcome != events.OutcomeSucceeded && x.Evidence != nil && x.Evidence.Status != 0 {
		e.Note("  → an operator can read the service's response, if it was stored: effectd response %s", x.EffectID)
	}
	if !e.JSON && x.Outcome != events.OutcomeSucceeded && x.Evidence != nil && x.Evidence.Source == "caller" {
		e.Note("  → an operator can read the producer's error, if it reported one: effectd response %s", x.EffectID)
	}
}

// operatorHint tells what an operator can do about a step that its producer has left, or returns "".
func operatorHint(x *wire.Effect) string {
	id := display.ShellWord(string(x.EffectID))
	isOverLimit := x.Advice == wire.AdviceRepeat && x.AdmitError != nil && x.AdmitError.Shortfall != nil
	isZeroed := len(x.Corrections) > 0 && !x.HasCost() && !words.IsFree(x.MaxCost)
	hasLogFormat6 := x.Replaceable || x.NotReplaceable != ""
	switch {
	case x.Guarded, x.LatestAttempt != "", x.Dismissed != nil:
	case isZeroed && x.Advice == wire.AdviceDone && x.BusinessKey != "":
		return "the cost is zero, but the business key is still held; if the payment was returned and must be made again, run: effectd correct " +
			id + " --release-key --source TEXT --reference TEXT"
	case !hasLogFormat6, x.ByCaller:
	case isOverLimit:
		return "once there is room, an operator can also send it: effectd retry " + id
	case x.Retryable && x.Receipt != nil:
		return "unless the producer's own expiry has passed, an operator can also send it: effectd retry " + id
	}
	return ""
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

// KeepsKeyAfterCorrection reports whether x or its job failed at a cost, and its corrections have left
// its business key held.
func KeepsKeyAfterCorrection(x *wire.Effect) bool {
	isHeld := len(x.Corrections) > 0 && x.Outcome == events.OutcomeFailed && !words.IsFree(x.Cost)
	if job := x.Completion; job != nil {
		isHeld = len(x.Corrections) > 0 && x.Corrections[0].At > job.At && job.Outcome == events.OutcomeFailed && isJobCharged(x)
	}
	for _, c := range x.Corrections {
		isHeld = !c.ReleaseKey && (isHeld || !words.IsFree(c.Cost))
	}
	return isHeld && x.BusinessKey != ""
}

// isJobCharged reports whether anything remained charged for x when its job completed.
func isJobCharged(x *wire.Effect) bool {
	for _, amounts := range []events.Amounts{x.Cost, x.Completion.Cost} {
		for u := range amounts {
			if x.Cost[u]+x.Completion.Cost[u] > x.Completion.Released[u] {
				return true
			}
		}
	}
	return false
}
