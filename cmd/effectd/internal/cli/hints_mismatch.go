package cli

import (
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events/wire"
)

// This file puts into words what the ledger reports about a request that has not become its step's next attempt.

// adviceForMismatch describes a request that differs from its step's.
func adviceForMismatch(m *wire.Mismatch) string {
	return describeMismatch(m) + "; to see the step's current request, run: effectd get " + display.ShellWord(string(m.LatestAttempt))
}

func describeMismatch(m *wire.Mismatch) string {
	switch {
	case slices.Contains(m.Members, "operation"):
		return "check --operation; a different action needs its own --step"
	case m.Superseded && m.Replaceable && !m.Stopped:
		return "this request is out of date; use the corrected values with --replace, or --replaces EFFECT only to undo the correction"
	case m.Superseded:
		return "this request is out of date, so do not submit it under another step"
	case m.Advice == wire.AdviceWait, m.Advice == wire.AdviceRepeat:
		return "the earlier request is underway; if this one corrects it, submit it with --replace"
	case m.Replaceable:
		return "if this request corrects the step, submit it with --replace"
	case m.Advice == wire.AdviceDone, m.Advice == wire.AdviceAccepted, m.Advice == wire.AdviceAskOperator:
		return "for the step's earlier request, " + m.Advice.Meaning()
	}
	return "to repeat the step, submit the original request unchanged"
}

// notReplacedHint follows the hint for a refusal that has left an open attempt as it was.
func notReplacedHint(refusal *wire.Error) string {
	if refusal.NotReplaced == "" {
		return ""
	}
	return "the earlier request can still be sent; to prevent that, run now: effectd withdraw " + display.ShellWord(string(refusal.NotReplaced)) +
		"; once the cause is fixed, submit the correction with --replace"
}
