package monitor

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// maxTaskLimits is the maximum number of task limits for which metrics are exported.
const maxTaskLimits = 200

// taskLimit is a task's usage of one time-windowed limit.
type taskLimit struct {
	events.TaskLimit
	task  string
	ratio float64
}

// taskLimits returns the most heavily used limits of open root tasks. It omits per-resource and
// per-principal limits, which would require a separate series for every resource or principal.
func (v *View) taskLimits() (all []taskLimit) {
	state := v.State.Reading()
	state.EachOpenTask(v.Now, func(t *aggregate.Task) bool {
		if t.Parent != "" {
			return true
		}
		for _, l := range state.LimitStatuses(t, v.Now, aggregate.LimitScope{}) {
			if l.LimitUse != nil && l.Max > 0 {
				all = append(all, taskLimit{l.TaskLimit, string(t.Tenant) + "/" + string(t.ID), float64(l.Used) / float64(l.Max)})
			}
		}
		return true
	})
	// Report nothing, because a counter that could not be read would show as zero usage.
	if state.Unread() != nil {
		return nil
	}
	slices.SortStableFunc(all, func(a, b taskLimit) int { return cmp.Compare(b.ratio, a.ratio) })
	return all[:min(len(all), maxTaskLimits)]
}
