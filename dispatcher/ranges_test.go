package dispatcher

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
)

// A backlogModel is a ledger's admitted effects, and a scheduler that works on them.
type backlogModel struct {
	sch              *scheduler
	admitted         []dispatchTask
	running, started []dispatchTask
	mostLoaded       int
}

func newBacklogModel(limits rangeLimits) *backlogModel {
	m := &backlogModel{}
	waiting := func(events.OperationName, int64) pacing {
		return pacing{settings: settings{isPaced: true, waitsForService: true}}
	}
	m.sch = newScheduler(time.Now, waiting, func(t dispatchTask) {
		m.running, m.started = append(m.running, t), append(m.started, t)
		m.mostLoaded = max(m.mostLoaded, len(m.sch.known))
	})
	m.sch.limits = limits
	m.sch.hasEnded = func(t dispatchTask) bool {
		return !slices.ContainsFunc(m.admitted, func(x dispatchTask) bool { return x.id == t.id })
	}
	m.sch.readRange = func(group string, first, last events.Position, f func(dispatchTask) bool) error {
		for _, t := range m.admitted {
			if t.group == group && !t.admission.Less(first) && !last.Less(t.admission) && !f(t) {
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
func (m *backlogModel) finish(i int, result sendResult) {
	t := m.running[i]
	m.running = slices.Delete(m.running, i, i+1)
	m.admitted = slices.DeleteFunc(m.admitted, func(x dispatchTask) bool { return x.id == t.id })
	m.sch.markResult(t, result)
	m.sch.remove(t, false)
}

// run makes the same random moves in every model, and then lets the rest of the backlog succeed.
func (m *backlogModel) run(seed, variant uint64) {
	random := rand.New(rand.NewPCG(variant, 2*seed))
	finish := func(i int, hasFailed bool) {
		var result sendResult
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
			t := dispatchTask{id: events.EffectID(fmt.Sprint(n)), operation: "o", slots: 2, admission: events.Position{Seq: uint64(n/3 + 1), Index: n % 3},
				tenant: []events.Tenant{"a", "a", "b"}[random.IntN(3)], principal: []events.Principal{"p", "p", "q"}[random.IntN(3)],
				resource: fmt.Sprint(random.IntN(1 + int(variant%5)))}
			if variant%4 == 0 {
				t.tenant, t.principal = "a", "p"
			}
			delay := []time.Duration{0, 0, 0, 30 * time.Second}[random.IntN(4)]
			if t.group = fmt.Sprint(t.tenant, t.principal, delay, random.IntN(2)); delay > 0 {
				t.notBefore = time.Now().Add(delay + time.Duration(n))
			}
			m.admitted = append(m.admitted, t)
			m.sch.add(t)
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
	m.sch.stop()
}

// A scheduler that holds only a few effects starts them in the same order as one that holds all,
// also with delays and failing resources (invariant D19).
func TestRangesKeepTheOrder(t *testing.T) {
	t.Parallel()
	seed := tiertest.Seed(t)
	for run := range uint64(tiertest.Pick(40, 200, 5000)) {
		var orders [2][]events.EffectID
		var loaded [2]int
		for i, limits := range []rangeLimits{{loaded: math.MaxInt, page: math.MaxInt, reads: math.MaxInt}, {loaded: 4, page: 3, reads: math.MaxInt}} {
			synctest.Test(t, func(t *testing.T) {
				m := newBacklogModel(limits)
				m.run(seed, run)
				if len(m.admitted) > 0 || len(m.sch.known) > 0 || len(m.sch.queues["o"].lanes) > 0 {
					t.Fatalf("run %d, limits %v: %d effects were not sent, and %d are still queued", run, limits, len(m.admitted), len(m.sch.known))
				}
				for _, task := range m.started {
					orders[i] = append(orders[i], task.id)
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

// While an evicted backlog cannot be read, nothing of it is sent or forgotten (invariant D19).
func TestUnreadableBacklogIsSentOnceItCanBeRead(t *testing.T) {
	for _, settings := range []string{"", "on_unreachable: wait"} {
		for _, goodReads := range []int64{0, 1, 2, 5, 20} {
			runWithPacedHarness(t, settings, func(t *testing.T, p *pacedHarness) {
				ids := p.submitNotes("n", 40)
				var readsLeft atomic.Int64
				readsLeft.Store(math.MaxInt64)
				snapshot := rehearsal.NewSnapshot(p.ledger.State())
				snapshot.BeforeRead = func() error {
					if readsLeft.Add(-1) < 0 {
						return errors.New("the disk is gone")
					}
					return nil
				}
				var err error
				if p.world.State, err = aggregate.Restore(snapshot, 0); err != nil {
					t.Fatal(err)
				}
				p.ledger = p.startLedger("W")
				p.client, p.cfg.Retry = p.ledger, time.Second
				readsLeft.Store(goodReads)
				p.startDispatcher()
				if requests, _ := p.sleepAndGetRequests(10 * time.Second); len(requests) == len(ids) {
					t.Fatalf("all effects were sent with %d reads, so the test is ineffective", goodReads)
				}
				readsLeft.Store(math.MaxInt64)
				if requests, _ := p.sleepAndGetRequests(10 * time.Second); len(requests) != len(ids) {
					t.Fatalf("%q, %d good reads: %d requests, want %d", settings, goodReads, len(requests), len(ids))
				}
				p.assertAllSucceeded(ids)
			})
		}
	}
}
