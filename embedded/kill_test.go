package embedded_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	producers   = 8 // requests at a time
	concurrency = 6 // sends at a time

	answerDue = 10 * time.Second // or asked again
)

// lives hands the present life of the node to the producers.
type lives struct {
	mu      sync.Mutex
	changed *sync.Cond
	present *life
	over    bool
}

// life is a node that serves until it is killed.
type life struct {
	context.Context
	client *client.Client
}

func newLives() *lives {
	l := &lives{}
	l.changed = sync.NewCond(&l.mu)
	return l
}

func (l *lives) set(present *life, over bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.present, l.over = present, over
	l.changed.Broadcast()
}

// next waits for a life; nil when it is over.
func (l *lives) next() *life {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.present == nil && !l.over {
		l.changed.Wait()
	}
	if l.over {
		return nil
	}
	return l.present
}

// acknowledged are the effects that a producer was told of.
type acknowledged struct {
	mu      sync.Mutex
	effects map[events.EffectID]bool // admitted, as told
}

func (a *acknowledged) add(e *wire.Effect) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.effects[e.EffectID] = a.effects[e.EffectID] || e.Receipt != nil
}

// produce submits effects one after the other, each until it is answered for,
// whatever becomes of the node meanwhile.
func produce(t testing.TB, l *lives, known *acknowledged, run string, random *rand.Rand) {
	for n := 0; ; n++ {
		request := wire.SubmitRequest{PrepareRequest: charge(run, strconv.Itoa(n), 1+random.IntN(9)), TimeoutMS: 5000}
		if random.IntN(2) == 0 {
			request.Wait = wire.WaitTerminal
		}
		for over := false; !over; {
			now := l.next()
			if now == nil {
				return
			}
			ctx, cancel := context.WithTimeout(now, answerDue)
			e, err := now.client.Submit(ctx, request)
			cancel()
			switch codeOf(err) {
			case "":
				if over = err == nil; over {
					known.add(&e)
				} // else it was not answered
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

// A node that is killed again and again, under load, sends nothing twice, loses
// nothing that it acknowledged, leaks no budget, and knows what it does not know
// (SPEC 18).
func TestKilled(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	kills, seed := tiertest.Pick(0, 10, 50), tiertest.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))

	load := underLoad(t, filepath.Join(t.TempDir(), "data"), seed, "")
	for range kills {
		load.oneLife(load.lives, random)
	}
	load.comesToRest(kills)
	if load.epochs[0] != load.epochs[1] {
		t.Errorf("the feed was made anew: %q", load.epochs)
	}
}

// load is a ledger that producers use, whatever becomes of its node, and what they
// were told.
type load struct {
	*rig
	*lives
	service *service
	known   *acknowledged
	using   sync.WaitGroup
	epochs  []string // of the feed, at the beginning and in the end
}

// underLoad makes the ledger, without a node. Settings are added to its configuration.
func underLoad(t testing.TB, dir string, seed uint64, settings string) *load {
	t.Helper()
	s := newService(t)
	s.answers(func(w http.ResponseWriter, r *http.Request) {
		select { // a service has its time
		case <-time.After(time.Duration(rand.IntN(4000)) * time.Microsecond):
			s.done(w, r)
		case <-r.Context().Done():
		}
	})
	r := newRigIn(t, dir, s, "concurrency: 32", fmt.Sprintf("concurrency: %d", concurrency), "timeout: 60s", "timeout: 10s",
		"reconcile:\n", "reconcile:\n  not_found_is_conclusive: true\n")
	r.write("effectd.yaml", "limits: {effect_records: 1000000, live_bytes: 4GiB}\n"+settings)
	r.start()
	r.openTask("shop", 1<<40)
	epoch := r.fed()
	r.stop()
	l := &load{rig: r, epochs: []string{epoch}, lives: newLives(), service: s, known: &acknowledged{effects: map[events.EffectID]bool{}}}
	for i := range producers {
		own := rand.New(rand.NewPCG(seed, uint64(i)+1))
		l.using.Go(func() { produce(t, l.lives, l.known, fmt.Sprint("run-", i), own) })
	}
	return l
}

// comesToRest lets a last life settle what the others left, and checks all of it:
// nothing acknowledged is lost, nothing was sent twice, the books agree.
func (l *load) comesToRest(faults int) {
	l.Helper()
	s, p := l.service, l.serve()
	before, _ := s.total()
	l.set(&life{l.Context(), p.as(l, l.rig, "producer")}, false)
	eventually(l, "the last life works", func() bool { n, _ := s.total(); return n > before })
	l.set(nil, true)
	l.using.Wait()

	o := p.as(l, l.rig, "operator")
	unknown := afterwards(l, o, s, l.known, faults)
	l.Logf("%d effects acknowledged, %d unknown after %d faults", len(l.known.effects), len(unknown), faults)
	for _, id := range unknown {
		e, err := o.Reconcile(l.Context(), wire.ReconcileRequest{EffectID: id})
		if err != nil || e.State != wire.StateSettled {
			l.Errorf("reconcile: %v %s", err, show(e))
		}
	}
	task, err := o.TaskGet(l.Context(), wire.TaskGetRequest{TaskID: "shop"})
	if err != nil {
		l.Fatal(err)
	}
	known := followed(l, p.as(l, l.rig, "auditor"), nil)
	l.epochs = append(l.epochs, known.Epoch)
	p.terminate(l)
	l.books(s, task)
	var have []fed
	l.store(func(js jetstream.JetStream) { have = readFeed(l, js) })
	sameFeed(l, l.stored(), have, known)
	if out, code := l.effectd("verify", "--data", l.dir); code != 0 {
		l.Errorf("verify: exit code %d\n%s", code, out)
	}
}

// oneLife is one life of the node, ended by SIGKILL: while it starts, or at a
// random moment under load.
func (r *rig) oneLife(l *lives, random *rand.Rand) {
	r.Helper()
	moment := time.Duration(random.IntN(200)) * time.Millisecond
	if random.IntN(6) == 0 {
		p := r.launch()
		<-time.After(moment)
		p.kill()
		return
	}
	p := r.serve()
	if !p.ready.Trusted {
		r.Fatal(p.ready.Reason)
	}
	end := l.uses(r, p)
	<-time.After(moment)
	p.kill()
	end()
}

// uses has the producers use a process, until end.
func (l *lives) uses(r *rig, p *process) (end func()) {
	r.Helper()
	ctx, cancel := context.WithCancel(r.Context())
	c := p.as(r, r, "producer")
	l.set(&life{ctx, c}, false)
	return func() {
		l.set(nil, false)
		cancel()
		c.Close()
	}
}

// afterwards waits until nothing moves any more, and compares what the ledger says
// of each effect with what the service saw. It returns the unknown effects.
func afterwards(t testing.TB, o *client.Client, s *service, known *acknowledged, kills int) (unknown []events.EffectID) {
	t.Helper()
	eventually(t, "nothing is on its way", func() bool {
		st, err := o.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return st.Effects[wire.StateAdmitted] == 0 && st.Effects[wire.StateDispatched] == 0
	})
	_, twice := s.total()
	if len(twice) > 0 {
		t.Fatalf("sent twice: %v", twice)
	}
	s.mu.Lock()
	served := maps.Clone(s.requests)
	s.mu.Unlock()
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
				t.Errorf("sent %d times: %s", n, show(e))
			}
		}
		if list.Cursor = page.Cursor; page.Cursor == "" {
			break
		}
	}
	if len(served) > 0 {
		t.Errorf("the service saw what the ledger does not know: %v", served)
	}
	if len(unknown) > kills*concurrency {
		t.Errorf("%d unknown after %d kills", len(unknown), kills)
	}
	return unknown
}

// books compares log, projection, accounts and service of a stopped node.
func (r *rig) books(s *service, task wire.Task) {
	r.Helper()
	entries := r.stored()
	state := folded(r, entries)
	for unit, a := range state.Task("main", "shop").Accounts {
		b := task.Budgets[unit]
		if a.Max != b.Max || a.Reserved != b.Reserved || a.Spent != b.Spent || a.Unknown != b.Unknown || a.Overrun != 0 {
			r.Errorf("%s: task.get says %+v, a fresh fold %+v", unit, b, a)
		}
		if a.Reserved != 0 {
			r.Errorf("%s: %+v is held though all is settled", unit, a)
		}
	}
	if spent := task.Budgets["usd_cents"].Spent; spent != s.sum() {
		r.Errorf("spent %d, the service charged %d", spent, s.sum())
	}
	r.unique(entries)
	sameProjection(r, r)
	state.EachEffect(func(e *aggregate.Effect) bool {
		if !e.State.Terminal() && e.State != wire.StatePermitted {
			r.Errorf("effect %s is %s", e.ID, e.State)
		}
		return true
	})
}

// unique checks that nothing that may happen once to an effect happened twice.
func (r *rig) unique(entries []events.Stored) {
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
					r.Errorf("effects %s and %s are of one cause", other, ev.EffectID)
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
