package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// These times are in the specification.
const (
	rateMargin          = 40 * time.Millisecond
	maxBackoff          = 5 * time.Second
	firstTestDelay      = 5 * time.Second
	secretCheckInterval = time.Second
)

// pacedNoteContract returns a contract for the "note" operation with additional settings.
func pacedNoteContract(version int, settings string) string {
	return fmt.Sprintf(`name: note
version: %d
input: {type: object, properties: {account: {type: string}}}
resource: notes
exposes: [account]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/notes"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: response.status == 429, outcome: no_effect, retry: true}
%s
`, version, settings)
}

// A pacedHarness is a test harness that runs in a synctest bubble. It includes a simulated service
// that records the requests it receives.
type pacedHarness struct {
	*harness
	connect func(Send) error
	respond func(n int) operation.Response // n is the zero-based index of the request

	lock     sync.Mutex
	requests []time.Duration // request times, relative to the start of the test
	sends    []Send
	connects int
}

func runWithPacedHarness(t *testing.T, settings string, test func(*testing.T, *pacedHarness)) {
	runWithContract(t, pacedNoteContract(2, settings), test)
}

func runWithContract(t *testing.T, contract string, test func(*testing.T, *pacedHarness)) {
	tiertest.Bubble(t, func(t *testing.T) {
		p := &pacedHarness{harness: newHarness(t, contract),
			connect: func(Send) error { return nil },
			respond: func(int) operation.Response { return operation.Response{Status: 200} }}
		p.mu.Lock()
		p.epoch = time.Now()
		p.mu.Unlock()
		p.cfg.Adapters = map[string]Adapter{"http": p}
		test(t, p)
	})
}

func (p *pacedHarness) Render(s Send) (Shot, error) {
	var failure error
	return exchangeShot{send: s,
		prepare: func(context.Context, time.Time) error {
			p.lock.Lock()
			p.connects++
			p.lock.Unlock()
			failure = p.connect(s)
			return failure
		},
		roundTrip: func(context.Context, time.Time) Exchange {
			if failure != nil {
				return Exchange{Result: notSentResult(p.currentTime(), failure.Error())}
			}
			p.lock.Lock()
			n := len(p.requests)
			p.sends = append(p.sends, s)
			p.requests = append(p.requests, time.Since(p.epoch))
			p.lock.Unlock()
			r := p.respond(n)
			return completedExchange(events.Evidence{Source: "adapter", At: events.InstantOf(p.currentTime()), Status: r.Status}, r.Status, r.Headers, nil)
		}}, nil
}

// startDispatcher starts the dispatcher and waits until it is following the log, so that effects
// are queued in log order.
func (p *pacedHarness) startDispatcher() (*Dispatcher, func() error) {
	defer synctest.Wait()
	return p.harness.startDispatcher()
}

func (p *pacedHarness) submitNotes(prefix string, n int) (ids []events.EffectID) {
	for i := range n {
		ids = append(ids, p.submit("note", events.CausalID(fmt.Sprint(prefix, i))))
	}
	return ids
}

func (p *pacedHarness) sleepAndGetRequests(d time.Duration) (requests []time.Duration, connects int) {
	time.Sleep(d)
	synctest.Wait()
	p.lock.Lock()
	defer p.lock.Unlock()
	return slices.Clone(p.requests), p.connects
}

func (p *pacedHarness) assertAllSucceeded(ids []events.EffectID) {
	p.Helper()
	for _, id := range ids {
		if s := p.effect(id).Settled; s == nil || s.Outcome != events.OutcomeSucceeded {
			p.Fatalf("effect %s is %s: %+v", id, p.effect(id).State, s)
		}
	}
}

func assertRequestSpacing(t *testing.T, requests []time.Duration, n int, interval time.Duration) {
	t.Helper()
	if len(requests) != n {
		t.Fatalf("%d requests, want %d", len(requests), n)
	}
	for i := 1; i < n; i++ {
		if gap := requests[i] - requests[i-1]; gap < interval {
			t.Fatalf("request %d follows after %s", i, gap)
		}
	}
}

// heldGroups returns what the dispatcher reports about each cohort, grouped by operation and reason.
func heldGroups(d *Dispatcher) (groups []wire.Held) {
	state := d.ledger.State()
	state.EachCohort(func(c aggregate.Cohort) bool {
		if held, ok := d.HeldCohort(state, c); ok {
			groups = wire.AddHeld(groups, held)
		}
		return true
	})
	return groups
}

func assertBacklog(t *testing.T, d *Dispatcher, reason wire.HeldBy, effects int64) wire.Held {
	t.Helper()
	backlog := heldGroups(d)
	if len(backlog) != 1 || backlog[0].Operation != "note" || backlog[0].HeldBy != reason || backlog[0].Effects != effects {
		t.Fatalf("backlog %+v, want %d held by %s", backlog, effects, reason)
	}
	return backlog[0]
}

// Effects are sent as fast as the rate limit allows, but never faster. The effects that are waiting
// do not delay other operations (invariant D8).
func TestSendsReachButDoNotExceedRateLimit(t *testing.T) {
	runWithPacedHarness(t, "rate: 5/s", func(t *testing.T, p *pacedHarness) {
		d, _ := p.startDispatcher()
		ids := p.submitNotes("n", 100)
		const interval = 208 * time.Millisecond // (1 s + rateMargin) / 5
		p.sleepAndGetRequests(5 * interval)
		assertBacklog(t, d, wire.HeldByRate, 94)
		if held, ok := d.HeldBy(ids[99]); !ok || held.Until == 0 || p.effect(ids[99]).State != wire.StateAdmitted {
			t.Errorf("the last effect is %s, held %+v", p.effect(ids[99]).State, held)
		}
		requests, _ := p.sleepAndGetRequests(94 * interval)
		assertRequestSpacing(t, requests, 100, interval)
		p.assertAllSucceeded(ids)
		other := p.submit("charge", "other")
		p.sleepAndGetRequests(0)
		p.assertAllSucceeded([]events.EffectID{other})
	})
}

// When a stalled connection or claim recovers, several effects become ready at once. They must
// still be sent at the configured rate.
func TestRateLimitIsEnforcedAfterStall(t *testing.T) {
	for _, stalled := range []string{"connection", "anchor"} {
		runWithPacedHarness(t, "rate: 5/s", func(t *testing.T, p *pacedHarness) {
			stall := func() { time.Sleep(time.Until(p.epoch.Add(2 * time.Second))) }
			if stalled == "connection" {
				stall = func() { time.Sleep(time.Until(p.epoch.Add(9 * time.Second))) }
				p.connect = func(Send) error { stall(); return nil }
			} else {
				p.anchor = func(context.Context, uint64, events.Digest) error { stall(); return nil }
			}
			p.startDispatcher()
			p.submitNotes("n", 30)
			requests, _ := p.sleepAndGetRequests(16 * time.Second)
			assertRequestSpacing(t, requests, 30, time.Second/5)
		})
	}
}

// An effect that expires while it is waiting to be sent does not count against the rate limit.
func TestExpiredEffectsDoNotCountAgainstRate(t *testing.T) {
	runWithPacedHarness(t, "rate: 1/m\nexpires: 45s", func(t *testing.T, p *pacedHarness) {
		p.startDispatcher()
		p.submitNotes("old", 10)
		p.sleepAndGetRequests(50 * time.Second)
		late := p.submitNotes("new", 1)
		if requests, _ := p.sleepAndGetRequests(11 * time.Second); !slices.Equal(requests, []time.Duration{0, time.Minute + rateMargin}) {
			t.Errorf("requests at %v", requests)
		}
		p.assertAllSucceeded(late)
	})
}

func TestRetryAfterDelaysPacedEffects(t *testing.T) {
	for _, tc := range []struct {
		settings, header string
		delay            time.Duration
	}{
		{"on_unreachable: wait", "30", 30 * time.Second},
		{"rate: 1000/s", "30", 30 * time.Second},
		{"on_unreachable: wait", "86400", 10 * time.Minute},
		{"", "30", 0},
	} {
		runWithPacedHarness(t, tc.settings+"\nconcurrency: 1", func(t *testing.T, p *pacedHarness) {
			p.respond = func(n int) operation.Response {
				if n > 0 {
					return operation.Response{Status: 200}
				}
				return operation.Response{Status: 429, Headers: map[string]string{"retry-after": tc.header}}
			}
			d, _ := p.startDispatcher()
			ids := p.submitNotes("n", 3)
			if p.sleepAndGetRequests(time.Second); tc.delay > 0 {
				if held := assertBacklog(t, d, wire.HeldByRetryAfter, 2); held.Until != events.InstantOf(p.currentTime().Add(tc.delay-time.Second)) {
					t.Errorf("%q: held until %s", tc.header, held.Until)
				}
			}
			if tc.delay > time.Minute {
				return // the permits would expire before the delay ends
			}
			if requests, _ := p.sleepAndGetRequests(time.Minute); len(requests) != 3 || requests[1] != tc.delay {
				t.Errorf("%q: requests at %v", tc.settings, requests)
			}
			p.assertAllSucceeded(ids[1:])
		})
	}
}

// While the service is unreachable, its effects remain in the admitted state. The dispatcher probes
// the service with one effect at a time, and backs off between probes.
func TestWaitForUnreachableService(t *testing.T) {
	runWithPacedHarness(t, "on_unreachable: wait", func(t *testing.T, p *pacedHarness) {
		p.connect = func(Send) error {
			if time.Since(p.epoch) < time.Minute {
				return errors.New("connect: refused")
			}
			return nil
		}
		d, _ := p.startDispatcher()
		ids := p.submitNotes("n", 40)
		_, connects := p.sleepAndGetRequests(59 * time.Second)
		if held := assertBacklog(t, d, wire.HeldByUnreachable, 40); held.Detail != "connect: refused" || connects > 16+16 {
			t.Errorf("%+v after %d connections", held, connects)
		}
		if claimed := slices.IndexFunc(ids, func(id events.EffectID) bool { return p.effect(id).Claim != nil }); claimed >= 0 {
			t.Fatalf("effect %d is claimed", claimed)
		}
		requests, _ := p.sleepAndGetRequests(time.Second + maxBackoff)
		assertRequestSpacing(t, requests, 40, 0)
		p.assertAllSucceeded(ids)
		if backlog := heldGroups(d); backlog != nil {
			t.Errorf("backlog %+v", backlog)
		}
	})
}

func TestEffectExpiresWhileServiceIsUnreachable(t *testing.T) {
	runWithPacedHarness(t, "on_unreachable: wait\nexpires: 45s", func(t *testing.T, p *pacedHarness) {
		p.connect = func(Send) error { return errors.New("connect: refused") }
		d, _ := p.startDispatcher()
		ids := p.submitNotes("n", 3)
		p.sleepAndGetRequests(time.Minute)
		p.do(events.SystemActor, aggregate.Sweep{Limit: 10})
		p.sleepAndGetRequests(maxBackoff)
		for _, id := range ids {
			if s := p.effect(id).Settled; s == nil || s.Outcome != events.OutcomeNoEffect || s.Reason != events.ReasonExpired {
				t.Errorf("effect %s is %s: %+v", id, p.effect(id).State, s)
			}
		}
		if queued := d.scheduler.Len(); queued > 0 {
			t.Errorf("%d effects are still queued", queued)
		}
	})
}

func TestUnreachableServiceFailsEffect(t *testing.T) {
	runWithPacedHarness(t, "rate: 5/s", func(t *testing.T, p *pacedHarness) {
		p.connect = func(Send) error { return errors.New("fetch the OAuth token: refused") }
		p.startDispatcher()
		if got := p.awaitSettled(p.submitNotes("n", 1)[0]); got.Outcome != events.OutcomeNoEffect || got.Reason != events.ReasonNotSent {
			t.Errorf("%+v", got)
		}
	})
}

// An operation version that has the wrong service address does not delay the effects of a corrected
// version, and does not delay shutdown.
func TestUnreachableVersionDoesNotBlockOthers(t *testing.T) {
	runWithPacedHarness(t, "on_unreachable: wait\nconcurrency: 1", func(t *testing.T, p *pacedHarness) {
		p.connect = func(s Send) error {
			if s.Contract.Version == 2 {
				return errors.New("no such host")
			}
			return nil
		}
		_, stop := p.startDispatcher()
		stuck := p.submitNotes("old", 5)
		p.sleepAndGetRequests(10 * time.Second)
		p.do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(pacedNoteContract(3, "on_unreachable: wait\nconcurrency: 1"))})
		ids := p.submitNotes("new", 5)
		p.sleepAndGetRequests(0)
		p.assertAllSucceeded(ids)
		began := time.Now()
		if err := stop(); err != nil || time.Since(began) > 0 || p.effect(stuck[0]).State != wire.StateAdmitted {
			t.Errorf("stopped after %s: %v", time.Since(began), err)
		}
	})
}

// idleConsumer is a log consumer that never delivers anything. It simulates a node whose log
// entries are all delivered to another node.
type idleConsumer struct{ eventlog.Deliveries }

func (idleConsumer) Next(ctx context.Context) (events.Stored, error) {
	<-ctx.Done()
	return events.Stored{}, ctx.Err()
}

// A standby does not send paced effects. If their log entries are delivered to a standby, the
// leader finds the effects and sends them instead (invariant D8).
func TestOnlyLeaderSendsPacedEffects(t *testing.T) {
	runWithPacedHarness(t, "rate: 5/s", func(t *testing.T, p *pacedHarness) {
		var leads atomic.Bool
		cfg := p.cfg
		cfg.Last, p.cfg.Last = leads.Load, func() bool { return false }
		p.startDispatcher()
		leader := New(cfg, p.client, p, p.spool)
		go func() { _ = leader.Run(t.Context(), idleConsumer{}) }()
		synctest.Wait()
		ids := p.submitNotes("n", 10)
		if requests, _ := p.sleepAndGetRequests(time.Second); len(requests) > 0 {
			t.Fatalf("a standby sent at %v", requests)
		}
		leads.Store(true)
		requests, _ := p.sleepAndGetRequests(2 * time.Second)
		assertRequestSpacing(t, requests, 10, time.Second/5)
		p.assertAllSucceeded(ids)
	})
}

// An announcingLedger tells the dispatcher about changes of its state and role.
type announcingLedger struct {
	*ledger.Ledger
	roleChanged atomic.Pointer[chan struct{}]
}

func (l *announcingLedger) RoleChanged() <-chan struct{} { return *l.roleChanged.Load() }

// The scan for paced effects sleeps on a standby and on an idle leader. A takeover wakes it, and so
// does an entry that is delivered to another node.
func TestSleepingScanFindsPacedEffects(t *testing.T) {
	runWithPacedHarness(t, "rate: 5/s", func(t *testing.T, p *pacedHarness) {
		var leads atomic.Bool
		var checks atomic.Int64
		cfg, l := p.cfg, &announcingLedger{Ledger: p.ledger}
		cfg.Last = func() bool { checks.Add(1); return leads.Load() }
		l.roleChanged.Store(new(make(chan struct{})))
		go func() { _ = New(cfg, l, p, p.spool).Run(t.Context(), idleConsumer{}) }()
		wantAsleep := func() {
			t.Helper()
			time.Sleep(helpDelay)
			synctest.Wait() // a standby looks at its backlog at this very time
			before := checks.Load()
			if time.Sleep(time.Second); checks.Load() != before {
				t.Fatalf("checks in an idle second = %d, want 0", checks.Load()-before)
			}
		}
		synctest.Wait()
		ids := p.submitNotes("standby", 1)
		wantAsleep()
		leads.Store(true)
		close(*l.roleChanged.Swap(new(make(chan struct{}))))
		wantAsleep()
		p.assertAllSucceeded(ids)
		ids = p.submitNotes("leader", 1)
		wantAsleep()
		p.assertAllSucceeded(ids)
	})
}

// One principal's effect does not have to wait behind another principal's backlog (invariant D6).
func TestSlotsAreSharedFairlyAmongPrincipals(t *testing.T) {
	runWithPacedHarness(t, "concurrency: 2", func(t *testing.T, p *pacedHarness) {
		p.respond = func(int) operation.Response { time.Sleep(time.Second); return operation.Response{Status: 200} }
		d, _ := p.startDispatcher()
		p.submitNotes("n", 60)
		last := p.do(rehearsal.Other.Actor(), rehearsal.Submit(rehearsal.Other, "note", `{"account":"a"}`, "other", "1")).EffectID
		p.sleepAndGetRequests(0)
		assertBacklog(t, d, wire.HeldByConcurrency, 59)
		p.sleepAndGetRequests(2 * time.Second)
		p.assertAllSucceeded([]events.EffectID{last})
	})
}

func (p *pacedHarness) register(version int, settings string) {
	p.do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(pacedNoteContract(version, settings))})
}

// The newest version's rate applies to the whole backlog, even if that version has no effects.
func TestNewVersionChangesRate(t *testing.T) {
	for _, tc := range []struct {
		name, old, new string
		least, most    int // requests in the ten seconds after the change
	}{
		{"lowered", "rate: 10/s", "rate: 1/s", 9, 10},
		{"raised", "rate: 2/h", "rate: 5/s", 47, 49},
		{"added", "concurrency: 1", "rate: 1/s", 9, 10},
		{"removed", "rate: 1/s", "", 9, 10},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runWithPacedHarness(t, tc.old, func(t *testing.T, p *pacedHarness) {
				p.respond = func(int) operation.Response {
					time.Sleep(30 * time.Millisecond)
					return operation.Response{Status: 200}
				}
				d, _ := p.startDispatcher()
				ids := p.submitNotes("old", 100)
				before, _ := p.sleepAndGetRequests(time.Second)
				p.register(3, tc.new)
				after, _ := p.sleepAndGetRequests(10 * time.Second)
				if n := len(after) - len(before); n < tc.least || n > tc.most {
					t.Errorf("%d requests in ten seconds, want %d to %d", n, tc.least, tc.most)
				}
				if held, _ := d.HeldBy(ids[99]); held.HeldBy != wire.HeldByRate {
					t.Errorf("the last effect is held by %q, want the rate", held.HeldBy)
				}
			})
		})
	}
}

func TestRetiringNewestVersionRestoresRate(t *testing.T) {
	runWithPacedHarness(t, "", func(t *testing.T, p *pacedHarness) {
		ids := p.submitNotes("old", 30)
		p.register(3, "rate: 1/h")
		p.startDispatcher()
		if requests, _ := p.sleepAndGetRequests(time.Minute); len(requests) != 1 {
			t.Fatalf("requests at %v, want one", requests)
		}
		p.do(events.SystemActor, aggregate.RetireOperation{Name: "note", Version: 3})
		p.sleepAndGetRequests(time.Second)
		p.assertAllSucceeded(ids)
	})
}

// The dispatcher can sustain a high send rate even if each claim takes several times longer than
// the interval between sends.
func TestHighSendRateIsSustainedWithSlowClaims(t *testing.T) {
	runWithPacedHarness(t, "rate: 1000/s", func(t *testing.T, p *pacedHarness) {
		p.anchor = func(context.Context, uint64, events.Digest) error { time.Sleep(5 * time.Millisecond); return nil }
		p.startDispatcher()
		p.submitNotes("n", 100)
		requests, _ := p.sleepAndGetRequests(110 * time.Millisecond)
		assertRequestSpacing(t, requests, 100, time.Millisecond)
	})
}

// Several effects or queries wait for their turns when the process is suspended, and all wake up at once.
func TestSuspendedProcessKeepsTheRate(t *testing.T) {
	const from, until = 200 * time.Millisecond, 300 * time.Millisecond
	interval := scheduler.SendInterval(operation.Rate{Count: 100, Per: time.Second})
	resumed := func(at time.Duration) time.Duration { // what the clock shows when a timer fires
		if at >= from {
			return max(at, until)
		}
		return at
	}
	for name, c := range map[string]struct {
		settings       string
		sends, queries int
	}{
		"sends":    {"rate: 100/s", 50, 0},
		"resource": {"per_resource: {rate: 100/s, concurrency: 16}", 50, 0},
		"queries":  {"rate: 100/s", 25, 25},
	} {
		t.Run(name, func(t *testing.T) {
			runWithPacedHarness(t, c.settings, func(t *testing.T, p *pacedHarness) {
				began := p.currentTime()
				p.cfg.Now = func() time.Time { return began.Add(resumed(time.Since(p.epoch))) }
				p.anchor = func(context.Context, uint64, events.Digest) error { // the claims are acknowledged together
					time.Sleep(from - 10*time.Millisecond - time.Since(p.epoch))
					return nil
				}
				d, _ := p.startDispatcher()
				ids := p.submitNotes("n", c.sends)
				for range c.queries {
					go func() { _ = p.query(t.Context(), d, time.Time{}) }()
				}
				requests, _ := p.sleepAndGetRequests(5 * time.Second)
				p.assertAllSucceeded(ids)
				if len(requests) != c.sends+c.queries {
					t.Fatalf("%d requests, want %d", len(requests), c.sends+c.queries)
				}
				for i := range requests {
					for j := i + 1; j < len(requests); j++ {
						if got, want := resumed(requests[j])-resumed(requests[i]), time.Duration(j-i)*interval-20*time.Millisecond; got < want {
							t.Fatalf("requests %d to %d took %v, want at least %v", i, j, got, want)
						}
					}
				}
			})
		})
	}
}

// Two claims are anchored together, and the second effect's turn would come too close to its deadline.
func TestEffectWithoutATurnInTimeIsNotSent(t *testing.T) {
	runWithPacedHarness(t, "rate: 10/m\ntimeout: 10s", func(t *testing.T, p *pacedHarness) {
		recovers := time.Now().Add(7 * time.Second)
		p.anchor = func(_ context.Context, seq uint64, _ events.Digest) error {
			time.Sleep(time.Until(recovers) + time.Duration(seq)*time.Microsecond) // in the order of the claims
			return nil
		}
		p.startDispatcher()
		ids := p.submitNotes("n", 2)
		if requests, _ := p.sleepAndGetRequests(30 * time.Second); len(requests) != 1 {
			t.Errorf("requests at %v, want one", requests)
		}
		p.assertAllSucceeded(ids[:1])
		if e := p.effect(ids[1]); e.Settled == nil || e.Settled.Reason != events.ReasonNotSent {
			t.Errorf("the second effect is %s with %+v, want it settled as not sent", e.State, e.Settled)
		}
	})
}

func TestOvertakenEffectDoesNotBlockOthers(t *testing.T) {
	runWithPacedHarness(t, "rate: 2/h", func(t *testing.T, p *pacedHarness) {
		p.connect = func(s Send) error {
			if s.Contract.Version == 2 {
				time.Sleep(time.Second)
			}
			return nil
		}
		p.startDispatcher()
		ids := p.submitNotes("old", 1)
		p.sleepAndGetRequests(0)
		p.do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(pacedNoteContract(3, "rate: 5/s"))})
		ids = append(ids, p.submitNotes("new", 1)...)
		p.sleepAndGetRequests(2 * time.Second)
		ids = append(ids, p.submitNotes("later", 1)...)
		p.sleepAndGetRequests(time.Second)
		p.assertAllSucceeded(ids)
	})
}
