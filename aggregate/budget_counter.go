package aggregate

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file counts the usage of each limit: the maximum cost of the unsettled effects, and the
// settled costs until their windows end (invariant A12).

// A Limit is one of a task's usage limits. ID identifies the counters that track the usage. Limits
// with the same usage can share an ID; see [Task.setLimits]. A limit with a new ID starts with empty
// counters.
type Limit struct {
	events.TaskLimit
	ID int64 `json:"id"`
}

// A LimitScope selects which counter applies when a limit is tracked per resource or per principal.
type LimitScope struct {
	Resource  string
	Principal events.Principal
}

func (e *Effect) limitScope() LimitScope { return LimitScope{e.Prepared.Binding.Resource, e.Principal} }

// counterSubject returns the name of the resource or principal that selects the limit's counter, or
// "" if the limit has only one counter. Resource names are normalized, because a service may accept
// several spellings of the same resource.
func (l *Limit) counterSubject(of LimitScope) string {
	switch l.Per {
	case events.PerResource:
		return operation.NormalizeKey(of.Resource)
	case events.PerPrincipal:
		return string(of.Principal)
	}
	return ""
}

// A counter records the usage of one limit. If the limit has a scope, there is one counter per
// resource or principal. A counter can be evicted from memory at any time.
type counter struct {
	Held    int64    `json:"held,omitzero"`     // the maximum cost of the unsettled effects
	Buckets []bucket `json:"buckets,omitempty"` // settled costs, in ascending order of Until
	key     string   // set while the counter is in memory
	changed uint64   // sequence number of the last change
}

// A bucket is the sum of all settled costs that stop counting against a limit at the same time.
type bucket struct {
	Until  events.Instant `json:"until"`
	Amount int64          `json:"amount"`
	// Exact means that Amount is the true sum although it has reached [events.MaxAmount]. Log formats
	// before 4 cap the sum there instead.
	Exact bool `json:"exact,omitzero"`
	// Last is the latest [State.usageTime] of the costs. It is zero in a bucket from before log format 5.
	Last events.Instant `json:"last,omitzero"`
}

// isCapped reports whether the bucket's true sum is not known.
func (b *bucket) isCapped() bool { return b.Amount >= events.MaxAmount && !b.Exact }

// grow adds an amount. Since log format 4 the sum stays exact up to twice the maximum amount, so that
// the correction of an absurd cost leaves the usage of the other effects.
func (b *bucket) grow(amount int64, format int) {
	isKnown := format >= formatWithExactSums && !b.isCapped()
	b.Amount += amount
	b.Exact = isKnown && events.MaxAmount <= b.Amount && b.Amount <= 2*events.MaxAmount
	if !b.Exact {
		b.Amount = clampAmount(b.Amount)
	}
}

// activeBuckets returns the buckets that are still within the limit's window at the given time.
func (c *counter) activeBuckets(at events.Instant) []bucket {
	buckets := c.Buckets
	for len(buckets) > 0 && buckets[0].Until <= at {
		buckets = buckets[1:]
	}
	return buckets
}

// used returns the amount that counts against the limit at the given time.
func (c *counter) used(at events.Instant) int64 {
	sum := c.Held
	for _, b := range c.activeBuckets(at) {
		sum = clampAmount(sum + b.Amount)
	}
	return clampAmount(sum)
}

// usageDropTime returns the time at which the usage drops to the given amount or below, assuming
// that no effect is admitted or settled before then. It returns zero if the amount held by
// unsettled effects already exceeds the given amount.
func (c *counter) usageDropTime(amount int64, at events.Instant) events.Instant {
	amount -= c.Held
	if amount < 0 {
		return 0
	}
	for _, b := range slices.Backward(c.activeBuckets(at)) {
		amount -= b.Amount
		if amount < 0 {
			return b.Until
		}
	}
	return at
}

// keptBuckets is the number of buckets that a counter keeps even if their windows have ended, since log
// format 5. They count again if a confirmation shows that the clock was ahead.
const keptBuckets = 64

// addUsage adds a settled cost to a limit's counter, and drops the buckets that are no longer needed.
func (s *State) addUsage(c *counter, task *Task, l *Limit, cost bucket, at events.Instant) {
	kept := keptBuckets
	if s.Format() < formatWithLastUsageTime {
		kept, cost.Last = 0, 0
	}
	c.add(cost, s.Format())
	for len(c.Buckets) > kept && s.bucketEnd(task, l, c.Buckets[0]) <= at {
		c.Buckets = c.Buckets[1:]
	}
}

func (c *counter) add(cost bucket, format int) {
	if cost.Amount <= 0 {
		return
	}
	c.Buckets = slices.Clone(c.Buckets)
	i := len(c.Buckets)
	for i > 0 && c.Buckets[i-1].Until >= cost.Until {
		i--
	}
	if i == len(c.Buckets) || c.Buckets[i].Until != cost.Until {
		c.Buckets = slices.Insert(c.Buckets, i, bucket{Until: cost.Until, Last: cost.Last})
	}
	if b := &c.Buckets[i]; b.Last != 0 {
		b.Last = max(b.Last, cost.Last)
	}
	c.Buckets[i].grow(cost.Amount, format)
}

// subtract takes an amount out of the bucket that it was added to, if that bucket is still kept. A
// capped bucket is left alone.
func (c *counter) subtract(cost bucket) {
	i := slices.IndexFunc(c.Buckets, func(b bucket) bool { return b.Until == cost.Until })
	if i < 0 || c.Buckets[i].isCapped() {
		return
	}
	c.Buckets = slices.Clone(c.Buckets)
	b := &c.Buckets[i]
	b.Amount -= cost.Amount
	b.Exact = b.Amount >= events.MaxAmount
	if b.Amount <= 0 {
		c.Buckets = slices.Delete(c.Buckets, i, i+1)
	}
}

func counterKey(t *Task, l *Limit, of LimitScope) string {
	return taskKey(t.Tenant, t.ID) + "\x00" + strconv.FormatInt(l.ID, 10) + "\x00" + l.counterSubject(of)
}

// counter returns a copy of a counter, which is empty if nothing has been counted.
func (s *State) counter(key string) counter {
	if c := findRecord(s, s.counters, KindCounter, key); c != nil {
		return *c
	}
	return counter{}
}

// adjustedCounter returns a copy of a limit's counter in which each bucket lasts until [State.bucketEnd].
func (s *State) adjustedCounter(task *Task, l *Limit, of LimitScope) counter {
	c := s.counter(counterKey(task, l, of))
	if len(s.head.Clock) == 0 {
		return c
	}
	c.Buckets = slices.Clone(c.Buckets)
	for i, b := range c.Buckets {
		c.Buckets[i].Until = s.bucketEnd(task, l, b)
	}
	slices.SortFunc(c.Buckets, func(a, b bucket) int { return cmp.Compare(a.Until, b.Until) })
	return c
}

// bucketEnd returns the time at which a bucket stops counting. A confirmation of the clock can delay it.
func (s *State) bucketEnd(task *Task, l *Limit, b bucket) events.Instant {
	clock := s.head.Clock
	if len(clock) == 0 || b.Last > clock.Latest().At {
		return b.Until
	}
	last := cmp.Or(b.Last, min(b.Until-1, clock[0].At))
	return max(b.Until, s.windowEnd(l.Window, task.Zone, clock.adjust(last)))
}

// updateCounter replaces a counter with a copy modified by f.
func (s *State) updateCounter(key string, f func(*counter)) {
	c := s.counter(key)
	f(&c)
	c.key, c.changed = key, s.head.Last.Seq
	s.counters.Set(key, &c)
	s.touch(KindCounter, key)
}

// maxAmount returns the amount that is reserved in the given unit when the effect is admitted.
func (e *Effect) maxAmount(u events.Unit) int64 {
	if u == UnitEffects {
		return 1
	}
	return e.Prepared.Binding.MaxCost[u]
}

// heldAmount returns the amount that stays reserved in the given unit until the effect is settled.
func (e *Effect) heldAmount(u events.Unit) int64 {
	if !e.holdsReservation() || e.CountsAsSent || len(e.reservation()) == 0 {
		return 0
	}
	return e.maxAmount(u)
}

// countUnsettled initializes the counters of newly added limits with the unsettled effects of the
// task and its descendants.
func (s *State) countUnsettled(task *Task, added []Limit) {
	if len(added) == 0 || task.Accounts[UnitEffects].Reserved == 0 {
		return
	}
	hold := func(l *Limit, of LimitScope, amount int64) {
		if amount > 0 {
			s.updateCounter(counterKey(task, l, of), func(c *counter) { c.Held += amount })
		}
	}
	visit := func(e *Effect, _ events.Instant) bool {
		inTask := func(l events.ReservationLine) bool { return l.TaskID == task.ID }
		if e.Tenant == task.Tenant && slices.ContainsFunc(e.reservation(), inTask) {
			for i := range added {
				hold(&added[i], e.limitScope(), e.heldAmount(added[i].Unit))
			}
		}
		return true
	}
	s.Longest(wire.StateDispatched, visit)
	s.Longest(wire.StateUnknown, visit)
	isPerResource := slices.ContainsFunc(added, func(l Limit) bool { return l.Per == events.PerResource })
	s.eachCohort(func(c cohort) bool {
		shared := c.traits()
		own := s.Task(shared.Tenant, shared.TaskID)
		switch {
		case c.single != nil:
			visit(c.single, 0)
		case own == nil || own.Tenant != task.Tenant || !s.Under(own, task.ID):
		case isPerResource:
			for e := range s.membersOf(c) {
				visit(e, 0)
			}
		default:
			for i := range added {
				hold(&added[i], LimitScope{Principal: shared.Principal}, c.maxAmount(added[i].Unit))
			}
		}
		return true
	})
}

func (c cohort) maxAmount(u events.Unit) int64 {
	if u == UnitEffects {
		return c.count()
	}
	return c.maxCost()[u]
}

// checkCounters verifies the counters of every limit that is currently in force. Each counter's
// held amount must equal the total reserved by the unsettled effects that it covers.
func (s *State) checkCounters() (errs []error) {
	want, current := map[string]int64{}, map[string]bool{}
	s.EachTask(func(t *Task) bool {
		for l := range t.countedLimits {
			current[counterKey(t, l, LimitScope{})] = true
		}
		return true
	})
	if len(current) == 0 {
		return nil
	}
	s.EachEffect(func(e *Effect) bool {
		for _, t := range s.taskWithAncestors(e.Tenant, e.TaskID()) {
			for l := range t.countedLimits {
				if held := e.heldAmount(l.Unit); held > 0 {
					want[counterKey(t, l, e.limitScope())] += held
				}
			}
		}
		return true
	})
	for key, c := range scanMergedRecords(s, s.counters, KindCounter, "") {
		parts := strings.SplitAfterN(key, "\x00", 4) // tenant, task, limit and subject
		if current[strings.TrimSuffix(key, parts[len(parts)-1])] {
			want[key] -= c.Held
		}
	}
	for key, difference := range want {
		if difference != 0 {
			errs = append(errs, fmt.Errorf("limit counter %q does not match the total reserved by unsettled effects (off by %d)", key, difference))
		}
	}
	return errs
}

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
	if s.Format() < formatWithUsageAtLastSend || e.Claim == nil {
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
	case events.Returned:
		cost, released = d.Charged, d.Released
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
				c.Held += held
				if held > 0 {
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
				counted.Amount = clampAmount(counted.Amount + spent - returned)
				if s.Format() >= formatWithReleasableUsage && isReleasable && spent+returned > 0 {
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
	if s.Format() >= formatWithReleasableUsage && old.Settled != nil && l.ID < 2*events.MaxTaskLimits && l.Unit != UnitEffects &&
		(!l.Window.IsCalendar() || task.Amended == nil || task.Amended.Original.Zone.String() == task.Zone.String()) {
		if spent := old.totalSpent()[l.Unit]; spent > 0 {
			counted.Until, counted.Amount = usageExpiryTime(l.Window, task.Zone, e.admissionTime()), clampAmount(spent)
		}
	}
	return counted
}
