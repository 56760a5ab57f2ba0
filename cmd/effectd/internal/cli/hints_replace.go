package cli

import (
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the hints about correcting a step in place.

// newStepHint is for a ledger before log format 6, which has no replacements.
const newStepHint = "if you still need the action, fix the cause and submit it with a new --step"

// CheckBeforeNewStep warns against requesting an action that an earlier step may have performed.
const CheckBeforeNewStep = "do not request the action in another way until an operator has confirmed from the service's records that no step has performed it"

// nextAttemptHint tells how to get the action of a step whose advice is new_step.
func nextAttemptHint(x *wire.Effect) string {
	replace := "fix the cause and submit it with --replace " + FormatStepFlags(string(x.RunID), OriginalCausalID(x))
	switch {
	case x.Replaceable: // another step may also have had another business key
		return "if you still need the action, and have not requested it elsewhere, " + replace
	case x.NotReplaceable != "":
		return "the effect cannot be replaced, because " + x.NotReplaceable + "; " + CheckBeforeNewStep
	}
	return newStepHint
}

// adviceForMismatch returns the next step for a request that differs from its step's.
func adviceForMismatch(m *wire.Mismatch) string {
	id := display.ShellWord(string(m.LatestAttempt))
	see := "to see the step's current request, run: effectd get " + id
	isOpen := m.Advice == wire.AdviceWait || m.Advice == wire.AdviceRepeat
	switch {
	case slices.Contains(m.Members, "operation"):
		return "check --operation; a different action needs its own --step; " + see
	case m.Superseded && m.Replaceable:
		return "this request is out of date; use the corrected values with --replace, or --replaces EFFECT only to undo the correction; " + see
	case m.Superseded:
		return "this request is out of date, so do not submit it under another step; " + see
	case m.Replaceable && isOpen:
		return "the earlier request can still be sent; if this one corrects it, submit it with --replace; " + see
	case m.Replaceable:
		return "if this request corrects the step, submit it with --replace; " + see
	case m.Advice == wire.AdviceDone, m.Advice == wire.AdviceAccepted, m.Advice == wire.AdviceAskOperator:
		return "for the step's earlier request, " + m.Advice.Meaning() + "; " + see
	}
	return "to repeat the step, submit the original request unchanged; " + see
}

// notReplacedHint follows the hint for a refusal that has left an open attempt as it was.
func notReplacedHint(refusal *wire.Error) string {
	if refusal.NotReplaced == "" {
		return ""
	}
	return "to keep the earlier request from being sent, run: effectd withdraw " + display.ShellWord(string(refusal.NotReplaced)) +
		"; once the cause is fixed, submit the correction with --replace"
}
