package console_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

const (
	returnAsFailure = `outcome: failed, final: true, cost: {usd_cents: "0"}}`
	returnRule      = `outcome: returned, provider_ref: request.json.id, cost: {usd_cents: request.json.fee}}`
	mayHaveHappened = "!may have happened"
)

// reliantContract is an operation that is sent only if a payout has succeeded.
const reliantContract = `{name: recall, version: 1, payload: plain, resource: recall, cost: {}, exposes: [payout],
  input: {type: object, properties: {payout: {type: string, format: effect-ref}}},
  conditions: [{when: references.payout.outcome == "succeeded", message: the payout has not succeeded}],
  adapter: {kind: file, root: ROOT, path: recall.txt, content: payload.payout}}`

// newReturnFixture has a payout whose webhook reports returns, and a recall that relies on a payout.
func newReturnFixture(t *testing.T, edits ...string) payoutFixture {
	return newPayoutFixture(t, func(w *fixture) {
		w.writeFile("operations/recall.yaml", strings.Replace(reliantContract, "ROOT", t.TempDir(), 1))
	}, append(edits, returnAsFailure, returnRule)...)
}

func (f payoutFixture) reportReturn(x wire.Effect, reference string, fee int) {
	f.Helper()
	f.postWebhook("payout", fmt.Sprintf(`{"type":"returned","key":%q,"id":%q,"fee":%d}`, x.IdempotencyKey, reference, fee))
}

func (f payoutFixture) recall(x wire.Effect) wire.Effect {
	f.Helper()
	recall, err := f.submit("shop", "recall", "recall-"+string(x.CausalID), map[string]any{"payout": x.EffectID}, wire.WaitTerminal)
	if err != nil || recall.Outcome != events.OutcomeSucceeded {
		f.Fatalf("recall = %s, %v; want a success", recall.Outcome, err)
	}
	return recall
}

// assertStep checks the step of x once its latest attempt has ended.
func (f payoutFixture) assertStep(x wire.Effect, fate wire.Fate, advice wire.Advice) {
	f.Helper()
	x, err := f.producer.Get(f.Context(), wire.GetRequest{RunID: x.RunID, CausalID: x.CausalID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil || x.Fate != fate || x.Advice != advice {
		f.Errorf("the step is %s with the advice %s (%v), want %s with %s", x.Fate, x.Advice, err, fate, advice)
	}
}

// assertItem checks the message and the remedy of the only item. A phrase after "!" must be absent.
func (f payoutFixture) assertItem(phrases ...string) {
	f.Helper()
	a, err := client.Call[wire.EmptyRequest, wire.Attention](f.Context(), f.clientAs("operator"), wire.LedgerAttention, wire.EmptyRequest{})
	if err != nil || len(a.Items) != 1 {
		f.Fatalf("items = %+v, %v; want one", a.Items, err)
	}
	text := a.Items[0].Message + "; remedy: " + a.Items[0].Remedy
	for _, phrase := range phrases {
		if phrase, isAbsent := strings.CutPrefix(phrase, "!"); strings.Contains(text, phrase) == isAbsent {
			f.Errorf("item = %q, want %q to be absent: %t", text, phrase, isAbsent)
		}
	}
}

func (f payoutFixture) position() string {
	f.Helper()
	status, err := f.clientAs("operator").Status(f.Context())
	if err != nil {
		f.Fatal(err)
	}
	return fmt.Sprint(status.Seq)
}

func TestReturnedEffectCostsItsFeeEverywhere(t *testing.T) {
	t.Parallel()
	w := newReturnFixture(t)
	x, b := w.payOut("a", "7", http.StatusOK), w.newSignedInBrowser("operator")
	w.reportReturn(x, "po_1", 200)
	w.reportReturn(x, "po_1", 300)

	const remark, byOperator = "The service returned it, and kept a fee of USD 3.00", "!by an operator"
	b.assertPage(pathOf(x), "This step: undone", "It came back", "kept as a fee, of USD 40.00 requested", "<b>came back</b>", "Request again…",
		"!according to an operator", mayHaveHappened)
	b.assertPage("/", remark, "key released by a return", byOperator)
	for _, path := range []string{"/effects", "/effects?search=PO_1", "/effects?not_done=1"} {
		b.assertPage(path, remark, "!✓", byOperator)
	}
	w.newSignedInBrowser("auditor").assertPage("/effects?not_done=1&at="+w.position(), remark)
	w.assertText(b.mustGetPage("/effects?run="+string(x.RunID)), "", "USD 40.00")
	b.assertPage("/spend", "USD 3.00", "!USD 40.00")
	w.assertItem("came back", "the service has reported the return", "no further attempt by itself", "request it again", "close it permanently",
		"!operator", "!USD")

	b.confirmRetry(b.openConfirmation("/retry?replace=1&cause=key_released"), "Requested again: 1 step")
	w.assertStep(x, wire.FateDone, wire.AdviceDone)
	report, err := client.Call[wire.ReportRequest, wire.Report](t.Context(), w.clientAs("operator"), wire.LedgerReport, wire.ReportRequest{})
	if want := (wire.Spending{Unit: "usd_cents", Count: 2, Spent: 4300}); err != nil || !slices.Contains(report.Totals, want) {
		t.Errorf("totals = %+v, %v; want %+v", report.Totals, err, want)
	}
	export := b.mustGetPage("/effects.csv")
	if got, want := readColumn(t, export, "amount_spent"), []string{"40.00", "3.00"}; !slices.Equal(got, want) {
		t.Errorf("amount_spent = %q, want %q", got, want)
	}
	if got := readColumn(t, export, "corrected_at"); got[0] != "" || got[1] == "" {
		t.Errorf("corrected_at = %q, want a time only for the returned attempt", got)
	}
}

func TestOperatorRecordsAReturnWithAFee(t *testing.T) {
	t.Parallel()
	w := newReturnFixture(t)
	o := w.newPasskeyApprover("operator")
	for i, c := range []struct {
		status       int
		form, review string
	}{{http.StatusOK, "Correct the cost", "Correct the cost?"}, {http.StatusInternalServerError, "Record a return", "that all of it came back"}} {
		x := w.payOut(fmt.Sprint("a", i), fmt.Sprint(i), c.status)
		o.assertPage(pathOf(x), c.form, `name="release_key"`)
		w.assertText(o.review(x, "correct", "cost.usd_cents", "40.00", "release_key", "1"), "", "cannot be released")
		review := o.review(x, "correct", "cost.usd_cents", "3.00", "release_key", "1")
		w.assertText(review, "", "%s", c.review)
		w.assertText(review, "", "The business key is released")
		w.assertText(o.confirm(x, "correct", review), "", "recorded as undone. Charged now: USD 3.00")
		o.assertPage(pathOf(x), "undone, according to an operator", "!The service reported the return")
		w.assertStep(x, wire.FateUndone, wire.AdviceNewStep)
	}
	w.assertSpent(600)
	w.assertItem("!the service has reported")
}

func TestDeferredReturnIsShownWhereItIsDecided(t *testing.T) {
	t.Parallel()
	w := newReturnFixture(t)
	x, o := w.payOut("a", "7", http.StatusInternalServerError), w.newPasskeyApprover("operator")
	w.reportReturn(x, "po_77", 4000)

	const deferred = "Returned by webhook, provider reference po_77, stated cost USD 40.00, not applied, because its cost is not below"
	page := o.mustGetPage(pathOf(x))
	w.assertText(page, `id="deferred"`, deferred)
	w.assertText(page, `id="do-settle"`, deferred)
	o.assertPage(pathOf(x), "evidence left for an operator", "!Correct the cost", "!Resend with the same key")
	o.assertPage("/effects?search=po_77", "which only an operator can apply")
	review := o.review(x, "settle", "outcome", "succeeded")
	w.assertText(review, "", deferred)
	w.assertText(review, "", "applied after this outcome")
	w.assertItem("only an operator can apply it, because its cost", "--cost UNIT=FEE --release-key", "!UNIT=0")

	o.confirm(x, "correct", o.review(x, "correct", "cost.usd_cents", "3.00", "release_key", "1"))
	w.assertStep(x, wire.FateUndone, wire.AdviceNewStep)
	w.assertSpent(300)
}

func TestRemedyOfAnUnappliedReturnWorks(t *testing.T) {
	t.Parallel()
	const remedy = "correct the cost to the fee that the service kept, or to 0, and release the key"
	for name, c := range map[string]struct {
		edits        []string
		reference    string
		shows, clear string
	}{
		"contradiction": {[]string{returnAsFailure, returnRule}, "po_9", "The reported return has freed nothing", ""},
		"no rule":       {[]string{`"returned"`, `"failed"`}, "po_1", "has no usable rule", "clear"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newPayoutFixture(t, nil, c.edits...)
			x, o := w.payOut("a", "7", http.StatusOK), w.newPasskeyApprover("operator")
			w.writeFile("operations/payout.yaml", strings.NewReplacer("version: 1", "version: 2", returnAsFailure, returnRule,
				"URL", w.service.URL).Replace(payoutContract))
			if err := w.node.Reload(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.reportReturn(x, c.reference, 300)
			o.assertPage(pathOf(x), c.shows, remedy, "!was collected")
			w.assertItem("a return, which has freed nothing", "--cost UNIT=FEE --release-key")
			o.confirm(x, "correct", o.review(x, "correct", "cost.usd_cents", "3.00", "release_key", "1"))
			if c.clear != "" {
				w.assertItem("effectd acknowledge", "!--release-key")
				o.act(c.clear, x)
			}
			w.assertStep(x, wire.FateUndone, wire.AdviceNewStep)
			w.assertSpent(300)
		})
	}
}

func TestReliedOnStepIsRetriedOnlyAfterItsOwnReview(t *testing.T) {
	t.Parallel()
	w := newReturnFixture(t)
	x, b := w.payOut("a", "7", http.StatusOK), w.newSignedInBrowser("operator")
	recall := w.recall(x)
	w.reportReturn(x, "po_1", 0)
	b.assertPage(pathOf(x), "Effects that rely on it", pathOf(recall), "only an operator can continue the step", mayHaveHappened)
	w.assertItem("after a review of the effects that rely on the step", "effectd retry --replace EFFECT", "remedy: effectd list", mayHaveHappened)
	b.assertPage("/retry?replace=1&cause=key_released", "Left out: 1 step", "may have been a refund", `!name="effects"`)

	path := "/retry?replace=1&effect=" + string(x.EffectID)
	b.assertPage(path, "Effects that rely on this step", pathOf(recall), "still owed")
	unreviewed := b.openConfirmation(path)
	unreviewed.Del("relying")
	b.confirmRetry(unreviewed, "Not confirmed: 1 step", "may have been a refund")
	w.assertStep(x, wire.FateUndone, wire.AdviceAskOperator)
	b.confirmRetry(b.openConfirmation(path), "Requested again: 1 step")
	w.assertStep(x, wire.FateDone, wire.AdviceDone)
}

func TestRetryThatCannotSendOnlyReopensTheStep(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		verb    wire.Verb
		request func(wire.Effect) any
		says    []string
	}{
		"foreseen": {wire.TaskCloseVerb, func(wire.Effect) any { return wire.TaskCloseRequest{TaskID: "shop"} },
			[]string{"Let its producer replace it", "Nothing is sent", "!gets a new attempt"}},
		"the payload is gone": {wire.PayloadShred, func(x wire.Effect) any { return wire.EffectReasonRequest{EffectID: x.EffectID, Reason: "erasure"} },
			[]string{"protected payload is gone, nothing is sent"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newReturnFixture(t, "payload: plain", "payload: protected")
			x, b := w.payOut("a", "7", http.StatusOK), w.newSignedInBrowser("operator")
			w.recall(x)
			w.reportReturn(x, "po_1", 0)
			if _, err := client.Call[any, map[string]any](t.Context(), w.clientAs("operator"), c.verb, c.request(x)); err != nil {
				t.Fatal(err)
			}
			path := "/retry?replace=1&effect=" + string(x.EffectID)
			b.assertPage(path, c.says...)
			b.confirmRetry(b.openConfirmation(path), "Reopened 1 step", "Nothing was sent")
			w.assertStep(x, wire.FateUndone, wire.AdviceNewStep)
			if got := w.requests.Load(); got != 1 {
				t.Errorf("the service got %d requests, want 1", got)
			}
		})
	}
}

func TestEffectThatIsBeingQueriedMayHaveHappened(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, http.NotFound)
	w := newPayoutFixture(t, nil, "{resubmit_same_key: true}", `{auto: true, settling_window: 1h, query: {url: "`+service.URL+`/${idempotency_key}"},
  rules: [{when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}]}`)
	x := w.payOut("a", "7", http.StatusInternalServerError)
	w.newSignedInBrowser("operator").assertPage(pathOf(x), "still querying the service", "the action may have happened, and the node is asking",
		"!has no outcome yet", "!Retry…")

	// The wait is not that of an attempt which has done what the retry asked for, which is denied as invalid.
	retry := wire.SubmitRequest{RetryOf: x.EffectID, TimeoutMS: -1, PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "payout",
		Payload:       events.CanonicalOf(map[string]any{"invoice": "7", "amount": 4000, "status": http.StatusInternalServerError}),
		SealedContext: wire.SealedContext{RunID: &x.RunID, CausalID: &x.CausalID}}}
	if _, err := w.producer.Queue(t.Context(), retry); err != nil {
		t.Fatal(err)
	}
	got, err := w.producer.Get(t.Context(), wire.GetRequest{RunID: x.RunID, CausalID: x.CausalID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil || !got.IsBeingQueried() || got.Request == nil || got.Request.Code != wire.InvalidRequest {
		t.Errorf("advice = %s, request = %+v, %v; want wait, beside a denied request", got.Advice, got.Request, err)
	}
}
