package cli

import (
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// SettleCallHint tells how to record the outcome of an effect that its producer performed.
func (e *Env) SettleCallHint(x *wire.Effect) string {
	return "an operator can find out what happened, and record succeeded or no_effect (" + words.ConfirmCallEnded + "): " +
		e.Suggest(hint.New("settle", "%s --outcome OUTCOME --source TEXT --reference TEXT", x.EffectID))
}

// CallDeadlineHint returns "" unless the call is running.
func (e *Env) CallDeadlineHint(x *wire.Effect) string {
	if x.State != wire.StateDispatched {
		return ""
	}
	return "without a result, the call becomes unknown just after its deadline, " + display.Time(x.Deadline) + "; then " + e.SettleCallHint(x)
}
