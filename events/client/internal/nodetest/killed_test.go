package nodetest

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The node is killed repeatedly, with requests in flight, while 100 payments are submitted. Each
// payment is made exactly once.
func TestDoPaysOnceWhenNodeIsKilled(t *testing.T) {
	tiertest.System(t)
	const payees, kills = 100, 5
	program := testkit.Build(t, filepath.Join(clientDir, "../../cmd/effectd"), filepath.Join(t.TempDir(), "effectd"))
	s, err := payments.Open("secret")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close(context.WithoutCancel(t.Context())) }()
	dir, address := filepath.Join(t.TempDir(), "data"), fmt.Sprintf("127.0.0.1:%d", porttest.Free(t))
	if err := createLedger(t.Context(), dir, s); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	start := func() *child.Node {
		node, err := child.Serve(ctx, program, nil, "--data", dir, "--listen", address)
		if err != nil {
			t.Fatal(err)
		}
		return node
	}
	node := start()
	defer func() { node.Kill() }()
	if err := openTask(ctx, dir); err != nil {
		t.Fatal(err)
	}
	user := func(name string) *client.Client {
		c, err := client.Open(ctx, client.Config{URL: "nats://" + address, KeyFile: filepath.Join(dir, "keys", name+".nk")})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	producer, operator := user("producer"), user("operator")

	var all errgroup.Group
	var names []string
	queue := make(chan string, payees)
	for range 10 {
		all.Go(func() error {
			for to := range queue {
				if err := payUntilSettled(ctx, producer, operator, to); err != nil {
					return fmt.Errorf("%s: %w", to, err)
				}
			}
			return nil
		})
	}
	for range kills {
		held := s.HoldNext() // the service makes the next charge, but does not respond
		for range payees / kills {
			names = append(names, fmt.Sprintf("payee-%d", len(names)))
			queue <- names[len(names)-1]
		}
		select {
		case <-held:
		case <-ctx.Done():
			t.Fatal(context.Cause(ctx))
		}
		node.Kill()
		node = start()
	}
	close(queue)
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, to := range names {
		if n, sum := s.Charged(to); n != 1 || sum != 7 {
			t.Errorf("%s: charged %d times, %d in total", to, n, sum)
		}
	}
	if n, _ := s.Charges(); n != payees {
		t.Errorf("%d charges, want %d", n, payees)
	}
}

// payUntilSettled retries a payment until it succeeds. Whenever the outcome is unknown, it uses the
// operator's client to reconcile the effect.
func payUntilSettled(ctx context.Context, producer, operator *client.Client, to string) error {
	request := client.Request{Task: "march", Run: "salaries", Step: to, Operation: "charge", Payload: Charge{Account: to, Amount: 7}}
	for {
		result, err := producer.Do(ctx, request)
		if err != nil {
			return err
		}
		switch r := result.(type) {
		case client.Settled:
			if r.Outcome == events.OutcomeSucceeded {
				return nil
			}
			return fmt.Errorf("%v", r)
		case client.Unknown:
			// The result can be ignored: even if this reply is also lost, the next call to Do
			// reports the outcome.
			attempt, done := context.WithTimeout(ctx, 5*time.Second)
			_, _ = operator.Reconcile(attempt, wire.ReconcileRequest{EffectID: r.EffectID, Method: events.MethodResubmitSameKey})
			done()
		default:
			return fmt.Errorf("%T %v", r, r)
		}
	}
}
