package cli

import (
	"slices"

	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file puts into words what the ledger reports about a request that has not become its step's next attempt.

func describeMismatch(m *wire.Mismatch) string {
	switch {
	case slices.Contains(m.Members, "operation"):
		return "check --operation; a different action needs its own --step"
	case m.Superseded && m.Replaceable:
		return "this request is out of date; use the corrected values with --replace, or --replaces " +
			hint.Quote(string(m.LatestAttempt)) + " only to undo the correction"
	case m.Superseded:
		return "this request is out of date, so do not submit it under another step"
	case m.Advice == wire.AdviceRepeat && !m.Replaceable:
		return "the earlier request has not been admitted, and cannot be replaced"
	case m.Advice == wire.AdviceWait && !m.Replaceable: // a correction that is refused can still stop the request
		return "the earlier request is underway, and cannot be replaced now; if it is wrong, submit this one with --replace, which may still stop it"
	case m.Advice == wire.AdviceWait, m.Advice == wire.AdviceRepeat:
		return "the earlier request is underway; if this one corrects it, submit it with --replace"
	case m.Replaceable:
		return "if this request corrects the step, submit it with --replace"
	case m.Advice == wire.AdviceDone, m.Advice == wire.AdviceAccepted, m.Advice == wire.AdviceAskOperator, m.Advice == wire.AdviceStop:
		return "for the step's earlier request, " + m.Advice.Meaning()
	}
	return "to repeat the step, submit the original request unchanged"
}

// AdviceForOutdatedID describes a correction that names an attempt from before the step's current request.
func (e *Env) AdviceForOutdatedID(m wire.Mismatch) string {
	text := "nothing was corrected; repeat this command with --replace instead of --replaces"
	if !m.Replaceable || m.Stopped {
		return text
	}
	return text + "\n  → the step's current request can still be sent; to prevent that, run now: " + e.Suggest(hint.New("withdraw", "%s", m.LatestAttempt))
}

// AdviceForNewestRequest is like [Env.adviceForRequest], for a request whose step already has the effect x.
func (e *Env) AdviceForNewestRequest(x *wire.Effect) string {
	r := x.Request
	switch {
	case r.State != wire.RequestDenied, r.Advice != "", isRunRefusal(r.Code):
		return e.adviceForRequest(r)
	case isCorrectedTooLate(x):
		return "this request had no effect"
	case x.LatestAttempt != "":
		return "this request had no effect; to see the step's current request, run: " + e.Suggest(hint.New("get", "%s", x.LatestAttempt))
	case !x.Replaceable && x.State.Terminal() && !x.Retryable:
		return "this request had no effect, and the step cannot be replaced now; use a new --step only for a different action"
	case r.Code == wire.BindingMismatch && x.Verdict != nil: // --replace would refuse an earlier payload
		return "this request had no effect; if it has the latest values, submit it with --queue --replaces " + hint.Quote(string(x.EffectID))
	case r.Code == wire.BindingMismatch:
		return e.adviceForRequest(r)
	}
	result := "this request had no effect"
	if x.Fate == wire.FateSuperseded {
		result = "this request was not applied, and the step is stopped"
	}
	return result + "; remove the cause of the denial, and publish it again with the same run and step, " +
		`and with --replace (in a message, "replaces") if it is a correction; never use a new step`
}

// notReplacedHint follows the hint for a refusal that has left an open attempt as it was.
func (e *Env) notReplacedHint(refusal *wire.Error) string {
	if refusal.NotReplaced == "" {
		return ""
	}
	return "the earlier request can still be sent; to prevent that, run now: " + e.Suggest(hint.New("withdraw", "%s", refusal.NotReplaced)) +
		"; once the cause is fixed, submit the correction with --replace"
}
