package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file explains the queued requests that were denied so that their task would not stop the
// queue.

// maxNamedQuotaTasks is the number of tasks that can fill a tenth of a quota at the same time.
const maxNamedQuotaTasks = 10

// isQuotaDenial reports whether a request was denied at a full quota, for its own task's limit or
// budget. Any other request over a task's whole limit or budget has an effect, or is a correction.
func isQuotaDenial(d *wire.Denial) bool {
	s := d.Shortfall
	if s == nil || d.EffectID != "" || d.Replaces != "" {
		return false
	}
	return s.Limit == nil || s.Limit.Per != events.PerResource
}

// hasAttemptAfter reports whether the attempt that a denied request was to retry has been followed
// by another.
func hasAttemptAfter(s *aggregate.State, d *wire.Denial) bool {
	request := aggregate.Prepare{Caller: aggregate.Caller{Tenant: d.Tenant, Principal: d.Principal}}
	request.Request.RunID, request.Request.CausalID = &d.RunID, &d.CausalID
	latest, _ := s.Repeated(request, s.Head().Time)
	return latest != nil && latest.EffectID != d.RetryOf
}

// explainQuotaDenials names the tasks of such denials, those with the most first, and tells how
// their work goes on. After a gap, the item has its own advice, because the requests may have taken
// effect.
func (b *builder) explainQuotaDenials(denials []*wire.Denial, isBeforeGap bool) (details []string, choices []choice) {
	byTask := map[events.TaskID][]*wire.Denial{}
	for _, d := range denials {
		if isQuotaDenial(d) {
			byTask[d.Shortfall.TaskID] = append(byTask[d.Shortfall.TaskID], d)
		}
	}
	if len(byTask) == 0 {
		return nil, nil
	}
	tasks := slices.SortedFunc(maps.Keys(byTask), func(x, y events.TaskID) int {
		return cmp.Or(cmp.Compare(len(byTask[y]), len(byTask[x])), cmp.Compare(x, y))
	})
	for _, id := range tasks[:min(len(tasks), maxNamedQuotaTasks)] {
		newest := slices.MaxFunc(byTask[id], func(x, y *wire.Denial) int {
			return cmp.Or(cmp.Compare(x.Time, y.Time), cmp.Compare(x.RequestSeq, y.RequestSeq))
		})
		control := "budget"
		if newest.Shortfall.Limit != nil {
			control = "limit"
		}
		details = append(details, fmt.Sprintf("%s of task %s exceeded its own %s while the quota of %s was full",
			words.Count(len(byTask[id]), "request", "requests"), id, control, newest.Principal))
		task := b.state.Task(newest.Tenant, id)
		if isOpen := task != nil && task.Closed == nil && b.Now < task.ExpiresAt; isOpen && len(choices) < maxAmendments {
			choices = append(choices, b.adviseOnAmendment(newest.Shortfall))
		}
	}
	if more := len(tasks) - maxNamedQuotaTasks; more > 0 {
		details = append(details, "so did requests of "+words.Count(more, "more task", "more tasks"))
	}
	if isBeforeGap {
		return details, nil
	}
	return details, append(choices, choice{Text: "the ledger has not kept those requests, so the producer must publish them again once their task has room"})
}
