package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func newQueuedChargeRequest(run string, n int) wire.SubmitRequest {
	return wire.SubmitRequest{PrepareRequest: newChargeRequest(run, fmt.Sprint(n), 1+n%9)}
}

// enqueue adds a request to the queue.
func (r *fixture) enqueue(who string, request wire.SubmitRequest) wire.Queued {
	r.Helper()
	q, err := r.userClient(who).Queue(r.Context(), request)
	if err != nil {
		r.Fatal(err)
	}
	return q
}

// enqueueRaw publishes body to a producer's queue, and waits until it is stored.
func (r *fixture) enqueueRaw(who, body string) {
	r.Helper()
	m, err := r.userClient(who).Conn().Request(wire.RequestsSubject("main", events.Principal(who)), []byte(body), waitTimeout)
	if err != nil || strings.Contains(string(m.Data), "error") {
		r.Fatalf("%s: %v", m.Data, err)
	}
}

// awaitEmptyQueue waits until the queue is empty.
func (r *fixture) awaitEmptyQueue() {
	r.Helper()
	eventually(r, "the intake is empty", func() bool { return isQueueEmpty(r.status()) })
}

// isQueueEmpty reports whether the request queue is being served and is empty. Checking the length
// is not enough, because an unresponsive queue also reports a length of zero.
func isQueueEmpty(s wire.Status) bool { return s.Intake.Serving && s.Intake.Waiting == 0 }

// awaitIdle waits until no effect is admitted or dispatched.
func (r *fixture) awaitIdle() {
	r.Helper()
	eventually(r, "no effect is in flight", func() bool {
		states := r.status().Effects
		return states[wire.StateAdmitted] == 0 && states[wire.StateDispatched] == 0
	})
}

// awaitQueuedOutcome waits for the outcome of a queued request.
func (r *fixture) awaitQueuedOutcome(run, causal string) (e wire.Effect) {
	r.Helper()
	eventually(r, "effect "+run+"/"+causal+" ends", func() bool {
		var err error
		e, err = r.userClient("operator").Get(r.Context(), wire.GetRequest{RunID: events.RunID(run), CausalID: events.CausalID(causal), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
		return err == nil
	})
	return e
}

// collectPreparedCausalIDs returns the causal IDs of the effects that were prepared in the given
// run, in log order.
func collectPreparedCausalIDs(entries []events.Stored, run string) (ids []string) {
	for _, entry := range entries {
		for i := range entry.Events {
			if ev := &entry.Events[i]; ev.Type == events.TypePrepared && string(ev.RunID) == run {
				ids = append(ids, string(ev.CausalID))
			}
		}
	}
	return ids
}

func sequentialIDs(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(i))
	}
	return ids
}

// Each queued request is decided exactly once and in order, even though every request is published
// twice and the node is killed repeatedly (invariants I1 and I2; specification section 6).
func TestQueuedRequestsSurviveKills(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const requests, kills = 200, 5
	s := newService(t)
	r := newFixture(t, s, "concurrency: 32", fmt.Sprint("concurrency: ", maxConcurrentSends), "reconcile:\n", conclusiveNotFoundEdit)
	r.start()
	r.openTask("shop", 1<<40)
	r.stop()

	l, queued := newSessionSource(), make(chan struct{})
	go func() {
		defer close(queued)
		for n := range 2 * requests {
			for kept := false; !kept; {
				now := l.next()
				if now == nil {
					return
				}
				_, err := now.client.Queue(now, newQueuedChargeRequest("run", n/2))
				if kept = err == nil; !kept && !errors.Is(err, client.ErrUnreachable) {
					t.Errorf("error = %v, want none or ErrUnreachable", err)
					return
				}
			}
		}
	}()
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	for range kills {
		p := r.serve()
		ctx, cancel := context.WithCancel(t.Context())
		c := p.connectAsUser(t, r, "producer")
		l.setSession(&session{ctx, c}, false)
		<-time.After(time.Duration(random.IntN(150)) * time.Millisecond)
		p.kill()
		l.setSession(nil, false)
		cancel()
		c.Close()
	}
	p := r.serve()
	l.setSession(&session{t.Context(), p.connectAsUser(t, r, "producer")}, false)
	receive(t, "everything is queued", queued)
	l.setSession(nil, true)

	o := p.connectAsUser(t, r, "operator")
	eventually(t, "the intake is empty", func() bool {
		st, err := o.Status(t.Context())
		return err == nil && isQueueEmpty(st)
	})
	for _, id := range compareWithService(t, o, s, &acknowledgedEffects{}, kills) {
		if e, err := o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: id}); err != nil || e.State != wire.StateSettled {
			t.Errorf("reconcile: %v %s", err, formatEffect(e))
		}
	}
	succeeded := 0
	for n := range requests {
		e, err := o.Get(t.Context(), wire.GetRequest{RunID: "run", CausalID: events.CausalID(fmt.Sprint(n))})
		if err != nil || e.State != wire.StateSettled {
			t.Fatalf("request %d: got %v, %s; want a settled effect", n, err, formatEffect(e))
		}
		if e.Outcome == events.OutcomeSucceeded {
			succeeded++
		}
	}
	s.checkSends(t, succeeded)
	if denied, err := o.Denials(t.Context(), wire.DenialListRequest{}); err != nil || len(denied.Items) > 0 {
		t.Errorf("denials: %v %+v", err, denied.Items)
	}
	task, err := o.TaskGet(t.Context(), wire.TaskGetRequest{TaskID: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d of %d were sent", succeeded, requests)
	p.terminate(t)
	r.checkAccounting(s, task)
	if got := collectPreparedCausalIDs(r.readStoredLog(), "run"); !slices.Equal(got, sequentialIDs(requests)) {
		t.Errorf("prepared in the order %v", got)
	}
}

// When a producer's queue is blocked by a pause, its requests stay in order, none are lost, and
// other producers are not blocked. A producer that floods the queue can fill only its own share of
// it (invariants I3 and I4).
func TestIntakeBackpressure(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s)
	r.writeFile("effectd.yaml", "request_bytes: 16MiB\n")
	// Update the stream directly, because the node never lowers the per-producer limit
	// automatically.
	r.withStore(func(js jetstream.JetStream) {
		c := intake.Config{RequestBytes: 16 << 20}.RequestStream()
		if _, err := js.UpdateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	})
	r.addUser("second", events.RoleProducer)
	r.start()
	task := newTaskOpenRequest("shop", 1_000_000)
	task.Holders = append(task.Holders, "main/second")
	if _, err := r.userClient("operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	resume := r.pauseScope(wire.PauseScope{Principal: "producer"})
	kept := 0
	for ; kept < 20; kept++ {
		r.enqueue("producer", newQueuedChargeRequest("flood", kept))
	}
	for n := range 5 {
		r.enqueue("second", newQueuedChargeRequest("second", n))
		wantSettled(t, r.awaitQueuedOutcome("second", fmt.Sprint(n)), events.OutcomeSucceeded)
	}
	for ; ; kept++ {
		_, err := r.userClient("producer").Queue(t.Context(), newQueuedChargeRequest("flood", kept))
		if refusalCode(err) == wire.CapacityExhausted {
			break
		}
		if err != nil || kept > 2000 {
			t.Fatalf("the queue accepted %d requests from one producer: %v", kept, err)
		}
	}
	r.enqueue("second", newQueuedChargeRequest("second", 5))
	wantSettled(t, r.awaitQueuedOutcome("second", "5"), events.OutcomeSucceeded)
	eventually(t, fmt.Sprintf("exactly %d requests are queued", kept), func() bool { return r.status().Intake.Waiting == uint64(kept) })
	if n := len(r.listDenials()); n > 0 {
		t.Fatalf("%d denials", n)
	}
	s.checkSends(t, 6)
	r.restart() // the queued requests survive the restart and are still undecided
	resume()
	wantSettled(t, r.awaitQueuedOutcome("flood", fmt.Sprint(kept-1)), events.OutcomeSucceeded)
	r.awaitEmptyQueue()
	if got := collectPreparedCausalIDs(readAll(t, r.attachLog()), "flood"); !slices.Equal(got, sequentialIDs(kept)) {
		t.Errorf("%d requests were decided in the order %v", kept, got)
	}
	r.awaitIdle()
	s.checkSends(t, 6+kept)
}

// If a queued effect cannot be admitted because its task's budget is too low, the effect stays in
// the permitted state. The queue does not retry the admission (specification section 7).
func TestIntakeDoesNotRetryOverBudgetAdmission(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s)
	r.start()
	r.openTask("shop", 3)
	r.enqueue("producer", wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "big", 4)})
	r.enqueue("producer", wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "small", 3)})
	wantSettled(t, r.awaitQueuedOutcome("r", "small"), events.OutcomeSucceeded)
	d := r.listDenials()
	if len(d) != 1 || d[0].Code != wire.BudgetExceeded || d[0].RunID != "r" || d[0].CausalID != "big" || d[0].EffectID == "" {
		t.Fatalf("%+v", d)
	}
	if e := r.getEffect(d[0].EffectID); e.State != wire.StatePermitted {
		t.Fatal(formatEffect(e))
	}
	s.checkSends(t, 1)
}

// The queued requests of a removed producer are denied and deleted, even if a new user has the same
// name.
func TestRemovedUserQueuedRequestsAreDenied(t *testing.T) {
	t.Parallel()
	for name, again := range map[string]bool{"removed": false, "name reused": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testRemovedProducer(t, again)
		})
	}
}

func testRemovedProducer(t *testing.T, again bool) {
	r := newFixture(t, newService(t))
	r.addUser("second", events.RoleProducer)
	r.start()
	task := newTaskOpenRequest("shop", 100)
	task.Holders = append(task.Holders, "main/second")
	if _, err := r.userClient("operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	r.pauseScope(wire.PauseScope{Principal: "second"})
	r.enqueue("second", newQueuedChargeRequest("second", 0))
	r.enqueue("second", newQueuedChargeRequest("second", 1))
	r.stop()
	if err := r.openHome().RemoveUser("main", "second"); err != nil {
		t.Fatal(err)
	}
	if again {
		r.addUser("second", events.RoleProducer)
	}
	r.start()
	r.awaitEmptyQueue()
	if d := r.listDenials(); len(d) != 2 || d[0].Code != wire.Forbidden || d[1].Principal != "second" {
		t.Fatalf("%+v", d)
	}
}
