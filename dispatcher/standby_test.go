package dispatcher

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/wire"
)

func isNeverLeader() bool { return false }

// The standby sends only the effect for which the leader has no slot, a second after its admission
// (invariant D17).
func TestStandbyHelpsAfterASecond(t *testing.T) {
	runWithPacedHarness(t, "concurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.respond = func(int) operation.Response { time.Sleep(3 * time.Second); return operation.Response{Status: 200} }
		leader := New(p.cfg, p.client, p, p.spool)
		p.cfg.Last = isNeverLeader
		p.startDispatcher()
		time.Sleep(5 * time.Second)
		ids := p.submitNotes("n", 2)
		go func() { _ = leader.Run(t.Context(), idleConsumer{}) }()
		if requests, connects := p.sleepAndGetRequests(10 * time.Second); !slices.Equal(requests, seconds(5, 6)) || connects != 2 {
			t.Errorf("requests at %v with %d connections, want 5s and 6s with 2", requests, connects)
		}
		p.assertAllSucceeded(ids)
	})
}

func TestStandbyClaimsNothingWithoutItsService(t *testing.T) {
	runWithPacedHarness(t, "concurrency: 1", func(t *testing.T, p *pacedHarness) {
		var isReachable atomic.Bool
		p.connect = func(Send) error {
			if isReachable.Load() {
				return nil
			}
			return errors.New("connection refused")
		}
		p.cfg.Last = isNeverLeader
		p.startDispatcher()
		ids := p.submitNotes("n", 5)
		if _, connects := p.sleepAndGetRequests(5 * time.Second); connects != 1 {
			t.Errorf("connections = %d, want 1", connects)
		}
		for _, id := range ids {
			if got := p.effect(id).State; got != wire.StateAdmitted {
				t.Fatalf("state = %s, want admitted", got)
			}
		}
		isReachable.Store(true)
		time.Sleep(helpSuspension)
		later := p.submitNotes("later", 1)
		p.sleepAndGetRequests(helpDelay)
		p.assertAllSucceeded(later)
	})
}

func TestStandbyBehindABrokenProxyFailsOneEffect(t *testing.T) {
	for status, want := range map[int64]int{503: 1, 200: 20} {
		runWithPacedHarness(t, "concurrency: 16", func(t *testing.T, p *pacedHarness) {
			p.respond = func(int) operation.Response { time.Sleep(time.Second); return operation.Response{Status: status} }
			p.cfg.Last = isNeverLeader
			p.startDispatcher()
			p.submitNotes("n", 20)
			if requests, _ := p.sleepAndGetRequests(10 * time.Second); len(requests) != want {
				t.Errorf("requests with the status %d = %d, want %d", status, len(requests), want)
			}
		})
	}
}
