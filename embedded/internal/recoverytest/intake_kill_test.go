package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Each queued request is decided exactly once and in order, even though every request is published
// twice and the node is killed repeatedly (invariants I1 and I2; specification section 6).
func TestQueuedRequestsSurviveKills(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const requests, kills = 200, 5
	s := testnode.NewService(t)
	r := testnode.New(t, s, "concurrency: 32", fmt.Sprint("concurrency: ", maxConcurrentSends), "reconcile:\n", testnode.ConclusiveNotFoundEdit)
	r.Start()
	r.OpenTask("shop", 1<<40)
	r.Stop()

	l, queued := newSessionSource(), make(chan struct{})
	go func() {
		defer close(queued)
		for n := range 2 * requests {
			for kept := false; !kept; {
				now := l.next()
				if now == nil {
					return
				}
				_, err := now.client.Queue(now, testnode.NewQueuedChargeRequest("run", n/2))
				kept = err == nil
				if !kept && !errors.Is(err, client.ErrUnreachable) {
					t.Errorf("error = %v, want none or ErrUnreachable", err)
					return
				}
			}
		}
	}()
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	for range kills {
		p := r.Serve()
		ctx, cancel := context.WithCancel(t.Context())
		c := p.ConnectAsUser(t, r, "producer")
		l.setSession(&session{ctx, c}, false)
		<-time.After(time.Duration(random.IntN(150)) * time.Millisecond)
		p.Kill()
		l.setSession(nil, false)
		cancel()
		c.Close()
	}
	p := r.Serve()
	l.setSession(&session{t.Context(), p.ConnectAsUser(t, r, "producer")}, false)
	testnode.Receive(t, "everything is queued", queued)
	l.setSession(nil, true)

	o := p.ConnectAsUser(t, r, "operator")
	testnode.Eventually(t, "the intake is empty", func() bool {
		st, err := o.Status(t.Context())
		return err == nil && testnode.IsQueueEmpty(st)
	})
	for _, id := range compareWithService(t, o, s, &acknowledgedEffects{}, kills) {
		if e, err := o.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: id}); err != nil || e.State != wire.StateSettled {
			t.Errorf("reconcile: %v %s", err, testnode.FormatEffect(e))
		}
	}
	succeeded := 0
	for n := range requests {
		e, err := o.Get(t.Context(), wire.GetRequest{RunID: "run", CausalID: events.CausalID(fmt.Sprint(n))})
		if err != nil || e.State != wire.StateSettled {
			t.Fatalf("request %d: got %v, %s; want a settled effect", n, err, testnode.FormatEffect(e))
		}
		if e.Outcome == events.OutcomeSucceeded {
			succeeded++
		}
	}
	s.CheckSends(t, succeeded)
	if denied, err := o.Denials(t.Context(), wire.DenialListRequest{}); err != nil || len(denied.Items) > 0 {
		t.Errorf("denials: %v %+v", err, denied.Items)
	}
	task, err := o.TaskGet(t.Context(), wire.TaskGetRequest{TaskID: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d of %d were sent", succeeded, requests)
	p.Terminate(t)
	checkAccounting(r, s, task)
	if got := testnode.CollectPreparedCausalIDs(r.ReadStoredLog(), "run"); !slices.Equal(got, testnode.SequentialIDs(requests)) {
		t.Errorf("prepared in the order %v", got)
	}
}
