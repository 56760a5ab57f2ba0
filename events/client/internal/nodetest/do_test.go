package nodetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func newPaymentRequest(step string, amount int64) client.Request {
	return client.Request{Task: "march", Run: "tests", Step: step, Operation: "charge", Payload: Charge{Account: step, Amount: amount}}
}

// requireResultType asserts that r has type R and returns it, or fails the test.
func requireResultType[R client.Result](t *testing.T, r client.Result, err error) R {
	t.Helper()
	of, ok := r.(R)
	if !ok {
		t.Fatalf("want %T: %T %v, %v", of, r, r, err)
	}
	return of
}

// Calling Do several times with the same request charges the account only once. Reusing the step
// name for a different request is refused.
func TestDoIsIdempotent(t *testing.T) {
	c, ctx := openClient(t, "producer"), testContext(t)
	for range 3 {
		r, err := c.Do(ctx, newPaymentRequest("once", 5))
		if s := requireResultType[client.Settled](t, r, err); s.Outcome != events.OutcomeSucceeded || s.Cost["usd_cents"] != 5 || s.ProviderRef == "" || s.Evidence == nil {
			t.Errorf("%+v", s)
		}
	}
	if n, _ := paymentService.Charged("once"); n != 1 {
		t.Errorf("charged %d times", n)
	}
	r, err := c.Do(ctx, newPaymentRequest("once", 6))
	if s := requireResultType[client.Refused](t, r, err); s.Code != wire.BindingMismatch || s.Again {
		t.Errorf("%+v", s)
	}
	r, err = c.Step(ctx, "tests", "once")
	requireResultType[client.Settled](t, r, err)
}

// If the service's response is lost, the effect is unknown and is not resent.
func TestDoReportsLostResponseAsUnknown(t *testing.T) {
	c, ctx := openClient(t, "producer"), testContext(t)
	paymentService.LoseNext()
	for range 2 {
		r, err := c.Do(ctx, newPaymentRequest("lost", 5))
		if s := requireResultType[client.Unknown](t, r, err); s.Unknown.Reason != events.ReasonResponseLost || !strings.Contains(s.String(), "by any other means") {
			t.Errorf("%+v", s)
		}
	}
	if n, _ := paymentService.Charged("lost"); n != 1 {
		t.Errorf("charged %d times", n)
	}
}

// Do returns promptly when an approval is needed, and the effect continues once it is approved.
func TestDoReturnsWaitingUntilApproved(t *testing.T) {
	t.Parallel()
	c, approver, ctx := openClient(t, "producer"), openClient(t, "approver"), testContext(t)
	r, err := c.Do(ctx, newPaymentRequest("large", 2_000_000))
	w := requireResultType[client.Waiting](t, r, err)
	if w.Until.Before(time.Now()) || w.Who != "main/approver" {
		t.Errorf("%+v", w)
	}
	waited := make(chan error, 1)
	go func() {
		r, err := c.Wait(ctx, "tests", "large")
		if s, ok := r.(client.Settled); !ok || s.Outcome != events.OutcomeSucceeded {
			err = errors.Join(err, fmt.Errorf("%T %v", r, r))
		}
		waited <- err
	}()
	pending, err := approver.Pending(ctx, wire.PendingRequest{EffectID: w.EffectID})
	if err != nil || len(pending.Pending) != 1 {
		t.Fatalf("%+v, %v", pending, err)
	}
	seed, err := os.ReadFile(dataDir + "/keys/approver.nk")
	if err != nil {
		t.Fatal(err)
	}
	signed, err := policy.Sign(seed, pending.Pending[0].Statement)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := approver.Approve(ctx, wire.ApprovalRequest{EffectID: w.EffectID, Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey}); err != nil {
		t.Fatal(err)
	}
	if err := <-waited; err != nil {
		t.Error(err)
	}
	r, err = c.Do(ctx, newPaymentRequest("large", 2_000_000))
	requireResultType[client.Settled](t, r, err)
}

// If ctx is canceled while the service is still processing the request, Do returns Underway.
// Calling Do again resumes waiting for the same effect.
func TestDoReturnsUnderwayOnCancel(t *testing.T) {
	tiertest.System(t)
	c, ship := openClient(t, "producer"), newShipRequest("slow")
	may := make(chan struct{})
	startExecutor(t, func(context.Context, client.Job) (any, error) {
		<-may
		return map[string]string{"parcel": "p-1"}, nil
	})
	// Wait until the ledger has replied with the effect's state before canceling, so that the test
	// does not depend on the speed of the machine.
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	var timeouts atomic.Int64
	replies, err := c.Conn().Subscribe(wire.Inbox("main", "producer")+".>", func(m *nats.Msg) {
		if m.Header.Get(wire.HeaderError) == string(wire.WaitTimeout) && timeouts.Add(1) == 2 {
			cancel()
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	defer replies.Unsubscribe()
	r, err := c.Do(ctx, ship)
	close(may)
	requireResultType[client.Underway](t, r, err)
	r, err = c.Do(testContext(t), ship)
	if s := requireResultType[client.Settled](t, r, err); s.ProviderRef != "p-1" {
		t.Errorf("%+v", s)
	}
}

// A call with a canceled context sends nothing, and the error states that nothing was sent.
func TestDoWithCanceledContextSendsNothing(t *testing.T) {
	c := openClient(t, "producer")
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 {
		_, err := c.Do(over, newPaymentRequest("too-late", 1))
		if !errors.Is(err, context.Canceled) || !errors.Is(err, client.ErrUnreachable) || errors.Is(err, client.ErrNoAnswer) || strings.Contains(err.Error(), "in flight") {
			t.Fatal(err)
		}
	}
}
