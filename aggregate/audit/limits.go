package audit

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxFormerLimits is the number of removed limits whose usage a task keeps counting.
const maxFormerLimits = 16

// keptCosts is the number of costs that a usage keeps even if their windows have ended.
const keptCosts = 64

// A limit is the audit's record of one task limit. Since and Index identify its usage. Since is the
// log position at which the counting began.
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
	Last   events.Instant `json:"last,omitzero"` // the latest CountsAt; zero before log format 5
}

// A countedCost is the amount that one effect has added to a limit's usage.
type countedCost struct {
	Usage  string         `json:"usage"` // see [limit.usageName]
	Unit   events.Unit    `json:"unit"`
	Amount int64          `json:"amount"`
	Until  events.Instant `json:"until"`
}

func (l limit) sharesUsage(other limit) bool { return l.Since == other.Since && l.Index == other.Index }

// countedLimits returns one limit for each usage that the task counts.
func (t *task) countedLimits() (all []limit) {
	for _, l := range slices.Concat(t.Limits, t.Former) {
		if !slices.ContainsFunc(all, l.sharesUsage) {
			all = append(all, l)
		}
	}
	return all
}

// keepOldestUsages makes the limits that have the same unit, window and scope share the usage that has
// been counted the longest. They can have separate ones from before log format 4.
func (t *task) keepOldestUsages() {
	t.Limits = slices.Clone(t.Limits)
	for i := range t.Limits {
		l := &t.Limits[i]
		for _, other := range t.Limits {
			if other.Terms.SameUsage(l.Terms) && (other.Since.Less(l.Since) || other.Since == l.Since && other.Index < l.Index) {
				l.Since, l.Index = other.Since, other.Index
			}
		}
	}
}

// setLimits validates a task's new limits and replaces the old ones with them. If only a limit's
// maximum changes, its usage is preserved. Since log format 4, so is the usage of any current or
// former limit with the same unit, window and scope. Any other limit starts out with the amounts that
// unsettled effects have already reserved.
func (a *Audit) setLimits(key taskKey, t *task, terms []events.TaskLimit) {
	a.requireFormat3("a limit on a task")
	isUnresolved := func(l events.TaskLimit) bool { return l.Approvers == wire.AnyApprover }
	if !a.check(ruleBudget, wire.CheckLimits(terms) == nil && !slices.ContainsFunc(terms, isUnresolved), LimitOverdrawn, "one of the task's limits is malformed") {
		return
	}
	if a.head.Format >= 4 {
		t.keepOldestUsages()
	}
	var next, added []limit
	for i, term := range terms {
		l := limit{Terms: term, Since: a.at, Index: i}
		known := slices.Concat(t.Limits, t.Former, next)
		kept := slices.IndexFunc(t.Limits, func(l limit) bool { return l.Terms.SameCounter(term) })
		if kept < 0 && a.head.Format >= 4 {
			kept = slices.IndexFunc(known, func(l limit) bool { return l.Terms.SameUsage(term) })
		}
		if kept >= 0 {
			l.Since, l.Index = known[kept].Since, known[kept].Index
		} else {
			added = append(added, l)
		}
		next = append(next, l)
	}
	if a.head.Format >= 4 {
		var former []limit
		for _, l := range t.countedLimits() {
			isSame := func(other limit) bool { return other.Terms.SameUsage(l.Terms) }
			if len(former) < maxFormerLimits && !slices.ContainsFunc(next, isSame) && !slices.ContainsFunc(former, isSame) {
				former = append(former, l)
			}
		}
		t.Former = former
	}
	t.Limits = next
	if c := t.Accounts[aggregate.UnitEffects]; len(added) == 0 || c == nil || c.Reserved == 0 {
		return
	}
	a.eachOpenEffect(func(e *effectRecord) {
		for _, l := range added {
			if !e.isFinished() && e.Settled == nil && e.Tenant == key.tenant && !a.countsAsSent(e) {
				a.getOrCreateUsage(l.usageName(e)).Held += reservedAmount(e.Lines, key.id, l.Terms.Unit)
			}
		}
	})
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

// usageName returns the name of the limit's usage record that applies to the effect.
func (l limit) usageName(e *effectRecord) string {
	name := fmt.Sprintf("%s/%d/", l.Since, l.Index)
	switch l.Terms.Per {
	case events.PerResource:
		name += operation.NormalizeKey(e.Prepared.Binding.Resource)
	case events.PerPrincipal:
		name += string(e.Prepared.Context.Principal)
	}
	return name
}

// getOrCreateUsage returns a usage record, which the caller may modify.
func (a *Audit) getOrCreateUsage(name string) *usage {
	u := a.usages.get(name)
	if u == nil {
		u = new(usage)
		a.usages.set(name, u)
		a.usages.markChanged(name, u)
	}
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

// eachUsage is like [Audit.eachLimit], but includes former limits, and calls f only once for limits
// that share their usage.
func (a *Audit) eachUsage(e *effectRecord, f func(events.TaskID, *task, limit)) {
	ids, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for i, t := range tasks {
		for _, l := range t.countedLimits() {
			f(ids[i], t, l)
		}
	}
}

// wouldExceedLimit reports whether admitting an effect now would exceed a limit.
func (a *Audit) wouldExceedLimit(e *effectRecord, t *task, l limit) bool {
	want := e.Prepared.Binding.MaxCost[l.Terms.Unit]
	if l.Terms.Unit == aggregate.UnitEffects {
		want = 1
	}
	return want > 0 && a.isOverLimit(e, t, l, want)
}

// isOverLimit reports whether the usage that applies to an effect exceeds a limit if `want` is added.
func (a *Audit) isOverLimit(e *effectRecord, t *task, l limit, want int64) bool {
	u := a.getOrCreateUsage(l.usageName(e))
	left := l.Terms.Max - u.Held - want
	for _, c := range u.Costs {
		if a.isCounted(c, t, l) {
			left = max(left-c.Amount, -1)
		}
	}
	return left < 0
}

// checkLimits checks that an admission does not exceed any limit, other than the soft limits that
// the effect's signed approval overrides.
func (a *Audit) checkLimits(e *effectRecord) {
	a.eachLimit(e, func(id events.TaskID, t *task, l limit) {
		a.checkLazy(ruleBudget, e.liftsLimit(id, l) || !a.wouldExceedLimit(e, t, l), LimitOverdrawn,
			func() string {
				return fmt.Sprintf("the effect was admitted even though it exceeded the limit %s on task %s", l.Terms, id)
			})
	})
}

func (e *effectRecord) liftsLimit(id events.TaskID, l limit) bool {
	return e.Permit != nil && l.Terms.IsSoft() && e.Permit.Authorization.Lifts.OrZero().HasLimit(id, l.Terms)
}

// adjustLimitReservations adds an effect's reservation to the usage of each applicable limit. If
// `sign` is -1, it subtracts the reservation instead.
func (a *Audit) adjustLimitReservations(e *effectRecord, sign int64) {
	a.eachUsage(e, func(id events.TaskID, t *task, l limit) {
		if amount := reservedAmount(e.Lines, id, l.Terms.Unit); amount != 0 {
			u := a.getOrCreateUsage(l.usageName(e))
			u.Held += sign * amount
			if sign < 0 {
				a.dropEndedCosts(u, t, l)
			}
		}
	})
}

// chargeLimits adds a cost to each limit's usage, in the window that contains e.CountsAt.
func (a *Audit) chargeLimits(e *effectRecord, cost events.Amounts) {
	a.eachUsage(e, func(_ events.TaskID, t *task, l limit) {
		amount := min(cost[l.Terms.Unit], events.MaxAmount)
		if amount <= 0 {
			return
		}
		name, until := l.usageName(e), a.limitWindowEnd(t, l, e.CountsAt)
		// A change of the time zone does not keep a later charge beyond the effect's original window.
		if i := slices.IndexFunc(e.Counted, func(c countedCost) bool { return c.Usage == name }); i >= 0 && a.head.Format >= 4 {
			until = min(until, e.Counted[i].Until)
			if e.CountsAt <= a.head.Clock.At { // a new offset does not move it either
				until = e.Counted[i].Until
			}
		}
		u := a.getOrCreateUsage(name)
		e.Counted = append(e.Counted, countedCost{name, l.Terms.Unit, amount, until})
		a.addCost(u, expiringAmount{amount, until, e.CountsAt})
		a.dropEndedCosts(u, t, l)
	})
}

// addCost adds a cost to a usage, whose costs are in ascending order of Until.
func (a *Audit) addCost(u *usage, cost expiringAmount) {
	if a.head.Format < 5 {
		cost.Last = 0
	}
	i, isFound := slices.BinarySearchFunc(u.Costs, cost, func(x, y expiringAmount) int { return cmp.Compare(x.Until, y.Until) })
	if !isFound {
		u.Costs = slices.Insert(u.Costs, i, cost)
		return
	}
	c := &u.Costs[i]
	c.Amount = min(c.Amount+cost.Amount, 2*events.MaxAmount)
	if c.Last != 0 {
		c.Last = max(c.Last, cost.Last)
	}
}

// dropEndedCosts removes the oldest costs that no longer count. Since log format 5, some stay, because
// the clock may be wrong.
func (a *Audit) dropEndedCosts(u *usage, t *task, l limit) {
	kept := 0
	if a.head.Format >= 5 {
		kept = keptCosts
	}
	for len(u.Costs) > kept && !a.isCounted(u.Costs[0], t, l) {
		u.Costs = u.Costs[1:]
	}
}

// isCounted reports whether a cost is within a limit's window, either as it was logged or by a clock
// that has been confirmed since.
func (a *Audit) isCounted(c expiringAmount, t *task, l limit) bool {
	if a.now < c.Until {
		return true
	}
	skips := a.head.Clock.Skips
	if len(skips) == 0 || a.head.Clock.At < c.Last {
		return false
	}
	last := cmp.Or(c.Last, min(c.Until-1, skips[0].Before))
	return a.now < a.limitWindowEnd(t, l, last.Add(a.skippedSince(last)))
}

// limitWindowEnd is like [windowEnd] in ledger time.
func (a *Audit) limitWindowEnd(t *task, l limit, from events.Instant) events.Instant {
	return windowEnd(l.Terms.Window, t.Offsets, from.Add(-a.rules.clockOffset)).Add(a.rules.clockOffset)
}

// releaseLimits subtracts released amounts from each usage, but never more than the effect added.
func (a *Audit) releaseLimits(e *effectRecord, released events.Amounts) {
	a.eachUsage(e, func(_ events.TaskID, t *task, l limit) {
		if released[l.Terms.Unit] > 0 {
			a.dropEndedCosts(a.getOrCreateUsage(l.usageName(e)), t, l)
		}
	})
	done := map[string]int64{}
	for i := range slices.Backward(e.Counted) {
		c := &e.Counted[i]
		amount := min(c.Amount, released[c.Unit]-done[c.Usage])
		if amount <= 0 {
			continue
		}
		c.Amount, done[c.Usage] = c.Amount-amount, done[c.Usage]+amount
		u := a.getOrCreateUsage(c.Usage)
		if j := slices.IndexFunc(u.Costs, func(x expiringAmount) bool { return x.Until == c.Until }); j >= 0 {
			u.Costs[j].Amount = max(u.Costs[j].Amount-amount, 0)
		}
		u.Costs = slices.DeleteFunc(u.Costs, func(x expiringAmount) bool { return x.Amount == 0 })
	}
}

// windowEnd returns the time at which an effect's cost stops counting against a limit with window
// w, given the time from which it counts.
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
