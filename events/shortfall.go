package events

import (
	"fmt"
	"strconv"
)

// A ShortfallKind names the check of an amount that failed.
type ShortfallKind string

// These are the kinds of [Shortfall], with the members that each one sets.
const (
	ShortfallBudget    ShortfallKind = "budget"    // Available is less than Requested
	ShortfallNoBudget  ShortfallKind = "no_budget" // the task has no budget in the unit
	ShortfallExposure  ShortfallKind = "exposure"  // the unsettled effects would exceed Max
	ShortfallLimit     ShortfallKind = "limit"     // Limit has less Available than Requested
	ShortfallCommitted ShortfallKind = "committed" // a new budget is less than Spent plus Held
	ShortfallParent    ShortfallKind = "parent"    // a child's budget exceeds that of the task
)

// A Shortfall holds the facts of a refusal for a budget, an exposure cap or a limit, so that no program
// has to read them from the message.
type Shortfall struct {
	Kind ShortfallKind `json:"kind"`
	// TaskID is the task that lacks the amount. It can be an ancestor of the effect's task.
	TaskID    TaskID     `json:"task_id"`
	Unit      Unit       `json:"unit"`
	Limit     *TaskLimit `json:"limit,omitzero"`
	Max       int64      `json:"max,omitzero"`
	Available int64      `json:"available,omitzero"`
	Requested int64      `json:"requested,omitzero"`
	Spent     int64      `json:"spent,omitzero"`
	// Held is the amount that unsettled effects reserve. For a limit, it is set only if that amount
	// alone prevents the admission.
	Held int64 `json:"held,omitzero"`
}

// An AmountFormatter formats amounts and limits for a message.
type AmountFormatter interface {
	Format(Unit, int64) string
	FormatLimit(TaskLimit) string
}

// StoredAmounts formats amounts as the plain numbers that the log stores.
type StoredAmounts struct{}

// Format returns the number without its unit.
func (StoredAmounts) Format(_ Unit, amount int64) string { return strconv.FormatInt(amount, 10) }

// FormatLimit returns the limit in command-line syntax.
func (StoredAmounts) FormatLimit(l TaskLimit) string { return l.String() }

// Describe returns the text with which the refusal's message begins, or "" for an unknown kind.
func (s *Shortfall) Describe(f AmountFormatter) string {
	amount := func(n int64) string { return f.Format(s.Unit, n) }
	unit := ""
	if _, isPlain := f.(StoredAmounts); isPlain {
		unit = " " + string(s.Unit)
	}
	switch s.Kind {
	case ShortfallBudget:
		return fmt.Sprintf("task %s has %s left and the effect may cost %s", s.TaskID, amount(s.Available)+unit, amount(s.Requested))
	case ShortfallNoBudget:
		return fmt.Sprintf("task %s has no budget in %s", s.TaskID, s.Unit)
	case ShortfallExposure:
		return fmt.Sprintf("task %s would exceed its cap on unsettled effects, which is %s", s.TaskID, amount(s.Max)+unit)
	case ShortfallLimit:
		if s.Limit == nil {
			return ""
		}
		text := fmt.Sprintf("%s has %s left and the effect may cost %s", s.Limit.describe(s.TaskID, f), amount(s.Available), amount(s.Requested))
		if s.Held > 0 {
			text += "; unsettled effects hold " + amount(s.Held)
		}
		return text
	case ShortfallCommitted:
		return fmt.Sprintf("the budget must be at least %s, because the task has already spent %s and has %s reserved for unsettled effects",
			amount(s.Spent+s.Held), amount(s.Spent), amount(s.Held))
	case ShortfallParent:
		return "a child task's budget cannot exceed its parent's"
	}
	return ""
}

// DescribeExcess tells an approver that an effect would exceed the limit.
func (l TaskLimit) DescribeExcess(task TaskID, used int64, f AmountFormatter) string {
	return fmt.Sprintf("this effect would exceed %s (%s already used)", l.describe(task, f), f.Format(l.Unit, used))
}

func (l TaskLimit) describe(task TaskID, f AmountFormatter) string {
	kind := "limit"
	if l.IsSoft() {
		kind = "soft limit"
	}
	return fmt.Sprintf("the %s %s of task %s", kind, f.FormatLimit(l), task)
}
