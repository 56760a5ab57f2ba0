package effecttest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func webhookWithReturns(subject string) string {
	return strings.NewReplacer("SUBJECT", subject, "  rules:\n", `  rules:
    - {when: 'request.json.type == "returned" && payload.account != ""', outcome: returned, provider_ref: request.json.id, cost: {usd_cents: request.json.fee}}
`).Replace(webhookSectionYAML)
}

func newReturnFixture(t *testing.T, s *testnode.Service, subject string, edits ...string) *testnode.Fixture {
	r := testnode.New(t, s, append(slices.Clone(edits), "reconcile:", webhookWithReturns(subject))...)
	r.WriteFile("secrets/HOOK", webhookSecret)
	r.Opts.API = "127.0.0.1:0"
	return r
}

func deliverReturn(r *testnode.Fixture, about, reference string, status int, want string) {
	r.Helper()
	deliverBody(r, webhookSecret, fmt.Sprintf(`{"type":"returned","about":%q,"id":%q,"fee":1}`, about, reference), status, want)
}

// A protected payload expires long before its payment can no longer come back.
func TestReturnIsAppliedAfterThePayloadIsGone(t *testing.T) {
	t.Parallel()
	r := newReturnFixture(t, testnode.NewService(t), "key", testnode.ProtectedPayloadEdits...)
	r.Start()
	r.OpenTask("shop", 10_000)
	e, err := r.SubmitProtectedCharge("run", "paid")
	testnode.Must(t, err)
	_, err = r.UserClient("operator").Shred(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID})
	testnode.Must(t, err)
	deliverReturn(r, string(e.IdempotencyKey), e.ProviderRef, 200, "recorded")
	r.Restart()
	deliverReturn(r, string(e.IdempotencyKey), e.ProviderRef, 200, "ignored")
	e = r.GetEffect(e.EffectID)
	if e.Fate != wire.FateUndone || e.Charged["usd_cents"] != 1 || !e.Replaceable {
		t.Errorf("effect = %s, want it undone, replaceable and charged 1", testnode.FormatEffect(e))
	}
	r.Stop()
	testnode.CheckProjection(t, r)
}

// Invariant K6.
func TestReturnWithoutAUsableRuleRaisesAWarning(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("secrets/HOOK", webhookSecret)
	r.Opts.API = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 10_000)
	older := r.Submit("run", "older")
	r.WriteFile("operations/charge.yaml", strings.NewReplacer("version: 1", "version: 2", "URL", s.URL, "reconcile:", webhookWithReturns("key")).Replace(testnode.ChargeContract))
	r.Reload()
	nameless := r.Submit("run", "nameless")
	for _, c := range []struct {
		e         wire.Effect
		reference string
	}{{older, older.ProviderRef}, {nameless, ""}} {
		deliverReturn(r, string(c.e.IdempotencyKey), c.reference, 200, "recorded")
		deliverReturn(r, string(c.e.IdempotencyKey), c.reference, 200, "ignored")
		if e := r.GetEffect(c.e.EffectID); e.Unapplied == nil || e.Unapplied.Cause != events.UnappliedNoReturnRule || e.Advice != wire.AdviceAskOperator {
			t.Errorf("effect = %s, want the warning no_return_rule and the advice ask_operator", testnode.FormatEffect(e))
		}
	}
	r.Stop()
	testnode.CheckProjection(t, r)
}

// Invariant K6.
func TestReturnByReferenceWaitsForAnUnknownEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := newReturnFixture(t, s, "provider_ref")
	r.Start()
	r.OpenTask("shop", 10_000)
	id := r.Submit("run", "lost").EffectID
	deliverReturn(r, "ch_1", "ch_1", 503, "unknown")
	settle := wire.SettleRequest{EffectID: id, Outcome: events.OutcomeSucceeded, Evidence: wire.OperatorEvidence{Who: "me", Source: "bank", Reference: "1"}.Document()}
	if _, err := r.UserClient("operator").Settle(t.Context(), settle); err == nil || !strings.Contains(err.Error(), "reference") {
		t.Fatalf("a settlement without the reference got %v, want a refusal that asks for it", err)
	}
	settle.ProviderRef = "ch_1"
	_, err := r.UserClient("operator").Settle(t.Context(), settle)
	testnode.Must(t, err)
	deliverReturn(r, "ch_1", "ch_1", 200, "recorded")
	deliverReturn(r, "ch_2", "ch_2", 200, "unmatched")
	r.CheckBudget(0, 1, 0)

	// The service may reuse the reference for the replacement, whose response is lost too.
	next, err := r.UserClient("operator").RetryEffect(t.Context(), wire.RetryRequest{EffectID: id, Replace: true})
	testnode.Must(t, err)
	r.AwaitOutcome(next.EffectID)
	deliverReturn(r, "ch_1", "ch_1", 503, "no outcome yet")
}

func TestReturnByReferenceAfterCollectionRaisesAWarning(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newReturnFixture(t, testnode.NewService(t), "provider_ref", shortRetentionEdit...)
	r.WriteFile("effectd.yaml", "limits: {effect_records: 1}\n")
	skip := testnode.UseSkippingClock(&r.Opts)
	r.Start()
	openShortLivedTask(r, "brief")
	e, err := r.UserClient("producer").Submit(t.Context(), newTaskChargeRequest("brief", "run", "1"))
	testnode.Must(t, err)
	skip(aggregate.ReturnRetention + shortTaskLifetime)
	awaitRecordCount(r, 0)
	r.Restart()
	deliverReturn(r, e.ProviderRef, e.ProviderRef, 200, "recorded")
	deliverReturn(r, e.ProviderRef, e.ProviderRef, 200, "ignored")
	r.Stop()
	testnode.CheckProjection(t, r)
}
