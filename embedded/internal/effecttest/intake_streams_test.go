package effecttest

import (
	"encoding/json/v2"
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A user cannot publish to another user's queue, even indirectly through a reply subject. No user
// can read the queue or create a consumer on it (invariant I6; specification section 12).
func TestIntakeIsolatesUsers(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.AddUser("second", events.RoleProducer)
	r.Start()
	r.OpenTask("shop", 1000)
	body, err := json.Marshal(testnode.NewQueuedChargeRequest("forged", 0))
	if err != nil {
		t.Fatal(err)
	}
	for _, who := range []string{"second", "operator", "auditor", "approver", "executor"} {
		conn, forbidden := dialRaw(r, who)
		for _, subject := range []string{"effects.requests.main.producer", "effects.requests.other.second", "effects.denied.main.forbidden",
			"$JS.API.CONSUMER.CREATE.EFFECT_REQUESTS.x", "$JS.API.CONSUMER.CREATE.EFFECT_DENIALS.x.effects.denied.>", "$JS.API.CONSUMER.DURABLE.CREATE.EFFECT_REQUESTS.x",
			"$JS.API.CONSUMER.MSG.NEXT.EFFECT_REQUESTS.intake-main-producer", "$JS.API.CONSUMER.DELETE.EFFECT_REQUESTS.intake-main-producer",
			"$JS.API.STREAM.PURGE.EFFECT_REQUESTS", "$JS.API.STREAM.DELETE.EFFECT_DENIALS", "$JS.API.STREAM.MSG.GET.EFFECT_DENIALS",
			"$JS.ACK.EFFECT_REQUESTS.intake-main-producer.1.1.1.1.0"} {
			if who == "auditor" && isConsumerChange(subject) {
				wantConsumerRefusal(t, conn, subject, "only on EFFECT_FEED")
				continue
			}
			if err := conn.Publish(subject, body); err != nil {
				t.Fatal(err)
			}
			if err := testnode.Receive(t, who+" is forbidden to publish on "+subject, forbidden); !errors.Is(err, nats.ErrPermissionViolation) {
				t.Errorf("%s on %s: %v", who, subject, err)
			}
		}
		for _, subject := range []string{"effects.requests.>", "effects.requests.main.producer", "effects.denied.>", "effects.denied.main.*"} {
			if _, err := conn.SubscribeSync(subject); err != nil {
				t.Fatal(err)
			}
			if err := testnode.Receive(t, who+" is forbidden to subscribe "+subject, forbidden); !errors.Is(err, nats.ErrPermissionViolation) {
				t.Errorf("%s on %s: %v", who, subject, err)
			}
		}
		// Use the producer's queue as the reply subject. The node's reply must not be stored as if
		// it were a request from that producer.
		question := "effects.api.main." + who + ".ledger.status"
		if err := conn.PublishRequest(question, "effects.requests.main.producer", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Request(question, nil, testnode.WaitTimeout); err != nil {
			t.Fatal(err)
		}
	}
	conn, _ := dialRaw(r, "second")
	for _, reply := range []string{"effects.requests.main.producer", "effects.denied.main.x", "effects.log"} {
		if err := conn.PublishRequest("effects.requests.main.second", reply, []byte("poison")); err != nil {
			t.Fatal(err)
		}
	}
	r.EnqueueRaw("second", "poison")
	testnode.Eventually(t, "the user's own requests are processed", func() bool { return len(r.ListDenials()) >= 4 })
	r.AwaitEmptyQueue()
	for _, d := range r.ListDenials() {
		if d.Principal != "second" {
			t.Errorf("%+v", d)
		}
	}
	if got := testnode.CollectPreparedCausalIDs(testnode.ReadAll(t, r.AttachLog()), "forged"); len(got) > 0 {
		t.Error("a forged request was decided")
	}
	s.CheckSends(t, 0)
}

// A node that has lost its request queue reports that, and still serves direct requests.
func TestLedgerIsServedWithoutRequestQueue(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WithStore(func(js jetstream.JetStream) {
		for _, name := range []string{wire.RequestStream, wire.DenialStream} {
			if err := js.DeleteStream(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
	})
	p := r.Serve()
	o := p.ConnectAsUser(t, r, "operator")
	if _, err := o.TaskOpen(t.Context(), testnode.NewTaskOpenRequest("shop", 1000)); err != nil {
		t.Fatal(err)
	}
	st, err := o.Status(t.Context())
	if err != nil || !st.Trusted || st.Intake.Serving || !strings.Contains(st.Intake.Reason, "EFFECT_REQUESTS") && !strings.Contains(st.Intake.Reason, "EFFECT_DENIALS") {
		t.Fatalf("%v %+v", err, st.Intake)
	}
	c := p.ConnectAsUser(t, r, "producer")
	if _, err := c.Queue(t.Context(), testnode.NewQueuedChargeRequest("r", 0)); !errors.Is(err, client.ErrNoIntake) {
		t.Error(err)
	}
	if out, code := r.RunEffectd("submit", "--data", r.Dir, "--queue", "--task", "shop", "--operation", "charge", `{}`); code != 4 || !strings.Contains(out, "effectd doctor") {
		t.Errorf("exit code %d\n%s", code, out)
	}
	if out, _ := r.RunEffectd("doctor", "--data", r.Dir); !strings.Contains(out, "is missing; it was deleted or not restored, or the ledger was created by an older version") {
		t.Error(out)
	}
	if out, code := r.RunEffectd("denials", "--data", r.Dir); code != 1 || !strings.Contains(out, "unsupported") {
		t.Errorf("exit code %d\n%s", code, out)
	}
	e, err := c.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	p.Terminate(t)
	r.WithStore(func(js jetstream.JetStream) {
		if _, err := js.Stream(t.Context(), wire.RequestStream); !errors.Is(err, jetstream.ErrStreamNotFound) {
			t.Errorf("serve created the stream: %v", err)
		}
	})
}
