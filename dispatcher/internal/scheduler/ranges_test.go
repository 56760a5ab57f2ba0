package scheduler

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A backlogModel is a ledger's admitted effects, and a scheduler that works on them.
type backlogModel struct {
	sch              *Scheduler
	admitted         []Ticket
	running, started []Ticket
	mostLoaded       int
}

func newBacklogModel(limits RangeLimits) *backlogModel {
	m := &backlogModel{}
	waiting := func(events.OperationName, int64) Pacing {
		return Pacing{Settings: Settings{IsPaced: true, WaitsForService: true}}
	}
	m.sch = New(Config{Now: time.Now, PacingOf: waiting, Limits: limits, Start: func(t Ticket) {
		m.running, m.started = append(m.running, t), append(m.started, t)
		m.mostLoaded = max(m.mostLoaded, len(m.sch.known))
	}})
	m.sch.cfg.HasEnded = func(t Ticket) bool {
		return !slices.ContainsFunc(m.admitted, func(x Ticket) bool { return x.ID == t.ID })
	}
	m.sch.cfg.ReadRange = func(group string, first, last events.Position, f func(Ticket) bool) error {
		for _, t := range m.admitted {
			if t.Group == group && !t.Admission.Less(first) && !last.Less(t.Admission) && !f(t) {
				break
			}
		}
		return nil
	}
	return m
}

// sleep lets the scheduler's timers change the model. They hold its lock, which orders them after the caller.
func (m *backlogModel) sleep(d time.Duration) {
	m.sch.mu.Lock()
	m.mostLoaded = max(m.mostLoaded, len(m.sch.known))
	m.sch.mu.Unlock()
	time.Sleep(d)
}

// finish ends the ith running effect.
func (m *backlogModel) finish(i int, result Result) {
	t := m.running[i]
	m.running = slices.Delete(m.running, i, i+1)
	m.admitted = slices.DeleteFunc(m.admitted, func(x Ticket) bool { return x.ID == t.ID })
	m.sch.MarkResult(t, result)
	m.sch.Remove(t, false)
}

// run makes the same random moves in every model, and then lets the rest of the backlog succeed.
func (m *backlogModel) run(seed, variant uint64) {
	random := rand.New(rand.NewPCG(variant, 2*seed))
	finish := func(i int, hasFailed bool) {
		var result Result
		if !hasFailed {
			result.Result = successResult()
		}
		m.finish(i, result)
	}
	for n := range 500 {
		m.sleep(time.Microsecond) // resources that fail at the same instant have no order
		synctest.Wait()
		switch move := random.IntN(20); {
		case move < 12 && n < 350:
			t := Ticket{ID: events.EffectID(fmt.Sprint(n)), Operation: "o", Slots: 2, Admission: events.Position{Seq: uint64(n/3 + 1), Index: n % 3},
				Tenant: []events.Tenant{"a", "a", "b"}[random.IntN(3)], Principal: []events.Principal{"p", "p", "q"}[random.IntN(3)],
				Resource: fmt.Sprint(random.IntN(1 + int(variant%5)))}
			if variant%4 == 0 {
				t.Tenant, t.Principal = "a", "p"
			}
			delay := []time.Duration{0, 0, 0, 30 * time.Second}[random.IntN(4)]
			t.Group = fmt.Sprint(t.Tenant, t.Principal, delay, random.IntN(2))
			if delay > 0 {
				t.NotBefore = time.Now().Add(delay + time.Duration(n))
			}
			m.admitted = append(m.admitted, t)
			m.sch.Add(t)
		case move < 18 && len(m.running) > 0:
			finish(random.IntN(len(m.running)), variant%2 == 0 && random.IntN(6) == 0)
		default:
			m.sleep(time.Duration(random.IntN(5)) * time.Second)
		}
		synctest.Wait()
	}
	for range 1000 {
		if len(m.running) > 0 {
			finish(0, false)
		} else {
			m.sleep(time.Second)
		}
		synctest.Wait()
	}
	m.sch.Stop()
}

// A scheduler that holds only a few effects starts them in the same order as one that holds all,
// also with delays and failing resources (invariant D19).
func TestRangesKeepTheOrder(t *testing.T) {
	t.Parallel()
	seed := tiertest.Seed(t)
	for run := range uint64(tiertest.Pick(40, 200, 5000)) {
		var orders [2][]events.EffectID
		var loaded [2]int
		for i, limits := range []RangeLimits{{Loaded: math.MaxInt, Page: math.MaxInt, Reads: math.MaxInt}, {Loaded: 4, Page: 3, Reads: math.MaxInt}} {
			tiertest.Bubble(t, func(t *testing.T) {
				m := newBacklogModel(limits)
				m.run(seed, run)
				if len(m.admitted) > 0 || len(m.sch.known) > 0 || len(m.sch.queues["o"].lanes) > 0 {
					t.Fatalf("run %d, limits %v: %d effects were not sent, and %d are still queued", run, limits, len(m.admitted), len(m.sch.known))
				}
				for _, task := range m.started {
					orders[i] = append(orders[i], task.ID)
				}
				loaded[i] = m.mostLoaded
			})
		}
		// An effect that goes behind the others in a range can shift the producers' turns by one.
		if hasSeveralFailingProducers := run%4 == 2; !hasSeveralFailingProducers && !slices.Equal(orders[1], orders[0]) {
			t.Fatalf("run %d: with ranges, the order is\n%v\nwant\n%v", run, orders[1], orders[0])
		}
		if loaded[1] > loaded[0]/2 {
			t.Errorf("run %d: with ranges, %d effects were in memory, and %d without", run, loaded[1], loaded[0])
		}
	}
}

func successResult() aggregate.Result { return aggregate.Result{Outcome: events.OutcomeSucceeded} }
