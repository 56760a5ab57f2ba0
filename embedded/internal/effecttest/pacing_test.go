package effecttest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// startPayments starts n concurrent payments of 5 cents each in the given run. The payments use the
// step names 0 to n-1 and have the client's retry option enabled. The returned function waits until
// all of the payments have succeeded.
func startPayments(r *testnode.Fixture, run string, n int) (wait func()) {
	ctx, cancel := context.WithTimeout(r.Context(), testnode.WaitTimeout)
	producer := r.UserClient("producer")
	var group errgroup.Group
	for _, step := range testnode.SequentialIDs(n) {
		group.Go(func() error {
			result, err := producer.Do(ctx, client.Request{Task: "shop", Run: run, Step: step, Operation: "charge",
				Payload: map[string]any{"account": run, "amount": 5}, Retry: true})
			if err != nil {
				return fmt.Errorf("step %s: %w", step, err)
			}
			if settled, ok := result.(client.Settled); !ok || settled.Outcome != events.OutcomeSucceeded {
				return fmt.Errorf("step %s: %v", step, result)
			}
			return nil
		})
	}
	return func() {
		r.Helper()
		defer cancel()
		if err := group.Wait(); err != nil {
			r.Fatal(err)
		}
	}
}

// Every payment succeeds exactly once, under its own step name, when the service accepts only five
// payments per second. If the operation declares a higher rate than the service allows, the node
// slows down in response to the Retry-After header.
func TestPaymentsRespectServiceRateLimit(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for rate, payments := range map[string]int{"5/s": 100, "50/s": tiertest.Pick(0, 30, 100)} {
		t.Run(rate, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			var accepted []time.Time
			charged := map[string]int{} // the service does not deduplicate
			s := testnode.NewService(t)
			s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				if n := len(accepted); n >= 5 && time.Since(accepted[n-5]) < time.Second {
					w.Header().Set("Retry-After", "1")
					w.WriteHeader(http.StatusTooManyRequests)
					return
				}
				accepted = append(accepted, time.Now())
				charged[r.Header.Get("Idempotency-Key")]++
				s.RespondOK(w, r)
			})
			r := testnode.Start(t, s, append([]string{"concurrency: 32", "concurrency: 32\nrate: " + rate}, retryOn429...)...)
			startPayments(r, "r", payments)()

			mu.Lock()
			defer mu.Unlock()
			if len(accepted) != payments || len(charged) != payments {
				t.Errorf("%d charges under %d keys, want %d", len(accepted), len(charged), payments)
			}
			r.CheckBudget(0, 5*int64(payments), 0)
			entries := testnode.ReadAll(t, r.AttachLog())
			sends, _ := s.SendStats()
			if claims := testnode.CountEvents(entries, events.TypeDispatched, ""); claims != sends {
				t.Errorf("%d claims, %d sends", claims, sends)
			}
			t.Logf("%d sends for %d payments", sends, payments)
			r.Verify(entries)
		})
	}
}

// With "on_unreachable: wait", payments remain in the admitted state while the service is down.
// When the service recovers, each payment is sent once, without needing a second attempt.
func TestPaymentsWaitForServiceToRecover(t *testing.T) {
	t.Parallel()
	payments, outage := tiertest.Pick(5, 100, 100), tiertest.Pick(0, 5*time.Second, time.Minute)
	s, address := testnode.NewService(t), fmt.Sprint("127.0.0.1:", porttest.Free(t))
	r := testnode.Start(t, s, "URL", "http://"+address, "concurrency: 32", "concurrency: 32\non_unreachable: wait")
	wait := startPayments(r, "r", payments)
	r.AwaitHeldEffects(wire.HeldByUnreachable, payments)
	time.Sleep(outage)
	testnode.Eventually(t, "an effect reports why it waits", func() bool {
		e, err := r.UserClient("producer").Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: "0"})
		if err != nil || e.State != wire.StateAdmitted {
			t.Fatalf("got %v, %s; want an admitted effect", err, testnode.FormatEffect(e))
		}
		return e.HeldBy == wire.HeldByUnreachable && e.HeldDetail != ""
	})
	if claims := testnode.CountEvents(testnode.ReadAll(t, r.AttachLog()), events.TypeDispatched, ""); claims != 0 {
		t.Fatalf("%d claims during the outage", claims)
	}

	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	restored := &httptest.Server{Listener: listener, Config: &http.Server{Handler: s.Config.Handler}}
	restored.Start()
	defer restored.Close()
	wait()
	s.CheckSends(t, payments)
	r.CheckBudget(0, 5*int64(payments), 0)
	if effects := testnode.CountEvents(testnode.ReadAll(t, r.AttachLog()), events.TypePrepared, ""); effects != payments {
		t.Errorf("%d effects for %d payments", effects, payments)
	}
}

// While a secret is being rotated, each payment is sent once, using the secret that its permit is
// bound to. If that secret is removed too early, the payment is not sent, and a retry of the
// payment uses the new secret.
func TestPaymentsAreSentOnceDuringSecretRotation(t *testing.T) {
	t.Parallel()
	half := tiertest.Pick(5, 50, 50)
	s := testnode.NewService(t)
	r := testnode.Start(t, s, "concurrency: 32", "concurrency: 1",
		"adapter: {", "secrets: [CHARGE_KEY]\nadapter: {headers: {Authorization: \"Bearer ${secret.CHARGE_KEY}\"}, ")
	r.WriteFile("secrets/CHARGE_KEY", "old-secret")
	late, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "late", 5))
	if err != nil {
		t.Fatal(err)
	}
	arrived, unblock := s.HoldResponses()
	waitBefore := startPayments(r, "old", half)
	testnode.Receive(t, "the first send arrives", arrived)
	r.AwaitHeldEffects(wire.HeldByConcurrency, half-1)
	r.WriteFile("secrets/CHARGE_KEY.previous", "old-secret")
	r.WriteFile("secrets/CHARGE_KEY", "new-secret")
	waitAfter := startPayments(r, "new", half)
	close(unblock)
	waitBefore()
	waitAfter()
	s.CheckSends(t, 2*half)
	for _, send := range s.Sends() {
		account := map[string]string{"Bearer old-secret": "old", "Bearer new-secret": "new"}[send.Header.Get("Authorization")]
		if send.Body != fmt.Sprintf(`{"account":%q,"amount":5}`, account) {
			t.Errorf("%s was sent with %q", send.Body, send.Header.Get("Authorization"))
		}
	}

	if err := os.Remove(filepath.Join(r.Dir, "secrets", "CHARGE_KEY.previous")); err != nil {
		t.Fatal(err)
	}
	if e := r.Submit("r", "late"); e.Reason != events.ReasonCredentialChanged || !e.Retryable {
		t.Fatalf("effect = %s, want it retryable with the reason credential_changed", testnode.FormatEffect(e))
	}
	testnode.WantSettled(t, submitWithRetryFlag(r, "late"), events.OutcomeSucceeded)
	checkSendCountForKey(t, s, late.IdempotencyKey, 1)
	if got := s.Sends()[2*half].Header.Get("Authorization"); got != "Bearer new-secret" {
		t.Errorf("the retry was sent with %q", got)
	}
	r.Verify(testnode.ReadAll(t, r.AttachLog()))
}

// Tenants take turns sending, so a backlog of sixty slow effects from one tenant delays another
// tenant's effect by at most one turn.
func TestSlowTenantDoesNotStarveAnother(t *testing.T) {
	t.Parallel()
	const slow, slots = 60, 2
	s := testnode.NewService(t)
	arrived, finish := make(chan string, slow+1), make(chan struct{})
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		arrived <- r.Header.Get("Idempotency-Key")
		select {
		case <-finish:
			s.RespondOK(w, r)
		case <-r.Context().Done():
		}
	})
	r := testnode.New(t, s, "concurrency: 32", fmt.Sprint("concurrency: ", slots))
	dialOther := func(role events.Role) func() *client.Client {
		_, seed, err := r.OpenHome().AddUser(home.NewUser{Tenant: "other", Principal: events.Principal(role), Role: role})
		if err != nil {
			t.Fatal(err)
		}
		return func() *client.Client {
			c, err := client.Dial(r.Node.Ready().NATSURL, seed, "other", events.Principal(role))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(c.Close)
			return c
		}
	}
	otherOperator, otherProducer := dialOther(events.RoleOperator), dialOther(events.RoleProducer)
	r.WriteFile("policy.cedar", "permit (principal, action, resource);")
	r.Start()
	r.OpenTask("shop", 1000)
	task := testnode.NewTaskOpenRequest("shop", 1000)
	task.Holders = []events.Actor{"other/producer"}
	testnode.MustOpenTask(t, otherOperator(), task)

	wait := startPayments(r, "slow", slow)
	for range slots {
		testnode.Receive(t, "a slow send arrives", arrived)
	}
	r.AwaitHeldEffects(wire.HeldByConcurrency, slow-slots)
	producer := otherProducer()
	last := testnode.MustCall(t, testnode.NewSubmitCall(producer, "last"))
	testnode.Eventually(t, "the last effect waits for a slot", func() bool {
		e, err := producer.Get(t.Context(), wire.GetRequest{EffectID: last.EffectID})
		return err == nil && e.HeldBy == wire.HeldByConcurrency
	})
	var next []string
	for range 2 { // Free two dispatch slots, which should go to different tenants.
		finish <- struct{}{}
		next = append(next, testnode.Receive(t, "the next send arrives", arrived))
	}
	close(finish)
	if !slices.Contains(next, string(last.IdempotencyKey)) {
		t.Error("two slots became free, and both went to the first tenant")
	}
	wait()
	testnode.WantSettled(t, testnode.AwaitOutcome(t, producer, last.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, slow+1)
}
