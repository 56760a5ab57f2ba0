package projector

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// notDoneInState returns the steps of a tenant that are not done, newest first, by asking the state
// about every effect in the log.
func notDoneInState(w *rehearsal.World, t events.Tenant) (all []*aggregate.NotDone) {
	for _, entry := range slices.Backward(w.Entries) {
		for _, ev := range slices.Backward(entry.Events) {
			if ev.Type != events.TypePrepared || ev.Tenant != t {
				continue
			}
			if n := w.State.NotDoneAt(ev.EffectID, w.At); n != nil {
				all = append(all, n)
			}
		}
	}
	return all
}

// The list, the survey and the count agree with the state at every point of a random log, and the rows
// do not depend on when they were stored (invariants P2, P13 and P14).
func TestNotDoneIndexMatchesState(t *testing.T) {
	seed, seen := tiertest.Seed(t), map[string]int{}
	for n := range uint64(tiertest.Pick(3, 12, 300)) {
		w := &rehearsal.Walker{World: rehearsal.New(), Calm: true, Pick: rand.New(rand.NewPCG(seed, n)).IntN}
		if n%3 == 1 {
			log := rehearsal.Recorded(fmt.Sprintf("format%d/calm", []int{5, 6, 4}[n/3%3])).Entries
			w.World = rehearsal.Resume(log[:[]int{len(log) / 2, len(log)}[n%2]]) // before or after the collection
		}
		p, err := Open("p", Options{FS: vfs.NewMem(), Resident: 8, Now: func() events.Instant { return w.At }})
		if err != nil {
			t.Fatal(err)
		}
		if n%3 == 1 {
			mustApply(t, p, w.Entries...)
			checkNotDone(t, w.World, p, seen)
			checkConcerns(t, w.World, p)
			w.Upgrade()
		}
		for step := range 400 {
			switch {
			case step == 250 && (n%3 == 0 || n%12 == 7):
				w.Restore(len(w.Entries))
			case step == 330:
				w.Tick(49 * time.Hour)
				w.Do(aggregate.Collect{Limit: aggregate.MaxCollected})
			case step%40 == 39:
				if all := notDoneInState(w.World, "main"); len(all) > 0 {
					w.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: all[w.Pick(len(all))].EffectID})
				}
			case step%40 == 19:
				if all := concernsInState(w.World); len(all) > 0 {
					w.Do(aggregate.Dismiss{Caller: rehearsal.Operator, EffectID: all[w.Pick(len(all))].Step.EffectID, Reason: "given up"})
				}
			case step%3 == 0:
				w.Do(w.Billing())
			default:
				w.Step()
			}
			if w.Pick(8) == 0 || step == 399 {
				if w.State.HasOutlivedTask(w.At) { // the count includes such steps once the sweeper has ended them
					w.Do(aggregate.Sweep{Limit: w.State.EffectCount(), Recheck: true})
				}
				mustApply(t, p, w.Entries[p.State().Seq():]...)
				checkNotDone(t, w.World, p, seen)
				checkConcerns(t, w.World, p)
			}
		}
		rebuilt := mustOpen(t, "p", vfs.NewMem())
		mustApply(t, rebuilt, w.Entries...)
		if got, want := mustDigest(t, p), mustDigest(t, rebuilt); got != want {
			t.Errorf("walk %d: digest = %s, want that of a rebuilt projection, %s", n, got, want)
		}
		mustClose(t, p)
		mustClose(t, rebuilt)
	}
	for _, situation := range []string{"dropped", "not dropped", "collected", "keyed"} {
		if seen[situation] == 0 {
			t.Errorf("no listed step was %s, want some", situation)
		}
	}
}

func checkNotDone(t *testing.T, w *rehearsal.World, p *Projection, seen map[string]int) {
	t.Helper()
	q := NewQueries(p, nil, fakeNode(0))
	for _, c := range []aggregate.Caller{rehearsal.Operator, rehearsal.Producer} {
		user, _ := w.State.User(c.Actor())
		var want, listed, surveyed []events.EffectID
		var total, counted aggregate.DroppedSteps
		for _, n := range notDoneInState(w, c.Tenant) {
			if user.Role == events.RoleProducer && n.UserID != user.Identity() {
				continue
			}
			e := w.State.Effect(n.EffectID)
			want = append(want, n.EffectID)
			if n.IsDropped(w.At) {
				total.Add(n)
			}
			for situation, occurs := range map[string]bool{"dropped": n.IsDropped(w.At), "not dropped": !n.IsDropped(w.At), "collected": e == nil, "keyed": n.BusinessKey != ""} {
				if occurs {
					seen[situation]++
				}
			}
		}
		r := wire.ListRequest{Limit: 7, EffectFilter: wire.EffectFilter{NotDone: true}}
		for _, x := range readAllPages(t, q, c, r, func() {}) {
			listed = append(listed, x.EffectID)
		}
		complete, refusal := q.Survey(t.Context(), c, r, func(x *wire.Effect) { surveyed = append(surveyed, x.EffectID) })
		if !slices.Equal(listed, want) || !slices.Equal(surveyed, want) || !complete {
			t.Fatalf("%s at entry %d: listed %v and surveyed %v (%v), want %v", c.Principal, w.State.Seq(), listed, surveyed, refusal, want)
		}
		totals, err := p.Dropped(t.Context(), &c)
		if len(totals) > 0 {
			counted = totals[0]
		}
		if err != nil || counted.Count != total.Count || !maps.Equal(counted.Requested, total.Requested) || counted.Latest != total.Latest {
			t.Fatalf("%s at entry %d: dropped = %+v, %v, want %+v", c.Principal, w.State.Seq(), counted, err, total)
		}
	}
}

// Only the newer format lists a step that was open across a gap, and then proved to have had no effect.
func TestUpgradeListsAStepThatHadNoRows(t *testing.T) {
	w := rehearsal.Reenact(t, 5)
	p, err := Open("p", Options{FS: vfs.NewMem(), Now: func() events.Instant { return w.At }})
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, p)
	wantListed := func(want int) {
		t.Helper()
		if got := len(notDoneInState(w, "main")); got != want {
			t.Fatalf("%d steps are not done, want %d", got, want)
		}
		mustApply(t, p, w.Entries[p.State().Seq():]...)
		checkNotDone(t, w, p, map[string]int{})
	}
	w.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"a","amount":5}`, "run", "step")).EffectID
	w.Do(w.Claim(id))
	w.Restore(len(w.Entries))
	w.Tick(time.Hour)
	w.Do(w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect))
	wantListed(0)

	w.Upgrade()
	wantListed(1)
}

// An upgrade by an earlier version could leave a step without its rows.
func TestUpgradeRestoresOmittedRows(t *testing.T) {
	w := rehearsal.Reenact(t, 6)
	p, err := Open("p", Options{FS: vfs.NewMem(), Now: func() events.Instant { return w.At }})
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, p)
	w.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"a","amount":5}`, "run", "step")).EffectID
	w.Do(w.Claim(id))
	w.Do(w.RateLimited(id))
	mustApply(t, p, w.Entries...)
	mustDigest(t, p) // stores the rows
	for _, r := range stepRows(w.State, id) {
		if err := p.db.Delete(r.key, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}

	w.Upgrade()
	if got := len(notDoneInState(w, "main")); got != 1 {
		t.Fatalf("%d steps are not done, want 1", got)
	}
	mustApply(t, p, w.Entries[p.State().Seq():]...)
	checkNotDone(t, w, p, map[string]int{})
}

// The newest version is the same before and after the batch, but a payment under the retired one has
// superseded the step.
func TestNotDoneIndexSeesKeyThatIsAddedAndRetiredInOneBatch(t *testing.T) {
	w := rehearsal.New()
	p, err := Open("p", Options{FS: vfs.NewMem(), Now: func() events.Instant { return w.At }})
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, p)
	send := func(step events.CausalID) events.EffectID {
		id := w.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"a","amount":5}`, events.RunID(step), step)).EffectID
		w.Do(w.Claim(id))
		return id
	}
	wantListed := func(want int) {
		t.Helper()
		if got := len(notDoneInState(w, "main")); got != want {
			t.Fatalf("%d steps are not done, want %d", got, want)
		}
		mustApply(t, p, w.Entries[p.State().Seq():]...)
		checkNotDone(t, w, p, map[string]int{})
	}
	w.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)})
	w.Do(w.RateLimited(send("first")))
	w.Tick(5 * time.Minute)
	wantListed(1)

	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Bill(5).Text, `"account/`, `"vendor/`, 1))})
	w.Do(w.Report(send("second"), events.OutcomeSucceeded, events.Amounts{"usd_cents": 5}))
	w.Do(aggregate.RetireOperation{Name: "bill", Version: 5})
	wantListed(0)
}

// A count and a list include only the steps that the reader may see, also after they are collected.
func TestDroppedStepsFollowVisibility(t *testing.T) {
	w := newSimulatedLedger(t)
	w.mustExecute(aggregate.ChangePolicy{Text: policyText + `permit (principal in Role::"approver", action == Action::"observe", resource) when { context.payload.amount == 5 && context.task == "shown" };`},
		w.newOpenTaskCommand("shown", 100*time.Hour))
	w.mustExecute(w.newPrepareCommand(producer, "charge", "shown", "r1", true), w.newPrepareCommand(producer, "pay", "root", "r1", false),
		w.newPrepareCommand(otherProducer, "charge", "root", "r2", true), w.newPrepareCommand(foreignProducer, "charge", "root", "r1", true))
	w.at = w.at.Add(time.Hour)
	w.mustExecute(aggregate.Sweep{Limit: 8})
	p, q := newPopulatedProjection(t, w)
	check := func(when string, want map[aggregate.Caller]int64) {
		t.Helper()
		mustApply(t, p, w.entries[p.State().Seq():]...)
		for c, n := range want {
			var got aggregate.DroppedSteps
			if totals, _ := p.Dropped(t.Context(), &c); len(totals) == 1 {
				got = totals[0]
			}
			listed := readAllPages(t, q, c, wire.ListRequest{EffectFilter: wire.EffectFilter{Dropped: true, MinCost: &events.Amounts{"usd_cents": 5}}}, func() {})
			if got.Count != n || got.Requested["usd_cents"] != 5*n || int64(len(listed)) != n {
				t.Errorf("%s, %s: counted %+v and listed %d, want %d", when, c.Actor(), got, len(listed), n)
			}
		}
	}
	want := map[aggregate.Caller]int64{operator: 3, auditor: 2, approver: 1, producer: 2, otherProducer: 1, foreignOperator: 1}
	check("live", want)
	if totals, _ := p.Dropped(t.Context(), nil); len(totals) != 2 || totals[0].Count != 3 || totals[1].Count != 1 {
		t.Errorf("the owner's totals = %+v, want 3 and 1", totals)
	}
	w.at = w.at.Add(101 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 8})
	want[approver] = 0
	check("collected", want)
	w.at = w.at.Add(aggregate.DroppedFor - 101*time.Hour)
	check("after seven days", map[aggregate.Caller]int64{operator: 0, producer: 0})
}

func TestOutcomeFilterUsesFinalOutcome(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "s")).EffectID
	w.Do(w.Claim(id))
	accepted := w.Report(id, events.OutcomeSucceeded, nil)
	accepted.Result.Means = events.MeansAccepted
	w.Do(accepted)
	w.Do(w.SettleAt(rehearsal.Operator, id, events.OutcomeFailed, events.Amounts{"usd_cents": 0}))
	p := newTestProjection(t)
	mustApply(t, p, w.Entries...)
	q := NewQueries(p, nil, fakeNode(0))
	for _, notDone := range []bool{false, true} {
		for outcome, want := range map[events.Outcome]int{events.OutcomeSucceeded: 0, events.OutcomeFailed: 1} {
			r, surveyed := wire.ListRequest{EffectFilter: wire.EffectFilter{Outcome: outcome, NotDone: notDone}}, 0
			_, refusal := q.Survey(t.Context(), rehearsal.Operator, r, func(*wire.Effect) { surveyed++ }) // a survey reads the summary
			if listed := len(readAllPages(t, q, rehearsal.Operator, r, func() {})); listed != want || surveyed != want {
				t.Errorf("%s, not_done %v: listed %d and surveyed %d (%v), want %d", outcome, notDone, listed, surveyed, refusal, want)
			}
		}
	}
}

// BenchmarkNotDone reads the first page of the steps that are not done, and counts the dropped ones and
// those that need attention, among 100,000 effects of which few, a tenth or all have expired.
//
// A page last took at most 0.1 s of CPU time.
func BenchmarkNotDone(b *testing.B) {
	const effects, batch = 100_000, 100
	for _, expired := range []int{batch, effects / 10, effects} {
		w, dir := newSimulatedLedger(b), b.TempDir()
		task := w.newOpenTaskCommand("large", 100*time.Hour).(aggregate.OpenTask)
		task.Request.Budgets["usd_cents"] = 5 * effects
		w.mustExecute(task)
		p := mustOpen(b, dir, nil)
		w.snapshot = p.Snapshot
		for done := 0; done < effects; done += batch {
			commands := make([]aggregate.Command, batch)
			for i := range commands {
				commands[i] = w.newPrepareCommand(producer, "charge", "large", events.RunID(fmt.Sprint("r", done+i)), true)
			}
			admitted := w.mustExecute(commands...)
			if done < expired {
				w.at = w.at.Add(5*time.Minute + time.Second)
				w.mustExecute(aggregate.Sweep{Limit: batch})
			} else {
				commands = nil
				for _, d := range admitted {
					commands = append(commands, w.newClaimCommand(d.EffectID), w.newReportCommand(d.EffectID, events.OutcomeSucceeded))
				}
				w.mustExecute(commands...)
			}
			mustApply(b, p, w.entries...)
			w.entries = nil
		}
		mustClose(b, p)
		p = mustOpen(b, dir, nil)
		q := NewQueries(p, nil, fakeNode(0))
		measure := func(name string, f func()) {
			b.Run(fmt.Sprintf("%s/expired=%d", name, expired), func(b *testing.B) {
				began := processorTime(b)
				for b.Loop() {
					f()
				}
				b.ReportMetric(float64((processorTime(b)-began).Microseconds())/1000/float64(b.N), "cpu-ms/op")
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				b.ReportMetric(float64(m.HeapAlloc>>20), "heap-MiB")
			})
		}
		count := func() {
			if totals, err := p.Dropped(b.Context(), &operator); err != nil || totals[0].Count != int64(expired) {
				b.Fatalf("dropped = %+v, %v, want %d", totals, err, expired)
			}
		}
		measure("list", func() { mustCall[any](b, q, operator, wire.EffectList, `{"not_done":true}`) })
		measure("no match", func() { mustCall[any](b, q, operator, wire.EffectList, `{"not_done":true,"resource":"nobody"}`) })
		measure("count after a change", func() { clear(p.dropped.counts); count() })
		measure("count", count)
		measure("attention after a change", func() {
			clear(p.concerns.counts)
			if groups, _, err := p.Concerns(b.Context(), &operator, nil); err != nil || len(groups) != 1 || groups[0].Count != int64(expired) {
				b.Fatalf("groups = %+v, %v, want one of %d", groups, err, expired)
			}
		})
		measure("attention list", func() { mustCall[any](b, q, operator, wire.EffectList, `{"attention":true}`) })
		mustClose(b, p)
	}
}

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
