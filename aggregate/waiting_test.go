package aggregate_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newBacklogWalker returns a walker whose ledger has a backlog of several cohorts.
func newBacklogWalker(t *testing.T, seed, run uint64) *rehearsal.Walker {
	random := rand.New(rand.NewPCG(run, seed))
	w := &rehearsal.Walker{World: rehearsal.New(), Pick: random.IntN, Calm: run%4 > 0, Controls: run%2 == 0}
	if w.Controls {
		w.AddControls()
	}
	for i := range 70 * int(run%3) / 2 {
		mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", "{}", "mailing", events.CausalID(strconv.Itoa(i)))))
		w.Tick(time.Duration(random.IntN(3000)) * time.Millisecond)
	}
	return w
}

// describeBacklog returns everything that a state reports about its open effects.
func describeBacklog(s *aggregate.State, at events.Instant) string {
	var order []events.EffectID
	s.Longest(wire.StateAdmitted, func(e *aggregate.Effect, _ events.Instant) bool {
		order = append(order, e.ID)
		return true
	})
	concerns := map[events.EffectID]wire.AttentionCause{}
	s.EachOpenConcern(at, func(*aggregate.Effect) aggregate.Wait { return aggregate.Wait{} }, func(c *aggregate.Concern) {
		concerns[c.Step.EffectID] = c.Cause
	})
	runs := map[events.RunID]map[wire.State]int64{}
	s.EachRun(func(r *aggregate.Run) bool {
		runs[r.ID] = s.RunView(r, at).Effects
		return true
	})
	return fmt.Sprint(s.Open(), s.Holding(), s.Held(), s.ResultSpace(), s.BacklogReserve(), s.AdmittedCount(), s.NextDue(), s.IsSweepDue(at),
		s.PausedBacklog("main"), s.Astray(1000), order, concerns, runs)
}

// Two ledgers receive the same random commands. One keeps everything in memory, and the other evicts its backlog
// or restarts from a snapshot all the time. They write the same log and have the same trace (invariant A36).
func TestEvictingTheBacklogChangesNothing(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	seed := tiertest.Seed(t)
	for run := range uint64(tiertest.Pick(4, 60, 300)) {
		plain, evicting := newBacklogWalker(t, seed, run), newBacklogWalker(t, seed, run)
		var traces [2]aggregate.Trace
		var snapshot *rehearsal.Snapshot
		for step := range 150 {
			evicting.State = evicting.State.Branch()
			switch {
			case step%30 == 29:
				var err error
				if evicting.State, err = aggregate.Restore(rehearsal.NewSnapshot(plain.State), 0); err != nil {
					t.Fatal(err)
				}
			case step%5 == 0: // in between, the snapshot lags
				snapshot = rehearsal.NewSnapshot(plain.State)
				evicting.State.Evict(snapshot, 0)
			default:
				evicting.State.Evict(snapshot, 0)
			}
			before, known := [2]*aggregate.State{plain.State, evicting.State}, len(plain.Entries)
			commands, want := plain.Step()
			if _, got := evicting.Step(); !slices.EqualFunc(got, want, isSameDecision) {
				t.Fatalf("run %d, step %d: %+v\ngave %+v\nwant %+v", run, step, commands, got, want)
			}
			for _, entry := range plain.Entries[known:] {
				countEvictedSubjects(seen, before[1], &entry)
				for i, s := range before {
					s = s.Branch()
					s.Apply(&entry)
					traces[i], _ = s.Trace(traces[i])
				}
			}
			if traces[0] != traces[1] {
				t.Fatalf("run %d, step %d: the traces differ after %+v", run, step, commands)
			}
			if step%10 != 0 {
				continue
			}
			checkStandIns(t, evicting.State)
			if got, want := describeBacklog(evicting.State, plain.At), describeBacklog(plain.State, plain.At); got != want {
				t.Fatalf("run %d, step %d: the backlog is\n%s\nwant\n%s", run, step, got, want)
			}
		}
		if err := errors.Join(append(evicting.State.Check(), evicting.State.Unread())...); err != nil || evicting.State.Digest() != plain.State.Digest() {
			t.Fatalf("run %d: the states differ: %v", run, err)
		}
	}
	for _, want := range []string{"dispatched", "expired", "withdrawn", "paused", "amended"} {
		if seen[want] == 0 {
			t.Errorf("nothing was %s while it was evicted; there were %v", want, seen)
		}
	}
}

// isSameDecision compares a collected step as it is stored, because only a record in memory has the time of its last change.
func isSameDecision(a, b aggregate.Decision) bool {
	if a.Collected != nil && b.Collected != nil && slices.Equal(events.CanonicalOf(a.Collected), events.CanonicalOf(b.Collected)) {
		a.Collected = b.Collected
	}
	return reflect.DeepEqual(a, b)
}

// countEvictedSubjects counts what an entry does to the evicted backlog of s.
func countEvictedSubjects(seen map[string]int, s *aggregate.State, entry *events.Stored) {
	if s.EvictedBacklog() == 0 {
		return
	}
	for i := range entry.Events {
		ev := &entry.Events[i]
		e := s.Effect(ev.EffectID)
		isEvicted := e != nil && e.State == wire.StateAdmitted && !s.InMemory(e.ID)
		switch d := ev.Data.(type) {
		case events.Paused:
			seen["paused"]++
		case events.TaskAmended:
			seen["amended"]++
		case events.Dispatched:
			if isEvicted {
				seen["dispatched"]++
			}
		case events.Settled:
			if isEvicted {
				seen[string(d.Reason)]++
			}
		default:
		}
	}
}

// Wherever the snapshot fails, a decision is either the right one or marked as unread (invariant A36).
func TestUnreadableBacklogNeverChangesADecision(t *testing.T) {
	t.Parallel()
	seed := tiertest.Seed(t)
	for run := range uint64(tiertest.Pick(3, 30, 300)) {
		w := newBacklogWalker(t, seed, run)
		for range 60 {
			w.Step()
			decideWithFailingReads(t, w.World, w.Random())
		}
	}
}

// Whichever read fails, a collection reports the failure (invariant A36).
func TestCollectionReportsAnUnreadableRecord(t *testing.T) {
	w, _ := newLedgerWithAcceptedJob(t)
	mustSucceed(t, w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: w.At.Add(72 * time.Hour).String()})))
	for _, want := range []events.Type{events.TypeRetained, events.TypeCollected} {
		w.Tick(48 * time.Hour)
		c := aggregate.Collect{Limit: 10}
		if got := decideWithFailingReads(t, w, c); len(got.Events) != 1 || got.Events[0].Type != want {
			t.Fatalf("events = %+v, want one %s", got.Events, want)
		}
		mustSucceed(t, w.Do(c))
	}
}

// decideWithFailingReads decides a command on copies of the evicted state, with a later read failing each
// time. It returns the decision for which no read failed.
func decideWithFailingReads(t *testing.T, w *rehearsal.World, c aggregate.Command) aggregate.Decision {
	t.Helper()
	in := aggregate.Input{At: w.At, Seq: w.State.Seq() + 1}
	want, snapshot := w.State.Branch().Decide(c, in), rehearsal.NewSnapshot(w.State)
	for allowed := 0; ; allowed += 1 + allowed/8 {
		reads := 0
		snapshot.BeforeRead = func() error {
			reads++
			if reads == allowed+1 {
				return errors.New("the disk is gone")
			}
			return nil
		}
		s := w.State.Branch()
		s.Evict(snapshot, 0)
		got := s.Decide(c, in)
		hasFailed := reads > allowed
		if hasFailed != (s.Unread() != nil) || !hasFailed && !reflect.DeepEqual(got, want) {
			t.Fatalf("after entry %d, %T with %d good reads gave %+v and %v, want %+v", w.State.Seq(), c, allowed, got, s.Unread(), want)
		}
		if !hasFailed {
			return got
		}
	}
}

// A limit that is added later counts the evicted backlog, in total and for each resource.
func TestNewLimitCountsEvictedBacklog(t *testing.T) {
	for _, per := range []events.LimitScope{"", events.PerPrincipal, events.PerResource} {
		w := rehearsal.New()
		for i := range 100 {
			payload := fmt.Sprintf(`{"account":"a%d","amount":%d}`, i%7, 1+i%3)
			mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", events.CausalID(strconv.Itoa(i)))))
		}
		evicted := w.State.Branch()
		evicted.Evict(rehearsal.NewSnapshot(w.State), 0)
		limits := []events.TaskLimit{{Unit: "usd_cents", Max: 5000, Window: "24h", Per: per}, {Unit: "effects", Max: 500, Window: "24h", Per: per}}
		mustSucceed(t, w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits})))
		evicted.Apply(&w.Entries[len(w.Entries)-1])
		if evicted.EvictedBacklog() != 100 || evicted.Digest() != w.State.Digest() {
			t.Errorf("per %q: with %d evicted effects, the counters differ", per, evicted.EvictedBacklog())
		}
	}
}

// The compiler keeps a rule from taking a cohort for an effect, unless the rule uses the API for reports.
func TestOnlyReportsObtainStandIns(t *testing.T) {
	call := regexp.MustCompile(`\b(standIn|withBound|EachCohort|BacklogGroups|EachOpenConcernByCohort)\(`)
	for name, text := range readSources(t) {
		if m := call.FindStringSubmatch(text); m != nil && name != "waiting_reports.go" {
			t.Errorf("%s obtains a stand-in from %s, want it to use eachCohort or eachGroup", name, m[1])
		}
	}
}

// checkStandIns checks that the rules which reports and the scheduler apply to a stand-in have the same results
// for each of its effects.
func checkStandIns(t *testing.T, s *aggregate.State) {
	t.Helper()
	judge := func(e *aggregate.Effect) map[string]any {
		return map[string]any{"BacklogGroupOf": s.BacklogGroupOf(e), "PauseOf": s.PauseOf(e), "IsHeld": s.IsHeld(e), "Owned": s.Owned(e),
			"IsHeldInOlderVersion": s.IsHeldInOlderVersion(e), "RouteMovedAt": s.RouteMovedAt(e), "OutdatedConcern": s.OutdatedConcern(e, 0) != nil}
	}
	s.EachCohort(func(c aggregate.Cohort) bool {
		got := judge(c.Effect)
		for e := range s.Members(c) {
			for rule, want := range judge(e) {
				if got[rule] != want {
					t.Fatalf("%s of the stand-in = %#v, want %#v as for effect %s", rule, got[rule], want, e.ID)
				}
			}
		}
		return true
	})
}
