package aggregate

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Budgets, limits and quotas
//
// An effect's cost is known only afterwards, so admission reserves its maximum cost in its task and
// every ancestor. Settlement releases that reservation and charges the cost.
//
// For example, a task has USD 100, and an effect may cost USD 60. While it is unsettled, a second
// such effect is not admitted. If the first settles at USD 25, the second fits.
//
// A budget caps a task's total in one unit, and an exposure cap its reserved amount. A limit caps
// usage within a window of time, and an approval can lift a soft limit. The quota caps a producer's
// unadmitted effects (A37).
//
// Reserved plus spent stays within the budget, except for recorded overruns (A1). The reserved
// amount is exactly that of the admitted, dispatched and unknown effects (A5), and a claimed effect
// keeps its share until it is settled (A6). An admission fits every limit that is not lifted (A12).
//
// This file has reservations, costs, the quota and the capacity that is reserved for small
// backlogs. budget_limit.go checks limits and computes their windows, and budget_counter.go counts
// their usage. See specification section 10, and "Quotas" in section 12.
//
// Replay: Apply reaches the updates of accounts and counters, [Task.setLimits] and the windows.
// [chargedCost], [resolveApprovers], the quota and the reserved capacity only decide new
// commands. aggregate/audit rechecks accounts in its books.go, limits in its limits.go and costs in
// its settle.go, which need the same change. It does not recheck the quota or the capacity.

// reserve computes an effect's reservation in its task and every ancestor. If a budget or an
// exposure cap cannot cover the reservation, it returns an error for the first check that fails.
//
// Tasks are checked from the effect's own task up to the root, and each task's units are checked in
// order of name. For each unit, the budget is checked before the exposure cap.
func (tx *draft) reserve(e *Effect, chain []*Task) ([]events.ReservationLine, *wire.Error) {
	lines := linesInChainOrder(e, chain)
	for i, task := range chain {
		each := len(lines) / len(chain)
		for _, l := range lines[i*each:][:each] {
			u, want, account := l.Unit, l.Amount, task.Accounts[l.Unit]
			if want > account.available() {
				return nil, task.budgetExceededError(u, want)
			}
			if limit, capped := task.Exposure[u]; capped && want+account.Reserved > limit {
				return nil, shortfallError(wire.ExposureExceeded, "", events.Shortfall{Kind: events.ShortfallExposure, TaskID: task.ID, Unit: u, Max: limit})
			}
		}
	}
	return sortLines(lines), nil
}

// reservationLines returns the lines of an effect's reservation for its task and every ancestor,
// sorted in the order in which the log stores them.
func reservationLines(e *Effect, chain []*Task) []events.ReservationLine {
	return sortLines(linesInChainOrder(e, chain))
}

// linesInChainOrder returns an effect's reservation lines, ordered by position in chain and then by
// unit.
func linesInChainOrder(e *Effect, chain []*Task) (lines []events.ReservationLine) {
	amounts := requiredAmounts(e)
	units := sortedUnits(amounts)
	lines = slices.Grow(lines, len(chain)*len(units))
	for _, task := range chain {
		for _, u := range units {
			lines = append(lines, events.ReservationLine{TaskID: task.ID, Unit: u, Amount: amounts[u]})
		}
	}
	return lines
}

// sortLines sorts reservation lines by task ID and then by unit, which is the order in which the
// log stores them.
func sortLines(lines []events.ReservationLine) []events.ReservationLine {
	slices.SortFunc(lines, func(a, b events.ReservationLine) int {
		return cmp.Or(cmp.Compare(a.TaskID, b.TaskID), cmp.Compare(a.Unit, b.Unit))
	})
	return lines
}

// budgetExceededError returns the error for an effect that the task's budget cannot cover.
func (t *Task) budgetExceededError(u events.Unit, want int64) *wire.Error {
	account, budgeted := t.Accounts[u]
	if !budgeted {
		refusal := shortfallError(wire.BudgetExceeded, "", events.Shortfall{Kind: events.ShortfallNoBudget, TaskID: t.ID, Unit: u})
		refusal.Message += ", only in " + t.describeUnits()
		return refusal
	}
	return shortfallError(wire.BudgetExceeded, "", events.Shortfall{Kind: events.ShortfallBudget, TaskID: t.ID, Unit: u,
		Available: account.available(), Requested: want})
}

// shortfallError returns the refusal for s. Its field is the unit, after the given prefix.
func shortfallError(code wire.Code, fieldPrefix string, s events.Shortfall) *wire.Error {
	return &wire.Error{Code: code, Field: fieldPrefix + string(s.Unit), Message: s.Describe(events.StoredAmounts{}), Shortfall: &s}
}

// describeUnits lists the task's first few budget units, for use in a message.
func (t *Task) describeUnits() string {
	const most = 8
	var names []string
	for i, u := range slices.Sorted(maps.Keys(t.Accounts)) {
		if i == most {
			names = append(names, "…")
			break
		}
		names = append(names, string(u))
	}
	return strings.Join(names, ", ")
}

// requiredAmounts returns the amounts to reserve in the effect's task and in each ancestor when the
// effect is admitted.
func requiredAmounts(e *Effect) events.Amounts {
	amounts := maps.Clone(e.Prepared.Binding.MaxCost)
	if amounts == nil {
		amounts = events.Amounts{}
	}
	amounts[UnitEffects] = 1
	return amounts
}

// availableBudget returns the lowest remaining budget for unit u in a task and its ancestors.
func availableBudget(chain []*Task, u events.Unit) int64 {
	left := events.MaxAmount
	for _, t := range chain {
		left = min(left, t.Accounts[u].available())
	}
	return max(0, left)
}

// chargedCost computes the cost to charge for an effect from the cost that was measured in r. If
// the measurement for a unit is missing or invalid, the effect's maximum cost in that unit is
// charged.
func chargedCost(e *Effect, r Result) (cost, overrun events.Amounts, invalid bool) {
	if r.Outcome == events.OutcomeNoEffect {
		return events.Amounts{}, nil, false
	}
	cost, invalid = events.Amounts{}, r.CostInvalid
	for u, most := range e.Prepared.Binding.MaxCost {
		cost[u] = most
	}
	for u, measured := range r.Cost {
		if u == UnitEffects {
			continue // the ledger counts effects itself, so ignore a reported count
		}
		if measured < 0 || measured > events.MaxAmount {
			invalid = true
			continue
		}
		cost[u] = measured
	}
	for u, amount := range cost {
		if over := amount - e.Prepared.Binding.MaxCost[u]; over > 0 {
			if overrun == nil {
				overrun = events.Amounts{}
			}
			overrun[u] = over
		}
	}
	return cost, overrun, invalid
}

// spentAmounts returns the amounts to charge for an outcome: its cost, plus one unit of "effects"
// unless the outcome is no_effect.
func spentAmounts(o events.Outcome, cost events.Amounts) events.Amounts {
	if o == events.OutcomeNoEffect {
		return cost
	}
	spent := maps.Clone(cost)
	if spent == nil {
		spent = events.Amounts{}
	}
	spent[UnitEffects] = 1
	return spent
}

// addReserved adds a reservation to the accounts, or releases it if sign is -1.
func (s *State) addReserved(tenant events.Tenant, lines []events.ReservationLine, sign int64) {
	s.addLines(tenant, lines, sign, 0)
}

// addUnknown adds a reservation to the accounts' Unknown amounts, or subtracts it if sign is -1.
func (s *State) addUnknown(tenant events.Tenant, lines []events.ReservationLine, sign int64) {
	s.addLines(tenant, lines, 0, sign)
}

// addLines adds multiples of each line to the Reserved and Unknown amounts of its account.
func (s *State) addLines(tenant events.Tenant, lines []events.ReservationLine, reserved, unknown int64) {
	for len(lines) > 0 {
		n := 1
		for n < len(lines) && lines[n].TaskID == lines[0].TaskID {
			n++
		}
		task := lines[:n]
		lines = lines[n:]
		s.updateTask(tenant, task[0].TaskID, func(t *Task) {
			for _, l := range task {
				a := t.Accounts[l.Unit]
				a.Reserved += reserved * l.Amount
				a.Unknown += unknown * l.Amount
				t.Accounts[l.Unit] = a
			}
		})
	}
}

// spend charges a cost to the task and every ancestor.
func (s *State) spend(tenant events.Tenant, id events.TaskID, cost, overrun events.Amounts) {
	for _, task := range s.taskWithAncestors(tenant, id) {
		s.updateTask(tenant, task.ID, func(t *Task) {
			for u, amount := range cost {
				a := t.Accounts[u]
				if s.Format() >= formatWithExactSums {
					a.Excess = clampAmount(a.Excess + a.Spent + amount - clampAmount(a.Spent+amount))
				}
				a.Spent = clampAmount(a.Spent + amount)
				a.Overrun = clampAmount(a.Overrun + overrun[u])
				t.Accounts[u] = a
			}
		})
	}
}

// release returns an amount that was charged to the task and every ancestor.
func (s *State) release(tenant events.Tenant, id events.TaskID, amounts events.Amounts) {
	if len(amounts) == 0 {
		return
	}
	for _, task := range s.taskWithAncestors(tenant, id) {
		s.updateTask(tenant, task.ID, func(t *Task) {
			for u, amount := range amounts {
				a := t.Accounts[u]
				if a.Excess == events.MaxAmount {
					continue // the true sum is not known, so the account stays exhausted
				}
				fromExcess := min(amount, a.Excess)
				amount -= fromExcess
				a.Excess, a.Spent, a.Overrun = a.Excess-fromExcess, max(0, a.Spent-amount), max(0, a.Overrun-amount)
				t.Accounts[u] = a
			}
		})
	}
}

// costChange returns by how much the given totals are above and below the amounts that are charged.
// It ignores the units that `totals` does not list.
func costChange(charged, totals events.Amounts) (more, less events.Amounts) {
	more, less = events.Amounts{}, events.Amounts{}
	for u, total := range totals {
		if total > charged[u] {
			more[u] = total - charged[u]
		} else if total < charged[u] {
			less[u] = charged[u] - total
		}
	}
	return nilIfEmpty(more), nilIfEmpty(less)
}

func nilIfEmpty(a events.Amounts) events.Amounts {
	if len(a) == 0 {
		return nil
	}
	return a
}

// totalSpent returns the amounts that are charged now for a settled effect.
func (e *Effect) totalSpent() events.Amounts {
	total := events.Amounts{}
	add := func(amounts events.Amounts, sign int64) {
		for u, amount := range amounts {
			total[u] += sign * amount
		}
	}
	add(e.Settled.Cost, +1)
	if e.Settled.Outcome != events.OutcomeNoEffect {
		total[UnitEffects] = 1
	}
	for _, c := range e.Contradicted {
		add(c.Cost, +1)
	}
	if c := e.Completion; c != nil {
		add(c.Cost, +1)
		add(c.Released, -1)
	}
	for _, c := range e.Corrections {
		add(c.Charged, +1)
		add(c.Released, -1)
	}
	add(e.Refunded, -1)
	return total
}

// currentCost is like [Effect.totalSpent], without the count of effects.
func (e *Effect) currentCost() events.Amounts {
	cost := e.totalSpent()
	delete(cost, UnitEffects)
	return cost
}

// clampAmount caps a sum at the maximum amount. Without the cap, a service that repeatedly reports
// huge costs could overflow an account, which would then appear to have free budget.
func clampAmount(sum int64) int64 { return min(sum, events.MaxAmount) }

// updateTask replaces a task's record with a copy modified by f.
func (s *State) updateTask(tenant events.Tenant, id events.TaskID, f func(*Task)) {
	old := s.Task(tenant, id)
	if old == nil {
		return
	}
	t := old.clone()
	f(t)
	t.changed = s.head.Last.Seq
	key := taskKey(tenant, id)
	s.tasks.Set(key, t)
	s.touch(KindTask, key)
}

func sortedUnits(a events.Amounts) []events.Unit {
	units := make([]events.Unit, 0, len(a))
	for u := range a {
		units = append(units, u)
	}
	slices.Sort(units)
	return units
}

// checkQuota refuses a new effect that would have to wait, if `prepared_per_principal` effects of its producer
// already do (invariant A37). `permit` is nil unless the decision goes on to admit the effect.
func (tx *draft) checkQuota(e *Effect, permit *events.Permit) *wire.Error {
	waiting, _ := tx.s.prepared.Get(string(e.Actor()))
	if quota := tx.s.head.Limits.PreparedPerPrincipal; quota <= 0 || waiting < quota {
		return nil
	}
	if tx.keepsQuotaUsage(e, permit) {
		return nil
	}
	if refusal := tx.checkResourceLimits(e); refusal != nil {
		return refusal
	}
	return wire.NewError(wire.QuotaExceeded, "the request would have to wait, and the principal has reached its maximum number "+
		"of prepared effects (prepared_per_principal)")
}

// checkQuota applies the quota to the result of [draft.authorizeNew].
func (c Prepare) checkQuota(tx *draft, e *Effect, permit *events.Permit, ends events.Reason) *wire.Error {
	if ends != "" {
		return nil
	}
	if !c.Admit {
		permit = nil
	}
	refusal := tx.checkQuota(e, permit)
	if refusal != nil && refusal.Code == wire.QuotaExceeded && c.Queued != 0 && c.Replaces == "" {
		refusal.Shortfall = tx.findOwnShortfall(e) // it lets the intake deny the request
	}
	return refusal
}

// findOwnShortfall returns the spent budget or the hard limit of e's own task that e exceeds. It
// returns nil if there is none, or if the task has no parent. A budget that is only reserved may be
// released, so it does not count.
func (tx *draft) findOwnShortfall(e *Effect) *events.Shortfall {
	task := tx.s.Task(e.Tenant, e.TaskID())
	if task == nil || task.Parent == "" {
		return nil
	}
	own := []*Task{task}
	for _, l := range linesInChainOrder(e, own) {
		if a := task.Accounts[l.Unit]; l.Amount > a.Max-a.Spent {
			return task.budgetExceededError(l.Unit, l.Amount).Shortfall
		}
	}
	hard := slices.DeleteFunc(tx.s.findLimitViolations(e, own, tx.in.At), func(x limitViolation) bool { return x.IsSoft() })
	if len(hard) == 0 {
		return nil
	}
	worst := longestViolation(hard)
	return worst.toError(tx.in.At, tx.s.head.Clock).Shortfall
}

// keepsQuotaUsage reports whether the new effect leaves its producer with no more unadmitted effects than before.
func (tx *draft) keepsQuotaUsage(e *Effect, permit *events.Permit) bool {
	switch {
	case tx.displaced.isBeforeAdmission():
		return true
	case permit == nil:
		return false
	case tx.displaced != nil: // the decision is rolled back unless it admits e
		return true
	}
	permitted := *e
	permitted.Permit = permit
	_, refusal := (&draft{s: tx.s, in: tx.in}).buildAdmittedEvent(&permitted)
	return refusal == nil
}

// checkResourceLimits refuses an effect that exceeds a limit per resource, unless an approver can lift that.
// The refusal is final, so the request does not stop the queue for other resources.
func (tx *draft) checkResourceLimits(e *Effect) *wire.Error {
	all := slices.DeleteFunc(tx.s.findLimitViolations(e, tx.s.taskWithAncestors(e.Tenant, e.TaskID()), tx.in.At), func(x limitViolation) bool {
		isLiftable := x.IsSoft() && tx.s.canRequestApproval(e)
		return x.Per != events.PerResource || isLiftable
	})
	if len(all) == 0 {
		return nil
	}
	worst := longestViolation(all)
	refusal := worst.toError(tx.in.At, tx.s.head.Clock)
	refusal.Message += "; no effect was created, because the quota prepared_per_principal is full"
	return refusal
}

// maxSmallBacklog is the largest backlog that counts as small. A principal with at most this many
// unsettled effects is allowed to use the reserved capacity; see [State.BacklogReserve].
const maxSmallBacklog = 32

// updateBacklogCount updates a principal's count of unsettled effects when an effect changes.
// Either before or after may be nil.
func (s *State) updateBacklogCount(before, after *Effect) {
	wasOpen, isOpen := before.isBeforeAdmission() || before.holdsReservation(), after.isBeforeAdmission() || after.holdsReservation()
	if wasOpen == isOpen {
		return
	}
	e, change := after, int64(1)
	if wasOpen {
		e, change = before, -1
	}
	s.addBacklogCount(e.Actor(), change)
}

func (s *State) addBacklogCount(principal events.Actor, change int64) {
	key := string(principal)
	if count, _ := s.backlog.Get(key); count+change == 0 {
		s.backlog.Delete(key)
	} else {
		s.backlog.Set(key, count+change)
	}
}

// backlogReserve returns how many bytes of the `live_bytes` limit are reserved for other
// principals, and so are unavailable to the given principal's new effects. Without this reserve, a
// single producer that calls a slow service could use up the ledger's entire capacity.
func (s *State) backlogReserve(principal events.Actor) int64 {
	if count, _ := s.backlog.Get(string(principal)); count <= maxSmallBacklog {
		return 0
	}
	return s.head.Limits.LiveBytes / 8
}

// BacklogReserve returns how many bytes of the `live_bytes` limit are unavailable to the principal
// with the most unsettled effects, because they are reserved for other principals. It returns 0 if
// no principal has a large backlog.
func (s *State) BacklogReserve() (bytes int64) {
	s.backlog.Scan(func(principal string, _ int64) bool {
		bytes = s.backlogReserve(events.Actor(principal))
		return bytes == 0
	})
	return bytes
}
