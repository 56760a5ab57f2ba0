package embedded_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// checkWarnedOnce delivers a webhook that cannot be applied to e. It checks that the status has one
// warning, also after a restart, and that the warning stays closed once it has been acknowledged.
func (r *fixture) checkWarnedOnce(kind string, e wire.Effect) {
	r.Helper()
	wantWarnings := func(want int) {
		r.Helper()
		// The read waits for the projection, from which the status is computed.
		if _, err := r.userClient("operator").Get(r.Context(), wire.GetRequest{EffectID: e.EffectID, MinPosition: events.Position{Seq: r.lastSeq()}.String()}); err != nil {
			r.Fatal(err)
		}
		all := r.status().Warnings
		if got := len(slices.DeleteFunc(slices.Clone(all), func(w string) bool { return !strings.Contains(w, string(e.EffectID)) })); got != want {
			r.Fatalf("warnings = %q, want %d about effect %s", all, want, e.EffectID)
		}
	}
	r.deliverWebhook(webhookSecret, "created", string(e.IdempotencyKey), 200, "ignored")
	wantWarnings(0)
	r.deliverWebhook(webhookSecret, kind, string(e.IdempotencyKey), 200, "recorded")
	r.stop()
	r.start()
	r.deliverWebhook(webhookSecret, kind, string(e.IdempotencyKey), 200, "ignored")
	wantWarnings(1)
	if _, err := r.userClient("operator").Acknowledge(r.Context(), wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "checked"}); err != nil {
		r.Fatal(err)
	}
	r.deliverWebhook(webhookSecret, kind, string(e.IdempotencyKey), 200, "ignored")
	wantWarnings(0)
}

func TestWebhookAfterShreddingIsAppliedOrReported(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	section := strings.NewReplacer("SUBJECT", "key", "  rules:\n",
		"  rules:\n    - {when: 'request.json.type == \"checked\" && payload.note != \"\"', outcome: succeeded}\n").Replace(webhookSectionYAML)
	r := newFixture(t, s, append(slices.Clone(protectedPayloadEdits), "reconcile:", section)...)
	r.writeFile("secrets/HOOK", webhookSecret)
	r.opts.API = "127.0.0.1:0"
	r.start()
	r.openTask("shop", 10_000)
	e, err := r.submitProtectedCharge("run", "declined")
	if err == nil {
		_, err = r.userClient("operator").Shred(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID})
	}
	if err != nil {
		t.Fatal(err)
	}
	r.checkWarnedOnce("checked", e)
	r.deliverWebhook(webhookSecret, "paid", string(e.IdempotencyKey), 200, "recorded")
	if e = r.getEffect(e.EffectID); e.ContradictionsOpen != 1 || e.Charged["usd_cents"] != 5 {
		t.Errorf("want one open contradiction and a charge of 5: %s", formatEffect(e))
	}
	r.stop()
	checkProjection(t, r)
}

func TestWebhookForCollectedEffectIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newWebhookFixture(t, newService(t), "key", shortRetentionEdit...)
	r.writeFile("effectd.yaml", "limits: {effect_records: 1}\n")
	skip := embedded.UseSkippingClock(&r.opts)
	r.start()
	r.openShortLivedTask("brief")
	e, err := r.userClient("producer").Submit(t.Context(), newTaskChargeRequest("brief", "run", "1"))
	must(t, err)
	wantSettled(t, e, events.OutcomeSucceeded)
	skip(shortTaskLifetime)
	r.awaitRecordCount(0)
	r.checkWarnedOnce("canceled", e)
	r.stop()
	checkProjection(t, r)
}
