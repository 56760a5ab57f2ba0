package console

import (
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// outcomePhrases follow the subject "it".
var outcomePhrases = map[events.Outcome]string{events.OutcomeSucceeded: "succeeded", events.OutcomeFailed: "failed",
	events.OutcomePartial: "happened only in part", events.OutcomeNoEffect: "did not happen"}

// describeState tells what happened to an effect, in complete sentences. It claims no more than the
// ledger can prove.
func describeState(x *wire.Effect) string {
	subject, isEarlier := "It", x.LatestAttempt != ""
	if isEarlier { // the description must not be read as the fate of the step, which a later attempt decides
		subject = "This attempt"
	}
	switch {
	case x.ByCaller && isAwaitingSend(x):
		return subject + " is allowed, and can begin when its producer calls again."
	case x.ByCaller && x.State == wire.StateDispatched:
		return "Its producer has begun it, and has not reported a result yet. Its function " + x.DescribeRunning() + "."
	}
	switch x.State {
	case wire.StatePrepared:
		return subject + " is waiting for approval, and has not been sent."
	case wire.StatePermitted:
		return subject + " is allowed, but has not been sent."
	case wire.StateAdmitted:
		return subject + " is waiting to be sent."
	case wire.StateDispatched:
		return subject + " is being sent, and the service has not responded yet."
	case wire.StateUnknown:
		if isToolError(x) {
			return "The tool returned an error, and may have changed something."
		}
		return "The outcome is unknown: it may have happened."
	case wire.StateRefused:
		if x.Reason == events.ReasonApprovalDenied {
			return subject + " was denied, and never sent."
		}
		return subject + " was never sent" + explainEnd(x.Reason) + "."
	case wire.StateSettled:
	}
	switch {
	case x.Undone && x.Returned != nil:
		return subject + " came back: the service performed it, and then returned it."
	case x.Undone && len(x.Corrections) > 0:
		return subject + " was undone, according to an operator."
	case x.Undone: // the view of a collected effect does not tell who has reported that
		return subject + " came back, or was undone."
	}
	tell := func(subject string, outcome events.Outcome) string {
		if isEarlier && outcome == events.OutcomeNoEffect {
			return subject + " had no effect"
		}
		return subject + " " + outcomePhrases[outcome]
	}
	text := tell(subject, x.Outcome)
	switch {
	case x.Completion != nil:
		text = "The service accepted it, and then " + tell(strings.ToLower(subject), x.Completion.Outcome)
	case x.Means == events.MeansAccepted:
		text = "The service accepted it, but has not confirmed that it is complete"
	case x.Outcome == events.OutcomeNoEffect:
		text += explainEnd(x.Reason)
	}
	// The latest fact comes first, because a reader may stop there.
	first := strings.ToLower(text[:1]) + text[1:]
	switch {
	case isCorrectedToZero(x):
		return "An operator corrected its cost to zero. According to the first evidence, " + first + "."
	case len(x.Contradicted) > 0:
		return "Later evidence contradicts the record. According to the first evidence, " + first + "."
	}
	return text + "."
}

// isCorrectedToZero reports whether an operator has taken back the whole charge of a success, as for a
// returned payment whose business key was not released.
func isCorrectedToZero(x *wire.Effect) bool {
	return x.FinalOutcome() == events.OutcomeSucceeded && len(x.Corrections) > 0 && x.ContradictionsOpen == 0 && isUncharged(x)
}

// describeAdvice returns the meaning of the advice to x's producer. The usual one does not fit an unknown effect
// that is being queried, nor a step that waits for the review of a reliance.
func describeAdvice(x *wire.Effect) string {
	isNotDone := x.Fate == wire.FateUndone || x.Fate == wire.FateNotDone
	switch {
	case x.ByCaller, x.IsBeingQueried():
		return x.Next()
	case isNotDone && x.Advice == wire.AdviceAskOperator:
		return "the action does not stand, but only an operator can continue the step; do not submit it under another step"
	}
	return x.AdviceOrFallback().Meaning()
}

// explainEnd returns a clause for the reasons to end an unsent effect that need no further details.
func explainEnd(reason events.Reason) string {
	switch reason {
	case events.ReasonExpired:
		return ", because it expired"
	case events.ReasonRevoked, events.ReasonWithdrawn:
		return ", because it was " + string(reason)
	case events.ReasonSuperseded:
		return ", because its producer corrected the request"
	case events.ReasonReissued:
		return ", because an operator requested the step again"
	case events.ReasonTokenRemoved:
		return ", because the request's token was removed"
	}
	return ""
}

// describeReason returns a few words for the reason why an effect ended.
func describeReason(reason events.Reason) string {
	switch reason {
	case events.ReasonSuperseded:
		return "stopped by a correction"
	case events.ReasonReissued:
		return "requested again by an operator"
	}
	return underscoresToSpaces(reason)
}

// describeCharge returns a sentence that states what a settled effect costs now, after a space. It
// returns "" for any other effect.
func describeCharge(units words.Units, x *wire.Effect) string {
	if !x.IsCorrectable() {
		return ""
	}
	return " Charged now: " + units.FormatCost(displayCost(x)) + "."
}

// eventTitles replaces the names of those events that only developers would understand.
var eventTitles = map[events.Type]string{events.TypePrepared: "requested", events.TypePermitted: "allowed", events.TypeAdmitted: "budget reserved",
	events.TypeDispatched: "sending began", events.TypeSettled: "outcome recorded", events.TypeUnknown: "outcome unknown",
	events.TypeAdmissionRefused: "not sent", events.TypeReconcileStarted: "check started", events.TypeReconcileEnded: "check ended",
	events.TypeCorroborated: "confirmed", events.TypeSpooled: "reported late", events.TypeStepReopened: "may be requested again",
	events.TypeReturned: "came back", events.TypeEvidenceDeferred: "evidence left for an operator",
	events.TypeCallEnded: "function ended", events.TypeKeyReserved: "business key reserved", events.TypeKeyReleased: "business key left free"}

// An outcomeChoice is an outcome that an operator can record, with its consequence.
type outcomeChoice struct {
	Outcome      events.Outcome
	Label, Money string
}

// listOutcomeChoices returns the outcomes that can be recorded for x. Each states what is charged if
// the operator enters no cost.
func listOutcomeChoices(units words.Units, x *wire.Effect) (all []outcomeChoice) {
	charged := units.FormatCost(words.ForecastSettlement(x, events.OutcomeFailed, nil).After)
	all = []outcomeChoice{
		{events.OutcomeSucceeded, "It succeeded", "Charges " + charged + "."},
		{events.OutcomeNoEffect, "Nothing happened", "Charges nothing, and releases " + charged + ". Needs your signature."},
		{events.OutcomeFailed, "It failed", "Still charges the full " + charged + ", unless you enter a lower cost below. Enter 0 for a declined payment."},
		{events.OutcomePartial, "It happened in part", "Charges the full " + charged + ", unless you enter a lower cost below."},
	}
	if len(costUnits(x)) == 0 {
		for i := range all {
			all[i].Money = "Charges nothing."
		}
		all[1].Money += " Needs your signature."
	}
	return all
}
