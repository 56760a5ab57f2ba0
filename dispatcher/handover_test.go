package dispatcher

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A delayingLedger delays claims and results on their way to the writer.
type delayingLedger struct {
	ledgerClient
	claim, result time.Duration
}

func (l delayingLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	switch c.(type) {
	case aggregate.ClaimEffect:
		time.Sleep(l.claim)
	case aggregate.Report:
		time.Sleep(l.result)
	}
	return l.ledgerClient.Do(ctx, who, c)
}

// readClaims returns the claimed effects in order, and the most claims without a result at any position of the log.
func (p *pacedHarness) readClaims() (claimed []events.EffectID, mostOpen int) {
	entries, err := p.log.Read(p.Context(), 1, 1000)
	if err != nil {
		p.Fatal(err)
	}
	open := 0
	for _, entry := range entries {
		for _, ev := range entry.Events {
			switch ev.Type {
			case events.TypeDispatched:
				claimed, open = append(claimed, ev.EffectID), open+1
			case events.TypeSettled:
				open--
			}
			mostOpen = max(mostOpen, open)
		}
	}
	return claimed, mostOpen
}

// Invariant D22, including when the next effect times out while it waits for the result.
func TestClaimCannotOvertakeTheResultOfItsSlot(t *testing.T) {
	for settings, want := range map[string]int{"concurrency: 1": 1, "concurrency: 3": 3, "concurrency: 1\nhold_after: 2": 1,
		"concurrency: 3\nper_resource: {concurrency: 2}": 2} {
		for _, delay := range []time.Duration{0, time.Second, 5 * time.Second} {
			runWithPacedHarness(t, "timeout: 8s\n"+settings, func(t *testing.T, p *pacedHarness) {
				p.client = delayingLedger{ledgerClient: p.client, result: delay}
				p.failBetween(0, 0, 0, time.Millisecond)
				ids := p.submitNotes("n", 12)
				p.startDispatcher()
				requests, _ := p.sleepAndGetRequests(61 * time.Second)
				p.assertAllSucceeded(ids)
				claimed, mostOpen := p.readClaims()
				if mostOpen != want || len(requests) != len(ids) {
					t.Errorf("%q, %v: %d open claims and %d requests, want %d and %d", settings, delay, mostOpen, len(requests), want, len(ids))
				}
				if want == 1 && !slices.Equal(claimed, ids) {
					t.Errorf("%q, %v: claimed %v, want %v", settings, delay, claimed, ids)
				}
			})
		}
	}
}

func TestOnlyTheLeadersSuccessPassesItsSlotOn(t *testing.T) {
	for name, tc := range map[string]struct {
		isLeader bool
		outage   time.Duration
		want     []time.Duration
	}{
		"success": {true, 0, seconds(2, 4, 6)},
		"failure": {true, time.Hour, seconds(2, 5, 8)},
		"standby": {false, 0, seconds(3, 6, 9)},
	} {
		runWithPacedHarness(t, "concurrency: 1", func(t *testing.T, p *pacedHarness) {
			p.client = delayingLedger{p.client, 2 * time.Second, time.Second}
			p.cfg.Last = func() bool { return tc.isLeader }
			p.failBetween(0, tc.outage, 0, 0)
			p.submitNotes("n", 3)
			p.startDispatcher()
			if got, _ := p.sleepAndGetRequests(time.Minute); !slices.Equal(got, tc.want) {
				t.Errorf("%s: requests at %v, want %v", name, got, tc.want)
			}
		})
	}
}

// A newer version may have another service, so its limit says nothing about the backlog.
func TestBacklogKeepsItsConcurrency(t *testing.T) {
	for _, tc := range []struct{ own, newest, want int }{{2, 6, 2}, {4, 2, 4}, {1, 6, 1}} {
		runWithPacedHarness(t, fmt.Sprint("concurrency: ", tc.own), func(t *testing.T, p *pacedHarness) {
			p.failBetween(0, 0, 0, 2*time.Second)
			p.submitNotes("n", 20)
			d, _ := p.startDispatcher()
			p.do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(pacedNoteContract(3, fmt.Sprint("concurrency: ", tc.newest)))})
			if requests, _ := p.sleepAndGetRequests(time.Second); len(requests) != tc.want {
				t.Errorf("from %d to %d: %d requests, want %d", tc.own, tc.newest, len(requests), tc.want)
			}
			assertBacklog(t, d, wire.HeldByConcurrency, int64(20-tc.want))
		})
	}
}

// Only ended attempts are dropped for a version with more slots.
func TestWaitingBacklogSurvivesAVersionWithMoreSlots(t *testing.T) {
	runWithPacedHarness(t, "concurrency: 2", func(t *testing.T, p *pacedHarness) {
		p.failBetween(0, 0, 0, 2*time.Second)
		p.submitNotes("old", 6)
		p.do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(pacedNoteContract(3, "concurrency: 6"))})
		p.submitNotes("new", 6)
		p.startDispatcher()
		if requests, _ := p.sleepAndGetRequests(15 * time.Second); len(requests) != 12 {
			t.Errorf("%d requests, want 12", len(requests))
		}
	})
}
