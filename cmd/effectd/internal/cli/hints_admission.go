package cli

import (
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// admissionRemedy returns the remedy for a refused admission. It names the task that lacks the amount,
// which may be an ancestor of the effect's task.
func admissionRemedy(refusal *wire.AdmitError) string {
	s := refusal.Shortfall
	if s == nil { // an older node or log format
		s = &events.Shortfall{TaskID: "TASK", Unit: "UNIT", Limit: &events.TaskLimit{Window: "WINDOW"}}
	}
	amend := "effectd task amend " + display.ShellWord(string(s.TaskID))
	if refusal.Code == wire.BudgetExceeded {
		return "an operator can raise the budget: " + amend + " --budget " + string(s.Unit) + "=N"
	}
	if refusal.Code == wire.ExposureExceeded {
		return "resolve the task's outstanding effects, or have an operator raise the cap: " + amend + " --exposure " + string(s.Unit) + "=N"
	}
	if refusal.Code != wire.LimitExceeded || s.Limit == nil {
		return "fix the cause of the refusal"
	}
	flag, window := " --limit ", string(s.Limit.Window)
	if s.Limit.IsSoft() {
		flag = " --approve-above "
	}
	if s.Limit.Per != "" {
		window += "/" + string(s.Limit.Per)
	}
	return "an operator can raise the limit: " + amend + flag + string(s.Unit) + "=N/" + window
}
