package main

import (
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events/wire"
)

// callHint is [adviceHint] for an effect that its producer performs.
func callHint(x *wire.Effect) string {
	switch {
	case x.State == wire.StateUnknown:
		return unknownCallHint(x, false)
	case x.State == wire.StateDispatched:
		return x.Next() + "; " + callDeadlineHint(x)
	case isUnperformedBeforeGap(x):
		return "the log has this call as not done, but it may have been repeated during a gap in the history, so its key gets no further attempt; " +
			"check the service's records; only if the action is missing there, perform it by hand or under a new key; " +
			"then run: effectd dismiss " + shellQuote(string(x.EffectID)) + " --reason TEXT"
	case x.AdmitError != nil && x.Advice == wire.AdviceRepeat:
		return admissionRemedy(x.AdmitError) + "; " + x.Next()
	case x.Advice == wire.AdviceStop:
		return x.Next() + stopDetail(x)
	}
	return x.Next()
}

// isUnperformedBeforeGap reports whether only a gap puts a call in doubt, and nobody has dealt with that.
func isUnperformedBeforeGap(x *wire.Effect) bool {
	return strings.Contains(x.NotReplaceable, "older than a gap") && x.Dismissed == nil && !x.AlreadySent && x.Caveat() == ""
}

func unknownCallHint(x *wire.Effect, hasQuery bool) string {
	hint := "the action may have happened, so do not use another key; "
	if hasQuery {
		hint += placeholders{"EFFECT": shellQuote(string(x.EffectID))}.expand(queryHint) + "; or "
	}
	return hint + settleCallHint(x)
}

func settleCallHint(x *wire.Effect) string {
	return "an operator can find out what happened, and record succeeded or no_effect: effectd settle " + shellQuote(string(x.EffectID)) +
		" --outcome OUTCOME --source TEXT --reference TEXT"
}

// callDeadlineHint returns "" unless the call is running.
func callDeadlineHint(x *wire.Effect) string {
	if x.State != wire.StateDispatched {
		return ""
	}
	return "without a result, the call becomes unknown just after its deadline, " + display.Time(x.Deadline) + "; then " + settleCallHint(x)
}
