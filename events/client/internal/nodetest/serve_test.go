package nodetest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

func newShipRequest(step string) client.Request {
	return client.Request{Task: "march", Run: "tests", Step: step, Operation: "ship", Payload: map[string]string{"order": step}}
}

// startExecutor serves the operation "ship" until the test ends.
func startExecutor(t *testing.T, do func(context.Context, client.Job) (any, error)) {
	t.Helper()
	startExecutorWithClient(t, openClient(t, "executor"), do)
}

func startExecutorWithClient(t *testing.T, c *client.Client, do func(context.Context, client.Job) (any, error)) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended, before := make(chan error, 1), c.Conn().NumSubscriptions()
	go func() { ended <- c.Serve(ctx, "ship", do) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	waitForSubscription(t, c, before, ended)
}

// waitForSubscription waits until c has added a subscription and the server has registered it.
func waitForSubscription(t *testing.T, c *client.Client, before int, ended <-chan error) {
	t.Helper()
	for c.Conn().NumSubscriptions() == before {
		select {
		case err := <-ended:
			t.Fatal(err)
		default:
		}
	}
	if err := c.Conn().Flush(); err != nil {
		t.Fatal(err)
	}
}

// Serve maps each kind of handler result to the correct outcome. In particular, an arbitrary error
// must make the effect `unknown`, even though the test's contract maps every status other than 0
// and 1 to `no_effect`.
func TestServeMapsHandlerResultsToOutcomes(t *testing.T) {
	type ended struct {
		result any
		err    error
	}
	ends := map[string]ended{
		"done":        {map[string]string{"parcel": "p-7"}, nil},
		"declined":    {"no such street", fmt.Errorf("%w: no such street", client.ErrDeclined)},
		"nothing":     {nil, fmt.Errorf("%w: out of boxes", client.ErrNothingDone)},
		"who-knows":   {nil, errors.New("connection reset")},
		"unspeakable": {map[string]any{"parcel": func() {}}, nil},
	}
	startExecutor(t, func(ctx context.Context, job client.Job) (any, error) {
		var order struct{ Order string }
		if err := job.Payload(&order); err != nil {
			return nil, err
		}
		if deadline, ok := ctx.Deadline(); !ok || !deadline.Equal(job.Deadline()) || job.Key == "" {
			return nil, fmt.Errorf("deadline %v, %v; key %q", deadline, job.Deadline(), job.Key)
		}
		if a, err := job.Authority(ctx); err != nil || !a.Stands {
			return nil, fmt.Errorf("authority %+v: %w", a, err)
		}
		end := ends[order.Order]
		return end.result, end.err
	})
	c, ctx := openClient(t, "producer"), testContext(t)
	for step, outcome := range map[string]events.Outcome{"done": "succeeded", "declined": "failed", "nothing": "no_effect"} {
		r, err := c.Do(ctx, newShipRequest(step))
		if s := requireResultType[client.Settled](t, r, err); s.Outcome != outcome || step == "done" && s.ProviderRef != "p-7" {
			t.Errorf("%s: %+v", step, s)
		}
	}
	for _, step := range []string{"who-knows", "unspeakable"} {
		r, err := c.Do(ctx, newShipRequest(step))
		if s := requireResultType[client.Unknown](t, r, err); s.Unknown.Reason != events.ReasonAdapterError {
			t.Errorf("%s: %+v", step, s.Unknown)
		}
	}
	operator := openClient(t, "operator")
	for step, text := range map[string]string{"declined": "no such street", "nothing": "out of boxes", "who-knows": "connection reset", "unspeakable": "result"} {
		e, err := c.Get(ctx, wire.GetRequest{RunID: events.RunID(newShipRequest(step).Run), CausalID: events.CausalID(step)})
		if err != nil {
			t.Fatal(err)
		}
		response, err := operator.Response(ctx, wire.ResponseRequest{EffectID: e.EffectID})
		if _, kept, _ := strings.Cut(response.Body, `"error":`); !strings.Contains(kept, text) {
			t.Errorf("%s: response = %q, %v, want an error with %q", step, response.Body, err, text)
		}
		if logged := string(events.CanonicalOf(e)); step != "unspeakable" && strings.Contains(logged, text) {
			t.Errorf("%s: effect = %s, want it without the error's text", step, logged)
		}
	}
}

// If the handler cannot decode the job's payload, the effect is settled as `no_effect`.
func TestUndecodablePayloadSettlesAsNoEffect(t *testing.T) {
	startExecutor(t, func(_ context.Context, job client.Job) (any, error) {
		var order struct{ Order int }
		return nil, job.Payload(&order)
	})
	r, err := openClient(t, "producer").Do(testContext(t), newShipRequest("misread"))
	if s := requireResultType[client.Settled](t, r, err); s.Outcome != events.OutcomeNoEffect {
		t.Errorf("%+v", s)
	}
}

// An executor keeps serving after the node restarts.
func TestExecutorReconnectsAfterNodeRestart(t *testing.T) {
	t.Parallel()
	options := embedded.Options{Data: filepath.Join(t.TempDir(), "data"), Listen: fmt.Sprintf("127.0.0.1:%d", porttest.Free(t))}
	if err := createLedger(t.Context(), options.Data, paymentService); err != nil {
		t.Fatal(err)
	}
	node := startNode(t, options)
	t.Cleanup(func() { // runs after the executor has stopped
		if err := node.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := openTask(t.Context(), options.Data); err != nil {
		t.Fatal(err)
	}
	user := func(name string) *client.Client {
		c, err := client.Open(t.Context(), client.Config{Data: options.Data, User: name})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	executor, producer := user("executor"), user("producer")
	startExecutorWithClient(t, executor, func(context.Context, client.Job) (any, error) { return map[string]string{"parcel": "p-1"}, nil })
	away, leave := context.WithCancel(t.Context())
	other, left := user("executor"), make(chan error, 1)
	go func() { left <- other.Serve(away, "ship", nil) }()
	waitForSubscription(t, other, 0, left)
	if err := node.Stop(context.Background()); err != nil {
		t.Fatal(err)
	}
	leave() // stop this executor while the server is down
	if err := <-left; err != nil {
		t.Error(err)
	}
	node = startNode(t, options)
	ctx := testContext(t)
	// Retry until the executor has reconnected. Until then, the outcome is `no_effect`.
	for n := 0; ; n++ {
		r, err := producer.Do(ctx, newShipRequest(fmt.Sprint("again-", n)))
		if s := requireResultType[client.Settled](t, r, err); s.Outcome == events.OutcomeSucceeded {
			return
		} else if s.Outcome != events.OutcomeNoEffect {
			t.Fatalf("%+v", s)
		}
	}
}

func startNode(t *testing.T, options embedded.Options) *embedded.Node {
	t.Helper()
	node, err := embedded.Start(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	return node
}

// Serve returns ErrDenied if the user is not an executor. A real executor can still call Serve
// after the server has denied one of its unrelated requests.
func TestServeRequiresExecutorRole(t *testing.T) {
	if err := openClient(t, "producer").Serve(testContext(t), "ship", nil); !errors.Is(err, client.ErrDenied) {
		t.Error(err)
	}
	c := openClient(t, "executor")
	if _, err := c.Do(testContext(t), newPaymentRequest("executor", 1)); !errors.Is(err, client.ErrDenied) {
		t.Error(err)
	}
	startExecutorWithClient(t, c, func(context.Context, client.Job) (any, error) { return nil, client.ErrNothingDone })
	r, err := openClient(t, "producer").Do(testContext(t), newShipRequest("after-denial"))
	if s := requireResultType[client.Settled](t, r, err); s.Outcome != events.OutcomeNoEffect || s.Reason == events.ReasonNotSent {
		t.Errorf("%+v", s)
	}
}
