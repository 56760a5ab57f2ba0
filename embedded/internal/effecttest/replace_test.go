package effecttest

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func replaceCharge(r *testnode.Fixture, of wire.Effect, amount int) wire.Effect {
	r.Helper()
	e, err := r.UserClient("producer").Submit(r.Context(), testnode.NewReplacement(of, amount))
	testnode.Must(r, err)
	return e
}

// startAndDecline starts the node, and returns a charge of 5 cents that the service has declined.
func startAndDecline(r *testnode.Fixture, s *testnode.Service) wire.Effect {
	r.Helper()
	r.Start()
	r.OpenTask("shop", 10_000)
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	defer s.SetHandler(nil)
	return r.Submit("run", "pay")
}

func TestConcurrentReplacementsOfProtectedPayloadSendOnce(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, testnode.ProtectedPayloadEdits...)
	declined := startAndDecline(r, s)
	var workers sync.WaitGroup
	for i := range 4 {
		workers.Go(func() {
			amount := 6 + i%2
			e, err := r.UserClient("producer").Submit(t.Context(), testnode.NewReplacement(declined, amount))
			if testnode.RefusalCode(err) != wire.BindingMismatch && e.Fate != wire.FateSuperseded && e.Charged["usd_cents"] != int64(amount) {
				t.Errorf("result = %s, %v, want a charge of %d, a stop or a mismatch", testnode.FormatEffect(e), err, amount)
			}
		})
	}
	workers.Wait()
	// The other amount has stopped the first replacement, before or after its claim.
	second := r.GetEffect(r.GetEffect(declined.EffectID).LatestAttempt)
	if v := second.Verdict; v.Attempts != 2 || v.Superseded == nil {
		t.Fatalf("verdict = %+v, want two attempts and a stop", v)
	}
	if second.Fate == wire.FateSuperseded {
		s.CheckSends(t, 1)
		replaceCharge(r, second, int(second.MaxCost["usd_cents"]))
	}
	s.CheckSends(t, 2)
	r.Stop()
	testnode.CheckProjection(t, r)
}

func TestQueuedReplacementIsDeniedBesideEffectOrSentOnce(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, testnode.ProtectedPayloadEdits...)
	r.Start()
	r.OpenTask("shop", 100)
	producer := r.UserClient("producer")
	open, err := producer.Prepare(t.Context(), testnode.NewChargeRequest("run", "pay", 5))
	testnode.Must(t, err)
	enqueue := func(request wire.SubmitRequest) wire.Effect {
		r.Enqueue("producer", request)
		testnode.Eventually(t, "an empty queue", func() bool { return r.Status().Intake.Waiting == 0 })
		return testnode.MustCall(t, func(ctx context.Context) (wire.Effect, error) {
			return producer.Get(ctx, wire.GetRequest{RunID: "run", CausalID: "pay", MinPosition: events.Position{Seq: r.LastSeq()}.String()})
		})
	}
	inNoTask := testnode.NewReplacement(open, 7)
	inNoTask.TaskID = "none"
	for _, c := range []struct {
		request wire.SubmitRequest
		code    wire.Code
		fate    wire.Fate
	}{
		{testnode.NewReplacement(wire.Effect{EffectID: "other"}, 6), wire.BindingMismatch, wire.FateUnderway},
		{testnode.NewReplacement(open, 0), wire.InputSchemaViolation, wire.FateSuperseded},
		{inNoTask, wire.UnknownTask, wire.FateSuperseded},
	} {
		if e := enqueue(c.request); e.Fate != c.fate || e.Request == nil || e.Request.Code != c.code {
			t.Fatalf("effect = %s, want it %s, beside the denial %s", testnode.FormatEffect(e), c.fate, c.code)
		}
	}
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	for range 2 {
		e := enqueue(testnode.NewReplacement(open, 6))
		if e.Request != nil || !r.AwaitOutcome(e.LatestAttempt).Replaceable {
			t.Fatalf("effect = %s, want no denial, and a declined replacement", testnode.FormatEffect(e))
		}
	}
	s.CheckSends(t, 1)
}

func TestLateWebhookStopsReplacement(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newWebhookFixture(t, s, "key")
	declined := startAndDecline(r, s)
	if _, err := r.UserClient("producer").Submit(t.Context(), testnode.NewReplacement(declined, 10_001)); testnode.RefusalCode(err) != wire.BudgetExceeded {
		t.Fatalf("error = %v, want a replacement that waits for budget", err)
	}
	deliverWebhook(r, webhookSecret, "paid", string(declined.IdempotencyKey), 200, "recorded")
	if e := r.GetEffect(r.GetEffect(declined.EffectID).ReplacedBy); e.Reason != events.ReasonContradicted || e.Replaceable {
		t.Errorf("replacement = %s, want it stopped by the contradiction", testnode.FormatEffect(e))
	}
	s.CheckSends(t, 1)
}

func TestWebhookReachesReplacedAttemptWithSameKey(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, `outcome: failed, cost: {usd_cents: "0"}`, "outcome: no_effect", "reconcile:",
		strings.NewReplacer("SUBJECT", "key", `== "paid"`, `== "paid" && payload.amount == 5`).Replace(webhookSectionYAML))
	r.WriteFile("secrets/HOOK", webhookSecret)
	r.Opts.API = "127.0.0.1:0"
	first := startAndDecline(r, s)
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	otherPayload := replaceCharge(r, first, 6)
	r.WriteFile("operations/charge.yaml", strings.NewReplacer("version: 1", "version: 2", "URL", s.URL).Replace(testnode.ChargeContract))
	r.Reload()
	withoutWebhooks := replaceCharge(r, otherPayload, 7)
	deliverWebhook(r, webhookSecret, "paid", string(withoutWebhooks.IdempotencyKey), 200, "recorded")
	if e := r.GetEffect(first.EffectID); len(e.Contradicted) != 1 || e.Advice != wire.AdviceAskOperator {
		t.Errorf("first attempt = %s, want it contradicted, and its step in doubt", testnode.FormatEffect(e))
	}
	r.Stop()
	testnode.CheckProjection(t, r)
}

func TestLateFailureDoesNotEndJobWithSameReference(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newWebhookFixture(t, s, "provider_ref", "means: completed, provider_ref: response.json.id", "means: accepted, provider_ref: payload.account")
	r.Start()
	r.OpenTask("shop", 10_000)
	first := r.Submit("run", "pay")
	deliverWebhook(r, webhookSecret, "canceled", "a-1", 200, "recorded")
	second := replaceCharge(r, first, 6)
	deliverWebhook(r, webhookSecret, "canceled", "a-1", 200, "ignored")
	deliverBody(r, webhookSecret, `{"type":"paid","about":"a-1","id":"a-1"}`, 200, "recorded")
	if e := r.GetEffect(second.EffectID); e.Advice != wire.AdviceDone {
		t.Errorf("replacement = %s, want it done", testnode.FormatEffect(e))
	}
}

func TestReplacementLostInRestoreIsNotSentAgain(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	original := testnode.New(t, s)
	declined := startAndDecline(original, s)
	backup := testnode.ReadAll(t, original.AttachLog())
	paid := replaceCharge(original, declined, 6)
	for _, want := range []wire.Effect{declined, paid} {
		e, err := original.UserClient("operator").Get(t.Context(), wire.GetRequest{IdempotencyKey: string(want.IdempotencyKey)})
		if err != nil || e.EffectID != want.EffectID {
			t.Errorf("effect by key = %s, %v, want %s", e.EffectID, err, want.EffectID)
		}
	}
	r := restoreWithKeys(original, backup, paid.IdempotencyKey) // the service lists only the second key
	e, err := r.UserClient("producer").Submit(t.Context(), testnode.NewReplacement(declined, 6))
	if err != nil || e.FromGap == nil || e.IdempotencyKey != paid.IdempotencyKey {
		t.Errorf("repeat = %s, %v; want an effect from the gap with the key %s", testnode.FormatEffect(e), err, paid.IdempotencyKey)
	}
	s.CheckSends(t, 2)
}

func TestClientReplacesThroughHTTPAPIOfStandby(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	_, leader, standby := testnode.StartLeaderAndStandby(t, s)
	token, _ := leader.IssueToken("producer")
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	open, err := leader.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("run", "pay", 5))
	testnode.Must(t, err)
	producer := standby.NewHTTPAPIClient(token)
	do := func(amount int) client.Result {
		result, err := producer.Do(t.Context(), client.Request{Task: "shop", Run: "run", Step: "pay", Operation: "charge",
			Payload: map[string]any{"account": "a-1", "amount": amount}, Replaces: open.EffectID})
		testnode.Must(t, err)
		return result
	}
	if r, _ := do(0).(client.Refused); r.NotReplaced != "" || leader.GetEffect(open.EffectID).Fate != wire.FateSuperseded {
		t.Errorf("invalid replacement = %v, want it to stop the open attempt", r)
	}
	if r, _ := do(6).(client.Settled); r.Replaces != open.EffectID || r.Advice != wire.AdviceDone {
		t.Errorf("replacement = %v, want it done", r)
	}
	if r, _ := do(5).(client.Refused); r.Mismatch == nil || !r.Mismatch.Stopped {
		t.Errorf("first payload = %v, want it recorded as a late correction", r)
	}
	s.CheckSends(t, 1)
}
