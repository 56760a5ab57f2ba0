package embedded_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func newReplacement(of wire.Effect, amount int) wire.SubmitRequest {
	return wire.SubmitRequest{PrepareRequest: newChargeRequest("run", "pay", amount), Replaces: of.EffectID,
		Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()}
}

func (r *fixture) replaceCharge(of wire.Effect, amount int) wire.Effect {
	r.Helper()
	e, err := r.userClient("producer").Submit(r.Context(), newReplacement(of, amount))
	must(r, err)
	return e
}

// startAndDecline starts the node, and returns a charge of 5 cents that the service has declined.
func (r *fixture) startAndDecline(s *fakePaymentService) wire.Effect {
	r.Helper()
	r.start()
	r.openTask("shop", 10_000)
	s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	defer s.setHandler(nil)
	return r.submit("run", "pay")
}

func TestConcurrentReplacementsOfProtectedPayloadSendOnce(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s, protectedPayloadEdits...)
	declined := r.startAndDecline(s)
	var workers sync.WaitGroup
	for i := range 4 {
		workers.Go(func() {
			amount := 6 + i%2
			e, err := r.userClient("producer").Submit(t.Context(), newReplacement(declined, amount))
			if refusalCode(err) != wire.BindingMismatch && e.Fate != wire.FateSuperseded && e.Charged["usd_cents"] != int64(amount) {
				t.Errorf("result = %s, %v, want a charge of %d, a stop or a mismatch", formatEffect(e), err, amount)
			}
		})
	}
	workers.Wait()
	// The other amount has stopped the first replacement, before or after its claim.
	second := r.getEffect(r.getEffect(declined.EffectID).LatestAttempt)
	if v := second.Verdict; v.Attempts != 2 || v.Superseded == nil {
		t.Fatalf("verdict = %+v, want two attempts and a stop", v)
	}
	if second.Fate == wire.FateSuperseded {
		s.checkSends(t, 1)
		r.replaceCharge(second, int(second.MaxCost["usd_cents"]))
	}
	s.checkSends(t, 2)
	r.stop()
	checkProjection(t, r)
}

func TestQueuedReplacementIsDeniedBesideEffectOrSentOnce(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s, protectedPayloadEdits...)
	r.start()
	r.openTask("shop", 100)
	producer := r.userClient("producer")
	open, err := producer.Prepare(t.Context(), newChargeRequest("run", "pay", 5))
	must(t, err)
	enqueue := func(request wire.SubmitRequest) wire.Effect {
		r.enqueue("producer", request)
		eventually(t, "an empty queue", func() bool { return r.status().Intake.Waiting == 0 })
		return mustCall(t, func(ctx context.Context) (wire.Effect, error) {
			return producer.Get(ctx, wire.GetRequest{RunID: "run", CausalID: "pay", MinPosition: events.Position{Seq: r.lastSeq()}.String()})
		})
	}
	inNoTask := newReplacement(open, 7)
	inNoTask.TaskID = "none"
	for _, c := range []struct {
		request wire.SubmitRequest
		code    wire.Code
		fate    wire.Fate
	}{
		{newReplacement(wire.Effect{EffectID: "other"}, 6), wire.BindingMismatch, wire.FateUnderway},
		{newReplacement(open, 0), wire.InputSchemaViolation, wire.FateSuperseded},
		{inNoTask, wire.UnknownTask, wire.FateSuperseded},
	} {
		if e := enqueue(c.request); e.Fate != c.fate || e.Request == nil || e.Request.Code != c.code {
			t.Fatalf("effect = %s, want it %s, beside the denial %s", formatEffect(e), c.fate, c.code)
		}
	}
	s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	for range 2 {
		e := enqueue(newReplacement(open, 6))
		if e.Request != nil || !r.awaitOutcome(e.LatestAttempt).Replaceable {
			t.Fatalf("effect = %s, want no denial, and a declined replacement", formatEffect(e))
		}
	}
	s.checkSends(t, 1)
}

func TestLateWebhookStopsReplacement(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newWebhookFixture(t, s, "key")
	declined := r.startAndDecline(s)
	if _, err := r.userClient("producer").Submit(t.Context(), newReplacement(declined, 10_001)); refusalCode(err) != wire.BudgetExceeded {
		t.Fatalf("error = %v, want a replacement that waits for budget", err)
	}
	r.deliverWebhook(webhookSecret, "paid", string(declined.IdempotencyKey), 200, "recorded")
	if e := r.getEffect(r.getEffect(declined.EffectID).ReplacedBy); e.Reason != events.ReasonContradicted || e.Replaceable {
		t.Errorf("replacement = %s, want it stopped by the contradiction", formatEffect(e))
	}
	s.checkSends(t, 1)
}

func TestWebhookReachesReplacedAttemptWithSameKey(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s, `outcome: failed, cost: {usd_cents: "0"}`, "outcome: no_effect", "reconcile:",
		strings.NewReplacer("SUBJECT", "key", `== "paid"`, `== "paid" && payload.amount == 5`).Replace(webhookSectionYAML))
	r.writeFile("secrets/HOOK", webhookSecret)
	r.opts.API = "127.0.0.1:0"
	first := r.startAndDecline(s)
	s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	otherPayload := r.replaceCharge(first, 6)
	r.writeFile("operations/charge.yaml", strings.NewReplacer("version: 1", "version: 2", "URL", s.URL).Replace(chargeContract))
	r.reload()
	withoutWebhooks := r.replaceCharge(otherPayload, 7)
	r.deliverWebhook(webhookSecret, "paid", string(withoutWebhooks.IdempotencyKey), 200, "recorded")
	if e := r.getEffect(first.EffectID); len(e.Contradicted) != 1 || e.Advice != wire.AdviceAskOperator {
		t.Errorf("first attempt = %s, want it contradicted, and its step in doubt", formatEffect(e))
	}
	r.stop()
	checkProjection(t, r)
}

func TestLateFailureDoesNotEndJobWithSameReference(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newWebhookFixture(t, s, "provider_ref", "means: completed, provider_ref: response.json.id", "means: accepted, provider_ref: payload.account")
	r.start()
	r.openTask("shop", 10_000)
	first := r.submit("run", "pay")
	r.deliverWebhook(webhookSecret, "canceled", "a-1", 200, "recorded")
	second := r.replaceCharge(first, 6)
	r.deliverWebhook(webhookSecret, "canceled", "a-1", 200, "ignored")
	r.deliverBody(webhookSecret, `{"type":"paid","about":"a-1","id":"a-1"}`, 200, "recorded")
	if e := r.getEffect(second.EffectID); e.Advice != wire.AdviceDone {
		t.Errorf("replacement = %s, want it done", formatEffect(e))
	}
}

func TestReplacementLostInRestoreIsNotSentAgain(t *testing.T) {
	t.Parallel()
	s := newService(t)
	original := newFixture(t, s)
	declined := original.startAndDecline(s)
	backup := readAll(t, original.attachLog())
	paid := original.replaceCharge(declined, 6)
	for _, want := range []wire.Effect{declined, paid} {
		e, err := original.userClient("operator").Get(t.Context(), wire.GetRequest{IdempotencyKey: string(want.IdempotencyKey)})
		if err != nil || e.EffectID != want.EffectID {
			t.Errorf("effect by key = %s, %v, want %s", e.EffectID, err, want.EffectID)
		}
	}
	original.stop()

	r := &fixture{TB: t, dir: t.TempDir()}
	r.opts = embedded.Options{Data: r.dir, Listen: "127.0.0.1:0", Logger: newTestLogger()}
	must(t, os.CopyFS(filepath.Join(r.dir, "keys"), os.DirFS(filepath.Join(original.dir, "keys"))))
	for _, name := range []string{"effectd.yaml", "users.yaml", "policy.cedar", "operations/charge.yaml"} {
		text, err := os.ReadFile(filepath.Join(original.dir, name))
		must(t, err)
		r.writeFile(name, string(text))
	}
	_, err := embedded.Recover(t.Context(), embedded.RecoverOptions{Options: r.opts, From: "export", AcceptLoss: true, Entries: newEntryIterator(backup)})
	must(t, err)
	r.writeFile("sent", string(paid.IdempotencyKey)) // the service lists only the second key
	o := embedded.PlaceOptions{Data: r.dir, Allow: []events.OperationName{"charge"}, AlreadySent: filepath.Join(r.dir, "sent")}
	_, err = embedded.ConfirmPlace(o, foldAndCheck(t, r.readStoredLog()))
	must(t, err)
	r.start()
	defer r.stop()
	_, err = r.userClient("producer").Submit(t.Context(), newReplacement(declined, 6))
	wantRefusal(t, err, wire.BindingMismatch)
	s.checkSends(t, 2)
}

func TestClientReplacesThroughHTTPAPIOfStandby(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	_, leader, standby := startLeaderAndStandby(t, s)
	token, _ := leader.issueToken("producer")
	standby.opts.API = "127.0.0.1:0"
	standby.restart()
	open, err := leader.userClient("producer").Prepare(t.Context(), newChargeRequest("run", "pay", 5))
	must(t, err)
	producer := standby.newHTTPAPIClient(token)
	do := func(amount int) client.Result {
		result, err := producer.Do(t.Context(), client.Request{Task: "shop", Run: "run", Step: "pay", Operation: "charge",
			Payload: map[string]any{"account": "a-1", "amount": amount}, Replaces: open.EffectID})
		must(t, err)
		return result
	}
	if r, _ := do(0).(client.Refused); r.NotReplaced != "" || leader.getEffect(open.EffectID).Fate != wire.FateSuperseded {
		t.Errorf("invalid replacement = %v, want it to stop the open attempt", r)
	}
	if r, _ := do(6).(client.Settled); r.Replaces != open.EffectID || r.Advice != wire.AdviceDone {
		t.Errorf("replacement = %v, want it done", r)
	}
	if r, _ := do(5).(client.Refused); r.Mismatch == nil || !r.Mismatch.Stopped {
		t.Errorf("first payload = %v, want it recorded as a late correction", r)
	}
	s.checkSends(t, 1)
}
