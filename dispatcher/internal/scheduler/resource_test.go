package scheduler

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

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
		var tasks []Ticket
		for id := range strings.FieldsSeq(tc.admitted) {
			tasks = append(tasks, Ticket{ID: events.EffectID(id), Operation: "o", Slots: tc.slots, Task: events.TaskID(id[:1]),
				Route: Route{Version: int64(id[1])}, Admission: events.Position{Seq: uint64(id[2])}})
		}
		m.sch.Add(tasks...)
		var got []string
		for i := 0; i < len(m.started); i++ {
			got = append(got, string(m.started[i].ID))
			m.sch.Remove(m.started[i], false)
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
	tiertest.Bubble(t, func(t *testing.T) {
		m := newBacklogModel(defaultRangeLimits)
		defer m.sch.Stop()
		m.sch.cfg.PacingOf = func(_ events.OperationName, version int64) Pacing {
			return Pacing{Settings: Settings{IsPaced: true, WaitsForService: true, ServiceID: ServiceID(version)},
				Hold: Hold{IsInForce: true, Logged: aggregate.Hold{Resources: []string{"r"}}}}
		}
		m.sch.Add(Ticket{ID: "old", Operation: "o", Slots: 2, Resource: "r", Route: Route{Version: 1}},
			Ticket{ID: "new", Operation: "o", Slots: 2, Resource: "r", Route: Route{Version: 2}})
		if len(m.started) != 2 || m.started[0].ID == m.started[1].ID {
			t.Errorf("started %v, want one probe of each version", m.started)
		}
	})
}

// An ended attempt is dropped without a slot, while the other effects of its resource wait for its turn.
func TestDroppedAttemptPassesOnTheTurnOfItsResource(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		m := newBacklogModel(defaultRangeLimits)
		defer m.sch.Stop()
		m.sch.cfg.PacingOf = func(events.OperationName, int64) Pacing {
			return Pacing{Settings: Settings{IsPaced: true, WaitsForService: true, PerResource: ResourceLimits{IsSet: true, Interval: time.Second}}}
		}
		m.sch.cfg.HasEnded = func(t Ticket) bool { return t.ID == "ended" }
		var admission events.Position
		add := func(id events.EffectID, resource string, slots int) {
			admission.Seq++
			m.sch.Add(Ticket{ID: id, Operation: "o", Resource: resource, Slots: slots, Route: Route{Version: int64(slots)}, Admission: admission})
		}
		add("first", "r", 1)
		m.sch.Reserve(m.running[0], numStages-1) // it is sent, so its resource has to wait
		add("ended", "r", 1)
		add("waiting", "r", 1)
		m.finish(0, Result{Result: successResult()})
		add("slow", "s", 1)
		m.sleep(time.Minute)
		synctest.Wait()
		add("newer", "n", 2)
		for len(m.running) > 0 {
			m.finish(0, Result{Result: successResult()})
		}
		var started []events.EffectID
		for _, task := range m.started {
			started = append(started, task.ID)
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

func randomHold(random *rand.Rand) Hold {
	if random.IntN(2) == 0 {
		return Hold{}
	}
	logged := aggregate.Hold{Since: events.InstantOf(time.Now()), Resources: []string{fmt.Sprint(random.IntN(4))}}
	logged.Untried.ProbeAt = events.Instant(random.IntN(2))
	return Hold{IsInForce: true, ProbeAt: time.Now(), Logged: logged}
}

// checkNothingIsLeft disturbs a scheduler with two versions, and then lets its backlog succeed.
func checkNothingIsLeft(t *testing.T, runs int, areVersionsApart bool) {
	first := tiertest.Seed(t)
	for i := range uint64(runs) {
		tiertest.Bubble(t, func(t *testing.T) {
			m, random := newBacklogModel(RangeLimits{Loaded: 4, Page: 3, Reads: math.MaxInt}), rand.New(rand.NewPCG(first, i))
			current := Settings{IsPaced: true, WaitsForService: true, HoldAfter: 2}
			holds, slots := [2]Hold{}, [2]int{3, 3}
			if areVersionsApart {
				slots[0] = 2
			}
			m.sch.cfg.PacingOf = func(_ events.OperationName, version int64) Pacing {
				p := Pacing{Settings: current, Hold: holds[version]}
				if areVersionsApart {
					p.ServiceID = ServiceID(version)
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
					holds[m.running[0].Route.Version] = Hold{}
					m.finish(0, Result{Result: successResult(), Claim: events.Position{Seq: uint64(n)}})
				} else {
					m.sleep(time.Minute)
				}
				synctest.Wait()
			}
			m.sch.Stop()
			if q := m.sch.queues["o"]; len(m.admitted) > 0 || len(m.sch.known) > 0 || len(q.lanes) > 0 || q.services[0].tests != 0 {
				t.Fatalf("run %d: %d effects were not sent, and %d are in %d lanes, want none", i, len(m.admitted), len(m.sch.known), len(q.lanes))
			}
		})
	}
}

// disturb makes the nth random move.
func (m *backlogModel) disturb(random *rand.Rand, n int, current *Settings, slots [2]int) {
	position := events.Position{Seq: uint64(n + 1)}
	switch move := random.IntN(20); {
	case move < 9:
		t := Ticket{ID: events.EffectID(fmt.Sprint(n)), Operation: "o", Admission: position,
			Task: events.TaskID(fmt.Sprint(random.IntN(3))), Route: Route{Version: random.Int64N(2)}, Resource: fmt.Sprint(random.IntN(4))}
		t.Group, t.Slots = fmt.Sprint(t.Task, t.Route), slots[t.Route.Version]
		m.admitted = append(m.admitted, t)
		m.sch.Add(t)
	case move == 9:
		*current = Settings{IsPaced: random.IntN(8) > 0, WaitsForService: random.IntN(4) > 0, HoldAfter: random.IntN(3)}
		if current.IsPaced {
			current.PerResource = ResourceLimits{true, time.Duration(random.IntN(3)) * time.Second, random.IntN(3)}
		}
		m.sch.Reassign(0)
	case move < 12 && len(m.admitted) > 0: // it is revoked
		i := random.IntN(len(m.admitted))
		m.admitted = slices.Delete(m.admitted, i, i+1)
	case move == 12:
		m.sch.Add(m.admitted...)
	case move > 17 || len(m.running) == 0:
		m.sleep(time.Duration(random.IntN(5000)) * time.Millisecond)
	case move == 13:
		t := m.running[0]
		m.running = m.running[1:]
		m.sch.Requeue(t, 0)
	case move == 14:
		m.sch.DelayAlone(m.running[0], 3*time.Second)
	case move == 15:
		m.finish(0, Result{Result: successResult(), Claim: position})
	default:
		m.finish(random.IntN(len(m.running)), Result{Claim: position})
	}
}

// Paced resources keep no entry for each effect, and none reads the effects of all others (invariant D21).
func TestPacedBacklogIsReadInLinearTime(t *testing.T) {
	const resources, effects = 50, 2000
	tiertest.Bubble(t, func(t *testing.T) {
		m := newBacklogModel(RangeLimits{Loaded: 16, Page: 8, Reads: effects})
		m.sch.cfg.PacingOf = func(events.OperationName, int64) Pacing {
			return Pacing{Settings: Settings{IsPaced: true, PerResource: ResourceLimits{IsSet: true, Interval: time.Second}}}
		}
		reads, readRange := 0, m.sch.cfg.ReadRange
		m.sch.cfg.ReadRange = func(group string, first, last events.Position, f func(Ticket) bool) error {
			return readRange(group, first, last, func(t Ticket) bool { reads++; return f(t) })
		}
		for n := range effects {
			m.admitted = append(m.admitted, Ticket{ID: events.EffectID(fmt.Sprint(n)), Operation: "o", Group: "g", Slots: 4,
				Admission: events.Position{Seq: uint64(n + 1)}, Resource: fmt.Sprint(n % resources)})
		}
		m.sch.Add(m.admitted...)
		for round := 1; len(m.admitted) > 0; round++ {
			for len(m.running) > 0 {
				m.sch.Reserve(m.running[0], StageSend)
				m.finish(0, Result{Result: successResult()})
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

// Otherwise the order of the sends would depend on the iteration of a map.
func TestQueuesThatAreSetAsideHaveOneOrder(t *testing.T) {
	var h asideHeap
	for _, tenant := range []events.Tenant{"a", "b"} {
		for _, name := range []string{"x", "y"} {
			resource, task := scope{tenant: tenant, resource: name}, scope{tenant: tenant, task: events.TaskID(name), isTask: true}
			h = append(h, &asideQueue{key: asideKey{resource, false}}, &asideQueue{key: asideKey{resource, true}}, &asideQueue{key: asideKey{task, false}})
		}
	}
	for i := range h {
		for j := range i {
			if h.Less(i, j) == h.Less(j, i) {
				t.Errorf("%+v and %+v are tied, want one of them first", h[i].key, h[j].key)
			}
		}
	}
}
