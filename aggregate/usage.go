package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// A countedCost is the amount that a settled effect has added to one counter. A release or a
// correction subtracts at most that amount, so it never frees the usage of another effect.
type countedCost struct {
	Task   events.TaskID  `json:"task"`
	Limit  int64          `json:"limit"`
	Until  events.Instant `json:"until"`
	Amount int64          `json:"amount"`
}

// admissionTime returns the time at which the effect was admitted. If this log contains no admission
// but another copy of the ledger may have admitted the effect, it returns the time at which the
// outcome became unknown.
func (e *Effect) admissionTime() events.Instant {
	switch {
	case e.Admission != nil:
		return e.Admission.Receipt.CommittedAt
	case e.Unknown != nil:
		return e.Unknown.Since
	}
	return e.CreatedAt
}

// usageTime returns the time that determines the window in which a settled effect counts. Since log
// format 4, that is when the request was last authorized to leave: at the claim or a resubmission.
func (s *State) usageTime(e *Effect) events.Instant {
	if s.Format() < 4 || e.Claim == nil {
		return e.admissionTime()
	}
	at := e.Claim.At
	for _, a := range e.Attempts {
		if a.Method == events.MethodResubmitSameKey && !a.Unanswered {
			at = a.StartedAt
		}
	}
	return at
}

// updateLimitCounters updates the counters of an effect's task and its ancestors after an event.
// `old` and `e` are the effect's records before and after the event.
func (s *State) updateLimitCounters(old, e *Effect, data events.Data) {
	var cost, released events.Amounts
	switch d := data.(type) {
	case events.Admitted, events.Unknown:
	case events.Settled:
		cost = d.Cost
		if old.CountsAsSent {
			released = events.Amounts{UnitEffects: 1}
		}
	case events.Completed:
		cost, released = d.Cost, d.Released
	case events.Contradicted:
		cost = d.Cost
	case events.Corrected:
		cost, released = d.Charged, d.Released
	default: // other events change neither the held amount nor the cost
		return
	}
	s.countUsage(old, e, cost, released)
}

// countUsage applies the change of an effect's held amount, a cost and a release to its counters.
func (s *State) countUsage(old, e *Effect, cost, released events.Amounts) {
	happened := old.Settled == nil && e.Settled != nil && e.Settled.Outcome != events.OutcomeNoEffect
	// The depth is bounded because a forged log can contain a cycle.
	for id, depth := e.TaskID(), 0; id != "" && depth < MaxTaskDepth; depth++ {
		task := s.Task(e.Tenant, id)
		if task == nil {
			return
		}
		id = task.Parent
		for l := range task.countedLimits {
			held, spent := e.heldAmount(l.Unit)-old.heldAmount(l.Unit), cost[l.Unit]
			if happened && l.Unit == UnitEffects {
				spent = 1
			}
			if held == 0 && spent == 0 && released[l.Unit] == 0 {
				continue
			}
			s.updateCounter(counterKey(task, l, e.limitScope()), func(c *counter) {
				if c.Held += held; held > 0 {
					return
				}
				counted := s.countedCost(old, e, task, l)
				returned := min(released[l.Unit], counted.Amount)
				s.addUsage(c, task, l, bucket{Until: counted.Until, Amount: spent, Last: s.usageTime(e)}, e.UpdatedAt)
				if returned > 0 {
					c.subtract(bucket{Until: counted.Until, Amount: returned})
				}
				// The number of effects is released only when a tool error is settled.
				isReleasable := l.Unit != UnitEffects || e.CountsAsSent
				if counted.Amount = clampAmount(counted.Amount + spent - returned); s.Format() >= 4 && isReleasable && spent+returned > 0 {
					e.Counted = append(slices.DeleteFunc(slices.Clone(e.Counted), counted.hasSameCounter), counted)
				}
			})
		}
	}
}

func (c countedCost) hasSameCounter(other countedCost) bool {
	return c.Task == other.Task && c.Limit == other.Limit
}

// countedCost returns what an effect had added to a limit's counter before the current event.
func (s *State) countedCost(old, e *Effect, task *Task, l *Limit) countedCost {
	counted := countedCost{Task: task.ID, Limit: l.ID}
	if i := slices.IndexFunc(old.Counted, counted.hasSameCounter); i >= 0 {
		return old.Counted[i]
	}
	counted.Until = s.windowEnd(l.Window, task.Zone, s.usageTime(e))
	// Earlier log formats kept no such record. An effect that was settled in one of them is certain to
	// be in the counter only if the limit and the time zone date from the opening of the task.
	if s.Format() >= 4 && old.Settled != nil && l.ID < 2*events.MaxTaskLimits && l.Unit != UnitEffects &&
		(!l.Window.IsCalendar() || task.Amended == nil || task.Amended.Original.Zone.String() == task.Zone.String()) {
		if spent := old.totalSpent()[l.Unit]; spent > 0 {
			counted.Until, counted.Amount = usageExpiryTime(l.Window, task.Zone, e.admissionTime()), clampAmount(spent)
		}
	}
	return counted
}
