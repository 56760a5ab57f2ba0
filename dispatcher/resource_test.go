package dispatcher

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// respondByAccount makes the service's response depend on the account.
func (p *pacedHarness) respondByAccount(respond func(account string) operation.Response) {
	p.respond = func(n int) operation.Response { return respond(strings.TrimPrefix(p.sent(n).Binding.Resource, "a/")) }
}

// breakAccounts makes the accounts whose names begin with "bad" fail after the given time.
func (p *pacedHarness) breakAccounts(took time.Duration, failure operation.Response) {
	p.respondByAccount(func(account string) operation.Response {
		if !strings.HasPrefix(strings.ToLower(account), "bad") {
			return operation.Response{Status: 200}
		}
		time.Sleep(took)
		return failure
	})
}

func (p *pacedHarness) requestsTo(account string) (times []time.Duration) {
	requests, _ := p.sleepAndGetRequests(0)
	for i, at := range requests {
		if strings.EqualFold(p.sent(i).Binding.Resource, "a/"+account) {
			times = append(times, at)
		}
	}
	return times
}

// assertServedAtOnce submits a healthy effect, which must be sent without any wait.
func (p *pacedHarness) assertServedAtOnce() {
	p.Helper()
	ids := p.submitTo("good", 1)
	synctest.Wait()
	p.assertAllSucceeded(ids)
}

func throttled(seconds string) operation.Response {
	return operation.Response{Status: 429, Headers: map[string]string{"retry-after": seconds}}
}

// Invariant D20.
func TestOthersDoNotEndTheHoldOfAResource(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1"), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(0, operation.Response{Status: 500})
		d, _ := p.startDispatcher()
		for i := range 20 {
			p.submitTo([]string{"bad", "BAD"}[i%2], 1)
			synctest.Wait()
			p.assertServedAtOnce()
		}
		for range 40 {
			p.sleepAndGetRequests(3 * time.Second)
			p.assertServedAtOnce()
		}
		if got, want := p.requestsTo("bad"), seconds(0, 0, 0, 0, 0, 5, 15, 35, 75); !slices.Equal(got, want) {
			t.Errorf("requests at %v, want %v", got, want)
		}
		if held, want := assertBacklog(t, d, wire.HeldByFailing, 11), events.InstantOf(p.currentTime().Add(35*time.Second)); held.Until != want {
			t.Errorf("held until %s, want %s", held.Until, want)
		}
		p.lock.Lock() // a timer starts the next send
		p.failAccount("nobody", 500)
		p.lock.Unlock()
		if p.sleepAndGetRequests(35 * time.Second); len(p.requestsTo("bad")) != 20 {
			t.Errorf("requests at %v, want all 20 after the resource has answered", p.requestsTo("bad"))
		}
	})
}

// The tests of broken resources neither begin a version's hold, prolong it for others, nor fill the slots.
func TestFailedTestsDelayNoOtherResource(t *testing.T) {
	for _, took := range seconds(0, 9) {
		for _, broken := range []int{1, 2, 8} {
			runWithContract(t, accountContract("concurrency: 4\nhold_after: 2"), func(_ *testing.T, p *pacedHarness) {
				p.breakAccounts(took, operation.Response{Status: 500})
				p.startDispatcher()
				for i := range broken {
					p.assertServedAtOnce()
					p.submitTo(fmt.Sprint("bad", i), 16)
					p.sleepAndGetRequests(50 * time.Second)
				}
				for range 6 {
					p.sleepAndGetRequests(53 * time.Second)
					p.assertServedAtOnce()
				}
			})
		}
	}
}

// Many tests that are due together neither hold the version nor, if they hang, fill its slots.
func TestSimultaneousTestsDelayNoOtherResource(t *testing.T) {
	for _, took := range seconds(0, 9) {
		runWithContract(t, accountContract("concurrency: 4\nhold_after: 2\nper_resource: {concurrency: 1}"), func(_ *testing.T, p *pacedHarness) {
			p.respondByAccount(func(account string) operation.Response {
				if account == "good" {
					return operation.Response{Status: 200}
				}
				if time.Since(p.epoch) > 0 {
					time.Sleep(took)
				}
				return operation.Response{Status: 500}
			})
			p.startDispatcher()
			for i := range 6 {
				p.submitTo(fmt.Sprint("bad", i), 4)
				synctest.Wait()
				p.assertServedAtOnce()
			}
			p.sleepAndGetRequests(firstTestDelay + time.Second)
			p.assertServedAtOnce()
		})
	}
}

func TestHangingResourceKeepsToItsSlots(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 3\nper_resource: {concurrency: 2}"), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(9*time.Second, operation.Response{Status: 200})
		p.submitTo("bad", 5)
		d, _ := p.startDispatcher()
		assertBacklog(t, d, wire.HeldByConcurrency, 3)
		p.assertServedAtOnce()
	})
}

func TestBrokenResourcesBeginOnlyOneHold(t *testing.T) {
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(100*time.Millisecond, operation.Response{Status: 500})
		var ids []events.EffectID
		for i := range 8 * 20 {
			ids = append(ids, p.submitTo(fmt.Sprint("bad", i%8), 1)...)
		}
		p.startDispatcher()
		p.sleepAndGetRequests(time.Second)
		p.submitTo("good", 1)
		p.sleepAndGetRequests(5 * time.Second)
		p.assertServedAtOnce()
		if got, most := p.countIn(wire.StateUnknown, ids), 8*7; got > most {
			t.Errorf("%d effects are unknown, want at most %d", got, most)
		}
	})
}

func TestProbeLooksBeyondARunOfBrokenResources(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1\nhold_after: 2\nper_resource: {}"), func(_ *testing.T, p *pacedHarness) {
		p.breakAccounts(0, operation.Response{Status: 500})
		p.startDispatcher()
		for i := range 7 {
			p.submitTo(fmt.Sprint("bad", i), 1)
			synctest.Wait()
		}
		p.sleepAndGetRequests(time.Second)
		healthy := p.submitTo("good", 1)
		p.sleepAndGetRequests(4 * time.Second)
		p.assertAllSucceeded(healthy)
	})
}

func TestEndOfOutageReleasesHeldResources(t *testing.T) {
	for _, settings := range []string{"", "per_resource: {}"} {
		runWithContract(t, accountContract(settings), func(t *testing.T, p *pacedHarness) {
			p.failBetween(0, 3*time.Minute, time.Second, 0)
			var ids []events.EffectID
			for i := range 60 {
				ids = append(ids, p.submitTo(fmt.Sprint(i%3), 1)...)
			}
			p.startDispatcher()
			p.sleepAndGetRequests(3 * time.Minute)
			if p.countIn(wire.StateAdmitted, ids) == 0 {
				t.Fatalf("%q: no effect has outlasted the outage", settings)
			}
			p.assertServedAtOnce()
			p.assertSettled(ids, len(ids)-p.countIn(wire.StateUnknown, ids))
		})
	}
}

func TestThrottledTestKeepsNoLongDelay(t *testing.T) {
	for _, settings := range []string{"", "per_resource: {}"} {
		runWithContract(t, accountContract("concurrency: 1\nhold_after: 1\n"+settings), func(t *testing.T, p *pacedHarness) {
			statuses := []int64{502, 502, 502, 502, 429, 502, 429, 429, 200}
			p.respond = func(n int) operation.Response { return operation.Response{Status: statuses[min(n, len(statuses)-1)]} }
			p.submitTo("a", 10)
			p.startDispatcher()
			got, _ := p.sleepAndGetRequests(3 * time.Minute)
			if want := seconds(0, 5, 15, 35, 75, 80, 160, 165, 175, 175, 175, 175, 175); !slices.Equal(got, want) {
				t.Errorf("%q: requests at %v, want %v", settings, got, want)
			}
		})
	}
}

func TestResumeEndsTheHoldOfAResource(t *testing.T) {
	for _, isLogged := range []bool{false, true} {
		runWithContract(t, accountContract("per_resource: {concurrency: 1}"), func(t *testing.T, p *pacedHarness) {
			p.failAccount("bad", 500)
			p.submitTo("bad", 20)
			d, _ := p.startDispatcher()
			assertBacklog(t, d, wire.HeldByFailing, 15)
			if isLogged {
				p.pause()
				p.resume()
			} else if !d.ResumeResources("note") {
				t.Error("the resume has ended no hold, want one")
			}
			p.sleepAndGetRequests(time.Second)
			assertBacklog(t, d, wire.HeldByFailing, 10)
		})
	}
}

func TestRetryAfterDelaysOnlyItsResource(t *testing.T) {
	runWithContract(t, accountContract("per_resource: {concurrency: 1}"), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(0, throttled("20"))
		p.submitTo("bad", 12)
		d, _ := p.startDispatcher()
		assertBacklog(t, d, wire.HeldByRetryAfter, 12)
		p.assertServedAtOnce()
		if p.sleepAndGetRequests(time.Minute); !slices.Equal(p.requestsTo("bad"), seconds(0, 20, 40, 60)) {
			t.Errorf("requests at %v, want one every 20s", p.requestsTo("bad"))
		}
	})
}

// The limits of the resources and of the operation hold together, however long a connection takes. They come from
// a newer version than the backlog.
func TestEachResourceKeepsItsPace(t *testing.T) {
	random, mu := rand.New(rand.NewPCG(tiertest.Seed(t), 0)), sync.Mutex{}
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		sleep := func(most time.Duration) {
			mu.Lock()
			d := time.Duration(random.Int64N(int64(most)))
			mu.Unlock()
			time.Sleep(d)
		}
		running := map[string]int{}
		count := func(account string, change int) {
			mu.Lock()
			defer mu.Unlock()
			if running[account] += change; running[account] > 2 {
				t.Errorf("account %s has %d requests in flight, want at most 2", account, running[account])
			}
		}
		p.connect = func(Send) error { sleep(2 * time.Second); return nil }
		p.respondByAccount(func(account string) operation.Response {
			count(account, +1)
			defer count(account, -1)
			sleep(3 * time.Second)
			return operation.Response{Status: 200}
		})
		for i := range 5 {
			p.submitTo(fmt.Sprint(i), 20)
		}
		p.register(3, "rate: 4/s\nper_resource: {rate: 1/s, concurrency: 2}")
		p.startDispatcher()
		requests, _ := p.sleepAndGetRequests(80 * time.Second)
		assertRequestSpacing(t, requests, 100, time.Second/4)
		for i := range 5 {
			assertRequestSpacing(t, p.requestsTo(fmt.Sprint(i)), 20, time.Second)
		}
	})
}

func TestQueriesShareThePaceOfTheirResource(t *testing.T) {
	runWithContract(t, accountContract("per_resource: {rate: 1/s}"), func(t *testing.T, p *pacedHarness) {
		e := p.effect(p.submitTo("a", 10)[0])
		d, _ := p.startDispatcher()
		var queries []time.Duration
		for len(queries) < 3 {
			delay := d.TakeResourceTurn(e)
			if p.sleepAndGetRequests(delay); delay == 0 {
				queries = append(queries, time.Since(p.epoch))
			}
		}
		d.DelayResource(e, time.Minute)
		p.sleepAndGetRequests(59 * time.Second)
		assertRequestSpacing(t, slices.Sorted(slices.Values(append(queries, p.requestsTo("a")...))), 6, time.Second)
		p.assertServedAtOnce()
	})
}

// Each ID has a task, a version and an admission (invariants D6 and D15).
func TestTasksTakeTurns(t *testing.T) {
	for _, tc := range []struct {
		slots          int
		admitted, want string
	}{
		{2, "m1a m1b m1c m1d u1e u1f", "m1a u1e m1b u1f m1c m1d"},
		{1, "m1a m1b m1c m1d u1e u1f", "m1a m1b m1c m1d u1e u1f"},
		{2, "m1a m1b m1c m1d m2e u2f", "m1a m1b u2f m1c m1d m2e"},
		{2, "m1a m1b n1c n2d m2e", "m1a n1c m1b n2d m2e"},
		{1, "m1a m1b m2c u2d", "m1a m1b m2c u2d"},
	} {
		m := newBacklogModel(defaultRangeLimits)
		var tasks []dispatchTask
		for id := range strings.FieldsSeq(tc.admitted) {
			tasks = append(tasks, dispatchTask{id: events.EffectID(id), operation: "o", slots: tc.slots, task: events.TaskID(id[:1]),
				route: route{version: int64(id[1])}, admission: events.Position{Seq: uint64(id[2])}})
		}
		m.sch.add(tasks...)
		var got []string
		for i := 0; i < len(m.started); i++ {
			got = append(got, string(m.started[i].id))
			m.sch.remove(m.started[i], false)
		}
		if strings.Join(got, " ") != tc.want {
			t.Errorf("%d slots: the order is %v, want %s", tc.slots, got, tc.want)
		}
	}
}

// Every effect is eventually sent, despite failures, revocations and changes of pacing (invariant D21).
func TestNoEffectIsLeftAside(t *testing.T) {
	t.Parallel()
	checkNothingIsLeft(t, tiertest.Pick(150, 600, 10000), false)
}

// A node starts while two versions are held for the same resource. The second hold must not move the effect that
// the first version has already offered.
func TestTwoHeldVersionsProbeWithTheSameResource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newBacklogModel(defaultRangeLimits)
		defer m.sch.stop()
		m.sch.pacingOf = func(_ events.OperationName, version int64) pacing {
			return pacing{settings{isPaced: true, waitsForService: true, serviceID: serviceID(version)},
				hold{isInForce: true, logged: aggregate.Hold{Resources: []string{"r"}}}}
		}
		m.sch.add(dispatchTask{id: "old", operation: "o", slots: 2, resource: "r", route: route{version: 1}},
			dispatchTask{id: "new", operation: "o", slots: 2, resource: "r", route: route{version: 2}})
		if len(m.started) != 2 || m.started[0].id == m.started[1].id {
			t.Errorf("started %v, want one probe of each version", m.started)
		}
	})
}

// An ended attempt is dropped without a slot, while the other effects of its resource wait for its turn.
func TestDroppedAttemptPassesOnTheTurnOfItsResource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newBacklogModel(defaultRangeLimits)
		defer m.sch.stop()
		m.sch.pacingOf = func(events.OperationName, int64) pacing {
			return pacing{settings: settings{isPaced: true, waitsForService: true, perResource: resourceLimits{isSet: true, interval: time.Second}}}
		}
		m.sch.hasEnded = func(t dispatchTask) bool { return t.id == "ended" }
		var admission events.Position
		add := func(id events.EffectID, resource string, slots int) {
			admission.Seq++
			m.sch.add(dispatchTask{id: id, operation: "o", resource: resource, slots: slots, route: route{version: int64(slots)}, admission: admission})
		}
		add("first", "r", 1)
		m.sch.reserve(m.running[0], numStages-1) // it is sent, so its resource has to wait
		add("ended", "r", 1)
		add("waiting", "r", 1)
		m.finish(0, sendResult{Result: successResult()})
		add("slow", "s", 1)
		m.sleep(time.Minute)
		synctest.Wait()
		add("newer", "n", 2)
		for len(m.running) > 0 {
			m.finish(0, sendResult{Result: successResult()})
		}
		var started []events.EffectID
		for _, task := range m.started {
			started = append(started, task.id)
		}
		if want := []events.EffectID{"first", "slow", "waiting", "newer"}; !slices.Equal(started, want) {
			t.Errorf("started %v, want %v", started, want)
		}
	})
}

// The versions have their own holds and numbers of slots.
func TestNoEffectIsLeftAsideByAnotherVersion(t *testing.T) {
	t.Parallel()
	checkNothingIsLeft(t, tiertest.Pick(150, 600, 3000), true)
}

func randomHold(random *rand.Rand) hold {
	if random.IntN(2) == 0 {
		return hold{}
	}
	logged := aggregate.Hold{Since: events.InstantOf(time.Now()), Resources: []string{fmt.Sprint(random.IntN(4))}}
	logged.Untried.ProbeAt = events.Instant(random.IntN(2))
	return hold{isInForce: true, probeAt: time.Now(), logged: logged}
}

// checkNothingIsLeft disturbs a scheduler with two versions, and then lets its backlog succeed.
func checkNothingIsLeft(t *testing.T, runs int, areVersionsApart bool) {
	first := tiertest.Seed(t)
	for i := range uint64(runs) {
		synctest.Test(t, func(t *testing.T) {
			m, random := newBacklogModel(rangeLimits{loaded: 4, page: 3, reads: math.MaxInt}), rand.New(rand.NewPCG(first, i))
			current := settings{isPaced: true, waitsForService: true, holdAfter: 2}
			holds, slots := [2]hold{}, [2]int{3, 3}
			if areVersionsApart {
				slots[0] = 2
			}
			m.sch.pacingOf = func(_ events.OperationName, version int64) pacing {
				p := pacing{current, holds[version]}
				if areVersionsApart {
					p.serviceID = serviceID(version)
				}
				return p
			}
			for n := range 300 {
				if areVersionsApart && random.IntN(10) == 0 {
					holds[random.IntN(2)] = randomHold(random)
				}
				m.disturb(random, n, &current, slots)
				m.sleep(0)
				synctest.Wait()
			}
			for n := 300; n < 900; n++ {
				if len(m.running) > 0 {
					holds[m.running[0].route.version] = hold{}
					m.finish(0, sendResult{Result: successResult(), claim: events.Position{Seq: uint64(n)}})
				} else {
					m.sleep(time.Minute)
				}
				synctest.Wait()
			}
			m.sch.stop()
			if q := m.sch.queues["o"]; len(m.admitted) > 0 || len(m.sch.known) > 0 || len(q.lanes) > 0 || q.services[0].tests != 0 {
				t.Fatalf("run %d: %d effects were not sent, and %d are in %d lanes, want none", i, len(m.admitted), len(m.sch.known), len(q.lanes))
			}
		})
	}
}

// disturb makes the nth random move.
func (m *backlogModel) disturb(random *rand.Rand, n int, current *settings, slots [2]int) {
	position := events.Position{Seq: uint64(n + 1)}
	switch move := random.IntN(20); {
	case move < 9:
		t := dispatchTask{id: events.EffectID(fmt.Sprint(n)), operation: "o", admission: position,
			task: events.TaskID(fmt.Sprint(random.IntN(3))), route: route{version: random.Int64N(2)}, resource: fmt.Sprint(random.IntN(4))}
		t.group, t.slots = fmt.Sprint(t.task, t.route), slots[t.route.version]
		m.admitted = append(m.admitted, t)
		m.sch.add(t)
	case move == 9:
		*current = settings{isPaced: random.IntN(8) > 0, waitsForService: random.IntN(4) > 0, holdAfter: random.IntN(3)}
		if current.isPaced {
			current.perResource = resourceLimits{true, time.Duration(random.IntN(3)) * time.Second, random.IntN(3)}
		}
		m.sch.reassign(0)
	case move < 12 && len(m.admitted) > 0: // it is revoked
		i := random.IntN(len(m.admitted))
		m.admitted = slices.Delete(m.admitted, i, i+1)
	case move == 12:
		m.sch.add(m.admitted...)
	case move > 17 || len(m.running) == 0:
		m.sleep(time.Duration(random.IntN(5000)) * time.Millisecond)
	case move == 13:
		t := m.running[0]
		m.running = m.running[1:]
		m.sch.requeue(t, 0)
	case move == 14:
		m.sch.delayOwnResource(m.running[0], 3*time.Second)
	case move == 15:
		m.finish(0, sendResult{Result: successResult(), claim: position})
	default:
		m.finish(random.IntN(len(m.running)), sendResult{claim: position})
	}
}

// Paced resources keep no entry for each effect, and none reads the effects of all others (invariant D21).
func TestPacedBacklogIsReadInLinearTime(t *testing.T) {
	const resources, effects = 50, 2000
	synctest.Test(t, func(t *testing.T) {
		m := newBacklogModel(rangeLimits{loaded: 16, page: 8, reads: effects})
		m.sch.pacingOf = func(events.OperationName, int64) pacing {
			return pacing{settings: settings{isPaced: true, perResource: resourceLimits{isSet: true, interval: time.Second}}}
		}
		reads, readRange := 0, m.sch.readRange
		m.sch.readRange = func(group string, first, last events.Position, f func(dispatchTask) bool) error {
			return readRange(group, first, last, func(t dispatchTask) bool { reads++; return f(t) })
		}
		for n := range effects {
			m.admitted = append(m.admitted, dispatchTask{id: events.EffectID(fmt.Sprint(n)), operation: "o", group: "g", slots: 4,
				admission: events.Position{Seq: uint64(n + 1)}, resource: fmt.Sprint(n % resources)})
		}
		m.sch.add(m.admitted...)
		for round := 1; len(m.admitted) > 0; round++ {
			for len(m.running) > 0 {
				m.sch.reserve(m.running[0], stageSend)
				m.finish(0, sendResult{Result: successResult()})
			}
			if len(m.started) != round*resources {
				t.Fatalf("%d sends in %d seconds, want %d in each", len(m.started), round, resources)
			}
			m.sleep(time.Second)
			synctest.Wait()
		}
		if reads > 4*effects || m.mostLoaded > resources {
			t.Errorf("%d reads and %d entries, want at most %d and %d", reads, m.mostLoaded, 4*effects, resources)
		}
	})
}
