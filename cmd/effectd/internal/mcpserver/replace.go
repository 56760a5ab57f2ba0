package mcpserver

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the advice about correcting a step in place.

// These sentences are for a step that cannot be replaced, or a tool that has no `replaces` argument.
const (
	adviceNewStep        = "If the action is still needed, correct the cause, and call the tool with a new step name."
	adviceAbandonEarlier = " To make this call instead, use a different step name and never repeat the earlier call."
)

// These sentences are for a correction that has not been applied, and for the request that it has stopped.
const (
	adviceSupersededPayload   = "Do not send this payload again, under any step or in any other way. " + adviceTellUser
	adviceTooLate             = "Do not request the action again, under any step or in any other way. Tell your user that the correction was not applied."
	adviceUnappliedCorrection = "Tell your user that a correction of this step has not been applied, and that this result is for the earlier request. "
	adviceKeepReplaces        = ` A repeated call needs the same "replaces".`
)

// isTooLate reports whether a correction has found that the earlier request has happened, or may have.
func isTooLate(m *wire.Mismatch) bool {
	return m.Stopped && slices.Contains([]wire.Advice{wire.AdviceDone, wire.AdviceAccepted, wire.AdviceAskOperator, wire.AdviceCheckFirst}, m.Advice)
}

func callToReplace(id events.EffectID) string {
	return `call the tool with the same step, the right payload and "replaces": ` + strconv.Quote(string(id)) + "."
}

func adviceReplaceEnded(id events.EffectID) string {
	return "If the action is still needed, correct the cause, and " + callToReplace(id) + " Do not use another step."
}

func adviceReplaceUnsent(id events.EffectID) string {
	return " To make this call instead, " + callToReplace(id)
}

func adviceCorrectEarlier(id events.EffectID) string {
	return " If the earlier call was wrong, " + callToReplace(id)
}

func adviceContinueCorrection(id events.EffectID) string {
	return " To apply the correction, " + callToReplace(id)
}

// adviceForSuperseded returns the advice for an effect whose step has the fate `superseded`.
func adviceForSuperseded(x *wire.Effect) string {
	const stopped = "A correction has stopped this request. Do not send its payload again, and do not use another step."
	if x.Replaceable {
		return stopped + adviceContinueCorrection(x.EffectID)
	}
	return stopped + " " + adviceTellUser
}

var meaningByPrerequisite = map[wire.Prerequisite]string{
	wire.AfterResume:     "an operator must resume sending",
	wire.AfterPolicy:     "the owner's policy must allow the request",
	wire.AfterRoom:       "the budget and the limits must have room",
	wire.AfterTask:       "this server must run with another open task",
	wire.AfterAllow:      "the owner must allow the operation after the gap in the ledger's history",
	wire.AfterCorrection: "the payload must be corrected",
}

// describePrerequisites returns a sentence with the conditions of a remedy, or "". r may be nil.
func describePrerequisites(r *wire.Remedy) string {
	if r == nil || len(r.After) == 0 {
		return ""
	}
	var conditions []string
	for _, p := range r.After {
		conditions = append(conditions, cmp.Or(meaningByPrerequisite[p], string(p)))
	}
	return " First, " + strings.Join(conditions, ", and ") + "."
}

// hasRunOrTaskEnded reports whether x cannot continue in its run and task. Only the effect's reason shows
// that if the ledger offers no replacement.
func hasRunOrTaskEnded(x *wire.Effect) bool {
	if replace := x.Verdict.Remedy(wire.EffectSubmit, true); replace != nil {
		return slices.Contains(replace.After, wire.AfterTask)
	}
	return x.Reason == events.ReasonRunCancelled || x.Reason == events.ReasonTaskClosed
}

// adviceForEnded returns the advice for an effect whose advice is `new_step`.
func adviceForEnded(x *wire.Effect) string {
	switch {
	case hasRunOrTaskEnded(x):
		return "The run or task has ended, so nothing more will be sent. " + adviceTellUser
	case x.Replaceable:
		return adviceReplaceEnded(x.EffectID) + describePrerequisites(x.Verdict.Remedy(wire.EffectSubmit, true))
	case x.NotReplaceable != "":
		return "The effect cannot be replaced, because " + x.NotReplaceable + ". Do not use another step, unless the user confirms that the action " +
			"has not been performed in any other way."
	}
	return adviceNewStep
}

// dropReplacement adapts r, which may be nil, to a tool that has no `replaces` argument.
func (r *Result) dropReplacement() {
	if r == nil {
		return
	}
	id := r.EffectID
	if r.Earlier != nil {
		id = r.Earlier.EffectID
	}
	r.Replaceable = false
	r.Next = strings.NewReplacer(adviceReplaceEnded(id), adviceNewStep, adviceReplaceUnsent(id), adviceAbandonEarlier,
		adviceCorrectEarlier(id), "", adviceContinueCorrection(id), "").Replace(r.Next)
	r.Earlier.dropReplacement()
}

// newUnreadCorrectionResult is the refusal of a correction that has not reached the ledger.
func newUnreadCorrectionResult(step events.CausalID, refusal *wire.Error) Result {
	r := newRefusedResult(step, refusal)
	r.Next += " The earlier request has not been stopped, so do not request the action under another step."
	r.failed = false // invariant T4
	return r
}
