package effecttest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// checkWarnedOnce delivers a webhook that cannot be applied to e. It checks that the status has one
// warning, also after a restart, and that the warning stays closed once it has been acknowledged.
func checkWarnedOnce(r *testnode.Fixture, kind string, e wire.Effect) {
	r.Helper()
	wantWarnings := func(want int) {
		r.Helper()
		// The read waits for the projection, from which the status is computed.
		if _, err := r.UserClient("operator").Get(r.Context(), wire.GetRequest{EffectID: e.EffectID, MinPosition: events.Position{Seq: r.LastSeq()}.String()}); err != nil {
			r.Fatal(err)
		}
		all := r.Status().Warnings
		if got := len(slices.DeleteFunc(slices.Clone(all), func(w string) bool { return !strings.Contains(w, string(e.EffectID)) })); got != want {
			r.Fatalf("warnings = %q, want %d about effect %s", all, want, e.EffectID)
		}
	}
	deliverWebhook(r, webhookSecret, "created", string(e.IdempotencyKey), 200, "ignored")
	wantWarnings(0)
	deliverWebhook(r, webhookSecret, kind, string(e.IdempotencyKey), 200, "recorded")
	r.Stop()
	r.Start()
	deliverWebhook(r, webhookSecret, kind, string(e.IdempotencyKey), 200, "ignored")
	wantWarnings(1)
	if _, err := r.UserClient("operator").Acknowledge(r.Context(), wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "checked"}); err != nil {
		r.Fatal(err)
	}
	deliverWebhook(r, webhookSecret, kind, string(e.IdempotencyKey), 200, "ignored")
	wantWarnings(0)
}

func TestWebhookAfterShreddingIsAppliedOrReported(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusPaymentRequired) })
	section := strings.NewReplacer("SUBJECT", "key", "  rules:\n",
		"  rules:\n    - {when: 'request.json.type == \"checked\" && payload.note != \"\"', outcome: succeeded}\n").Replace(webhookSectionYAML)
	r := testnode.New(t, s, append(slices.Clone(testnode.ProtectedPayloadEdits), "reconcile:", section)...)
	r.WriteFile("secrets/HOOK", webhookSecret)
	r.Opts.API = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 10_000)
	e, err := r.SubmitProtectedCharge("run", "declined")
	if err == nil {
		_, err = r.UserClient("operator").Shred(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID})
	}
	if err != nil {
		t.Fatal(err)
	}
	checkWarnedOnce(r, "checked", e)
	deliverWebhook(r, webhookSecret, "paid", string(e.IdempotencyKey), 200, "recorded")
	e = r.GetEffect(e.EffectID)
	if e.ContradictionsOpen != 1 || e.Charged["usd_cents"] != 5 {
		t.Errorf("want one open contradiction and a charge of 5: %s", testnode.FormatEffect(e))
	}
	r.Stop()
	testnode.CheckProjection(t, r)
}

func TestReferenceAfterShreddingIsComparedButNotLogged(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := newWebhookFixture(t, s, "key", slices.Clone(testnode.ProtectedPayloadEdits)...)
	r.Start()
	r.OpenTask("shop", 10_000)
	e, _ := r.SubmitProtectedCharge("run", "lost") // its outcome is unknown
	deliver := func(reference, want string) {
		t.Helper()
		deliverBody(r, webhookSecret, fmt.Sprintf(`{"type":"paid","about":%q,"id":%q}`, e.IdempotencyKey, reference), 200, want)
	}
	const echo = testnode.ProtectedNote
	known, late := []string{"ch_1", "ch_2", "ch_3 " + echo}, []string{"ch_4", echo, "ch_5 " + echo}
	for _, reference := range known {
		deliver(reference, "recorded")
	}
	_, err := r.UserClient("operator").Shred(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID})
	testnode.Must(t, err)
	for _, reference := range late {
		deliver(reference, "recorded")
	}
	for _, reference := range slices.Concat(known, late) {
		deliver(reference, "ignored")
	}
	r.Stop()
	for _, entry := range r.ReadStoredLog() {
		if text := string(entry.Body); strings.Contains(text, echo) || strings.Contains(text, string(events.DigestBytes([]byte(echo))[:16])) {
			t.Errorf("entry %d has the hidden value or its plain digest: %s", entry.Seq, text)
		}
	}
	testnode.CheckProjection(t, r)
}

func TestWebhookForCollectedEffectIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newWebhookFixture(t, testnode.NewService(t), "key", shortRetentionEdit...)
	r.WriteFile("effectd.yaml", "limits: {effect_records: 1}\n")
	skip := testnode.UseSkippingClock(&r.Opts)
	r.Start()
	openShortLivedTask(r, "brief")
	e, err := r.UserClient("producer").Submit(t.Context(), newTaskChargeRequest("brief", "run", "1"))
	testnode.Must(t, err)
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	skip(shortTaskLifetime)
	awaitRecordCount(r, 0)
	checkWarnedOnce(r, "canceled", e)
	r.Stop()
	testnode.CheckProjection(t, r)
}
