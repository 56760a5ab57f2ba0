package dispatcher

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var notePauseScope = wire.PauseScope{Operation: "note"}

func (p *pacedHarness) pause() {
	p.do(rehearsal.Operator.Actor(), aggregate.Pause{Caller: rehearsal.Operator, Scope: notePauseScope, Reason: "outage"})
}

func (p *pacedHarness) resume() {
	p.do(rehearsal.Operator.Actor(), aggregate.Resume{Caller: rehearsal.Operator, Scope: notePauseScope})
}

// Paused effects do not cause any I/O and do not delay other operations. They are sent as soon as
// the pause is lifted (invariant D10).
func TestPausedEffectsWaitUntilResumed(t *testing.T) {
	for _, settings := range []string{"", "on_unreachable: wait"} {
		runWithPacedHarness(t, settings, func(t *testing.T, p *pacedHarness) {
			ids := p.submitNotes("n", 20)
			p.pause()
			d, _ := p.startDispatcher()
			other := p.submit("charge", "other")
			d.LookAfter(events.InstantOf(p.currentTime().Add(time.Hour)))
			if requests, connects := p.sleepAndGetRequests(time.Minute); len(requests) != 1 || connects != 1 || d.scheduler.Len() > 0 {
				t.Fatalf("%d requests, %d connections and %d queued effects during the pause", len(requests), connects, d.scheduler.Len())
			}
			p.resume()
			p.sleepAndGetRequests(ackGracePeriod)
			p.assertAllSucceeded(append(ids, other))
		})
	}
}

// If an operation is paused while the dispatcher is still connecting to the service, the effect is
// not sent, because it has not been claimed yet.
func TestPauseJustBeforeClaimPreventsSend(t *testing.T) {
	runWithPacedHarness(t, "", func(t *testing.T, p *pacedHarness) {
		connected, release := context.WithCancel(t.Context())
		p.connect = func(Send) error { <-connected.Done(); return nil }
		p.startDispatcher()
		ids := p.submitNotes("n", 3)
		p.sleepAndGetRequests(ackGracePeriod)
		p.pause()
		release()
		if requests, connects := p.sleepAndGetRequests(time.Minute); len(requests) != 0 || connects != 3 {
			t.Fatalf("%d requests and %d connections", len(requests), connects)
		}
		p.resume()
		p.sleepAndGetRequests(ackGracePeriod)
		p.assertAllSucceeded(ids)
	})
}

func TestRepeatedUnknownOutcomesPauseOperation(t *testing.T) {
	runWithPacedHarness(t, "concurrency: 1\npause_after_unknown: 3", func(t *testing.T, p *pacedHarness) {
		p.respond = func(n int) operation.Response {
			if n < 3 {
				return operation.Response{Status: 500}
			}
			return operation.Response{Status: 200}
		}
		ids := p.submitNotes("n", 20)
		p.startDispatcher()
		if requests, _ := p.sleepAndGetRequests(time.Minute); len(requests) != 3 {
			t.Fatalf("%d requests, want 3", len(requests))
		}
		p.resume()
		p.sleepAndGetRequests(ackGracePeriod)
		p.assertAllSucceeded(slices.DeleteFunc(ids, func(id events.EffectID) bool { return p.effect(id).State == wire.StateUnknown }))
		if requests, _ := p.sleepAndGetRequests(time.Minute); len(requests) != 20 {
			t.Fatalf("%d requests, want 20", len(requests))
		}
	})
}
