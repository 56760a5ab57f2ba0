package dispatcher

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// failBetween makes the service respond with 502 to the requests that arrive in the given period.
// A failure and a success each take the given time.
func (p *pacedHarness) failBetween(from, until, failure, success time.Duration) {
	p.respond = func(int) operation.Response {
		if at := time.Since(p.epoch); from <= at && at < until {
			time.Sleep(failure)
			return operation.Response{Status: 502}
		}
		time.Sleep(success)
		return operation.Response{Status: 200}
	}
}

func (p *pacedHarness) countIn(state wire.State, ids []events.EffectID) (n int) {
	for _, id := range ids {
		if p.effect(id).State == state {
			n++
		}
	}
	return n
}

func (p *pacedHarness) assertSettled(ids []events.EffectID, want int) {
	p.Helper()
	if got := p.countIn(wire.StateSettled, ids); got != want {
		p.Errorf("%d effects are settled, want %d", got, want)
	}
}

func seconds(all ...time.Duration) []time.Duration {
	for i := range all {
		all[i] *= time.Second
	}
	return all
}

// A held operation sends one probe at a time, after a delay that doubles (invariant D12).
func TestHeldOperationSendsOnlyProbes(t *testing.T) {
	runWithPacedHarness(t, "hold_after: 2\nconcurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.failBetween(0, 2*time.Minute, 0, 0)
		ids := p.submitNotes("n", 20)
		d, _ := p.startDispatcher()
		p.sleepAndGetRequests(time.Second)
		if held, want := assertBacklog(t, d, wire.HeldByFailing, 18), events.InstantOf(p.currentTime().Add(4*time.Second)); held.Until != want {
			t.Errorf("held until %s, want %s", held.Until, want)
		}
		requests, connects := p.sleepAndGetRequests(150 * time.Second)
		if want := seconds(0, 0, 5, 15, 35, 75); !slices.Equal(requests, want) || connects != len(want) {
			t.Fatalf("%d connections and requests at %v, want one connection for each of %v", connects, requests, want)
		}
		p.sleepAndGetRequests(4 * time.Second)
		p.assertSettled(ids, 14)
	})
}

// An outage costs the sends in flight, the rest of the threshold and the probes, however slowly
// the service fails or succeeds.
func TestOutageCostsFewUnknownEffects(t *testing.T) {
	for name, tc := range map[string]struct{ from, failure, success time.Duration }{
		"from the start":                 {0, time.Millisecond, 0},
		"slow failures":                  {0, 3 * time.Second, 0},
		"failures slower than the delay": {0, 9 * time.Second, 0},
		"among slow successes":           {time.Second, time.Millisecond, 800 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			runWithPacedHarness(t, "hold_after: 5", func(t *testing.T, p *pacedHarness) {
				p.failBetween(tc.from, tc.from+2*time.Minute, tc.failure, tc.success)
				p.startDispatcher()
				var ids []events.EffectID
				for i := range 20 { // staggered, so that the sends in flight finish one by one
					ids = append(ids, p.submitNotes(string(rune('a'+i)), 1)...)
					p.sleepAndGetRequests(tc.success / 20)
				}
				ids = append(ids, p.submitNotes("rest", 80)...)
				p.sleepAndGetRequests(4 * time.Minute)
				const most = operation.DefaultConcurrency + 4 + 4
				unknown, settled := p.countIn(wire.StateUnknown, ids), p.countIn(wire.StateSettled, ids)
				if unknown < 5 || unknown > most || unknown+settled != len(ids) {
					t.Errorf("%d unknown and %d settled, want 5 to %d unknown, and the rest of %d settled", unknown, settled, most, len(ids))
				}
			})
		})
	}
}

// The hold follows from the log, so another dispatcher continues it.
func TestHoldOutlastsDispatcher(t *testing.T) {
	runWithPacedHarness(t, "hold_after: 1\nconcurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.failBetween(0, time.Hour, 0, 0)
		p.submitNotes("n", 10)
		_, stop := p.startDispatcher()
		p.sleepAndGetRequests(6 * time.Second)
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		p.startDispatcher()
		if requests, _ := p.sleepAndGetRequests(30 * time.Second); !slices.Equal(requests, seconds(0, 5, 15, 35)) {
			t.Errorf("requests at %v, want 0s, 5s, 15s and 35s", requests)
		}
	})
}

// The leader notices a resume even if the entry is delivered to a standby.
func TestResumeEndsHold(t *testing.T) {
	runWithPacedHarness(t, "hold_after: 1\nconcurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.failBetween(0, 40*time.Second, 0, 0)
		ids := p.submitNotes("n", 10)
		leader := New(p.cfg, p.client, p, p.spool)
		go func() { _ = leader.Run(t.Context(), idleConsumer{}) }()
		p.sleepAndGetRequests(45 * time.Second)
		assertBacklog(t, leader, wire.HeldByFailing, 6)
		p.resume()
		p.sleepAndGetRequests(time.Second)
		p.assertSettled(ids, 6)
	})
}

// An effect that has ended while it waited does not use up the probe.
func TestEndedEffectIsNotTheProbe(t *testing.T) {
	runWithPacedHarness(t, "hold_after: 1\nconcurrency: 1\nexpires: 4s", func(t *testing.T, p *pacedHarness) {
		p.failBetween(0, time.Second, 0, 0)
		p.submitNotes("old", 5)
		p.startDispatcher()
		p.sleepAndGetRequests(3 * time.Second)
		late := p.submitNotes("new", 3)
		if requests, _ := p.sleepAndGetRequests(3 * time.Second); !slices.Equal(requests, seconds(0, 5, 5, 5)) {
			t.Errorf("requests at %v, want one at 0s and three at 5s", requests)
		}
		p.assertAllSucceeded(late)
	})
}

func TestProbeWaitsForRetryAfter(t *testing.T) {
	runWithPacedHarness(t, "hold_after: 1\nconcurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.respond = func(int) operation.Response {
			return operation.Response{Status: 429, Headers: map[string]string{"retry-after": "12"}}
		}
		p.submitNotes("n", 10)
		d, _ := p.startDispatcher()
		p.sleepAndGetRequests(0)
		if held, want := assertBacklog(t, d, wire.HeldByFailing, 9), events.InstantOf(p.currentTime().Add(12*time.Second)); held.Until != want {
			t.Errorf("held until %s, want %s", held.Until, want)
		}
		if requests, _ := p.sleepAndGetRequests(time.Minute); !slices.Equal(requests, seconds(0, 12, 24, 44)) {
			t.Errorf("requests at %v, want 0s, 12s, 24s and 44s", requests)
		}
	})
}

// A probe that cannot connect stays admitted, and is sent as soon as it can.
func TestProbeWaitsForUnreachableService(t *testing.T) {
	runWithPacedHarness(t, "hold_after: 1\nconcurrency: 1\non_unreachable: wait", func(t *testing.T, p *pacedHarness) {
		var isDown atomic.Bool
		p.connect = func(Send) error {
			if isDown.Load() {
				return errors.New("connect: refused")
			}
			return nil
		}
		p.failBetween(0, time.Second, 0, 0)
		ids := p.submitNotes("n", 10)
		d, _ := p.startDispatcher()
		isDown.Store(true)
		p.sleepAndGetRequests(2 * time.Minute)
		assertBacklog(t, d, wire.HeldByUnreachable, 9)
		isDown.Store(false)
		p.sleepAndGetRequests(maxBackoff)
		p.assertSettled(ids, 9)
	})
}

// The probes go on where they left off if the service still fails once it can be reached again. The backlog is
// large enough for ranges.
func TestProbesResumeAfterUnreachableService(t *testing.T) {
	runWithPacedHarness(t, "hold_after: 1\nconcurrency: 1\non_unreachable: wait", func(t *testing.T, p *pacedHarness) {
		p.connect = func(Send) error {
			if at := time.Since(p.epoch); time.Minute < at && at < 2*time.Minute {
				return errors.New("connect: refused")
			}
			return nil
		}
		p.failBetween(0, 3*time.Minute, 0, 0)
		ids := p.submitNotes("n", 30)
		p.startDispatcher()
		requests, _ := p.sleepAndGetRequests(4 * time.Minute)
		if len(requests) < 6 || requests[4] < 2*time.Minute || requests[5]-requests[4] != 80*time.Second {
			t.Fatalf("requests at %v, want the fifth after the outage, and the sixth 80s later", requests)
		}
		p.assertSettled(ids, 25)
	})
}

func TestNewVersionHoldsOlderBacklog(t *testing.T) {
	runWithPacedHarness(t, "concurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.failBetween(0, time.Hour, time.Second, 0)
		p.submitNotes("n", 20)
		d, _ := p.startDispatcher()
		p.sleepAndGetRequests(2500 * time.Millisecond)
		p.register(3, "hold_after: 2")
		p.sleepAndGetRequests(5 * time.Second)
		assertBacklog(t, d, wire.HeldByFailing, 16)
	})
}

// failOlderVersion makes every send of version 2 fail with the given response.
func (p *pacedHarness) failOlderVersion(response operation.Response) {
	p.respond = func(n int) operation.Response {
		p.lock.Lock()
		defer p.lock.Unlock()
		if p.sends[n].Contract.Version == 2 {
			return response
		}
		return operation.Response{Status: 200}
	}
}

// A backlog at a wrong URL neither delays the corrected version, nor is released by it (invariant D18).
func TestFailingVersionDoesNotDelayNewerOne(t *testing.T) {
	const settings = "hold_after: 1\nconcurrency: 1\non_unreachable: wait"
	for name, tc := range map[string]struct {
		response operation.Response
		waiting  int
	}{
		"held":        {operation.Response{Status: 502}, 9},
		"delayed":     {operation.Response{Status: 503, Headers: map[string]string{"retry-after": "600"}}, 9},
		"unreachable": {waiting: 10},
	} {
		t.Run(name, func(t *testing.T) {
			runWithPacedHarness(t, settings, func(t *testing.T, p *pacedHarness) {
				p.failOlderVersion(tc.response)
				p.connect = func(s Send) error {
					if tc.response.Status == 0 && s.Contract.Version == 2 {
						return errors.New("connect: refused")
					}
					return nil
				}
				old := p.submitNotes("old", 10)
				d, _ := p.startDispatcher()
				p.sleepAndGetRequests(time.Second)
				p.register(3, settings)
				corrected := p.submitNotes("new", 10)
				p.sleepAndGetRequests(time.Second)
				p.assertAllSucceeded(corrected)
				if got := p.countIn(wire.StateAdmitted, old); got != tc.waiting {
					t.Errorf("%d effects of the old version wait, want %d", got, tc.waiting)
				}
				if held := heldGroups(d)[0]; held.OlderVersion != (held.HeldBy == wire.HeldByFailing) {
					t.Errorf("backlog = %+v, want older_version exactly for a hold", held)
				}
			})
		})
	}
}

// A newer version's backlog does not keep an older version from finding that its service is back.
func TestOlderVersionIsProbedBesideBusyNewerOne(t *testing.T) {
	const settings = "hold_after: 1\nconcurrency: 1"
	runWithPacedHarness(t, settings, func(_ *testing.T, p *pacedHarness) {
		p.failBetween(0, time.Second, 0, time.Second)
		old := p.submitNotes("old", 3)
		p.startDispatcher()
		p.sleepAndGetRequests(2 * time.Second)
		p.register(3, settings)
		p.submitNotes("new", 30)
		p.sleepAndGetRequests(10 * time.Second)
		p.assertSettled(old, 2)
	})
}
