package cli

import (
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// callHint is [adviceHint] for an effect that its producer performs.
func callHint(x *wire.Effect) string {
	switch {
	case x.State == wire.StateUnknown:
		return unknownCallHint(x, false)
	case x.State == wire.StateDispatched:
		return x.Next() + "; " + CallDeadlineHint(x)
	case isUnperformedBeforeGap(x):
		return "the log has this call as not done, but it may have been repeated during a gap in the history, so its key gets no further attempt; " +
			"check the service's records; only if the action is missing there, perform it by hand or under a new key; " +
			"then run: effectd dismiss " + display.ShellWord(string(x.EffectID)) + " --reason TEXT"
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
		hint += Placeholders{"EFFECT": display.ShellWord(string(x.EffectID))}.Expand(queryHint) + "; or "
	}
	return hint + SettleCallHint(x)
}

// SettleCallHint tells how to record the outcome of an effect that its producer performed.
func SettleCallHint(x *wire.Effect) string {
	return "an operator can find out what happened, and record succeeded or no_effect: effectd settle " + display.ShellWord(string(x.EffectID)) +
		" --outcome OUTCOME --source TEXT --reference TEXT"
}

// CallDeadlineHint returns "" unless the call is running.
func CallDeadlineHint(x *wire.Effect) string {
	if x.State != wire.StateDispatched {
		return ""
	}
	return "without a result, the call becomes unknown just after its deadline, " + display.Time(x.Deadline) + "; then " + SettleCallHint(x)
}

// guardedCallHint returns the next step for a guarded call, or "" if the usual hint applies. Only
// the agent can send or repeat such a call.
func guardedCallHint(x *wire.Effect) string {
	if !x.Guarded || x.LatestAttempt != "" {
		return ""
	}
	switch x.Advice {
	case wire.AdviceCheckFirst:
		return "the tool returned an error, and may have changed something; check what happened before the agent repeats the call"
	case wire.AdviceStop:
		if x.State == wire.StateRefused {
			return "the call was not sent, and will not be"
		}
	case wire.AdviceRepeat:
		if x.AdmitError != nil {
			return "the call has not started; " + admissionRemedy(x.AdmitError) + "; then tell the agent to continue"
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
