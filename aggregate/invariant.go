package aggregate

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Check verifies the state against invariants A1, A5 and A6. It uses the effects to recompute the
// task accounts and the amounts reserved against limits, and returns an error for every
// discrepancy. It also verifies that no record of a business key has been lost (invariant A11).
//
// Spent amounts are checked only if no effect has been collected, because the costs of collected
// effects are not available. An account whose excess has saturated stays exhausted, and is exempt.
func (s *State) Check() []error {
	var errs []error
	want := map[string]map[events.Unit]Account{}
	collected := false
	for _, c := range scanMergedRecords(s, s.causal, KindCausal, "") {
		collected = collected || c.Collected
	}
	counted := New()
	s.EachEffect(func(e *Effect) bool {
		s.addToExpectedAccounts(want, e)
		if !s.hasKeyRecord(e) {
			errs = append(errs, fmt.Errorf("effect %s is not recorded under its business key", e.ID))
		}
		counted.updateTotals(nil, e)
		if s.InMemory(e.ID) {
			counted.updateAgeIndex(nil, e)
		}
		return true
	})
	if !reflect.DeepEqual(s.totals.Values(), counted.totals.Values()) || s.records != counted.records || !slices.Equal(s.since.Keys(), counted.since.Keys()) {
		errs = append(errs, errors.New("the stored totals do not match the totals computed from the effects"))
	}
	if !s.checkCohorts() {
		errs = append(errs, errors.New("the stored counts of waiting effects do not match the effects"))
	}
	s.EachTask(func(t *Task) bool {
		for u, got := range t.Accounts {
			expected := want[taskKey(t.Tenant, t.ID)][u]
			isSpentKnown := !collected && got.Excess < events.MaxAmount
			if got.Reserved != expected.Reserved || got.Unknown != expected.Unknown || isSpentKnown && got.Spent != expected.Spent {
				errs = append(errs, fmt.Errorf("task %s, unit %s: the account is %+v, but the task's effects add up to %+v", t.ID, u, got, expected))
			}
			if got.Reserved < 0 || got.Unknown < 0 || got.Unknown > got.Reserved {
				errs = append(errs, fmt.Errorf("task %s, unit %s: invalid account %+v", t.ID, u, got))
			}
			// If part of the log's history is missing, the reservations also cover what another
			// copy of the ledger may have spent, so they can exceed the budget.
			if s.head.Gap == nil && got.Reserved+got.Spent-got.Overrun > got.Max {
				errs = append(errs, fmt.Errorf("task %s, unit %s: %d reserved plus %d spent exceeds the budget of %d, and no "+
					"overrun accounts for the excess", t.ID, u, got.Reserved, got.Spent, got.Max))
			}
		}
		return true
	})
	return append(errs, s.checkCounters()...)
}

// addToExpectedAccounts adds an effect's reserved and spent amounts to the expected accounts in
// `want`, for the effect's task and each of that task's ancestors.
func (s *State) addToExpectedAccounts(want map[string]map[events.Unit]Account, e *Effect) {
	add := func(id events.TaskID, u events.Unit, f func(*Account)) {
		key := taskKey(e.Tenant, id)
		if want[key] == nil {
			want[key] = map[events.Unit]Account{}
		}
		a := want[key][u]
		f(&a)
		want[key][u] = a
	}
	if e.holdsReservation() {
		for _, l := range e.reservation() {
			add(l.TaskID, l.Unit, func(a *Account) {
				a.Reserved += l.Amount
				if e.State == wire.StateUnknown {
					a.Unknown += l.Amount
				}
			})
		}
	}
	if e.Settled == nil {
		return
	}
	for _, t := range s.taskWithAncestors(e.Tenant, e.TaskID()) {
		for u, amount := range e.totalSpent() {
			add(t.ID, u, func(a *Account) { a.Spent = clampAmount(a.Spent + amount) })
		}
	}
}
