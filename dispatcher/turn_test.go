package dispatcher

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
)

// query waits for a turn like the reconciler, and then records a request.
func (p *pacedHarness) query(ctx context.Context, d *Dispatcher, deadline time.Time) error {
	return p.queryVersion(ctx, d, 2, deadline)
}

func (p *pacedHarness) queryVersion(ctx context.Context, d *Dispatcher, version int64, deadline time.Time) error {
	c := d.ledger.State().Operation("note", version).Contract
	if err := d.AwaitTurn(ctx, c, deadline); err != nil {
		return err
	}
	d.AwaitSend(ctx, c)
	p.lock.Lock()
	defer p.lock.Unlock()
	p.requests = append(p.requests, time.Since(p.epoch))
	return nil
}

// Queries and sends together stay within the rate, and neither starves the other (invariant D11).
func TestQueriesShareTheRateWithSends(t *testing.T) {
	runWithPacedHarness(t, "rate: 2/s", func(t *testing.T, p *pacedHarness) {
		d, _ := p.startDispatcher()
		for range 4 {
			go func() {
				for range 10 {
					if err := p.query(t.Context(), d, time.Time{}); err != nil {
						t.Error(err)
					}
				}
			}()
		}
		ids := p.submitNotes("n", 10)
		p.sleepAndGetRequests(8 * time.Second)
		if s := p.effect(ids[9]).Settled; s != nil {
			t.Errorf("the last effect was sent within 8 s, want half of the rate for the queries")
		}
		p.sleepAndGetRequests(4 * time.Second)
		p.assertAllSucceeded(ids)
		if err := p.query(t.Context(), d, p.currentTime().Add(600*time.Millisecond)); err != nil {
			t.Errorf("a query with a deadline: %v, want the next turn", err)
		}
		requests, _ := p.sleepAndGetRequests(time.Minute)
		assertRequestSpacing(t, requests, 51, (time.Second+rateMargin)/2)
	})
}

func TestQueriesOfOlderVersionUseNewestRate(t *testing.T) {
	runWithPacedHarness(t, "rate: 1/s", func(t *testing.T, p *pacedHarness) {
		d, _ := p.startDispatcher()
		d.Delay(d.ledger.State().Operation("note", 1).Contract, time.Minute)
		for range 5 {
			if err := p.queryVersion(t.Context(), d, 1, time.Time{}); err != nil {
				t.Fatal(err)
			}
		}
		requests, _ := p.sleepAndGetRequests(time.Second)
		if assertRequestSpacing(t, requests, 5, time.Second+rateMargin); requests[0] != time.Minute {
			t.Errorf("first query after %s, want the requested delay of a minute", requests[0])
		}
	})
}

func TestQueryWaitsForRequestedDelay(t *testing.T) {
	runWithPacedHarness(t, "rate: 100/s", func(t *testing.T, p *pacedHarness) {
		d, stop := p.startDispatcher()
		c := d.ledger.State().Operation("note", 2).Contract
		d.Delay(c, time.Minute)
		if err := p.query(t.Context(), d, p.currentTime().Add(time.Second)); err == nil || !strings.Contains(err.Error(), "after the attempt's deadline") {
			t.Errorf("error = %v, want a refusal because of the deadline", err)
		}
		if err := p.query(t.Context(), d, time.Time{}); err != nil || time.Since(p.epoch) != time.Minute {
			t.Errorf("error %v after %s, want a turn after a minute", err, time.Since(p.epoch))
		}
		d.Delay(c, time.Minute)
		time.AfterFunc(time.Second, func() { stop() })
		if err := p.query(t.Context(), d, time.Time{}); !errors.Is(err, scheduler.ErrStopped) {
			t.Errorf("error = %v, want %v", err, scheduler.ErrStopped)
		}
	})
}

func TestRuleDelaysSendsWithoutRate(t *testing.T) {
	const rule = `  - {when: response.status == 403, outcome: no_effect, retry: true, retry_after: 'duration("40s")'}`
	runWithPacedHarness(t, rule+"\nconcurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.respond = func(n int) operation.Response { return operation.Response{Status: []int64{403, 200}[n]} }
		p.startDispatcher()
		ids := p.submitNotes("n", 2)
		if requests, _ := p.sleepAndGetRequests(time.Minute); !slices.Equal(requests, []time.Duration{0, 40 * time.Second}) {
			t.Errorf("requests at %v, want 0s and 40s", requests)
		}
		if got := p.effect(ids[0]).Settled.RetryAfterMS; got != 40_000 {
			t.Errorf("retry_after_ms = %d, want 40000", got)
		}
	})
}
