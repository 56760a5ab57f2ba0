package dispatcher

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// accountContract returns a contract with `keep_trying` whose resource is the account.
func accountContract(settings string) string {
	return strings.Replace(pacedNoteContract(2, "keep_trying: true\nexpires: 1h\n"+settings), "resource: notes", "resource: a/${payload.account}", 1)
}

func (p *pacedHarness) submitTo(account string, n int) (ids []events.EffectID) {
	for range n {
		step := events.CausalID(fmt.Sprint("s", p.ledger.State().Seq()))
		ids = append(ids, p.do(rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, "note", `{"account":"`+account+`"}`, "run", step)).EffectID)
	}
	return ids
}

func (p *pacedHarness) sent(n int) Send {
	p.lock.Lock()
	defer p.lock.Unlock()
	return p.sends[n]
}

func (p *pacedHarness) failAccount(account string, status int64) {
	p.respond = func(n int) operation.Response {
		if p.sent(n).Binding.Resource == "a/"+account {
			return operation.Response{Status: status}
		}
		return operation.Response{Status: 200}
	}
}

func (p *pacedHarness) restart(stop func() error) *Dispatcher {
	if err := stop(); err != nil {
		p.Fatal(err)
	}
	d, _ := p.startDispatcher()
	return d
}

// Invariant D14.
func TestDelayedAttemptWaitsApart(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1"), func(t *testing.T, p *pacedHarness) {
		p.failAccount("bad", 429)
		p.submitTo("bad", 1)
		_, stop := p.startDispatcher()
		p.sleepAndGetRequests(4 * time.Second)
		assertBacklog(t, p.restart(stop), wire.HeldByRetryAfter, 1)
		p.submitTo("good", 1)
		p.sleepAndGetRequests(5 * time.Second)
		p.resume()
		requests, connects := p.sleepAndGetRequests(time.Second)
		if want := seconds(0, 1, 3, 4, 7, 9); !slices.Equal(requests, want) || connects != len(want) {
			t.Errorf("%d connections and requests at %v, want one connection for each of %v", connects, requests, want)
		}
	})
}

func TestResumeEndsTheDelayThatTheServiceRequested(t *testing.T) {
	runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
		p.respond = func(int) operation.Response {
			return operation.Response{Status: 429, Headers: map[string]string{"retry-after": "60"}}
		}
		p.submitTo("a", 1)
		p.startDispatcher()
		p.sleepAndGetRequests(5 * time.Second)
		p.resume()
		if requests, _ := p.sleepAndGetRequests(30 * time.Second); !slices.Equal(requests, seconds(0, 5)) {
			t.Errorf("requests at %v, want them at 0s and 5s", requests)
		}
	})
}

// Invariant D15.
func TestBacklogKeepsItsOrderThroughRestart(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1"), func(t *testing.T, p *pacedHarness) {
		ids := p.submitTo("a", 20) // in one millisecond
		p.register(3, "concurrency: 1\non_unreachable: wait")
		ids = append(ids, p.submitTo("a", 5)...)
		p.startDispatcher()
		for i, id := range ids {
			if got := p.sent(i).EffectID; got != id {
				t.Fatalf("send %d is effect number %d", i, slices.Index(ids, got))
			}
		}
	})
}

// Invariant D15.
func TestFailedResourceGoesBehind(t *testing.T) {
	for _, status := range []int64{429, 500} {
		for _, after := range seconds(0, 200) {
			t.Run(fmt.Sprint(status, " for ", after), func(t *testing.T) {
				runWithContract(t, accountContract("concurrency: 2"), func(_ *testing.T, p *pacedHarness) {
					p.failAccount("bad", status)
					p.submitTo("bad", 20)
					_, stop := p.startDispatcher()
					p.sleepAndGetRequests(after)
					p.restart(stop)
					others := p.submitTo("good", 10)
					p.sleepAndGetRequests(11 * time.Second)
					p.assertAllSucceeded(others)
				})
			})
		}
	}
}

func TestFailedResourceGoesBehindForAMinute(t *testing.T) {
	runWithContract(t, accountContract("concurrency: 1"), func(t *testing.T, p *pacedHarness) {
		p.failBetween(0, time.Second, time.Second, 10*time.Second)
		second := p.submitTo("a", 2)[1]
		p.submitTo("b", 10)
		p.startDispatcher()
		p.sleepAndGetRequests(2 * time.Minute)
		if p.sent(7).EffectID != second {
			t.Error("the resource did not get its turn after a minute of other sends")
		}
	})
}

func TestThrottledBacklogKeepsMoving(t *testing.T) {
	const backlog = 100
	seed := tiertest.Seed(t)
	for _, header := range []string{"", "1"} {
		runWithContract(t, accountContract(""), func(t *testing.T, p *pacedHarness) {
			var done atomic.Int64
			p.respond = func(n int) operation.Response {
				if n > 2*backlog || rand.New(rand.NewPCG(uint64(n), seed)).IntN(5) > 0 {
					time.Sleep(50 * time.Millisecond)
					done.Add(1)
					return operation.Response{Status: 200}
				}
				return operation.Response{Status: 429, Headers: map[string]string{"retry-after": header}}
			}
			for i := range backlog {
				p.submitTo(fmt.Sprint(i), 1)
			}
			p.startDispatcher()
			if p.sleepAndGetRequests(backlog * time.Second / 2); done.Load() != backlog {
				t.Errorf("Retry-After %q: %d of %d are done", header, done.Load(), backlog)
			}
		})
	}
}

// runWithToken runs a test whose operation sends a secret. An empty value removes the secret.
func runWithToken(t *testing.T, test func(t *testing.T, p *pacedHarness, setToken func(string))) {
	contract := strings.Replace(accountContract("concurrency: 1\nsecrets: [TOKEN]"), `/notes"}`, `/notes", headers: {Authorization: "${secret.TOKEN}"}}`, 1)
	runWithContract(t, contract, func(t *testing.T, p *pacedHarness) {
		var token atomic.Value
		p.cfg.Secret = func(name string) (string, bool) {
			value, _ := token.Load().(string)
			return value, name == "TOKEN" && value != ""
		}
		test(t, p, func(value string) { token.Store(value) })
	})
}

// Invariant D16.
func TestMissingSecretHoldsEffects(t *testing.T) {
	for _, tc := range []struct {
		before, after string
		sends         int
	}{{"first", "first", 4}, {"", "first", 4}, {"first", "second", 0}} {
		runWithToken(t, func(t *testing.T, p *pacedHarness, setToken func(string)) {
			setToken(tc.before)
			ids := p.submitTo("a", 2)
			setToken("")
			ids = append(ids, p.submitTo("a", 2)...)
			d, _ := p.startDispatcher()
			p.sleepAndGetRequests(5 * time.Second)
			if held := assertBacklog(t, d, wire.HeldByCredential, 4); !strings.Contains(held.Detail, "TOKEN") {
				t.Errorf("the detail is %q", held.Detail)
			}
			current := aggregate.CurrentCredential(p.ledger.State().Operation("note", 0).Contract, p.cfg.CredentialKey, p.cfg.Secret)
			retry := aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: ids[0], Credential: current}
			if o, _ := p.ledger.Do(t.Context(), retry.Actor(), retry); o.Refusal == nil {
				t.Error("a retry took the missing secret for a new one")
			}
			setToken(tc.after)
			if requests, _ := p.sleepAndGetRequests(secretCheckInterval); len(requests) != tc.sends {
				t.Errorf("%+v: %d sends", tc, len(requests))
			}
			p.assertSettled(ids, 4)
		})
	}
}

func TestFirstSendBindsStepThatHadNoSecret(t *testing.T) {
	runWithToken(t, func(t *testing.T, p *pacedHarness, setToken func(string)) {
		p.failAccount("a", 429)
		p.submitTo("a", 1)
		setToken("first")
		p.startDispatcher()
		setToken("second")
		if requests, _ := p.sleepAndGetRequests(5 * time.Second); len(requests) != 1 {
			t.Errorf("requests at %v, want only the one with the first token", requests)
		}
	})
}

func TestRetrySendsBacklogAfter401(t *testing.T) {
	for _, pause := range seconds(0, 10) { // the effects end when a probe is due
		runWithToken(t, func(t *testing.T, p *pacedHarness, setToken func(string)) {
			setToken("revoked")
			p.failAccount("a", 401)
			ids := p.submitTo("a", 8)[5:]
			d, _ := p.startDispatcher()
			if why := assertBacklog(t, d, wire.HeldByFailing, 3).Detail; !strings.Contains(why, "TOKEN") || !strings.Contains(why, "effectd retry --operation note --cause credential_changed") {
				t.Errorf("the detail is %q", why)
			}
			setToken("new")
			p.failAccount("nobody", 401)
			p.sleepAndGetRequests(pause)
			for i, id := range ids {
				ids[i] = p.do(rehearsal.Operator.Actor(), aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id}).EffectID
			}
			p.sleepAndGetRequests(time.Second)
			p.assertAllSucceeded(ids)
		})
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
