package cli

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// admissionRemedy returns the remedy for a refused admission. It names the task that lacks the amount,
// which may be an ancestor of the effect's task.
func (e *Env) admissionRemedy(refusal *wire.AdmitError) string {
	s := refusal.Shortfall
	if s == nil { // an earlier log format has not recorded it
		s = &events.Shortfall{TaskID: "TASK", Unit: "UNIT", Limit: &events.TaskLimit{Window: "WINDOW"}}
	}
	amend := hint.New("task amend", "%s", s.TaskID)
	if refusal.Code == wire.BudgetExceeded {
		return "an operator can raise the budget: " + e.Suggest(amend.With("--budget %s=N", s.Unit))
	}
	if refusal.Code == wire.ExposureExceeded {
		return "resolve the task's outstanding effects, or have an operator raise the cap: " + e.Suggest(amend.With("--exposure %s=N", s.Unit))
	}
	if refusal.Code != wire.LimitExceeded || s.Limit == nil {
		return "fix the cause of the refusal"
	}
	flag, window := "limit", string(s.Limit.Window)
	if s.Limit.IsSoft() {
		flag = "approve-above"
	}
	if s.Limit.Per != "" {
		window += "/" + string(s.Limit.Per)
	}
	return "an operator can raise the limit: " + e.Suggest(amend.With("--%s %s=N/%s", flag, s.Unit, window))
}
