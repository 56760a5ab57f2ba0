package aggregate

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the state's self-checks: [State.Check] recomputes the accounts and counts from the
// effects, and a [Trace] finds the entry at which two replays diverge.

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
			if s.head.Gap == nil && len(s.head.AlreadySent) == 0 && got.Reserved+got.Spent-got.Overrun > got.Max {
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

// A Trace is a running digest of a state's history. Each value is a hash of the previous value and
// of every record that the latest entry changed. As a result, two replays of a log have equal
// traces until they diverge, and different traces from then on.
//
// The cost of updating a trace depends on the size of the change, not on the size of the state.
type Trace [16]byte

// Trace extends the given trace with the records that have changed since the state was branched or
// [State.ClearTouched] was last called. It returns the new trace and the keys of those records.
func (s *State) Trace(before Trace) (Trace, []Key) {
	touched := s.Touched()
	slices.SortFunc(touched, func(a, b Key) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID)) })
	buf := sketchPool.Get().(*traceBuffer)
	defer sketchPool.Put(buf)
	all := append((*buf)[:0], before[:]...)
	for _, k := range touched {
		if k.Kind.isCount() {
			continue
		}
		all = s.appendTraceRecord(append(all, byte(k.Kind)).appendString(k.ID), k)
	}
	*buf = all
	sum := sha256.Sum256(all)
	return Trace(sum[:len(before)]), touched
}

var sketchPool = sync.Pool{New: func() any { return new(traceBuffer) }}

// A traceBuffer is a compact encoding of a record that is hashed into a [Trace]. Values that are
// computed while applying events are encoded directly, whereas data that is copied from events is
// represented by its digest. Strings are length-prefixed.
type traceBuffer []byte

func (b traceBuffer) appendString(s string) traceBuffer {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func (b traceBuffer) appendInts(all ...int64) traceBuffer {
	for _, n := range all {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func (b traceBuffer) appendBools(all ...bool) traceBuffer {
	for _, f := range all {
		if f {
			b = append(b, 1)
		} else {
			b = append(b, 0)
		}
	}
	return b
}

func (b traceBuffer) appendPosition(p events.Position) traceBuffer {
	return b.appendInts(int64(p.Seq), int64(p.Index))
}

func (b traceBuffer) appendAmounts(a events.Amounts) traceBuffer {
	b = b.appendInts(int64(len(a)))
	for _, u := range sortedUnits(a) {
		b = b.appendString(string(u)).appendInts(a[u])
	}
	return b
}

// appendTraceRecord appends the compact encoding of the record with key k to b. It appends nothing
// if the record has been removed.
func (s *State) appendTraceRecord(b traceBuffer, k Key) traceBuffer {
	switch k.Kind {
	case KindHead:
		h := &s.head
		return b.appendString(string(h.Fingerprint)).appendPosition(h.Last).appendInts(int64(h.Time), h.Retractions, h.LiveBytes, int64(s.holding), s.records)
	case KindTask:
		if t := findRecord(s, s.tasks, k.Kind, k.ID); t != nil {
			return b.appendTask(t)
		}
	case KindRun:
		if r := findRecord(s, s.runs, k.Kind, k.ID); r != nil {
			return b.appendString(string(r.Principal)).appendString(string(r.Outcome)).appendBools(r.Cancelled).appendPosition(r.Position)
		}
	case KindEffect:
		if e := s.Effect(events.EffectID(k.ID)); e != nil {
			return b.appendEffect(e)
		}
	case KindBusinessKey:
		if key := findRecord(s, s.keys, k.Kind, k.ID); key != nil {
			if key.Sent != nil {
				b = b.appendInts(int64(key.Sent.Until))
			}
			for _, h := range key.Reservations {
				b = b.appendString("reserved").appendString(string(h.EffectID)).appendInts(int64(h.Until))
			}
			for _, h := range key.Holders {
				b = b.appendString(string(h.EffectID)).appendInts(int64(h.Until)).appendPosition(h.Contradicted)
			}
		}
	default: // rules and collected effects
		record, _ := s.Record(k)
		return b.appendString(string(record))
	}
	return b
}

func (b traceBuffer) appendTask(t *Task) traceBuffer {
	b = b.appendPosition(t.Position).appendInts(int64(t.ExpiresAt), int64(t.Depth)).appendBools(t.Closed != nil).appendString(string(t.Parent))
	units := make([]events.Unit, 0, len(t.Accounts))
	for u := range t.Accounts {
		units = append(units, u)
	}
	slices.Sort(units)
	for _, u := range units {
		a := t.Accounts[u]
		b = b.appendString(string(u)).appendInts(a.Max, a.Reserved, a.Spent, a.Unknown, a.Overrun)
	}
	return b
}

func (b traceBuffer) appendEffect(e *Effect) traceBuffer {
	b = b.appendString(string(e.State)).appendString(string(e.Prepared.BindingDigest)).appendString(string(e.PermitSHA256)).appendPosition(e.Position)
	b = b.appendInts(int64(e.CreatedAt), int64(e.UpdatedAt), e.Size, int64(len(e.Attempts)), int64(len(e.Contradicted)))
	b = b.appendBools(e.Permit != nil, e.AdmitError != nil, e.Admission != nil, e.Claim != nil, e.Unknown != nil, e.Refused != nil, e.Settled != nil, e.Acknowledged != nil)
	if a := e.Admission; a != nil {
		b = b.appendString(string(a.IntentSHA256)).appendString(string(a.Receipt.ReceiptID)).appendPosition(a.Position)
	}
	if c := e.Claim; c != nil {
		b = b.appendString(string(c.NonceSHA256)).appendPosition(c.Position)
	}
	if u := e.Unknown; u != nil {
		b = b.appendString(string(u.Reason)).appendInts(int64(u.Since))
	}
	for i := range e.Attempts {
		b = b.appendString(string(e.Attempts[i].AttemptID)).appendString(string(e.Attempts[i].Result))
	}
	if r := e.Refused; r != nil {
		b = b.appendString(string(r.Reason))
	}
	if d := e.Settled; d != nil {
		b = b.appendString(string(d.Outcome)).appendString(string(d.Means)).appendString(string(d.Reason)).appendString(d.ProviderRef).appendAmounts(d.Cost).appendAmounts(d.Overrun)
		b = b.appendBools(d.Late, d.CostInvalid, d.AuditIncomplete)
	}
	if c := e.Completion; c != nil {
		b = b.appendString("completion").appendString(string(c.Outcome)).appendAmounts(c.Cost).appendInts(int64(c.At))
	}
	if p := e.Polling; p != nil {
		b = b.appendString("polling").appendInts(int64(p.Next), int64(p.Until), int64(p.Polls))
	}
	if e.UnansweredSince != 0 {
		b = b.appendString("unanswered").appendInts(int64(e.UnansweredSince))
	}
	for _, a := range e.Approvals {
		b = b.appendString("approval").appendString(string(a.StatementSHA256))
	}
	if e.Spooled {
		b = b.appendString("spooled")
	}
	if n := e.NotAdmitted; n != nil {
		b = b.appendString("not admitted").appendString(n.Code).appendString(n.Field).appendInts(int64(n.Times), int64(n.At))
	}
	return b
}
