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

var notes = wire.PauseScope{Operation: "note"}

func (p *pacedHarness) pause() {
	p.do(rehearsal.Operator.Actor(), aggregate.Pause{Caller: rehearsal.Operator, Scope: notes, Reason: "outage"})
}

func (p *pacedHarness) resume() {
	p.do(rehearsal.Operator.Actor(), aggregate.Resume{Caller: rehearsal.Operator, Scope: notes})
}

// D10: paused effects cause no I/O and delay no other operation, and a resume sends them at once.
func TestPause(t *testing.T) {
	for _, settings := range []string{"", "on_unreachable: wait"} {
		runPaced(t, settings, func(t *testing.T, p *pacedHarness) {
			ids := p.submitNotes("n", 20)
			p.pause()
			d, _ := p.startDispatcher()
			other := p.submit("charge", "other")
			d.LookAfter(events.InstantOf(p.time().Add(time.Hour)))
			if requests, connects := p.after(time.Minute); len(requests) != 1 || connects != 1 || len(d.scheduler.ids()) > 0 {
				t.Fatalf("%d requests, %d connections and %d queued effects during the pause", len(requests), connects, len(d.scheduler.ids()))
			}
			p.resume()
			p.after(ackGracePeriod)
			p.wantSucceeded(append(ids, other))
		})
	}
}

// A pause that arrives while an effect connects wins, because only the claim decides.
func TestPauseJustBeforeClaimPreventsSend(t *testing.T) {
	runPaced(t, "", func(t *testing.T, p *pacedHarness) {
		connected, release := context.WithCancel(t.Context())
		p.connect = func(Send) error { <-connected.Done(); return nil }
		p.startDispatcher()
		ids := p.submitNotes("n", 3)
		p.after(ackGracePeriod)
		p.pause()
		release()
		if requests, connects := p.after(time.Minute); len(requests) != 0 || connects != 3 {
			t.Fatalf("%d requests and %d connections", len(requests), connects)
		}
		p.resume()
		p.after(ackGracePeriod)
		p.wantSucceeded(ids)
	})
}

func TestPauseAfterUnknownStopsTheBacklog(t *testing.T) {
	runPaced(t, "concurrency: 1\npause_after_unknown: 3", func(t *testing.T, p *pacedHarness) {
		p.respond = func(n int) operation.Response {
			if n < 3 {
				return operation.Response{Status: 500}
			}
			return operation.Response{Status: 200}
		}
		ids := p.submitNotes("n", 20)
		p.startDispatcher()
		if requests, _ := p.after(time.Minute); len(requests) != 3 {
			t.Fatalf("%d requests, want 3", len(requests))
		}
		p.resume()
		p.after(ackGracePeriod)
		p.wantSucceeded(slices.DeleteFunc(ids, func(id events.EffectID) bool { return p.effect(id).State == wire.StateUnknown }))
		if requests, _ := p.after(time.Minute); len(requests) != 20 {
			t.Fatalf("%d requests, want 20", len(requests))
		}
	})
}
