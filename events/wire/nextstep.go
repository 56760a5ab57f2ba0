package wire

import (
	"cmp"
	"strings"
)

// This file puts the ledger's advice and verdict into words. The TypeScript and Python clients have the
// same rules, and the shared client cases test all three.

const noOtherStep = "do not submit the action under another step"

var meaningByAdvice = map[Advice]string{
	AdviceCheckFirst: "the action may have happened, so check what happened first; a corrected request needs a new step and a " +
		"new approval",
	AdviceAskOperator: "the action may have happened, or partly happened; " + noOtherStep + " or perform it in any other way, " +
		"and ask an operator to check the service's records",
	AdviceAccepted: "the service has accepted the job, which can still fail; " + noOtherStep,
	AdviceDone:     "the action has happened; " + noOtherStep,
	AdviceWait:     "the effect has no outcome yet; ask again later, and " + noOtherStep,
	AdviceRepeat:   "the effect has not been sent; submit the same request under the same step again later",
	AdviceRetry:    "the action did not happen; to try again, submit the same request under the same step with retry set (in the queue, retry_of)",
	AdviceStop:     noOtherStep + ", and do not try another way",
	AdviceNewStep: "the action did not happen, or was undone; if you still need it, fix the cause, and keep the step if the effect is " +
		"replaceable; otherwise submit it as a new step, but only after an operator has confirmed that no step has performed it",
}

var meaningByPrerequisite = map[Prerequisite]string{
	AfterResume:     "an operator has lifted the pause",
	AfterPolicy:     "the policy allows the request",
	AfterRoom:       "the task's budgets and limits have room",
	AfterTask:       "the request names another open task",
	AfterAllow:      "the owner has allowed the operation after the gap in the history",
	AfterCorrection: "the payload has been corrected",
}

// Meaning describes the advice in a phrase that starts in lower case. It returns "" for advice that
// this version does not define.
func (a Advice) Meaning() string { return meaningByAdvice[a] }

// AdviceOrFallback returns the ledger's advice, or [AdviceAskOperator] if this version does not
// define it.
func (e *Effect) AdviceOrFallback() Advice {
	if e.Advice.Meaning() == "" {
		return AdviceAskOperator
	}
	return e.Advice
}

// IsBeingQueried reports whether the step's outcome is unknown, and the node is still to query the service.
func (e *Effect) IsBeingQueried() bool { return e.Advice == AdviceWait && e.Fate == FateUnknown }

// HasCost reports whether anything is charged now, apart from the built-in unit that counts effects.
func (e *Effect) HasCost() bool {
	for unit, n := range e.Charged {
		if unit != "effects" && n > 0 {
			return true
		}
	}
	return false
}

// Caveat returns a phrase that explains why the reply may not describe the present: the action has
// been undone, the outcome has been contradicted, or a repeated request returned the stored end of the
// step. It returns "" if none of these applies.
func (e *Effect) Caveat() string {
	const repeats = " of the step, which a repeat returns even if the cause has gone"
	switch advice := e.AdviceOrFallback(); {
	case e.Undone && e.Returned != nil:
		return "the service has reported that the action was returned"
	case e.Undone:
		return "an operator has recorded that the action was undone"
	case len(e.Contradicted) > 0:
		return "later evidence contradicts the recorded result"
	case !e.Repeat:
		return ""
	case e.State == StateRefused:
		return "this is the stored refusal" + repeats
	case advice == AdviceStop, advice == AdviceNewStep:
		return "this is the stored result" + repeats
	}
	return ""
}

// Next describes what the effect's producer should do next, including any [Effect.Caveat].
func (e *Effect) Next() string {
	next := e.describeAdvice()
	if e.Verdict != nil && e.Verdict.Superseded != nil && e.Fate != FateSuperseded {
		next = "a correction has not been applied, so this is the state of the earlier request; " + next
	}
	if caveat := e.Caveat(); caveat != "" {
		return caveat + "; " + next
	}
	return next
}

func (e *Effect) describeAdvice() string {
	const superseded = "a correction has stopped this request, so do not submit its payload again"
	switch advice := e.AdviceOrFallback(); {
	case e.ByCaller && e.LatestAttempt == "":
		return strings.TrimSuffix(e.describeCallAdvice()+"; "+e.RunningWarning(), "; ")
	case e.ReplacedBy != "", e.LatestAttempt != "" && advice == AdviceNewStep, e.LatestAttempt != "" && e.AwaitsReview():
		return "the step has a later attempt, whose request may differ; check effect " + string(e.LatestAttempt) + ", and " + noOtherStep
	case e.IsBeingQueried():
		return "the action may have happened, and the node is asking the service; ask again later, and " + noOtherStep
	case e.AwaitsReview() && e.NotReplaceable != "":
		return "the effect cannot be replaced, because " + e.NotReplaceable + "; " + noOtherStep + ", and ask an operator to review it"
	case e.Fate == FateSuperseded && e.Replaceable:
		return superseded + "; to continue the step, submit the correction with replaces set to " + string(e.EffectID)
	case e.Fate == FateSuperseded:
		return superseded + "; " + noOtherStep
	case advice == AdviceNewStep && e.Replaceable:
		return "if you still need the action, fix the cause and submit it under the same step with replaces set to " + string(e.EffectID) + e.describePrerequisites()
	case advice == AdviceRetry && e.Replaceable:
		return advice.Meaning() + e.describePrerequisites() + "; to correct the request instead, set replaces to " + string(e.EffectID)
	case advice == AdviceNewStep && e.NotReplaceable != "":
		return "the effect cannot be replaced, because " + e.NotReplaceable + "; " + noOtherStep + " until an operator has confirmed that no step has performed it"
	case e.NotReplaceable != "":
		return advice.Meaning() + "; the effect cannot be replaced, because " + e.NotReplaceable
	default:
		return advice.Meaning()
	}
}

// AwaitsReview reports whether the step needs an operator although its action does not stand, because another
// effect relies on it.
func (e *Effect) AwaitsReview() bool {
	return e.Advice == AdviceAskOperator && e.Fate != FateUnknown && e.Fate != ""
}

// describePrerequisites returns a clause with the conditions of the producer's recommended remedy, or "".
func (e *Effect) describePrerequisites() string {
	var conditions []string
	for _, p := range cmp.Or(e.Verdict.Remedy(EffectSubmit, false), e.Verdict.Remedy(EffectSubmit, true), &Remedy{}).After {
		conditions = append(conditions, cmp.Or(meaningByPrerequisite[p], string(p)))
	}
	if len(conditions) == 0 {
		return ""
	}
	return ", once " + strings.Join(conditions, " and ")
}

// describeCallAdvice is describeAdvice for an effect that its producer performs.
func (e *Effect) describeCallAdvice() string {
	const noOtherKey = "do not use another key"
	switch advice := e.AdviceOrFallback(); {
	case advice == AdviceDone, advice == AdviceAccepted:
		return "the action has been performed; " + noOtherKey
	case e.AlreadySent:
		return "the ledger's owner has recorded the key as already sent, so the action is not performed again; " + noOtherKey
	case advice == AdviceAskOperator:
		return "the action may have happened; " + noOtherKey + ", and ask an operator to check the service's records"
	case advice == AdviceWait && e.State == StateDispatched:
		return "a producer has begun the action, and has not reported its result yet; " + noOtherKey
	case advice == AdviceWait, advice == AdviceRepeat:
		return "the action has not begun, and begins only when its producer calls again with the same key"
	case e.Replaceable:
		return "if you still need the action, fix the cause and call again with the same key"
	case e.NotReplaceable != "" && advice == AdviceStop, e.NotReplaceable != "" && e.Verdict.Remedy(EffectRetry, true) != nil:
		return "the key gets no further attempt, because " + e.NotReplaceable + "; " + noOtherKey
	case e.NotReplaceable != "":
		return "the key gets no further attempt, because " + e.NotReplaceable + "; " + noOtherKey + " until an operator has confirmed that the action was not performed"
	}
	return "the key gets no further attempt; " + noOtherKey
}
