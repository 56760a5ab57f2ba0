package mcp

import (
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

// adviceForEnded returns the advice for an effect whose advice is `new_step`.
func adviceForEnded(x *wire.Effect) string {
	switch {
	case x.Reason == events.ReasonRunCancelled, x.Reason == events.ReasonTaskClosed:
		return "The run or task has ended, so nothing more will be sent. " + adviceTellUser
	case x.Replaceable:
		return adviceReplaceEnded(x.EffectID)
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
		adviceCorrectEarlier(id), "").Replace(r.Next)
	r.Earlier.dropReplacement()
}
