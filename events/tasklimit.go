package events

import (
	"strconv"
	"strings"
	"time"
)

// MaxTaskLimits is the maximum number of limits on one task.
const MaxTaskLimits = 16

// MaxApprovals is the largest number of approvals that a policy, a limit or a business key can
// require.
const MaxApprovals = 16

// A TaskLimit caps the amount of one unit that a task and its descendants can use within a time
// window. It was added in log format 3.
type TaskLimit struct {
	// Approvals is the number of approvers that are needed to lift a soft limit, and Approvers is
	// the group that they must belong to. By default, any one approver can lift the limit. Both
	// fields were added in log format 4.
	Approvals int        `json:"approvals,omitzero"`
	Approvers string     `json:"approvers,omitzero"`
	Max       int64      `json:"max"`
	Over      LimitOver  `json:"over,omitzero"`
	Per       LimitScope `json:"per,omitzero"`
	Unit      Unit       `json:"unit"`
	Window    Window     `json:"window"`
}

// LimitOver specifies what happens to an effect that would exceed a limit. By default, the effect
// is refused.
type LimitOver string

// OverApproval makes a limit soft, so an effect that would exceed the limit needs approval instead
// of being refused.
const OverApproval LimitOver = "approval"

// LimitScope specifies whether a limit is counted separately for each resource or principal. By
// default, all effects count together.
type LimitScope string

// Values of [LimitScope].
const (
	PerResource  LimitScope = "resource"
	PerPrincipal LimitScope = "principal"
)

// IsSoft reports whether an approval can lift the limit.
func (l TaskLimit) IsSoft() bool { return l.Over == OverApproval }

// SameCounter reports whether l and other are the same limit, which means that they count the same
// usage and are either both soft or both hard.
func (l TaskLimit) SameCounter(other TaskLimit) bool {
	return l.Over == other.Over && l.SameUsage(other)
}

// SameUsage reports whether l and other have the same unit, window and scope.
func (l TaskLimit) SameUsage(other TaskLimit) bool {
	length, rolls := l.Window.Rolling()
	otherLength, _ := other.Window.Rolling()
	return l.Unit == other.Unit && l.Per == other.Per && (l.Window == other.Window || rolls && length == otherLength)
}

// String formats the limit in command-line syntax, such as "usd_cents=500/24h/resource".
func (l TaskLimit) String() string {
	text := string(l.Unit) + "=" + strconv.FormatInt(l.Max, 10) + "/" + string(l.Window)
	if l.Per != "" {
		text += "/" + string(l.Per)
	}
	return text
}

// A Window is the time period that a limit applies to. It is either a calendar period, such as
// "day", or the length of a rolling window, such as "90s" or "30d".
type Window string

// The calendar windows. A week starts on Monday.
const (
	WindowHour  Window = "hour"
	WindowDay   Window = "day"
	WindowWeek  Window = "week"
	WindowMonth Window = "month"
)

// The minimum and maximum lengths of a rolling window, and the number of buckets that such a window
// is divided into.
const (
	MinRollingWindow = time.Second
	MaxRollingWindow = 90 * 24 * time.Hour
	WindowBuckets    = 60
)

// IsCalendar reports whether w is a calendar period.
func (w Window) IsCalendar() bool {
	return w == WindowHour || w == WindowDay || w == WindowWeek || w == WindowMonth
}

// Rolling returns the length of a rolling window. It returns 0 and false for a calendar period or
// an invalid window.
func (w Window) Rolling() (length time.Duration, ok bool) {
	const maxText = 32
	if w == "" || len(w) > maxText || w[0] < '0' || w[0] > '9' || strings.ContainsAny(string(w), "+-") {
		return 0, false
	}
	rest := string(w)
	if number, after, hasDays := strings.Cut(rest, "d"); hasDays {
		days, err := strconv.ParseUint(number, 10, 8)
		if err != nil {
			return 0, false
		}
		length, rest = time.Duration(days)*24*time.Hour, after
	}
	if rest != "" {
		d, err := time.ParseDuration(rest)
		if err != nil || d > MaxRollingWindow {
			return 0, false
		}
		length += d
	}
	if length < MinRollingWindow || length > MaxRollingWindow {
		return 0, false
	}
	return length, true
}

// A Zone is a time zone, stored together with the UTC offsets that apply during a task's lifetime.
// All calendar boundaries are computed from these offsets, so readers of the log do not need a time
// zone database. A nil Zone means UTC.
type Zone struct {
	Name string `json:"name"`
	// Offsets are sorted by start time. The first offset also applies to all earlier times.
	Offsets []ZoneOffset `json:"offsets"`
}

// A ZoneOffset is the difference between local time and UTC, starting at a given instant.
type ZoneOffset struct {
	From    Instant `json:"from"`
	Seconds int64   `json:"seconds"`
}

// String returns the zone's name.
func (z *Zone) String() string {
	if z == nil {
		return "UTC"
	}
	return z.Name
}

// TaskAmended records a change to a task's terms, such as its budgets or expiry. Only the fields
// that changed are set. It was added in log format 3.
type TaskAmended struct {
	// budgets for units that are not listed are unchanged
	Budgets   Amounts `json:"budgets,omitempty"`
	ExpiresAt Instant `json:"expires_at,omitzero"`
	// exposure limits for units that are not listed are unchanged
	Exposure Amounts      `json:"exposure,omitempty"`
	Holders  []Actor      `json:"holders,omitempty"` // if set, replaces all of the task's holders
	Limits   *[]TaskLimit `json:"limits,omitzero"`   // if set, replaces all of the task's limits
	Revision int64        `json:"revision"`          // a newly opened task has revision 1
	Zone     *Zone        `json:"zone,omitzero"`
}

func (TaskAmended) Type() Type { return TypeTaskAmended }
func (TaskAmended) isData()    {}
