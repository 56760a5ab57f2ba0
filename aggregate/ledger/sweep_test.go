package ledger

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const testSweepInterval = 10 * time.Millisecond

// A sweepFixture runs a writer and its sweep in a synctest bubble.
type sweepFixture struct {
	*Ledger
	world    *rehearsal.World
	slept    atomic.Int64 // time that has passed on the ledger's clocks, but not on Go's timers
	readings atomic.Int64
}

func runWithSweep(t *testing.T, test func(*testing.T, *sweepFixture)) {
	tiertest.Bubble(t, func(t *testing.T) {
		f, began := &sweepFixture{world: rehearsal.New()}, time.Now()
		log := eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time())
		for _, e := range f.world.Entries {
			if err := log.Append(t.Context(), e); err != nil {
				t.Fatal(err)
			}
		}
		f.Ledger = New(Config{Writer: "W", Entropy: rand.Reader, Read: func() Reading {
			f.readings.Add(1)
			elapsed := time.Since(began) + time.Duration(f.slept.Load())
			return Reading{Wall: f.world.At.Add(elapsed), Mono: elapsed}
		}}, log, f.world.State.Branch())
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { _ = f.Run(ctx) })
		running.Go(func() { _ = f.Sweep(ctx, testSweepInterval) })
		time.Sleep(time.Second + time.Millisecond) // the sweep has just gone back to sleep
		test(t, f)
	})
}

// claim returns an effect whose result never arrives, and the time until it is declared unknown.
func (f *sweepFixture) claim(t *testing.T) (events.EffectID, time.Duration) {
	do := func(who events.Actor, c aggregate.Command) Outcome {
		o, err := f.Do(t.Context(), who, c)
		if err != nil || o.Refusal != nil {
			t.Fatalf("%T: error = %v, refusal = %v; want neither", c, err, o.Refusal)
		}
		return o
	}
	o := do(rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, "note", `{"account":"a"}`, "run", "1"))
	reader := *f.world
	reader.State = o.State
	claimed := do(events.SystemActor, reader.Claim(o.EffectID))
	return o.EffectID, claimed.State.NextDue().Sub(claimed.At)
}

func (f *sweepFixture) wantUnknown(t *testing.T, id events.EffectID, want bool) {
	t.Helper()
	synctest.Wait()
	if got := f.State().Effect(id).State; (got == wire.StateUnknown) != want {
		t.Fatalf("state = %s, want unknown = %t", got, want)
	}
}

func TestIdleSweepSleeps(t *testing.T) {
	runWithSweep(t, func(t *testing.T, f *sweepFixture) {
		before := f.readings.Load()
		time.Sleep(10 * wait.IdleInterval)
		if got := f.readings.Load() - before; got != 10 {
			t.Errorf("clock readings = %d, want one in each of 10 intervals", got)
		}
	})
}

func TestSleepingSweepMeetsDeadline(t *testing.T) {
	runWithSweep(t, func(t *testing.T, f *sweepFixture) {
		id, due := f.claim(t)
		time.Sleep(due - time.Millisecond)
		f.wantUnknown(t, id, false)
		time.Sleep(testSweepInterval + time.Millisecond)
		f.wantUnknown(t, id, true)
	})
}

func (f *sweepFixture) shortenTask(t *testing.T, until events.Instant) {
	t.Helper()
	shorten := aggregate.AmendTask{Caller: rehearsal.Operator, Request: wire.TaskAmendRequest{TaskID: "t"}, ExpiresAt: until}
	if o, err := f.Do(t.Context(), rehearsal.Operator.Actor(), shorten); err != nil || o.Refusal != nil {
		t.Fatalf("error = %v, refusal = %v; want neither", err, o.Refusal)
	}
}

func TestSweepEndsEffectWhoseTaskExpiresEarly(t *testing.T) {
	runWithSweep(t, func(t *testing.T, f *sweepFixture) {
		o, err := f.Do(t.Context(), rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, "note", `{"account":"a"}`, "run", "1"))
		if err != nil {
			t.Fatal(err)
		}
		f.shortenTask(t, o.At.Add(10*time.Second))
		time.Sleep(9 * time.Second)
		if got := f.State().Effect(o.EffectID).State; got != wire.StateAdmitted {
			t.Fatalf("state before the task expires = %s, want admitted", got)
		}
		time.Sleep(time.Second + 2*wait.IdleInterval)
		if got := f.State().Effect(o.EffectID).Settled; got == nil || got.Reason != events.ReasonExpired {
			t.Errorf("settlement = %+v, want the reason expired", got)
		}
	})
}

func TestSweepEndsRequestWhoseTaskExpiresBeforeApproval(t *testing.T) {
	runWithSweep(t, func(t *testing.T, f *sweepFixture) {
		o, err := f.Do(t.Context(), rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, "wire", `{"account":"a","amount":5}`, "run", "1"))
		if err != nil {
			t.Fatal(err)
		}
		f.shortenTask(t, o.At.Add(10*time.Second))
		time.Sleep(9 * time.Second)
		if got := f.State().Effect(o.EffectID).State; got != wire.StatePrepared {
			t.Fatalf("state before the task expires = %s, want prepared", got)
		}
		time.Sleep(time.Second + 2*wait.IdleInterval)
		if got := f.State().Effect(o.EffectID).Refused; got == nil || got.Reason != events.ReasonExpired {
			t.Errorf("refusal = %+v, want the reason expired", got)
		}
	})
}

// Go's timers stop while a laptop is suspended, but ledger time does not.
func TestSleepingSweepNoticesSuspension(t *testing.T) {
	runWithSweep(t, func(t *testing.T, f *sweepFixture) {
		id, due := f.claim(t)
		time.Sleep(2 * testSweepInterval)
		f.slept.Store(int64(due))
		time.Sleep(wait.IdleInterval)
		f.wantUnknown(t, id, true)
	})
}

func TestDistrustWakesWaiters(t *testing.T) {
	w := newWriteLoop(t)
	changed := w.Adopted()
	w.Distrust("a test")
	select {
	case <-changed:
	default:
		t.Error("the channel is open, want it closed")
	}
}
