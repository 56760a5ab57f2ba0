package aggregate

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An excess is a limit that admitting an effect would exceed.
type excess struct {
	wire.LimitStatus
	want   int64
	fitsAt events.Instant // when the effect will fit; zero if waiting alone is not enough
}

// excesses returns the limits of a task and its ancestors that admitting an effect would exceed. A
// limit ignores effects that cannot cost anything in its unit.
func (s *State) excesses(e *Effect, chain []*Task, at events.Instant) (all []excess) {
	for _, task := range chain {
		for i := range task.Limits {
			l := &task.Limits[i]
			want := e.maxAmount(l.Unit)
			if want == 0 {
				continue
			}
			if c := s.counter(counterKey(task, l, e.limitScope())); c.used(at)+want > l.Max {
				all = append(all, excess{limitStatus(task, l, &c, at), want, c.fallsTo(l.Max-want, at)})
			}
		}
	}
	return all
}

// checkLimits refuses an effect that would exceed a limit (A12). Of several, it reports the limit
// that delays the effect longest, so that a retry after the reported delay can succeed.
func (t *draft) checkLimits(e *Effect, chain []*Task) *wire.Error {
	var worst *excess
	all := t.s.excesses(e, chain, t.in.At)
	for i := range all {
		if x := &all[i]; worst == nil || worst.fitsAt != 0 && (x.fitsAt == 0 || x.fitsAt > worst.fitsAt) {
			worst = x
		}
	}
	if worst == nil {
		return nil
	}
	return worst.refusal(t.in.At)
}

func (x *excess) refusal(at events.Instant) *wire.Error {
	kind := "limit"
	if x.IsSoft() {
		kind = "approval threshold"
	}
	text := fmt.Sprintf("the %s %s of task %s has %d left and the effect may cost %d", kind, x.TaskLimit, x.TaskID, x.Available, x.want)
	refusal := &wire.Error{Code: wire.LimitExceeded, Field: string(x.Unit), Limit: &x.LimitStatus}
	switch {
	case x.fitsAt != 0:
		refusal.RetryAfterMS = (x.fitsAt.Sub(at) + time.Millisecond - 1).Milliseconds()
		text += "; it fits from " + x.fitsAt.Add(time.Second-1).Time().Format(time.RFC3339)
	case x.want > x.Max:
		text += ", which is more than any window allows"
	default:
		text += fmt.Sprintf("; unsettled effects hold %d", x.Held)
	}
	refusal.Message = text
	return refusal
}

// limitStatus describes a limit, with the use that c records unless c is nil.
func limitStatus(task *Task, l *Limit, c *counter, at events.Instant) wire.LimitStatus {
	status := wire.LimitStatus{TaskLimit: l.TaskLimit, TaskID: task.ID}
	if c == nil {
		return status
	}
	used := c.used(at)
	status.LimitUse = &wire.LimitUse{Used: used, Held: saturated(c.Held), Available: max(0, l.Max-used)}
	if buckets := c.current(at); len(buckets) > 0 {
		status.ResetsAt = buckets[0].Until
	} else if l.Window.IsCalendar() {
		status.ResetsAt = countsUntil(l.Window, task.Zone, at)
	}
	return status
}

// LimitStatuses returns a task's own limits at an instant. A limit per resource or principal has a
// use only if the scope selects one.
func (s *State) LimitStatuses(task *Task, at events.Instant, of LimitScope) (all []wire.LimitStatus) {
	for i := range task.Limits {
		l := &task.Limits[i]
		if l.Per != "" && l.subject(of) == "" {
			all = append(all, limitStatus(task, l, nil, at))
			continue
		}
		c := s.counter(counterKey(task, l, of))
		all = append(all, limitStatus(task, l, &c, at))
	}
	return all
}

// limitTerms returns the task's limits as requests and events specify them.
func (t *Task) limitTerms() (terms []events.TaskLimit) {
	for _, l := range t.Limits {
		terms = append(terms, l.TaskLimit)
	}
	return terms
}

// setLimits replaces the task's limits as of its current revision, and returns the new ones among
// them.
func (t *Task) setLimits(terms []events.TaskLimit) (added []Limit) {
	before := t.Limits
	t.Limits = nil
	for i, term := range terms {
		l := Limit{TaskLimit: term, ID: t.Revision()*events.MaxTaskLimits + int64(i)}
		if kept := slices.IndexFunc(before, func(b Limit) bool { return b.SameCounter(term) }); kept >= 0 {
			l.ID = before[kept].ID
		} else {
			added = append(added, l)
		}
		t.Limits = append(t.Limits, l)
	}
	return added
}

// requireFormat3 refuses a request member that an older log cannot store.
func (t *draft) requireFormat3(field string) *wire.Error {
	if t.s.Format() >= 3 {
		return nil
	}
	return wire.FieldError(wire.Unsupported, field, "this needs log format 3; run effectd ledger upgrade")
}
