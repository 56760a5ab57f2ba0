package aggregate_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// TestRulesHoldUnderRandomCommands runs random commands and checks that every state and decision
// satisfies invariants A1 to A8 and A10. It runs once with all records in memory and once with
// eviction enabled.
func TestRulesHoldUnderRandomCommands(t *testing.T) {
	t.Run("in memory", func(t *testing.T) { rapid.Check(t, func(t *rapid.T) { checkRandomWalk(t, false) }) })
	t.Run("evicted", func(t *testing.T) { rapid.Check(t, func(t *rapid.T) { checkRandomWalk(t, true) }) })
}

func checkRandomWalk(t *rapid.T, evicts bool) {
	w := rehearsal.Walker{World: rehearsal.New()}
	w.Pick = newUniformPicker(t)
	w.Calm = w.Pick(4) > 0
	once, stored := newUniquenessChecker(), map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), stored)
	attempts := newSendChecker()
	// The snapshot is refreshed only occasionally, so it lags behind the state.
	var snapshot *memSnapshot
	whole := w.Pick(100)
	for step := range 20 + w.Pick(250) {
		before, known := w.State, len(w.Entries)
		// With eviction, it is enough to run the full check occasionally, because an error in the
		// state would persist until the next check.
		checkAll := !evicts || w.Pick(16) == 0
		var digest events.Digest
		if checkAll {
			digest = before.Digest()
		}
		commands, decisions := w.Step()
		if checkAll && before.Digest() != digest {
			t.Fatal("a branch changed its origin")
		}
		if checkAll {
			for _, fault := range w.State.Check() {
				t.Fatal(fault)
			}
		}
		attempts.checkEntries(t, w.Entries[known:])
		for _, e := range w.Entries[known:] {
			once.checkEntry(t, &e)
			storeRecords(w.State, w.Touched, stored)
		}
		if evicts && len(w.Entries) > known {
			if w.Pick(8) == 0 {
				snapshot = newMemSnapshot(w.State, stored)
			}
			if snapshot != nil && step >= whole {
				w.State = w.State.Branch()
				w.State.Evict(snapshot, w.Pick(2)*8)
			}
		}
		for i, d := range decisions {
			checkWellFormed(t, w.State, d)
			checkCollection(t, before, w.State, d)
			if most := aggregate.MostEvents(commands[i]); len(d.Events) > most {
				t.Fatalf("%T emitted %d events, want at most %d", commands[i], len(d.Events), most)
			}
		}
	}
	all := map[aggregate.Key]string{}
	storeRecords(w.State, recordKeys(w.State), all)
	if !reflect.DeepEqual(all, stored) {
		t.Fatal("the touched records differ from the changed records")
	}
	checkFold(t, w.World, rapid.IntRange(0, len(w.Entries)).Draw(t, "cut"))
	checkRestore(t, w.State)
	if err := w.State.Unread(); err != nil {
		t.Fatal(err)
	}
}

// TestDecisionsAreDeterministic checks that a random command produces the same decision on two
// independent branches of the same state.
func TestDecisionsAreDeterministic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New()}
		w.Pick = newUniformPicker(t)
		for range 20 + w.Pick(60) {
			w.Step()
		}
		c := w.Random()
		in := aggregate.Input{At: w.At, Seq: w.State.Seq() + 1, Index: 3}
		a, b := w.State.Branch(), w.State.Branch()
		if x, y := a.Decide(c, in), b.Decide(c, in); !reflect.DeepEqual(x, y) {
			t.Fatalf("%T: %+v and %+v", c, x, y)
		}
		if a.Digest() != b.Digest() {
			t.Fatal("equal decisions left different states")
		}
	})
}

func recordKeys(s *aggregate.State) (keys []aggregate.Key) {
	s.EachRecord(func(k aggregate.Key, _ []byte) { keys = append(keys, k) })
	return keys
}

// storeRecords copies the records with the given keys from the state into a map, just as a
// projection would store them. If the state does not contain one of the keys, that key is deleted
// from the map.
func storeRecords(s *aggregate.State, keys []aggregate.Key, into map[aggregate.Key]string) {
	for _, k := range keys {
		if b, ok := s.Record(k); ok {
			into[k] = string(b)
		} else {
			delete(into, k)
		}
	}
}

// newUniformPicker returns a uniform random source seeded by rapid. Rapid's own draws favor small
// numbers, so a walk that used them would mostly repeat the first kind of command.
func newUniformPicker(t *rapid.T) func(n int) int {
	seed, drawn := rapid.Uint64().Draw(t, "seed"), uint64(0)
	return func(n int) int {
		drawn++
		x := (seed ^ drawn*0x9e3779b97f4a7c15) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>29) * 0x94d049bb133111eb
		return int((x ^ x>>32) % uint64(n))
	}
}

// uniquenessChecker checks that events which must be unique occur at most once in the log
// (invariants A2, A3 and A4). It does not use the ledger's state.
type uniquenessChecker struct {
	seen map[string]bool
	ids  map[events.EventID]bool
}

func newUniquenessChecker() *uniquenessChecker {
	return &uniquenessChecker{seen: map[string]bool{}, ids: map[events.EventID]bool{}}
}

func (o *uniquenessChecker) checkEntry(t *rapid.T, e *events.Stored) {
	for i := range e.Events {
		ev := &e.Events[i]
		if o.ids[ev.ID] {
			t.Fatalf("event id %s twice", ev.ID)
		}
		o.ids[ev.ID] = true
		switch ev.Data.(type) {
		case events.Prepared:
			o.checkFirstOccurrence(t, fmt.Sprintf("causal %s %s %s", ev.Tenant, ev.RunID, ev.CausalID))
			o.checkFirstOccurrence(t, fmt.Sprintf("prepared %s", ev.EffectID))
		case events.Permitted, events.Admitted, events.Dispatched, events.Unknown, events.Refused, events.Settled:
			o.checkFirstOccurrence(t, fmt.Sprintf("%s %s", ev.Type, ev.EffectID))
		case events.RunFinished, events.RunCancelled:
			o.checkFirstOccurrence(t, fmt.Sprintf("%s %s %s", ev.Type, ev.Tenant, ev.RunID))
		case events.TaskOpened, events.TaskClosed:
			o.checkFirstOccurrence(t, fmt.Sprintf("%s %s %s", ev.Type, ev.Tenant, ev.TaskID))
		}
	}
	opened, err := events.Open(e.Body)
	if err != nil || !reflect.DeepEqual(events.CanonicalOf(opened.Entry), events.CanonicalOf(e.Entry)) {
		t.Fatalf("entry %d does not read back: %v", e.Seq, err)
	}
}

func (o *uniquenessChecker) checkFirstOccurrence(t *rapid.T, what string) {
	if o.seen[what] {
		t.Fatalf("%s twice", what)
	}
	o.seen[what] = true
}

// checkWellFormed checks that a decision is well formed, and that views can be built from the
// resulting state.
func checkWellFormed(t *rapid.T, s *aggregate.State, d aggregate.Decision) {
	if len(d.Events) != len(d.Encoded) {
		t.Fatal("not every event is encoded")
	}
	if d.Refusal != nil && d.Refusal.Code.Status() == 500 {
		t.Fatalf("refused with invalid code %q", d.Refusal.Code)
	}
	e := s.Effect(d.EffectID)
	if e == nil {
		return
	}
	v := s.View(e, e.UpdatedAt)
	events.CanonicalOf(v)
	if (v.State == wire.StateSettled) != (v.Outcome != "") {
		t.Fatalf("state %s with outcome %q", v.State, v.Outcome)
	}
	for _, l := range v.Reservation {
		if l.Amount < 0 {
			t.Fatalf("negative reservation %+v", l)
		}
	}
	for task := s.Task(e.Tenant, e.TaskID()); task != nil; task = s.Task(task.Tenant, task.Parent) {
		for u, b := range s.TaskView(task).Budgets {
			if b.Available < 0 || b.Unknown > b.Reserved || b.Reserved < 0 || b.Spent < 0 || b.Spent > events.MaxAmount {
				t.Fatalf("task %s unit %s: impossible budget %+v", task.ID, u, b)
			}
		}
	}
}

// checkCollection checks that an effect is collected only if it is terminal and its retention
// period has passed, and that its outcome is preserved in its causal record.
func checkCollection(t *rapid.T, before, after *aggregate.State, d aggregate.Decision) {
	for _, ev := range d.Events {
		gone, ok := ev.Data.(events.Collected)
		if !ok {
			continue
		}
		for _, id := range gone.Effects {
			e := before.Effect(id)
			if e == nil || !e.State.Terminal() || e.Prepared.Binding.ExpiresAt >= ev.Time || after.Effect(id) != nil {
				t.Fatalf("%s is collected: %+v", id, e)
			}
			if task := before.Task(e.Tenant, e.TaskID()); task.Amended == nil && task.ExpiresAt >= ev.Time {
				t.Fatalf("%s is collected before its task expires", id)
			}
			if e.Claim != nil && e.Claim.IdempotencyUntil >= ev.Time {
				t.Fatalf("%s was collected while the service still retains its key", id)
			}
			left := after.Causal(e.Tenant, e.Prepared.Context.RunID, e.Prepared.Context.CausalID)
			if left == nil || left.EffectID != id || !left.Collected || left.State != e.State || left.RequestSHA256 != e.Prepared.RequestSHA256 {
				t.Fatalf("%s left %+v", id, left)
			}
		}
	}
}

// checkFold checks that the state can be rebuilt from the log (invariant A8). Folding the whole
// log, and resuming the fold from the state after the first `cut` entries, must both reproduce the
// writer's state.
func checkFold(t *rapid.T, w *rehearsal.World, cut int) {
	prefix := aggregate.New()
	for i := range w.Entries[:cut] {
		prefix.Apply(&w.Entries[i])
	}
	resumed := restoreFromRecords(t, prefix)
	for i := cut; i < len(w.Entries); i++ {
		if err := aggregate.Follows(prefix, &w.Entries[i]); err != nil {
			t.Fatal(err)
		}
		prefix.Apply(&w.Entries[i])
		resumed.Apply(&w.Entries[i])
	}
	if prefix.Digest() != w.State.Digest() {
		t.Fatal("the fold differs from the decided state")
	}
	if resumed.Digest() != w.State.Digest() {
		t.Fatal("the fold from stored records differs")
	}
}

// checkRestore checks that a state restored from its records equals the original (invariant A8).
// The restored state must also have the same derived indexes and make the same decisions.
func checkRestore(t *rapid.T, s *aggregate.State) {
	back := restoreFromRecords(t, s)
	if back.Digest() != s.Digest() {
		t.Fatal("the restored state differs")
	}
	backAuto, _ := back.NextAuto()
	if auto, _ := s.NextAuto(); auto != backAuto || back.ResultSpace() != s.ResultSpace() {
		t.Fatal("the restored state has a different next poll or reserved space")
	}
	if back.NextDue() != s.NextDue() || back.NextCollectable() != s.NextCollectable() || !reflect.DeepEqual(back.Orphans(), s.Orphans()) {
		t.Fatal("the restored state has different pending work")
	}
	in := aggregate.Input{At: s.Head().Time + 1, Seq: s.Seq() + 1}
	sweep := aggregate.Sweep{Limit: 100, Recheck: true}
	if a, b := s.Branch().Decide(sweep, in), back.Decide(sweep, in); !reflect.DeepEqual(a, b) {
		t.Fatalf("the restored state decides differently:\n%+v\n%+v", a, b)
	}
}

func restoreFromRecords(t *rapid.T, s *aggregate.State) *aggregate.State {
	back := aggregate.New()
	s.EachRecord(func(k aggregate.Key, b []byte) {
		if err := back.Load(k, b); err != nil {
			t.Fatal(err)
		}
	})
	return back
}

// TestCombinedControlsHoldUnderRandomCommands combines limits, business keys, pauses and multiple
// approvers in one random walk, with crashes, takeovers, restores, clock steps and eviction. The
// independent checker for each of the four controls must accept the resulting log, and so must the
// audit.
func TestCombinedControlsHoldUnderRandomCommands(t *testing.T) {
	t.Parallel()
	base, keys, controls, nearLimit := tiertest.Seed(t), map[string]int{}, map[string]int{}, 0
	for n := range tiertest.Pick[uint64](3, 20, 1000) {
		w := rehearsal.Walker{World: rehearsal.New().AddControls(), Controls: true, Calm: true, Pick: rand.New(rand.NewPCG(base, n)).IntN}
		stored, queued := map[aggregate.Key]string{}, queuedEffects{}
		storeRecords(w.State, recordKeys(w.State), stored)
		for range 500 {
			known := len(w.Entries)
			// When history is missing, a real node first marks the effects that another copy may
			// have sent as unknown, so do not submit a bill until that has been done.
			if w.Pick(2) == 0 && len(w.State.Astray(1)) == 0 {
				bill := []aggregate.Command{w.Billing()}
				queued.add(bill, w.Batch(bill...))
			} else {
				queued.add(runRandomStep(t, &w, stored))
			}
			if len(w.Entries) > known {
				storeRecords(w.State, w.Touched, stored)
			}
		}
		newKeyChecker(keys).checkEntries(t, w.Entries)
		newControlsChecker(controls, queued).checkEntries(t, w.Entries)
		limits := limitOracle{tasks: map[events.TaskID]*oracleTask{}, effects: map[events.EffectID]*oracleEffect{}}
		for _, entry := range w.Entries {
			for i := range entry.Events {
				if err := limits.checkEvent(&entry.Events[i]); err != nil {
					t.Fatalf("walk %d, entry %d: %v", n, entry.Seq, err)
				}
			}
		}
		nearLimit += limits.tight
		checkAuditAndDigest(t, w.World)
	}
	if keys["refused"] == 0 || controls["resume"] == 0 || nearLimit == 0 {
		t.Errorf("the walks miss a control: %v, %v, %d admissions near a limit", keys, controls, nearLimit)
	}
}
