package dispatcher

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// respondByAccount makes the service's response depend on the account.
func (p *pacedHarness) respondByAccount(respond func(account string) operation.Response) {
	p.respond = func(n int) operation.Response { return respond(strings.TrimPrefix(p.sent(n).Binding.Resource, "a/")) }
}

// breakAccounts makes the accounts whose names begin with "bad" fail after the given time.
func (p *pacedHarness) breakAccounts(took time.Duration, failure operation.Response) {
	p.respondByAccount(func(account string) operation.Response {
		if !strings.HasPrefix(strings.ToLower(account), "bad") {
			return operation.Response{Status: 200}
		}
		time.Sleep(took)
		return failure
	})
}

func (p *pacedHarness) requestsTo(account string) (times []time.Duration) {
	requests, _ := p.sleepAndGetRequests(0)
	for i, at := range requests {
		if strings.EqualFold(p.sent(i).Binding.Resource, "a/"+account) {
			times = append(times, at)
		}
	}
	return times
}

// assertServedAtOnce submits a healthy effect, which must be sent without any wait.
func (p *pacedHarness) assertServedAtOnce() {
	p.Helper()
	ids := p.submitTo("good", 1)
	synctest.Wait()
	p.assertAllSucceeded(ids)
}

func throttled(seconds string) operation.Response {
	return operation.Response{Status: 429, Headers: map[string]string{"retry-after": seconds}}
}

// Invariant D20.
func TestOthersDoNotEndTheHoldOfAResource(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1"), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(0, operation.Response{Status: 500})
		d, _ := p.startDispatcher()
		for i := range 20 {
			p.submitTo([]string{"bad", "BAD"}[i%2], 1)
			synctest.Wait()
			p.assertServedAtOnce()
		}
		for range 40 {
			p.sleepAndGetRequests(3 * time.Second)
			p.assertServedAtOnce()
		}
		if got, want := p.requestsTo("bad"), seconds(0, 0, 0, 0, 0, 5, 15, 35, 75); !slices.Equal(got, want) {
			t.Errorf("requests at %v, want %v", got, want)
		}
		if held, want := assertBacklog(t, d, wire.HeldByFailing, 11), events.InstantOf(p.currentTime().Add(35*time.Second)); held.Until != want {
			t.Errorf("held until %s, want %s", held.Until, want)
		}
		p.lock.Lock() // a timer starts the next send
		p.failAccount("nobody", 500)
		p.lock.Unlock()
		if p.sleepAndGetRequests(35 * time.Second); len(p.requestsTo("bad")) != 20 {
			t.Errorf("requests at %v, want all 20 after the resource has answered", p.requestsTo("bad"))
		}
	})
}

// The tests of broken resources neither begin a version's hold, prolong it for others, nor fill the slots.
func TestFailedTestsDelayNoOtherResource(t *testing.T) {
	for _, took := range seconds(0, 9) {
		for _, broken := range []int{1, 2, 8} {
			runWithContract(t, accountContract("concurrency: 4\nhold_after: 2"), func(_ *testing.T, p *pacedHarness) {
				p.breakAccounts(took, operation.Response{Status: 500})
				p.startDispatcher()
				for i := range broken {
					p.assertServedAtOnce()
					p.submitTo(fmt.Sprint("bad", i), 16)
					p.sleepAndGetRequests(50 * time.Second)
				}
				for range 6 {
					p.sleepAndGetRequests(53 * time.Second)
					p.assertServedAtOnce()
				}
			})
		}
	}
}

// Many tests that are due together neither hold the version nor, if they hang, fill its slots.
func TestSimultaneousTestsDelayNoOtherResource(t *testing.T) {
	for _, took := range seconds(0, 9) {
		runWithContract(t, accountContract("concurrency: 4\nhold_after: 2\nper_resource: {concurrency: 1}"), func(_ *testing.T, p *pacedHarness) {
			p.respondByAccount(func(account string) operation.Response {
				if account == "good" {
					return operation.Response{Status: 200}
				}
				if time.Since(p.epoch) > 0 {
					time.Sleep(took)
				}
				return operation.Response{Status: 500}
			})
			p.startDispatcher()
			for i := range 6 {
				p.submitTo(fmt.Sprint("bad", i), 4)
				synctest.Wait()
				p.assertServedAtOnce()
			}
			p.sleepAndGetRequests(firstTestDelay + time.Second)
			p.assertServedAtOnce()
		})
	}
}

func TestHangingResourceKeepsToItsSlots(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 3\nper_resource: {concurrency: 2}"), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(9*time.Second, operation.Response{Status: 200})
		p.submitTo("bad", 5)
		d, _ := p.startDispatcher()
		assertBacklog(t, d, wire.HeldByConcurrency, 3)
		p.assertServedAtOnce()
	})
}

func TestBrokenResourcesBeginOnlyOneHold(t *testing.T) {
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(100*time.Millisecond, operation.Response{Status: 500})
		var ids []events.EffectID
		for i := range 8 * 20 {
			ids = append(ids, p.submitTo(fmt.Sprint("bad", i%8), 1)...)
		}
		p.startDispatcher()
		p.sleepAndGetRequests(time.Second)
		p.submitTo("good", 1)
		p.sleepAndGetRequests(5 * time.Second)
		p.assertServedAtOnce()
		if got, most := p.countIn(wire.StateUnknown, ids), 8*7; got > most {
			t.Errorf("%d effects are unknown, want at most %d", got, most)
		}
	})
}

func TestProbeLooksBeyondARunOfBrokenResources(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1\nhold_after: 2\nper_resource: {}"), func(_ *testing.T, p *pacedHarness) {
		p.breakAccounts(0, operation.Response{Status: 500})
		p.startDispatcher()
		for i := range 7 {
			p.submitTo(fmt.Sprint("bad", i), 1)
			synctest.Wait()
		}
		p.sleepAndGetRequests(time.Second)
		healthy := p.submitTo("good", 1)
		p.sleepAndGetRequests(4 * time.Second)
		p.assertAllSucceeded(healthy)
	})
}

func TestEndOfOutageReleasesHeldResources(t *testing.T) {
	for _, settings := range []string{"", "per_resource: {}"} {
		runWithContract(t, accountContract(settings), func(t *testing.T, p *pacedHarness) {
			p.failBetween(0, 3*time.Minute, time.Second, 0)
			var ids []events.EffectID
			for i := range 60 {
				ids = append(ids, p.submitTo(fmt.Sprint(i%3), 1)...)
			}
			p.startDispatcher()
			p.sleepAndGetRequests(3 * time.Minute)
			if p.countIn(wire.StateAdmitted, ids) == 0 {
				t.Fatalf("%q: no effect has outlasted the outage", settings)
			}
			p.assertServedAtOnce()
			p.assertSettled(ids, len(ids)-p.countIn(wire.StateUnknown, ids))
		})
	}
}

func TestThrottledTestKeepsNoLongDelay(t *testing.T) {
	for _, settings := range []string{"", "per_resource: {}"} {
		runWithContract(t, accountContract("concurrency: 1\nhold_after: 1\n"+settings), func(t *testing.T, p *pacedHarness) {
			statuses := []int64{502, 502, 502, 502, 429, 502, 429, 429, 200}
			p.respond = func(n int) operation.Response { return operation.Response{Status: statuses[min(n, len(statuses)-1)]} }
			p.submitTo("a", 10)
			p.startDispatcher()
			got, _ := p.sleepAndGetRequests(3 * time.Minute)
			if want := seconds(0, 5, 15, 35, 75, 80, 160, 165, 175, 175, 175, 175, 175); !slices.Equal(got, want) {
				t.Errorf("%q: requests at %v, want %v", settings, got, want)
			}
		})
	}
}

func TestResumeEndsTheHoldOfAResource(t *testing.T) {
	for _, isLogged := range []bool{false, true} {
		runWithContract(t, accountContract("per_resource: {concurrency: 1}"), func(t *testing.T, p *pacedHarness) {
			p.failAccount("bad", 500)
			p.submitTo("bad", 20)
			d, _ := p.startDispatcher()
			assertBacklog(t, d, wire.HeldByFailing, 15)
			if isLogged {
				p.pause()
				p.resume()
			} else if !d.ResumeResources("note") {
				t.Error("the resume has ended no hold, want one")
			}
			p.sleepAndGetRequests(time.Second)
			assertBacklog(t, d, wire.HeldByFailing, 10)
		})
	}
}

func TestRetryAfterDelaysOnlyItsResource(t *testing.T) {
	runWithContract(t, accountContract("per_resource: {concurrency: 1}"), func(t *testing.T, p *pacedHarness) {
		p.breakAccounts(0, throttled("20"))
		p.submitTo("bad", 12)
		d, _ := p.startDispatcher()
		assertBacklog(t, d, wire.HeldByRetryAfter, 12)
		p.assertServedAtOnce()
		if p.sleepAndGetRequests(time.Minute); !slices.Equal(p.requestsTo("bad"), seconds(0, 20, 40, 60)) {
			t.Errorf("requests at %v, want one every 20s", p.requestsTo("bad"))
		}
	})
}

// The limits of the resources and of the operation hold together, however long a connection takes. They come from
// a newer version than the backlog.
func TestEachResourceKeepsItsPace(t *testing.T) {
	random, mu := rand.New(rand.NewPCG(tiertest.Seed(t), 0)), sync.Mutex{}
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		sleep := func(most time.Duration) {
			mu.Lock()
			d := time.Duration(random.Int64N(int64(most)))
			mu.Unlock()
			time.Sleep(d)
		}
		running := map[string]int{}
		count := func(account string, change int) {
			mu.Lock()
			defer mu.Unlock()
			running[account] += change
			if running[account] > 2 {
				t.Errorf("account %s has %d requests in flight, want at most 2", account, running[account])
			}
		}
		p.connect = func(Send) error { sleep(2 * time.Second); return nil }
		p.respondByAccount(func(account string) operation.Response {
			count(account, +1)
			defer count(account, -1)
			sleep(3 * time.Second)
			return operation.Response{Status: 200}
		})
		for i := range 5 {
			p.submitTo(fmt.Sprint(i), 20)
		}
		p.register(3, "rate: 4/s\nper_resource: {rate: 1/s, concurrency: 2}")
		p.startDispatcher()
		requests, _ := p.sleepAndGetRequests(80 * time.Second)
		assertRequestSpacing(t, requests, 100, time.Second/4)
		for i := range 5 {
			assertRequestSpacing(t, p.requestsTo(fmt.Sprint(i)), 20, time.Second)
		}
	})
}

func TestQueriesShareThePaceOfTheirResource(t *testing.T) {
	runWithContract(t, accountContract("per_resource: {rate: 1/s}"), func(t *testing.T, p *pacedHarness) {
		e := p.effect(p.submitTo("a", 10)[0])
		d, _ := p.startDispatcher()
		var queries []time.Duration
		for len(queries) < 3 {
			delay := d.TakeResourceTurn(e)
			if p.sleepAndGetRequests(delay); delay == 0 {
				queries = append(queries, time.Since(p.epoch))
			}
		}
		d.DelayResource(e, time.Minute)
		p.sleepAndGetRequests(59 * time.Second)
		assertRequestSpacing(t, slices.Sorted(slices.Values(append(queries, p.requestsTo("a")...))), 6, time.Second)
		p.assertServedAtOnce()
	})
}
