package aggregate

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks an effect against its tasks' limits (invariant A12), applies changes of those
// limits, and computes their windows.

// limitViolation describes a limit that would be exceeded if an effect were admitted.
type limitViolation struct {
	wire.LimitStatus
	want int64
	// fitsAt is the earliest time at which the effect can be admitted without exceeding the limit.
	// It is zero if waiting is not enough to free the required amount.
	fitsAt events.Instant
}

// findLimitViolations returns the limits of a task and its ancestors that would be exceeded if the
// effect were admitted. A limit is skipped if the effect cannot incur any cost in the limit's unit.
func (s *State) findLimitViolations(e *Effect, chain []*Task, at events.Instant) (all []limitViolation) {
	for _, task := range chain {
		for i := range task.Limits {
			l := &task.Limits[i]
			want := e.maxAmount(l.Unit)
			if want == 0 {
				continue
			}
			if c := s.adjustedCounter(task, l, e.limitScope()); c.used(at)+want > l.Max {
				all = append(all, limitViolation{s.newLimitStatus(task, l, &c, at), want, c.usageDropTime(l.Max-want, at)})
			}
		}
	}
	return all
}

// describeExceededLimits describes the limits that admitting an effect would exceed.
func (s *State) describeExceededLimits(e *Effect, at events.Instant) (all []wire.LimitStatus) {
	for _, x := range s.findLimitViolations(e, s.taskWithAncestors(e.Tenant, e.TaskID()), at) {
		all = append(all, x.LimitStatus)
	}
	return all
}

// findLiftableLimits returns the soft limits that the effect would exceed, and that an approval can
// override. It returns nil if the policy does not allow the producer to request approval, because
// in that case the effect is refused at admission.
func (s *State) findLiftableLimits(e *Effect, at events.Instant) (all []events.LiftedLimit) {
	for _, l := range s.describeExceededLimits(e, at) {
		if l.IsSoft() {
			all = append(all, events.LiftedLimit{TaskLimit: l.TaskLimit, TaskID: l.TaskID})
		}
	}
	if len(all) == 0 || !s.canRequestApproval(e) {
		return nil
	}
	return all
}

func (s *State) canRequestApproval(e *Effect) bool {
	producer, _ := s.User(e.Actor())
	asked, _ := s.evaluateApprovalRequest(e, producer)
	return asked.Allow
}

// formatExceededLimits returns a message that tells approvers which limits the effect would exceed.
// It returns "" if there are none.
func formatExceededLimits(p *wire.Pending) string {
	var reasons []string
	for _, l := range p.Limits {
		text := l.DescribeExcess(l.TaskID, l.Used, events.StoredAmounts{})
		if !p.Lifts.OrZero().HasLimit(l.TaskID, l.TaskLimit) {
			text += ", and an approval does not override this limit"
		}
		reasons = append(reasons, text)
	}
	return strings.Join(reasons, "; ")
}

// checkLimits refuses an effect that would exceed a limit, unless the effect's permit overrides
// that limit (invariant A12). If several limits would be exceeded, it reports the one that requires
// the longest wait, so that a retry after the reported delay can succeed.
func (tx *draft) checkLimits(e *Effect, chain []*Task) *wire.Error {
	all := slices.DeleteFunc(tx.s.findLimitViolations(e, chain, tx.in.At), func(x limitViolation) bool { return e.liftedControls().HasLimit(x.TaskID, x.TaskLimit) })
	if len(all) == 0 {
		return nil
	}
	worst := longestViolation(all)
	refusal := worst.toError(tx.in.At, tx.s.head.Clock)
	switch {
	case !worst.IsSoft():
	case tx.s.canRequestApproval(e):
		refusal.Message += "; the effect already has its only permit, so it cannot wait for approval; to ask for one, " + tx.s.howToStartOver(e, tx.in.At)
	default:
		refusal.Message += "; the policy does not permit request_approval for this effect, so it cannot wait for approval"
	}
	return refusal
}

func longestViolation(all []limitViolation) limitViolation {
	return slices.MaxFunc(all, func(a, b limitViolation) int { return cmp.Compare(cmp.Or(a.fitsAt, Never), cmp.Or(b.fitsAt, Never)) })
}

func (x *limitViolation) toError(at events.Instant, clock Clock) *wire.Error {
	s := events.Shortfall{Kind: events.ShortfallLimit, TaskID: x.TaskID, Unit: x.Unit, Limit: new(x.TaskLimit), Available: x.Available, Requested: x.want}
	if x.fitsAt == 0 && x.want <= x.Max {
		s.Held = x.Held
	}
	refusal := shortfallError(wire.LimitExceeded, "", s)
	refusal.Limit = &x.LimitStatus
	switch {
	case x.fitsAt != 0:
		refusal.RetryAfterMS = (x.fitsAt.Sub(at) + time.Millisecond - 1).Milliseconds()
		refusal.Message += "; it fits from " + clock.WallTime(x.fitsAt).Add(time.Second-1).Time().Format(time.RFC3339)
	case x.want > x.Max:
		refusal.Message += ", which is more than any window allows"
	}
	return refusal
}

// newLimitStatus describes a limit. If c is not nil, the status includes the usage recorded in c.
func (s *State) newLimitStatus(task *Task, l *Limit, c *counter, at events.Instant) wire.LimitStatus {
	status := wire.LimitStatus{TaskLimit: l.TaskLimit, TaskID: task.ID}
	if c == nil {
		return status
	}
	used := c.used(at)
	status.LimitUse = &wire.LimitUse{Used: used, Held: clampAmount(c.Held), Available: max(0, l.Max-used)}
	if buckets := c.activeBuckets(at); len(buckets) > 0 {
		status.ResetsAt = buckets[0].Until
	} else if l.Window.IsCalendar() {
		status.ResetsAt = s.windowEnd(l.Window, task.Zone, at)
	}
	return status
}

// LimitStatuses returns the status at the given time of each limit that is defined on the task
// itself. For a per-resource or per-principal limit, usage is included only if the scope specifies
// the resource or principal.
func (s *State) LimitStatuses(task *Task, at events.Instant, of LimitScope) (all []wire.LimitStatus) {
	for i := range task.Limits {
		l := &task.Limits[i]
		if l.Per != "" && l.counterSubject(of) == "" {
			all = append(all, s.newLimitStatus(task, l, nil, at))
			continue
		}
		c := s.adjustedCounter(task, l, of)
		all = append(all, s.newLimitStatus(task, l, &c, at))
	}
	return all
}

// limitDefinitions returns the task's limits in the form used by requests and events.
func (t *Task) limitDefinitions() (terms []events.TaskLimit) {
	for _, l := range t.Limits {
		terms = append(terms, l.TaskLimit)
	}
	return terms
}

// setLimits replaces the task's limits and returns the ones that need a new counter. The IDs of new
// counters are derived from the task's current revision.
//
// Since log format 4, a counter belongs to a unit, window and scope. Soft and hard limits share it,
// and it keeps counting after its limit is removed.
func (t *Task) setLimits(terms []events.TaskLimit, format int) (added []Limit) {
	known := slices.Concat(t.Limits, t.Removed)
	before := known[:len(t.Limits)]
	t.RemovedSoft = droppedApprovers(terms, slices.Concat(t.limitDefinitions(), t.RemovedSoft))
	t.RemovedSoft = t.RemovedSoft[:min(len(t.RemovedSoft), events.MaxTaskLimits)]
	t.Limits, t.Removed = nil, nil
	// Before log format 4, a soft and a hard limit had a counter each. The older one has counted more.
	for i, l := range known {
		for _, other := range known {
			if format >= formatWithSharedUsage && other.SameUsage(l.TaskLimit) {
				known[i].ID = min(known[i].ID, other.ID)
			}
		}
	}
	for i, term := range terms {
		l := Limit{TaskLimit: term, ID: t.Revision()*events.MaxTaskLimits + int64(i)}
		if kept := slices.IndexFunc(before, func(b Limit) bool { return b.SameCounter(term) }); kept >= 0 {
			l.ID = before[kept].ID
		} else if shared := indexOfUsage(known, term); shared >= 0 && format >= formatWithSharedUsage {
			l.ID = known[shared].ID
		} else {
			added, known = append(added, l), append(known, l)
		}
		t.Limits = append(t.Limits, l)
	}
	for _, l := range known {
		if format >= formatWithSharedUsage && indexOfUsage(t.Limits, l.TaskLimit) < 0 && indexOfUsage(t.Removed, l.TaskLimit) < 0 && len(t.Removed) < events.MaxTaskLimits {
			t.Removed = append(t.Removed, l)
		}
	}
	return added
}

func indexOfUsage(limits []Limit, of events.TaskLimit) int {
	return slices.IndexFunc(limits, func(l Limit) bool { return l.SameUsage(of) })
}

// countedLimits yields one limit for each of the task's counters.
func (t *Task) countedLimits(yield func(*Limit) bool) {
	for _, limits := range [...][]Limit{t.Limits, t.Removed} {
		for i := range limits {
			isShared := slices.ContainsFunc(limits[:i], func(l Limit) bool { return l.ID == limits[i].ID })
			if !isShared && !yield(&limits[i]) {
				return
			}
		}
	}
}

func namesApprovers(l events.TaskLimit) bool { return l.Approvers != "" || l.Approvals != 0 }

// droppedApprovers returns the limits that name their approvers and are not among the requested ones.
func droppedApprovers(requested, limits []events.TaskLimit) (dropped []events.TaskLimit) {
	for _, l := range limits {
		if namesApprovers(l) && !slices.ContainsFunc(requested, l.SameCounter) {
			dropped = append(dropped, l)
		}
	}
	return dropped
}

// resolveApprovers returns the requested limits as the log records them. A soft limit that omits
// its approvers or approvals keeps those that it last had, or else those of the limit that it
// replaces, so that an amendment never weakens a control by omission.
func resolveApprovers(requested, current, removed []events.TaskLimit) []events.TaskLimit {
	dropped, known := droppedApprovers(requested, current), slices.Concat(current, removed)
	resolved := slices.Clone(requested)
	for i := range resolved {
		l, replaced := &resolved[i], events.TaskLimit{}
		if same := slices.IndexFunc(known, l.SameCounter); same >= 0 {
			replaced = known[same]
		} else if l.IsSoft() && len(dropped) > 0 {
			replaced = dropped[max(0, slices.IndexFunc(dropped, func(d events.TaskLimit) bool { return d.Unit == l.Unit }))]
		}
		l.Approvers, l.Approvals = cmp.Or(l.Approvers, replaced.Approvers), cmp.Or(l.Approvals, replaced.Approvals)
		if l.Approvers == wire.AnyApprover {
			l.Approvers = ""
		}
	}
	return resolved
}

// windowEnd is like [usageExpiryTime] in ledger time. A calendar window follows the wall clock.
func (s *State) windowEnd(w events.Window, zone *events.Zone, from events.Instant) events.Instant {
	offset := s.head.Clock.Offset()
	return usageExpiryTime(w, zone, from.Add(-offset)).Add(offset)
}

// usageExpiryTime returns the time at which an effect's cost stops counting against a limit, given
// the effect's [State.usageTime]. For a calendar window, this is the end of the calendar
// period. A rolling window is divided into buckets, and the cost stops counting one window length
// after the end of the bucket that contains that time.
func usageExpiryTime(w events.Window, zone *events.Zone, from events.Instant) events.Instant {
	if length, rolls := w.Rolling(); rolls {
		bucket := events.Instant(length / events.WindowBuckets)
		return (from - from%bucket + bucket).Add(length)
	}
	offsets := currentAndLaterOffsets(zone, from)
	next := nextCalendarBoundary(w, from.Add(offsetDuration(offsets[0])).Time())
	// an hour that repeats when the clock is set back counts as two windows
	if w == events.WindowHour {
		return next.Add(-offsetDuration(offsets[0]))
	}
	// The period ends as soon as the local clock reaches the boundary or, because of an offset
	// change, jumps past it.
	for len(offsets) > 1 && next.Add(-offsetDuration(offsets[0])) >= offsets[1].From {
		offsets = offsets[1:]
		if next.Add(-offsetDuration(offsets[0])) < offsets[0].From {
			return offsets[0].From
		}
	}
	return next.Add(-offsetDuration(offsets[0]))
}

// nextCalendarBoundary returns the start of the next calendar period. Both the argument and the
// result are local wall-clock times represented as UTC.
func nextCalendarBoundary(w events.Window, wall time.Time) events.Instant {
	year, month, day := wall.Date()
	hour := 0
	switch w {
	case events.WindowHour:
		hour = wall.Hour() + 1
	case events.WindowWeek:
		day += 7 - (int(wall.Weekday())+6)%7
	case events.WindowMonth:
		month, day = month+1, 1
	default:
		day++
	}
	return events.InstantOf(time.Date(year, month, day, hour, 0, 0, 0, time.UTC))
}

func offsetDuration(o events.ZoneOffset) time.Duration { return time.Duration(o.Seconds) * time.Second }

var utcOffsets = []events.ZoneOffset{{}}

// currentAndLaterOffsets returns the UTC offset that is in effect in the zone at the given time,
// followed by all of the zone's later offsets.
func currentAndLaterOffsets(zone *events.Zone, at events.Instant) []events.ZoneOffset {
	if zone == nil || len(zone.Offsets) == 0 {
		return utcOffsets
	}
	later := sort.Search(len(zone.Offsets), func(i int) bool { return zone.Offsets[i].From > at })
	return zone.Offsets[max(later-1, 0):]
}

// zoneMargin is a duration longer than any calendar window. Time zone offsets are recorded for this
// long before and after the task's lifetime, so that they cover the first and last windows
// completely.
const zoneMargin = 32 * 24 * time.Hour

// buildZone returns a time zone that lists every UTC offset needed by a task in the given
// location, where `from` and `until` are the start and end of the task's lifetime.
func buildZone(location *time.Location, from, until events.Instant) *events.Zone {
	const lastYear = 2200 // the log cannot store later times
	zone := &events.Zone{Name: location.String()}
	for at := max(from.Add(-zoneMargin), 1).Time().In(location); at.Before(until.Add(zoneMargin).Time()) && at.UTC().Year() <= lastYear; {
		_, seconds := at.Zone()
		if n := len(zone.Offsets); n == 0 || zone.Offsets[n-1].Seconds != int64(seconds) {
			zone.Offsets = append(zone.Offsets, events.ZoneOffset{From: events.InstantOf(at), Seconds: int64(seconds)})
		}
		_, end := at.ZoneBounds()
		if end.IsZero() {
			break
		}
		// Make sure that the loop advances. On the last day of a leap year, ZoneBounds can return
		// an end time that is the start of that same day.
		if !end.After(at) {
			end = at.Add(time.Hour)
		}
		at = end
	}
	return zone
}
