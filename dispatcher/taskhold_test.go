package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// submitIn submits effects in a child task, which it opens if necessary. Each has a new resource,
// whose name begins with that of the task, so [pacedHarness.breakAccounts] also breaks tasks.
func (p *pacedHarness) submitIn(task events.TaskID, n int) (ids []events.EffectID) {
	if p.ledger.State().Task("main", task) == nil {
		p.do(rehearsal.Operator.Actor(), p.world.OpenTask(rehearsal.Operator, task, "t", events.Amounts{aggregate.UnitEffects: 1000}, rehearsal.Producer))
	}
	for range n {
		step := fmt.Sprint(task, "-", p.ledger.State().Seq())
		c := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: task, Operation: "note",
			Payload: events.Raw(`{"account":"` + step + `"}`), SealedContext: rehearsal.Sealed(events.RunID(task), events.CausalID(step))})
		c.Admit = true
		ids = append(ids, p.do(rehearsal.Producer.Actor(), c).EffectID)
	}
	return ids
}

func taskName(prefix string, i int) events.TaskID { return events.TaskID(fmt.Sprint(prefix, i)) }

// requestsIn returns the times of the requests of the tasks whose names have a prefix.
func (p *pacedHarness) requestsIn(prefix string) (times []time.Duration) {
	requests, _ := p.sleepAndGetRequests(0)
	for i, at := range requests {
		if strings.HasPrefix(string(p.sent(i).Binding.TaskID), prefix) {
			times = append(times, at)
		}
	}
	return times
}

func (p *pacedHarness) assertTaskServedAtOnce() {
	p.Helper()
	ids := p.submitIn("good", 1)
	synctest.Wait()
	p.assertAllSucceeded(ids)
}

// holdTask lets a task fail as often as `hold_after` allows, between the answers of another.
func (p *pacedHarness) holdTask(task events.TaskID) {
	for range 5 {
		p.submitIn(task, 1)
		synctest.Wait()
		p.assertTaskServedAtOnce()
	}
}

func (p *pacedHarness) heldTasks(d *Dispatcher) (tasks []events.TaskID) {
	for _, h := range d.Holds(p.effect(p.sent(0).EffectID)) {
		if h.TaskID != "" {
			tasks = append(tasks, h.TaskID)
		}
	}
	slices.Sort(tasks)
	return tasks
}

// Invariant D23.
func TestFailingTaskGetsOnlyTests(t *testing.T) {
	for _, settings := range []string{"", "concurrency: 1", "per_resource: {}", "rate: 1000/s"} {
		runWithContract(t, accountContract(settings), func(t *testing.T, p *pacedHarness) {
			var isRepaired atomic.Bool
			p.respondByAccount(func(account string) operation.Response {
				if strings.HasPrefix(account, "bad") && !isRepaired.Load() {
					return operation.Response{Status: 500}
				}
				return operation.Response{Status: 200}
			})
			d, _ := p.startDispatcher()
			var healthy, waiting []events.EffectID
			for range 5 {
				p.submitIn("bad", 1)
				p.sleepAndGetRequests(10 * time.Millisecond)
				healthy = append(healthy, p.submitIn("good", 1)...)
				p.sleepAndGetRequests(10 * time.Millisecond)
			}
			for range 30 {
				waiting = append(waiting, p.submitIn("bad", 1)...)
				healthy = append(healthy, p.submitIn("good", 1)...)
				p.sleepAndGetRequests(3 * time.Second)
				p.assertAllSucceeded(healthy)
			}
			var tests []time.Duration
			for _, at := range p.requestsIn("bad")[5:] {
				tests = append(tests, at.Truncate(time.Second))
			}
			if want := seconds(5, 15, 35, 75); !slices.Equal(tests, want) {
				t.Errorf("%q: tests at %v, want %v", settings, tests, want)
			}
			if held := assertBacklog(t, d, wire.HeldByFailing, 26); held.Detail != words.TaskHold("note") {
				t.Errorf("%q: detail = %q, want that of a held task", settings, held.Detail)
			}
			foreign := *p.effect(waiting[0])
			foreign.Tenant = "side"
			if got := d.Holds(&foreign); len(got) > 0 {
				t.Errorf("%q: another tenant's holds = %+v, want none", settings, got)
			}
			isRepaired.Store(true)
			p.sleepAndGetRequests(70 * time.Second)
			p.assertAllSucceeded(waiting[4:])
			claimed, _ := p.readClaims()
			claimed = slices.DeleteFunc(claimed, func(id events.EffectID) bool { return !slices.Contains(waiting, id) })
			if settings == "concurrency: 1" && !slices.Equal(claimed, waiting) {
				t.Errorf("claimed %v, want %v", claimed, waiting)
			}
		})
	}
}

func TestFailuresInFlightDoNotPostponeTheFirstTest(t *testing.T) {
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(time.Second, operation.Response{Status: 500})
		p.startDispatcher()
		p.submitIn("bad", 1)
		p.sleepAndGetRequests(time.Second)
		p.assertTaskServedAtOnce()
		p.submitIn("bad", 30)
		p.sleepAndGetRequests(10 * time.Second)
		if got := p.requestsIn("bad"); got[len(got)-1] != 7*time.Second {
			t.Errorf("requests at %v, want a test at 7s", got)
		}
	})
}

func TestSuspectedTaskPassesTheTestsOfHeldOnes(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 4"), func(_ *testing.T, p *pacedHarness) {
		p.respondByAccount(func(account string) operation.Response {
			switch isLater := time.Since(p.epoch) > 7*time.Second; {
			case strings.HasPrefix(account, "good"), strings.HasPrefix(account, "brief") && isLater:
				return operation.Response{Status: 200}
			case strings.HasPrefix(account, "bad") && time.Since(p.epoch) > 0:
				time.Sleep(9 * time.Second)
			}
			return operation.Response{Status: 500}
		})
		p.startDispatcher()
		for i := range 4 {
			p.holdTask(taskName("bad", i))
			p.submitIn(taskName("bad", i), 2)
		}
		p.sleepAndGetRequests(6 * time.Second)
		p.submitIn("brief", 2)
		p.sleepAndGetRequests(2 * time.Second)
		p.assertTaskServedAtOnce()
		healthy := p.submitIn("brief", 1)
		p.sleepAndGetRequests(7 * time.Second)
		p.assertAllSucceeded(healthy)
	})
}

func TestTaskIsHeldOnlyForItsOwnFailures(t *testing.T) {
	for name, disturb := range map[string]func(*pacedHarness){
		"the only task": func(p *pacedHarness) {
			p.submitIn("bad", 5)
			p.sleepAndGetRequests(time.Minute)
		},
		"one resource": func(p *pacedHarness) {
			for range 12 {
				p.submitTo("bad", 1)
				p.sleepAndGetRequests(10 * time.Second)
				p.assertTaskServedAtOnce()
			}
		},
		"slow failures before its own answer": func(p *pacedHarness) {
			for i := range 5 {
				p.submitTo(fmt.Sprint("bad", i), 1)
			}
			synctest.Wait()
			p.assertServedAtOnce()
			p.assertTaskServedAtOnce()
			p.sleepAndGetRequests(2 * time.Second)
		},
	} {
		runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
			p.breakAccounts(time.Second, operation.Response{Status: 500})
			d, _ := p.startDispatcher()
			disturb(p)
			if held := p.heldTasks(d); held != nil {
				t.Errorf("%s: held tasks = %v, want none", name, held)
			}
		})
	}
}

// The version's probes must not use up the schedule that a later task needs (invariant D25).
func TestTaskThatFailsFirstHoldsNobody(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		runWithContract(t, accountContract("concurrency: 4"), func(t *testing.T, p *pacedHarness) {
			p.breakAccounts(time.Millisecond, operation.Response{Status: 500})
			p.submitIn("bad", 30)
			d, stop := p.startDispatcher()
			p.sleepAndGetRequests(100 * time.Second)
			if restarts {
				d = p.restart(stop)
			}
			p.sleepAndGetRequests(100 * time.Second)
			before := len(p.requestsIn("bad"))
			p.assertTaskServedAtOnce()
			p.sleepAndGetRequests(time.Second)
			if got := len(p.requestsIn("bad")) - before; got != 1 || !slices.Equal(p.heldTasks(d), []events.TaskID{"bad"}) {
				t.Errorf("%d more failures and the held tasks %v, want one test of a held task", got, p.heldTasks(d))
			}
		})
	}
}

// Invariant D25.
func TestProbeLooksBeyondARunOfBrokenTasks(t *testing.T) {
	// With one slot, the tasks keep their order, so each broken one holds the version once.
	for settings, holds := range map[string]time.Duration{"concurrency: 1": 6, "concurrency: 4": 2} {
		runWithContract(t, accountContract(settings), func(t *testing.T, p *pacedHarness) {
			p.breakAccounts(time.Millisecond, operation.Response{Status: 500})
			for i := range 15 {
				p.submitIn(taskName("bad", i), 8)
			}
			healthy := slices.Concat(p.submitIn("good1", 2), p.submitIn("good2", 2), p.submitIn("good3", 2))
			p.startDispatcher()
			p.sleepAndGetRequests(holds*firstTestDelay + time.Second)
			p.assertAllSucceeded(healthy)
		})
	}
}

// The first probe is of the task that was answered last, and the second of the one whose work arrived last.
func TestNewLeaderContinuesTheRotationOfProbes(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		runWithContract(t, accountContract("concurrency: 4"), func(_ *testing.T, p *pacedHarness) {
			p.respondByAccount(func(account string) operation.Response {
				if strings.HasPrefix(account, "bad") && time.Since(p.epoch) > 0 {
					return operation.Response{Status: 500}
				}
				return operation.Response{Status: 200}
			})
			_, stop := p.startDispatcher()
			for i := range 15 {
				p.submitIn(taskName("bad", i), 1)
			}
			p.sleepAndGetRequests(time.Second)
			p.submitIn("bad0", 5)
			p.sleepAndGetRequests(time.Second)
			for i := range 15 {
				p.submitIn(taskName("bad", i), 2)
			}
			healthy := p.submitIn("good", 1)
			p.sleepAndGetRequests(firstTestDelay)
			if restarts {
				p.restart(stop)
			}
			p.sleepAndGetRequests(2 * firstTestDelay)
			p.assertAllSucceeded(healthy)
		})
	}
}

// Its recipients may be those that have just failed for another task.
func TestProbePrefersAnotherTaskToAnotherResource(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1"), func(_ *testing.T, p *pacedHarness) {
		p.respond = func(n int) operation.Response {
			if p.sent(n).Binding.TaskID == "bad" {
				return operation.Response{Status: 500}
			}
			return operation.Response{Status: 200}
		}
		p.submitIn("bad", 20)
		p.startDispatcher()
		healthy := p.submitTo(strings.TrimPrefix(p.sent(0).Binding.Resource, "a/"), 1)
		p.sleepAndGetRequests(5 * time.Second)
		p.assertAllSucceeded(healthy)
	})
}

// The figures are those of a scheduler that knows no tasks.
func TestOutageCostsTheSameWithAnyNumberOfTasks(t *testing.T) {
	for _, tasks := range []int{1, 2, 3, 10, 30} {
		runWithContract(t, accountContract("concurrency: 4"), func(t *testing.T, p *pacedHarness) {
			p.failBetween(0, 2*time.Minute, 10*time.Millisecond, 10*time.Millisecond)
			var ids []events.EffectID
			for i := range 60 {
				ids = append(ids, p.submitIn(taskName("c", i%tasks), 1)...)
			}
			d, _ := p.startDispatcher()
			p.sleepAndGetRequests(156 * time.Second)
			unknown := p.countIn(wire.StateUnknown, ids)
			if p.assertSettled(ids, len(ids)-unknown); unknown > 4+4+4 || p.heldTasks(d) != nil {
				t.Errorf("%d tasks: %d unknown and the held tasks %v, want at most 12 and none", tasks, unknown, p.heldTasks(d))
			}
		})
	}
}

func TestResumeEndsTheHoldOfATask(t *testing.T) {
	for name, tc := range map[string]struct {
		resume func(*pacedHarness, *Dispatcher) bool
		want   []events.TaskID
	}{
		"the operation": {func(_ *pacedHarness, d *Dispatcher) bool { return d.ResumeResources("note") }, nil},
		"with an event": {func(p *pacedHarness, _ *Dispatcher) bool { p.pause(); p.resume(); return true }, nil},
		"the task":      {func(_ *pacedHarness, d *Dispatcher) bool { return d.ResumeTask("main", "bad1") }, []events.TaskID{"bad2"}},
		"its parent":    {func(_ *pacedHarness, d *Dispatcher) bool { return d.ResumeTask("main", "t") }, nil},
		"other tenant":  {func(_ *pacedHarness, d *Dispatcher) bool { return !d.ResumeTask("other", "bad1") }, []events.TaskID{"bad1", "bad2"}},
	} {
		runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
			p.breakAccounts(0, operation.Response{Status: 500})
			d, _ := p.startDispatcher()
			p.holdTask("bad1")
			p.holdTask("bad2")
			isReported := tc.resume(p, d)
			p.sleepAndGetRequests(time.Second)
			if got := p.heldTasks(d); !isReported || !slices.Equal(got, tc.want) {
				t.Errorf("%s: held tasks = %v, reported correctly = %t, want %v and true", name, got, isReported, tc.want)
			}
		})
	}
}

func TestRetryAfterOfAHeldTaskDelaysNoOther(t *testing.T) {
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		p.respondByAccount(func(account string) operation.Response {
			switch {
			case !strings.HasPrefix(account, "bad"):
				return operation.Response{Status: 200}
			case time.Since(p.epoch) == 0:
				return operation.Response{Status: 500}
			}
			return throttled("60")
		})
		p.startDispatcher()
		p.holdTask("bad")
		p.submitIn("bad", 3)
		p.sleepAndGetRequests(10 * time.Second)
		p.assertTaskServedAtOnce()
		p.sleepAndGetRequests(time.Minute)
		if got, want := p.requestsIn("bad")[5:], seconds(5, 65); !slices.Equal(got, want) {
			t.Errorf("tests at %v, want %v", got, want)
		}
	})
}

// A new leader tests each hold once, and then continues its delay (invariant D24).
func TestNewLeaderRestoresHolds(t *testing.T) {
	for _, way := range []string{"restart", "failover", "slow log", "unreadable log"} {
		runWithContract(t, accountContract("per_resource: {concurrency: 1}"), func(t *testing.T, p *pacedHarness) {
			p.breakAccounts(0, operation.Response{Status: 500})
			var standbyLeads atomic.Bool
			cfg := p.cfg
			cfg.Last = standbyLeads.Load
			go func() { _ = New(cfg, p.client, p, p.spool).Run(t.Context(), idleConsumer{}) }()
			_, stop := p.startDispatcher()
			p.holdTask("bad")
			p.submitIn("bad", 12)
			p.submitTo("bad", 20)
			p.sleepAndGetRequests(time.Second)
			p.assertTaskServedAtOnce()
			p.sleepAndGetRequests(49 * time.Second)
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			switch way {
			case "failover":
				standbyLeads.Store(true)
			case "slow log": // the work is always ready before the holds are known
				p.cfg.ReadLog = func(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
					time.Sleep(100 * time.Millisecond)
					return cfg.ReadLog(ctx, from, limit)
				}
			case "unreadable log": // as if other traffic had pushed the failures out of the recent entries
				p.cfg.ReadLog = func(context.Context, uint64, int) ([]events.Stored, error) { return nil, errors.New("no reply") }
			}
			if way != "failover" {
				p.startDispatcher()
			}
			healthy := p.submitIn("good", 1)
			p.sleepAndGetRequests(time.Second)
			p.assertAllSucceeded(healthy)
			p.sleepAndGetRequests(100 * time.Second)
			for scope, requests := range map[string][]time.Duration{"task": p.requestsIn("bad"), "resource": p.requestsTo("bad")} {
				for i := range requests {
					requests[i] = requests[i].Truncate(time.Second)
				}
				if want := seconds(5, 15, 35, 50, 130); !slices.Equal(requests[5:], want) {
					t.Errorf("%s: the tests of the %s are at %v, want %v", way, scope, requests[5:], want)
				}
			}
		})
	}
}

func TestNewLeaderRestoresNoHoldThatHasEnded(t *testing.T) {
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		p.respondByAccount(func(account string) operation.Response {
			if strings.HasPrefix(account, "bad") && time.Since(p.epoch) == 0 {
				return operation.Response{Status: 500}
			}
			return operation.Response{Status: 200}
		})
		_, stop := p.startDispatcher()
		p.holdTask("badResumed")
		p.pause()
		p.resume()
		p.holdTask("badAnswered")
		p.holdTask("badStill")
		p.submitIn("badAnswered", 1)
		p.sleepAndGetRequests(time.Minute)
		if got, want := p.heldTasks(p.restart(stop)), []events.TaskID{"badStill"}; !slices.Equal(got, want) {
			t.Errorf("held tasks = %v, want %v", got, want)
		}
	})
}
