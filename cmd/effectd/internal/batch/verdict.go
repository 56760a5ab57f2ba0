package batch

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file puts a step's verdict into the terms of a file.

const runAgain = "run the command again"

// predicateOf returns the ledger's words for a fate, so that they can follow "the step".
func predicateOf(fate wire.Fate) string {
	switch text := words.Fate(&wire.Effect{Fate: fate}); fate {
	case wire.FateUnknown:
		return text
	default:
		return "is " + text
	}
}

func (a *attempt) predicate() string {
	if a.obstacle != "" {
		return "cannot be replaced, because " + a.obstacle
	}
	return predicateOf(a.fate)
}

// nextStep describes how the row of x continues. It prefers the remedies of the producer, who has the file.
func nextStep(x *wire.Effect) string {
	advice := x.AdviceOrFallback()
	switch {
	case advice == wire.AdviceDone:
		return "-"
	case x.IsBeingQueried():
		return "may have happened, and the node is still asking the service; " + runAgain + " to see the outcome"
	case advice == wire.AdviceWait:
		return "in progress; " + runAgain + " to see the outcome"
	case x.Verdict == nil:
		return advice.Meaning()
	}
	remedies := x.Verdict.Remedies
	if i := slices.IndexFunc(remedies, func(r wire.Remedy) bool { return r.Verb == wire.EffectSubmit }); i >= 0 {
		return describeRerun(x, remedies[i])
	}
	text := advice.Meaning()
	if x.NotReplaceable != "" {
		text = "cannot be replaced"
	}
	if len(remedies) > 0 {
		text += "; " + words.RemedySentence(remedies[0]) + " (see effectd get)"
	}
	return text
}

// describeUndone says who has undone x, and what that has cost.
func (p *Plan) describeUndone(x *wire.Effect) string {
	text := "not paid or done, because " + x.Caveat()
	if x.HasCost() {
		text += ", less a fee of " + p.options.Units.FormatCost(words.Charged(x))
	}
	return text
}

func describeRerun(x *wire.Effect, r wire.Remedy) string {
	text := runAgain
	switch {
	case x.Dismissed != nil:
		return dismissedNote
	case r.Retry && x.Replaceable:
		text += " with --retry, or with --replace if a row has changed"
	case r.Retry:
		text += " with --retry"
	case r.Replace && len(r.After) == 0:
		text = "fix the cause, then " + text + " with --replace"
	case r.Replace:
		text += " with --replace"
	}
	return strings.TrimPrefix(words.Prerequisites(r)+", "+text, ", ")
}

// A Return is a request that --replace leaves out, because a correction has superseded its payload.
type Return struct {
	Latest  *wire.Effect // the step's latest attempt
	Refusal *wire.Error  // nil if the request repeats that attempt
	Command string       // submits the request with --replaces
}

// Describe states the amount that applies, and the way back if there is one.
func (r Return) Describe(units words.Units) string {
	x, current := r.Latest, "the step's current request"
	if len(x.MaxCost) > 0 {
		current += ", for " + units.FormatCost(x.MaxCost) + ","
	}
	switch {
	case x.Fate == wire.FateSuperseded:
		current += " is stopped, so nothing will be paid or sent"
	case x.State == wire.StatePrepared && x.BlockedBy != nil:
		current += " awaits approval, but could not be admitted now (" + string(x.BlockedBy.Code) + ")"
	case x.State == wire.StatePrepared:
		current += " will be paid or sent once it is approved"
	case x.State == wire.StateAdmitted:
		current += " will be paid or sent"
	default:
		current += " " + predicateOf(x.Fate)
	}
	return "a correction has superseded these values, and --replace never goes back; " + current + r.describeWayBack()
}

func (r Return) describeWayBack() string {
	x := r.Latest
	switch {
	case r.Refusal != nil && r.Refusal.Mismatch.Withdrawn:
		return "; these values were withdrawn, and stay refused"
	case x.Replaceable:
		return "; to go back to these values, run: " + r.Command
	case x.Fate == wire.FateStopped:
		return ""
	case words.LostCorrection(x.Verdict) != "":
		return "; " + words.LostCorrection(x.Verdict) + ", and then run: effectd get " + string(x.EffectID)
	case isStoppedPayload(r.Refusal) && x.Fate == wire.FateDone:
		return "; these values were paid or sent; to withdraw the correction, which sends nothing, run: " + r.Command
	case isStoppedPayload(r.Refusal) && x.State.Terminal() && x.AdviceOrFallback() != wire.AdviceAccepted:
		return "; these values cannot be requested again now; to see what can be done, run: effectd get " + string(x.EffectID)
	case isStoppedPayload(r.Refusal):
		return "; to request these values instead, run: " + r.Command
	case x.Outcome == events.OutcomeSucceeded && !x.Undone:
		return "; if these values are right, pay or recover the difference separately"
	}
	return "; to record these values as a correction, so that the request is not sent again, run: " + r.Command
}
