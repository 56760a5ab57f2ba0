package aggregate

import (
	"cmp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file counts effects by producer and operation, and by run. It also gives reports the amounts
// that an effect has spent or holds.

// A Total counts the live effects for one combination of principal and operation, broken down by
// state.
type Total struct {
	Tenant     events.Tenant        `json:"tenant"`
	Principal  events.Principal     `json:"principal"`
	Operation  events.OperationName `json:"operation"`
	Prepared   int64                `json:"prepared,omitzero"`
	Permitted  int64                `json:"permitted,omitzero"`
	Refused    int64                `json:"refused,omitzero"`
	Admitted   int64                `json:"admitted,omitzero"`
	Dispatched int64                `json:"dispatched,omitzero"`
	Unknown    int64                `json:"unknown,omitzero"`
	Settled    int64                `json:"settled,omitzero"`
	Protected  int64                `json:"protected,omitzero"` // effects with protected payloads
	// Bytes is the total encoded size of the effects' events.
	Bytes int64 `json:"bytes"`
}

// In returns the number of effects that are in the given state.
func (t *Total) In(s wire.State) int64 { return *t.counterForState(s) }

func (t *Total) counterForState(s wire.State) *int64 {
	switch s {
	case wire.StatePrepared:
		return &t.Prepared
	case wire.StatePermitted:
		return &t.Permitted
	case wire.StateAdmitted:
		return &t.Admitted
	case wire.StateDispatched:
		return &t.Dispatched
	case wire.StateUnknown:
		return &t.Unknown
	case wire.StateSettled:
		return &t.Settled
	default:
		return &t.Refused
	}
}

// Open returns the number of non-terminal effects.
func (t *Total) Open() int64 { return t.Prepared + t.Permitted + t.Admitted + t.Dispatched + t.Unknown }

// Records returns the number of effects in all states.
func (t *Total) Records() int64 { return t.Open() + t.Refused + t.Settled }

func (t *Total) add(e *Effect, n int64) {
	*t.counterForState(e.State) += n
	t.Bytes += n * e.Size
	if e.Prepared.PayloadRef != "" {
		t.Protected += n
	}
}

// updateTotals updates the totals after an effect has changed. For a new effect, `before` is nil.
// For an effect that has been collected, `after` is nil.
func (s *State) updateTotals(before, after *Effect) {
	e := cmp.Or(after, before)
	t := Total{Tenant: e.Tenant, Principal: e.Principal, Operation: e.Operation()}
	key := strings.Join([]string{string(t.Tenant), string(t.Principal), string(t.Operation)}, "\x00")
	if existing, ok := s.totals.Get(key); ok {
		t = *existing
	}
	if before != nil {
		t.add(before, -1)
		s.records--
	}
	if after != nil {
		t.add(after, +1)
		s.records++
	}
	if t.Records() == 0 {
		s.totals.Delete(key)
	} else {
		s.totals.Set(key, &t)
	}
	s.touch(KindTotal, key)
}

// EachTotal calls f for each combination of principal and operation that has effects. It stops when
// f returns false.
func (s *State) EachTotal(f func(*Total) bool) {
	s.totals.Scan(func(_ string, t *Total) bool { return f(t) })
}

// EachCount calls f with the number of effects for each combination of operation and state,
// skipping counts of zero. It stops when f returns false.
func (s *State) EachCount(f func(events.OperationName, wire.State, int64) bool) {
	sums := map[events.OperationName]*Total{}
	var names []events.OperationName
	s.EachTotal(func(t *Total) bool {
		sum := sums[t.Operation]
		if sum == nil {
			sum, names = &Total{}, append(names, t.Operation)
			sums[t.Operation] = sum
		}
		for _, state := range wire.States() {
			*sum.counterForState(state) += *t.counterForState(state)
		}
		return true
	})
	slices.Sort(names)
	for _, name := range names {
		for _, state := range wire.States() {
			if n := sums[name].In(state); n > 0 && !f(name, state, n) {
				return
			}
		}
	}
}

// An Ending is a combination of state and outcome, together with the number of effects in a run
// that have that combination.
type Ending struct {
	State           wire.State     `json:"state"`
	Outcome         events.Outcome `json:"outcome,omitzero"`
	Completion      events.Outcome `json:"completion,omitzero"` // final outcome of an accepted job
	Accepted        bool           `json:"accepted,omitzero"`
	AuditIncomplete bool           `json:"audit_incomplete,omitzero"`
	Contradicted    bool           `json:"contradicted,omitzero"`
	Disputed        bool           `json:"disputed,omitzero"` // the action may have happened in spite of the outcome
	Effects         int64          `json:"effects"`
}

// finalOutcome returns the outcome of the accepted job if its completion has been recorded.
// Otherwise, it returns the outcome with which the effect was settled.
func (e *Ending) finalOutcome() events.Outcome { return cmp.Or(e.Completion, e.Outcome) }

// A Tally counts a run's terminal effects by state and outcome.
type Tally struct {
	Tenant  events.Tenant `json:"tenant"`
	RunID   events.RunID  `json:"run_id"`
	Endings []Ending      `json:"endings"`
	changed uint64        // sequence number of the last change
}

// status returns the effect's current state and outcome as an [Ending], which determines how the
// effect is counted in its run.
func (e *Effect) status() Ending {
	is := Ending{State: e.State, Accepted: e.Accepted(), AuditIncomplete: e.AuditIncomplete(),
		Contradicted: len(e.Contradicted) > 0, Disputed: e.isDisputed() || e.isUnprovenAfterResubmission()}
	if e.Settled != nil {
		is.Outcome = e.Settled.Outcome
	}
	if e.Completion != nil {
		is.Completion = e.Completion.Outcome
	}
	return is
}

// terminalStatus returns the effect's status if the effect is in a terminal state. Otherwise, it
// returns the zero value.
func (e *Effect) terminalStatus() Ending {
	if e == nil || !e.State.Terminal() {
		return Ending{}
	}
	return e.status()
}

// withRetainedFields returns a copy of e with only the fields that are retained after the effect
// has been garbage-collected. Log format 1 does not retain Accepted or AuditIncomplete.
func (e Ending) withRetainedFields(format int) Ending {
	if format < formatWithRetainedFlags {
		e.Accepted, e.AuditIncomplete = false, false
	}
	return e
}

// updateTally updates the counts of an effect's run when the effect's [Ending] changes.
func (s *State) updateTally(e *Effect, before, now Ending) {
	if before == now {
		return
	}
	run := e.Prepared.Context.RunID
	key := runKey(e.Tenant, run)
	next := &Tally{Tenant: e.Tenant, RunID: run, changed: s.head.Last.Seq}
	if r, held := s.runs.Get(key); held && r.hints.untallied {
		tallied := *r
		tallied.hints.untallied = false
		s.runs.Set(key, &tallied)
	} else if t := findRecord(s, s.tallies, KindTally, key); t != nil {
		next.Endings = slices.Clone(t.Endings)
	}
	next.addEffects(before, -1)
	next.addEffects(now, +1)
	s.tallies.Set(key, next)
	s.touch(KindTally, key)
}

func (t *Tally) addEffects(e Ending, n int64) {
	if e == (Ending{}) {
		return
	}
	for i := range t.Endings {
		e.Effects = t.Endings[i].Effects
		if t.Endings[i] == e {
			t.Endings[i].Effects += n
			if t.Endings[i].Effects == 0 {
				t.Endings = slices.Delete(t.Endings, i, i+1)
			}
			return
		}
	}
	e.Effects = n
	t.Endings = append(t.Endings, e)
}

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
