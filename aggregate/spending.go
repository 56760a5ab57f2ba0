package aggregate

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ChargedAt returns the time under which reports list the effect's cost. This is normally the time
// at which the effect was admitted. If only another copy of the ledger can have admitted the
// effect, the time at which it was prepared is used instead.
//
// The result is zero as long as the effect cannot incur a cost. Once it is nonzero, it never
// changes.
func (e *Effect) ChargedAt() events.Instant {
	switch {
	case e.Admission != nil:
		return e.Admission.Receipt.CommittedAt
	case e.Unknown != nil || e.Settled != nil:
		return e.CreatedAt
	}
	return 0
}

// Spending returns the amounts that the effect contributes to the accounts of its task and of that
// task's ancestors. The result is sorted by unit.
func (e *Effect) Spending() (all []wire.Spending) {
	if e.Settled != nil {
		for u, amount := range e.totalSpent() {
			all = append(all, wire.Spending{Unit: u, Count: 1, Spent: clampAmount(amount)})
		}
	}
	if e.holdsReservation() {
		for _, l := range e.reservation() {
			if l.TaskID != e.TaskID() {
				continue
			}
			held := wire.Spending{Unit: l.Unit, Count: 1, Held: l.Amount}
			if e.State == wire.StateUnknown {
				held.Unknown = l.Amount
			}
			all = append(all, held)
		}
	}
	slices.SortFunc(all, func(a, b wire.Spending) int { return cmp.Compare(a.Unit, b.Unit) })
	return all
}

// Observable reports which effects of the given operation version an operator or auditor is allowed
// to read, as defined by [State.MaySee]. If `task` is not empty, only effects that belong directly
// to that task are considered.
func (s *State) Observable(who events.User, name events.OperationName, version int64, task events.TaskID) policy.Coverage {
	op := s.Operation(name, version)
	if op == nil {
		return policy.CoversAll
	}
	versions := s.versions(name)
	return s.rules.policy.Coverage(policy.Request{Action: policy.ActionObserve, Tenant: who.Tenant, Principal: who.Principal,
		Role: who.Role, Operation: name, Context: policy.Context{Task: task, Version: version, Lacks: versions.Lack,
			Free: versions.Free, Supports: op.Contract.GuaranteesIn(s.Format())}})
}
