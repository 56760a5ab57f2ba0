package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newInvoiceFixture has payouts whose resource does not name the invoice, which need approval above
// USD 50.00, and whose success needs audit and cleanup evidence.
func newInvoiceFixture(t *testing.T) payoutFixture {
	const evidence = `audit: {receipt: "'r'"}, cleanup: {copies: "true"}, `
	return newPayoutFixture(t, func(w *fixture) { w.policy = strings.Replace(w.policy, `"charge"`, `"payout"`, 1) },
		"invoice/${payload.invoice}", "supplier/${payload.payee}",
		"exposes: [invoice, amount]", "exposes: [invoice, amount, payee]\naudit: [receipt]\ncleanup: [copies]\nexpires: 1h",
		"provider_ref:", evidence+"provider_ref:",
		"means: accepted}", `means: accepted, audit: {receipt: "'r'"}}`+"\n  - {when: response.status == 429, outcome: no_effect, retry: true}",
		"  rules:\n", "  rules:\n"+`    - {when: request.json.type == "queued", outcome: succeeded, means: accepted, audit: {receipt: "'r'"}}`+"\n")
}

// payInvoice requests a step of the run "jan", or retries it. The invoice is the step up to any "+".
func (f payoutFixture) payInvoice(step, payee string, cents, status int) wire.Effect {
	f.Helper()
	invoice, _, _ := strings.Cut(step, "+")
	r := wire.SubmitRequest{Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds(), PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "payout",
		Payload:       events.CanonicalOf(map[string]any{"invoice": invoice, "payee": payee, "amount": cents, "status": status}),
		SealedContext: wire.SealedContext{RunID: new(events.RunID("jan")), CausalID: new(events.CausalID(strings.ReplaceAll(step, "+", "-")))}}}
	r.Retry = true
	if cents > 5000 {
		r.Wait = wire.WaitNone
	}
	x, err := f.producer.Submit(f.Context(), r)
	if err != nil {
		f.Fatal(err)
	}
	return x
}

// requestBatch returns n ordinary payments that await approval, followed by three exceptions.
func (f payoutFixture) requestBatch(n int) (all []wire.Effect) {
	f.payInvoice("inv-paid", "acme", 4000, http.StatusOK)
	for i := range n {
		all = append(all, f.payInvoice(fmt.Sprint("inv-", 1000+i), []string{"acme", "globex", "initech"}[i%3], 6000+100*i, http.StatusOK))
	}
	return append(all, f.payInvoice("inv-dear", "globex", 2_000_000, http.StatusOK), f.payInvoice("inv-paid+again", "acme", 7000, http.StatusOK),
		f.payInvoice("inv-fake", "\u0430cme", 7000, http.StatusOK))
}

// newLateJob returns a payment without effect, for which the service has since reported a job.
func (f payoutFixture) newLateJob() wire.Effect {
	x := f.payInvoice("inv-late", "acme", 1000, http.StatusTooManyRequests)
	f.postWebhook("payout", fmt.Sprintf(`{"type":"queued","key":%q}`, x.IdempotencyKey))
	return x
}

func TestBatchIsOneTableWithExceptionsFirst(t *testing.T) {
	t.Parallel()
	w := newInvoiceFixture(t)
	a, all := w.newPasskeyApprover("approver"), w.requestBatch(3)
	page := a.getSigningPage(all...)
	table, _, _ := strings.Cut(page, "</table>")
	rest := extractPageText(table)
	for _, want := range []string{"2 with a warning, USD 140.00", "key inv-paid", "This is a duplicate", "key inv-fake", "lookalike letters",
		"1 that would not be sent now", "exceeds the budget", "key inv-dear", "3 without a warning, USD 183.00",
		"USD 60.00 payout supplier/acme key inv-1000 invoice inv-1000 payee acme", "key inv-1001", "key inv-1002"} {
		var found bool
		_, rest, found = strings.Cut(rest, want)
		if !found {
			t.Fatalf("want %q next in:\n%s", want, extractPageText(table))
		}
	}
	for i, got := range parseHiddenFields(page, `action="/approvals/sign"`)["effect"] {
		if want := string(all[i].EffectID); got != want {
			t.Errorf("signed effect %d = %s, want %s, as in the forecast", i, got, want)
		}
	}
	w.assertText(a.sign(page), "", "5 sent")

	// A soft limit that every row exceeds is stated once.
	w.newSignedInBrowser("operator").amendTask("shop", "new.max", "1", "new.unit", "usd_cents", "new.window", "24h", "new.over", "approval")
	page = a.getSigningPage(w.payInvoice("a", "acme", 6000, http.StatusOK), w.payInvoice("b", "globex", 7000, http.StatusOK))
	if got := strings.Count(page, "Your approval lifts a soft limit"); got != 1 {
		t.Errorf("the limit is stated %d times, want once:\n%s", got, extractPageText(page))
	}
}

func TestRunShowsWhatIsLeft(t *testing.T) {
	t.Parallel()
	w := newInvoiceFixture(t)
	o := w.newPasskeyApprover("operator")
	w.pay("shop", "other", "order-1", "alice", 100)
	w.payInvoice("paid", "acme", 100, http.StatusOK)
	w.payInvoice("lost", "acme", 200, http.StatusBadGateway)
	w.payInvoice("job", "acme", 400, http.StatusAccepted)
	w.payInvoice("large", "acme", 6400, http.StatusOK)
	w.payInvoice("busy", "acme", 800, http.StatusTooManyRequests)
	if got := w.payInvoice("busy", "acme", 800, http.StatusTooManyRequests).RetryNumber; got != 2 {
		t.Fatalf("attempt = %d, want 2", got)
	}
	returned, zeroed := w.payInvoice("returned", "acme", 1600, http.StatusOK), w.payInvoice("zeroed", "acme", 3200, http.StatusOK)
	o.confirm(returned, "correct", o.review(returned, "correct", "cost.usd_cents", "0", "release_key", "1"))
	o.confirm(zeroed, "correct", o.review(zeroed, "correct", "cost.usd_cents", "0"))
	late := w.newLateJob()

	for _, path := range []string{"/effects?run=jan", "/effects?run=jan&state=unknown"} {
		page := o.mustGetPage(path)
		for _, want := range []string{"1 of 8 steps done. 6 left, USD 104.00.", "1 done USD 1.00", "1 unknown USD 2.00", "2 not done USD 24.00",
			"1 awaiting approval USD 64.00", "1 accepted, not complete USD 4.00", "1 corrected to zero USD 32.00", "1 for an operator to check USD 10.00 inv-late"} {
			w.assertText(page, `id="run"`, "%s", want)
		}
	}
	o.assertPage("/effects?run=none", `!id="run"`)
	o.assertPage("/effects?search=jan", "There is a run with this name")
	for path, want := range map[string]string{
		"/":                          "supplier/acme key lost",
		"/approvals":                 "supplier/acme key large",
		"/task?id=shop":              "USD 32.00 not charged",
		"/effects":                   "account/alice step order-1",
		"/effects?outcome=no_effect": "USD 8.00 not charged",
		pathOf(returned):             "undone USD 16.00 requested, not charged key returned",
		pathOf(zeroed):               "What happenedAn operator corrected its cost to zero.",
		pathOf(late):                 "What happenedLater evidence contradicts the record.",
	} {
		w.assertText(o.mustGetPage(path), "", "%s", want)
	}
	w.assertText(w.newSignedInBrowser("approver").mustGetPage("/approvals"), "", "supplier/acme key large")
}

func TestRunCountsOnlyVisibleSteps(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += `forbid (principal, action == Action::"observe", resource == Operation::"charge") when { context.max_cost.usd_cents > 100 };`
	})
	w.pay("shop", "jan", "1", "alice", 100)
	w.pay("shop", "jan", "secret-step", "bob", 6000)
	w.newSignedInBrowser("operator").assertPage("/effects?run=jan", "1 of 1 step done", "Not counted: 1 effect", "!USD 60.00")
	w.newSignedInBrowser("approver").assertPage("/approvals", "account/bob", "!secret-step")
}

func TestSettlementTakesRequiredEvidence(t *testing.T) {
	t.Parallel()
	w := newInvoiceFixture(t)
	o, x := w.newPasskeyApprover("operator"), w.payInvoice("lost", "acme", 4000, http.StatusBadGateway)
	o.assertPage(pathOf(x), `name="audit.receipt"`, `name="cleanup.copies"`)
	w.assertText(o.review(x, "settle", "outcome", "succeeded", "audit.receipt", " "), "", "requires the evidence audit.receipt")
	w.assertText(o.review(x, "settle", "outcome", "succeeded", "audit.receipt", "r-7"), "", "requires the evidence cleanup.copies")
	page := o.review(x, "settle", "outcome", "succeeded", "audit.receipt", "r-7", "cleanup.copies", "1", "cost.usd_cents", "39")
	w.assertText(page, "", "receipt: r-7; cleanup “copies” verified")
	w.assertText(o.confirm(x, "settle", page, "audit.receipt", "r-8"), "", "approval_invalid")
	o.confirm(x, "settle", page)
	w.assertSpent(3900)
}

func TestCorrectionFinishesLateJob(t *testing.T) {
	t.Parallel()
	w := newInvoiceFixture(t)
	o, x := w.newPasskeyApprover("operator"), w.newLateJob()
	o.assertPage(pathOf(x), `name="job_finished"`)
	release := []string{"cost.usd_cents", "0", "release_key", "1"}
	w.assertText(o.review(x, "correct", release...), "", "cannot be released, because the job has not completed")
	release = append(release, "job_finished", "1")
	page := o.review(x, "correct", release...)
	w.assertText(page, "", "can no longer perform the action. The business key is released")
	w.assertText(o.confirm(x, "correct", page), "", "The cost is corrected.")
	o.assertPage(pathOf(x), `!name="job_finished"`)

	// Entering a correction again neither repeats it nor undoes a later one.
	w.assertText(o.review(x, "correct", release...), "", "Nothing was changed")
	page = o.review(x, "correct", "cost.usd_cents", "11")
	w.assertText(page, "", "above the effect's maximum")
	o.confirm(x, "correct", page)
	w.assertText(o.review(x, "correct", release...), "", "already recorded as cost correction 1")
	w.assertSpent(1100)
}
