package recoverytest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	numProducers       = 8 // number of concurrent requests
	maxConcurrentSends = 6 // number of concurrent sends

	replyTimeout = 10 * time.Second // time after which a request is retried
)

// A sessionSource gives producers a client for the node's current incarnation.
type sessionSource struct {
	mu       sync.Mutex
	changed  *sync.Cond
	current  *session
	finished bool
}

// A session is a client connected to one incarnation of the node. The session's context is canceled
// when the node is killed.
type session struct {
	context.Context
	client *client.Client
}

func newSessionSource() *sessionSource {
	l := &sessionSource{}
	l.changed = sync.NewCond(&l.mu)
	return l
}

func (ss *sessionSource) setSession(current *session, done bool) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.current, ss.finished = current, done
	ss.changed.Broadcast()
}

// next blocks until a session is available and returns it. It returns nil once the test has
// finished.
func (ss *sessionSource) next() *session {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for ss.current == nil && !ss.finished {
		ss.changed.Wait()
	}
	if ss.finished {
		return nil
	}
	return ss.current
}

// acknowledgedEffects is the set of effects that producers got a reply for.
type acknowledgedEffects struct {
	mu      sync.Mutex
	effects map[events.EffectID]bool // true if the reply had a receipt
}

func (a *acknowledgedEffects) add(e *wire.Effect) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.effects[e.EffectID] = a.effects[e.EffectID] || e.Receipt != nil
}

// produce submits effects sequentially, and retries each request across node restarts until it gets
// a reply.
func produce(t testing.TB, l *sessionSource, known *acknowledgedEffects, run string, random *rand.Rand) {
	for n := 0; ; n++ {
		request := wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest(run, strconv.Itoa(n), 1+random.IntN(9)), TimeoutMS: 5000}
		if random.IntN(2) == 0 {
			request.Wait = wire.WaitTerminal
		}
		for done := false; !done; {
			now := l.next()
			if now == nil {
				return
			}
			ctx, cancel := context.WithTimeout(now, replyTimeout)
			e, err := now.client.Submit(ctx, request)
			cancel()
			switch testnode.RefusalCode(err) {
			case "":
				done = err == nil
				if done {
					known.add(&e)
				} else {
					<-time.After(5 * time.Millisecond) // a disconnected client fails at once
				}
			case wire.LedgerUnavailable, wire.CommitUnknown, wire.WaitTimeout:
			case wire.CapacityExhausted: // the disk was full a moment ago
				<-time.After(50 * time.Millisecond)
			default:
				t.Errorf("%s/%d: %v", run, n, err)
				return
			}
		}
	}
}

// A node is killed repeatedly while it is under load. It must never send an effect twice, lose an
// effect that it has acknowledged, or leak budget, and it must mark every unproven outcome as
// unknown (specification section 18).
func TestRepeatedKillsUnderLoad(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	kills, seed := tiertest.Pick(0, 10, 50), tiertest.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))

	load := newLoadGenerator(t, filepath.Join(t.TempDir(), "data"), seed, "")
	for range kills {
		runAndKill(load.Fixture, load.sessionSource, random)
	}
	load.finishAndCheck(kills)
	if load.epochs[0] != load.epochs[1] {
		t.Errorf("the feed was rebuilt: epochs %q", load.epochs)
	}
}

// A loadGenerator consists of a ledger and a set of producers that keep submitting effects while
// the node restarts. It records the replies that the producers receive.
type loadGenerator struct {
	*testnode.Fixture
	*sessionSource
	service *testnode.Service
	known   *acknowledgedEffects
	workers sync.WaitGroup
	epochs  []string // the feed's epoch at the beginning and at the end of the test
}

// newLoadGenerator creates the ledger and the producers, but does not start a node. The given
// settings are appended to the configuration.
func newLoadGenerator(t testing.TB, dir string, seed uint64, settings string) *loadGenerator {
	t.Helper()
	s := testnode.NewService(t)
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		select { // simulate the service's latency
		case <-time.After(time.Duration(rand.IntN(4000)) * time.Microsecond):
			s.RespondOK(w, r)
		case <-r.Context().Done():
		}
	})
	r := testnode.NewInDir(t, dir, s, "concurrency: 32", fmt.Sprintf("concurrency: %d", maxConcurrentSends), "timeout: 60s", "timeout: 10s",
		"reconcile:\n", testnode.ConclusiveNotFoundEdit)
	r.WriteFile("effectd.yaml", "limits: {effect_records: 1000000, live_bytes: 4GiB}\n"+settings)
	r.Start()
	r.OpenTask("shop", 1<<40)
	epoch := r.CheckFeed()
	r.Stop()
	l := &loadGenerator{Fixture: r, epochs: []string{epoch}, sessionSource: newSessionSource(), service: s, known: &acknowledgedEffects{effects: map[events.EffectID]bool{}}}
	for i := range numProducers {
		own := rand.New(rand.NewPCG(seed, uint64(i)+1))
		l.workers.Go(func() { produce(t, l.sessionSource, l.known, fmt.Sprint("run-", i), own) })
	}
	return l
}

// finishAndCheck starts the node one last time to settle the remaining effects. It then checks that
// no acknowledged effect was lost, that no effect was sent twice, and that the budget accounts are
// correct.
func (l *loadGenerator) finishAndCheck(faults int) {
	l.Helper()
	s, p := l.service, l.Serve()
	before, _ := s.SendStats()
	l.setSession(&session{l.Context(), p.ConnectAsUser(l, l.Fixture, "producer")}, false)
	testnode.Eventually(l, "the final incarnation sends effects", func() bool { n, _ := s.SendStats(); return n > before })
	l.setSession(nil, true)
	l.workers.Wait()

	o := p.ConnectAsUser(l, l.Fixture, "operator")
	unknown := compareWithService(l, o, s, l.known, faults)
	l.Logf("%d effects acknowledged, %d unknown after %d faults", len(l.known.effects), len(unknown), faults)
	for _, id := range unknown {
		e, err := o.Reconcile(l.Context(), wire.ReconcileRequest{EffectID: id})
		if err != nil || e.State != wire.StateSettled {
			l.Errorf("reconcile: %v %s", err, testnode.FormatEffect(e))
		}
	}
	task, err := o.TaskGet(l.Context(), wire.TaskGetRequest{TaskID: "shop"})
	if err != nil {
		l.Fatal(err)
	}
	known := testnode.AwaitFeed(l, p.ConnectAsUser(l, l.Fixture, "auditor"), nil)
	l.epochs = append(l.epochs, known.Epoch)
	p.Terminate(l)
	checkAccounting(l.Fixture, s, task)
	var have []testnode.FeedMessage
	l.WithStore(func(js jetstream.JetStream) { have = testnode.ReadFeed(l, js) })
	testnode.CompareFeed(l, l.ReadStoredLog(), have, known)
	if out, code := l.RunEffectd("verify", "--data", l.Dir); code != 0 {
		l.Errorf("verify: exit code %d\n%s", code, out)
	}
}

// runAndKill starts the node and kills it with SIGKILL, either during startup or at a random moment
// under load.
func runAndKill(r *testnode.Fixture, l *sessionSource, random *rand.Rand) {
	r.Helper()
	moment := time.Duration(random.IntN(200)) * time.Millisecond
	if random.IntN(6) == 0 {
		p := r.Launch()
		<-time.After(moment)
		p.Kill()
		return
	}
	p := r.Serve()
	if !p.Ready.Trusted {
		r.Fatal(p.Ready.Reason)
	}
	end := l.attach(r, p)
	<-time.After(moment)
	p.Kill()
	end()
}

// attach makes the producers send their requests to the node process p, until the returned function
// is called.
func (ss *sessionSource) attach(r *testnode.Fixture, p *testnode.Process) (end func()) {
	r.Helper()
	ctx, cancel := context.WithCancel(r.Context())
	c := p.ConnectAsUser(r, r, "producer")
	ss.setSession(&session{ctx, c}, false)
	return func() {
		ss.setSession(nil, false)
		cancel()
		c.Close()
	}
}

// compareWithService waits until no effect is in flight, and compares each effect with the requests
// that the service received. It returns the unknown effects.
func compareWithService(t testing.TB, o *client.Client, s *testnode.Service, known *acknowledgedEffects, kills int) (unknown []events.EffectID) {
	t.Helper()
	testnode.Eventually(t, "no effect is in flight", func() bool {
		st, err := o.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return st.Effects[wire.StateAdmitted] == 0 && st.Effects[wire.StateDispatched] == 0
	})
	_, twice := s.SendStats()
	if len(twice) > 0 {
		t.Fatalf("sent twice: %v", twice)
	}
	served := s.CountByKey()
	for id, admitted := range known.effects {
		e, err := o.Get(t.Context(), wire.GetRequest{EffectID: id})
		if err != nil {
			t.Fatalf("an acknowledged effect is lost: %v", err)
		}
		if admitted && e.State != wire.StateSettled && e.State != wire.StateUnknown {
			t.Errorf("an admitted effect is %s", e.State)
		}
	}
	list := wire.ListRequest{Limit: 500}
	for {
		page, err := o.List(t.Context(), list)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range page.Items {
			n := served[string(e.IdempotencyKey)]
			delete(served, string(e.IdempotencyKey))
			switch {
			case e.State == wire.StateUnknown:
				unknown = append(unknown, e.EffectID)
			case e.Outcome == events.OutcomeSucceeded && n != 1, e.Outcome == events.OutcomeNoEffect && n != 0, e.State != wire.StateSettled && n != 0:
				t.Errorf("sent %d times: %s", n, testnode.FormatEffect(e))
			}
		}
		list.Cursor = page.Cursor
		if page.Cursor == "" {
			break
		}
	}
	if len(served) > 0 {
		t.Errorf("the service received requests that are not in the ledger: %v", served)
	}
	if len(unknown) > kills*maxConcurrentSends {
		t.Errorf("%d unknown after %d kills", len(unknown), kills)
	}
	return unknown
}

// checkAccounting checks that a stopped node's log, projection and budget accounts agree with the
// requests that the service received.
func checkAccounting(r *testnode.Fixture, s *testnode.Service, task wire.Task) {
	r.Helper()
	entries := r.ReadStoredLog()
	state := testnode.FoldAndCheck(r, entries)
	for unit, a := range state.Task("main", "shop").Accounts {
		b := task.Budgets[unit]
		if a.Max != b.Max || a.Reserved != b.Reserved || a.Spent != b.Spent || a.Unknown != b.Unknown || a.Overrun != 0 {
			r.Errorf("%s: task.get returned %+v, a fresh fold has %+v", unit, b, a)
		}
		if a.Reserved != 0 {
			r.Errorf("%s: %+v is reserved although every effect is settled", unit, a)
		}
	}
	if spent := task.Budgets["usd_cents"].Spent; spent != s.TotalCharged() {
		r.Errorf("spent %d, the service charged %d", spent, s.TotalCharged())
	}
	checkNoDuplicates(r, entries)
	testnode.CheckProjection(r, r)
	state.EachEffect(func(e *aggregate.Effect) bool {
		if !e.State.Terminal() && e.State != wire.StatePermitted {
			r.Errorf("effect %s is %s", e.ID, e.State)
		}
		return true
	})
}

// checkNoDuplicates checks that events that can occur only once per effect are never repeated in
// the log.
func checkNoDuplicates(r *testnode.Fixture, entries []events.Stored) {
	r.Helper()
	type fact struct {
		id  events.EffectID
		typ events.Type
	}
	seen := map[fact]events.Position{}
	causes := map[string]events.EffectID{}
	for _, entry := range entries {
		for i := range entry.Events {
			ev := &entry.Events[i]
			switch ev.Type {
			case events.TypePrepared:
				cause := string(ev.Tenant) + "\x00" + string(ev.RunID) + "\x00" + string(ev.CausalID)
				if other, ok := causes[cause]; ok {
					r.Errorf("effects %s and %s have the same step", other, ev.EffectID)
				}
				causes[cause] = ev.EffectID
				fallthrough
			case events.TypePermitted, events.TypeAdmitted, events.TypeDispatched, events.TypeSettled, events.TypeRefused:
				at := events.Position{Seq: entry.Seq, Index: i}
				if before, ok := seen[fact{ev.EffectID, ev.Type}]; ok {
					r.Errorf("effect %s is %s at %s and at %s", ev.EffectID, ev.Type, before, at)
				}
				seen[fact{ev.EffectID, ev.Type}] = at
			}
		}
	}
}
