package wire

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
)

// AnyApprover is the value of a limit's `approvers` with which an amendment removes the group.
const AnyApprover = "*"

// TaskAmendRequest changes a task. Values are absolute rather than deltas, and omitted fields are
// left unchanged.
type TaskAmendRequest struct {
	TaskID events.TaskID `json:"task_id"`
	// Budgets and Exposure set new amounts for the units that they list. The amounts for all other
	// units are left unchanged.
	Budgets  events.Amounts `json:"budgets,omitempty"`
	Exposure events.Amounts `json:"exposure,omitempty"`
	// Limits replaces all of the task's limits, so an empty list removes them. A limit keeps the
	// usage of its unit, window and scope. A soft limit that omits its approvers or approvals keeps
	// them.
	Limits *[]events.TaskLimit `json:"limits,omitzero"`
	// Holders, if set, replaces the task's entire list of holders.
	Holders   []events.Actor `json:"holders,omitempty"`
	ExpiresAt string         `json:"expires_at,omitzero"`
	Timezone  string         `json:"timezone,omitzero"`
	// Revision is the task revision that the request is based on. If the task has been amended
	// since that revision, a request that would change the task is refused.
	Revision int64 `json:"revision,omitzero"`
}

// LimitStatus describes a task's limit and its current usage.
type LimitStatus struct {
	events.TaskLimit
	TaskID events.TaskID `json:"task_id"`
	// LimitUse is nil for a per-resource or per-principal limit, unless the request selects a
	// resource or principal.
	*LimitUse
}

// LimitUse is the amount that counts against a limit at a given time.
type LimitUse struct {
	Used int64 `json:"used"`
	// Held is the portion of Used that is reserved by effects that have not settled yet. It counts
	// against the limit even if those effects were admitted before the current time window.
	Held      int64 `json:"held"`
	Available int64 `json:"available"`
	// ResetsAt depends on the kind of limit. For a calendar window, it is the time at which the
	// window ends. For a rolling window, it is the time at which the oldest settled amount drops
	// out of the window, or zero if the window does not contain any settled amounts.
	ResetsAt events.Instant `json:"resets_at,omitzero"`
}

func (r *TaskAmendRequest) check() *Error {
	if r.Holders != nil && len(r.Holders) == 0 {
		return FieldError(InvalidRequest, "holders", "must not be empty if present; to end a task, close the task instead of "+
			"removing all of its holders")
	}
	var limits []events.TaskLimit
	if r.Limits != nil {
		limits = *r.Limits
	}
	return firstError(CheckID("task_id", r.TaskID), CheckAmounts("budgets", r.Budgets), CheckAmounts("exposure", r.Exposure),
		CheckLimits(limits), checkHolders(r.Holders), CheckOptionalTime("expires_at", r.ExpiresAt),
		CheckOptionalID("timezone", r.Timezone), CheckAmount("revision", r.Revision))
}

func checkHolders(holders []events.Actor) *Error {
	for i, h := range holders {
		if refusal := CheckActor("holders."+strconv.Itoa(i), h); refusal != nil {
			return refusal
		}
	}
	return nil
}

// CheckLimits checks that there are at most [events.MaxTaskLimits] limits, that each is valid, and
// that no two differ only in their maximum.
func CheckLimits(limits []events.TaskLimit) *Error {
	if len(limits) > events.MaxTaskLimits {
		return FieldError(InvalidRequest, "limits", fmt.Sprintf("a task can have at most %d limits", events.MaxTaskLimits))
	}
	for i, l := range limits {
		field := "limits." + strconv.Itoa(i)
		if refusal := firstError(CheckToken(field+".unit", l.Unit), CheckAmount(field+".max", l.Max)); refusal != nil {
			return refusal
		}
		_, rolls := l.Window.Rolling()
		switch {
		case !rolls && !l.Window.IsCalendar():
			return FieldError(InvalidRequest, field+".window", "must be \"hour\", \"day\", \"week\", \"month\" or a duration "+
				"between 1s and 90d, such as \"24h\""+explainWindow(l.Window))
		case l.Per != "" && l.Per != events.PerResource && l.Per != events.PerPrincipal:
			return FieldError(InvalidRequest, field+".per", "must be \"resource\" or \"principal\"; omit the field to count "+
				"all effects together")
		case l.Over != "" && !l.IsSoft():
			return FieldError(InvalidRequest, field+".over", "must be \"approval\"; omit the field to refuse effects that "+
				"exceed the limit")
		case !l.IsSoft() && (l.Approvers != "" || l.Approvals != 0):
			return FieldError(InvalidRequest, field, "only a soft limit can have \"approvers\" or \"approvals\"; set \"over\" to "+
				"\"approval\", or remove them")
		case l.Approvers != "" && l.Approvers != AnyApprover && !events.ValidToken(l.Approvers):
			return FieldError(InvalidRequest, field+".approvers", "must be one group name of 1 to 64 characters from a-z 0-9 - _")
		case l.Approvals < 0 || l.Approvals > events.MaxApprovals:
			return FieldError(InvalidRequest, field+".approvals", fmt.Sprintf("must be between 1 and %d", events.MaxApprovals))
		case slices.ContainsFunc(limits[:i], l.SameCounter):
			return FieldError(InvalidRequest, field, "duplicates an earlier limit with the same \"unit\", \"window\", \"per\" and "+
				"\"over\" values; remove one of the two limits")
		}
	}
	return nil
}

// explainWindow returns a clause that tells what to write instead of an invalid window, or "".
func explainWindow(w events.Window) string {
	const longest = 32
	if w == "" || len(w) > longest || w[0] < '0' || w[0] > '9' {
		return ""
	}
	d, err := duration.Parse(string(w))
	if err != nil {
		return "; " + err.Error()
	}
	if _, rolls := events.Window(duration.Format(d)).Rolling(); rolls {
		return "; write " + duration.Format(d)
	}
	return ""
}
