package audit

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A limit is the audit's record of one task limit. Since is the log position at which the limit
// took effect.
type limit struct {
	Terms events.TaskLimit `json:"terms"`
	Since events.Position  `json:"since"`
	Index int              `json:"index"` // distinguishes limits that were added by the same event
}

// usage tracks how much of a limit has been consumed. Depending on the limit's scope, it covers a
// single resource, a single principal or all of the task's effects.
type usage struct {
	Held  int64            `json:"held"`
	Costs []expiringAmount `json:"costs,omitempty"`
}

// An expiringAmount pairs a settled amount with the time at which the amount stops counting against
// the limit.
type expiringAmount struct {
	Amount int64          `json:"amount"`
	Until  events.Instant `json:"until"`
}

// setLimits validates a task's new limits and replaces the old ones with them. If only a limit's
// maximum changes, its usage is preserved. A newly added limit starts out with the amounts that
// unsettled effects have already reserved.
func (a *Audit) setLimits(key taskKey, t *task, terms []events.TaskLimit) {
	a.requireFormat3("a limit on a task")
	if !a.check(ruleBudget, wire.CheckLimits(terms) == nil, LimitOverdrawn, "one of the task's limits is malformed") {
		return
	}
	var next, added []limit
	for i, term := range terms {
		l := limit{Terms: term, Since: a.at, Index: i}
		if kept := slices.IndexFunc(t.Limits, func(l limit) bool { return l.Terms.SameCounter(term) }); kept >= 0 {
			l.Since, l.Index = t.Limits[kept].Since, t.Limits[kept].Index
		} else {
			added = append(added, l)
		}
		next = append(next, l)
	}
	t.Limits = next
	if c := t.Accounts[aggregate.UnitEffects]; len(added) == 0 || c == nil || c.Reserved == 0 {
		return
	}
	for _, e := range a.effects.inMemory { // unsettled effects are never evicted
		for _, l := range added {
			if !e.isFinished() && e.Settled == nil && e.Tenant == key.tenant {
				a.getOrCreateUsage(l, e).Held += reservedAmount(e.Lines, key.id, l.Terms.Unit)
			}
		}
	}
}

// setZone checks and replaces the time zone of a task. It uses the UTC offsets recorded in the log,
// never the machine's time zone database.
func (a *Audit) setZone(t *task, zone *events.Zone) {
	const maxOffset = 15 * 60 * 60
	a.requireFormat3("a time zone")
	ok := len(zone.Offsets) > 0
	for i, o := range zone.Offsets {
		ok = ok && -maxOffset <= o.Seconds && o.Seconds <= maxOffset && (i == 0 || zone.Offsets[i-1].From < o.From)
	}
	if a.check(ruleBudget, ok, LimitOverdrawn, "the time zone's offsets are missing, out of order or out of range") {
		t.Offsets = zone.Offsets
	}
}

func reservedAmount(lines []events.ReservationLine, id events.TaskID, u events.Unit) int64 {
	for _, l := range lines {
		if l.TaskID == id && l.Unit == u {
			return l.Amount
		}
	}
	return 0
}

// getOrCreateUsage returns the usage record of limit l that applies to the effect. The caller may
// modify the record.
func (a *Audit) getOrCreateUsage(l limit, e *effectRecord) *usage {
	name := fmt.Sprintf("%s/%d/", l.Since, l.Index)
	switch l.Terms.Per {
	case events.PerResource:
		name += operation.NormalizeKey(e.Prepared.Binding.Resource)
	case events.PerPrincipal:
		name += string(e.Prepared.Context.Principal)
	}
	u := a.usages.get(name)
	if u == nil {
		u = new(usage)
		a.usages.set(name, u)
		a.usages.markChanged(name, u)
	}
	u.Costs = slices.DeleteFunc(u.Costs, func(c expiringAmount) bool { return c.Until <= a.now })
	return u
}

// eachLimit calls f for every limit of an effect's task and its ancestors.
func (a *Audit) eachLimit(e *effectRecord, f func(events.TaskID, *task, limit)) {
	ids, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for i, t := range tasks {
		for _, l := range t.Limits {
			f(ids[i], t, l)
		}
	}
}

// wouldExceedLimit reports whether admitting an effect now would exceed a limit.
func (a *Audit) wouldExceedLimit(e *effectRecord, l limit) bool {
	want := e.Prepared.Binding.MaxCost[l.Terms.Unit]
	if l.Terms.Unit == aggregate.UnitEffects {
		want = 1
	}
	if want <= 0 {
		return false
	}
	u := a.getOrCreateUsage(l, e)
	left := l.Terms.Max - u.Held - want
	for _, c := range u.Costs {
		left = max(left-c.Amount, -1)
	}
	return left < 0
}

// checkLimits checks that an admission does not exceed any limit, other than the soft limits that
// the effect's signed approval overrides.
func (a *Audit) checkLimits(e *effectRecord) {
	a.eachLimit(e, func(id events.TaskID, _ *task, l limit) {
		lifted := e.Permit != nil && l.Terms.IsSoft() && e.Permit.Authorization.Lifts.OrZero().HasLimit(id, l.Terms)
		a.checkLazy(ruleBudget, lifted || !a.wouldExceedLimit(e, l), LimitOverdrawn,
			func() string {
				return fmt.Sprintf("the effect was admitted even though it exceeded the limit %s on task %s", l.Terms, id)
			})
	})
}

// adjustLimitReservations adds an effect's reservation to the usage of each applicable limit. If
// `sign` is -1, it subtracts the reservation instead.
func (a *Audit) adjustLimitReservations(e *effectRecord, sign int64) {
	a.eachLimit(e, func(id events.TaskID, _ *task, l limit) {
		if amount := reservedAmount(e.Lines, id, l.Terms.Unit); amount != 0 {
			a.getOrCreateUsage(l, e).Held += sign * amount
		}
	})
}

// chargeLimits adds a cost to each limit's usage, in the window that contains the effect's
// admission time.
func (a *Audit) chargeLimits(e *effectRecord, cost events.Amounts) {
	a.eachLimit(e, func(_ events.TaskID, t *task, l limit) {
		amount := min(cost[l.Terms.Unit], events.MaxAmount)
		if amount <= 0 {
			return
		}
		u, until := a.getOrCreateUsage(l, e), windowEnd(l.Terms.Window, t.Offsets, e.Reserved)
		if i := slices.IndexFunc(u.Costs, func(c expiringAmount) bool { return c.Until == until }); i >= 0 {
			u.Costs[i].Amount = min(u.Costs[i].Amount+amount, events.MaxAmount)
		} else {
			u.Costs = append(u.Costs, expiringAmount{amount, until})
		}
	})
}

// windowEnd returns the time at which an effect's cost stops counting against a limit with window
// w, given the time at which the effect was admitted.
func windowEnd(w events.Window, offsets []events.ZoneOffset, at events.Instant) events.Instant {
	if length, rolls := w.Rolling(); rolls {
		width := int64(length) / events.WindowBuckets
		return events.Instant((int64(at)/width+1)*width + int64(length))
	}
	wall, changes := wallClock(offsets, at)
	if w == events.WindowHour {
		return at.Add(wall.Truncate(time.Hour).Add(time.Hour).Sub(wall))
	}
	next := wall.Truncate(24*time.Hour).AddDate(0, 0, 1)
	for w == events.WindowWeek && next.Weekday() != time.Monday || w == events.WindowMonth && next.Day() != 1 {
		next = next.AddDate(0, 0, 1)
	}
	// advance to the boundary, recomputing the local time whenever the UTC offset changes
	for wall.Before(next) {
		at = min(at.Add(next.Sub(wall)), changes)
		wall, changes = wallClock(offsets, at)
	}
	return at
}

// wallClock returns the local time at the given instant, expressed as UTC, and the time at which
// the UTC offset next changes.
func wallClock(offsets []events.ZoneOffset, at events.Instant) (wall time.Time, changes events.Instant) {
	wall = at.Time()
	for i, o := range offsets {
		if i > 0 && o.From > at {
			return wall, o.From
		}
		wall = at.Time().Add(time.Duration(o.Seconds) * time.Second)
	}
	return wall, aggregate.Never
}
