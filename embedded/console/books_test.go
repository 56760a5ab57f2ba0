package console_test

import (
	"encoding/json/v2"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const payoutContract = `
name: payout
version: 1
payload: plain
input: {type: object}
resource: invoice/${payload.invoice}
exposes: [invoice, amount]
cost: {usd_cents: payload.amount}
unique: {key: "${payload.invoice}", duplicate: approval}
secrets: [HOOK]
adapter: {kind: http, method: POST, url: "URL", body: payload}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
  - {when: response.status == 202, outcome: succeeded, means: accepted}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
reconcile: {resubmit_same_key: true}
webhook:
  verify: {scheme: hmac_sha256, secret: HOOK, header: X-Signature}
  key: request.json.key
  rules:
    - {when: request.json.type == "paid", outcome: succeeded, provider_ref: request.json.id, cost: {usd_cents: request.json.amount}}
    - {when: request.json.type == "returned", outcome: failed, final: true, cost: {usd_cents: "0"}}
`

// A payoutFixture has a "payout" operation, whose service responds with the status in the payload.
type payoutFixture struct {
	*fixture
	requests *atomic.Int64
}

// newPayoutFixture starts a node. The edits are alternating old and new texts of the contract.
func newPayoutFixture(t *testing.T, setUp func(*fixture), edits ...string) payoutFixture {
	requests := new(atomic.Int64)
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		var payload struct {
			Status int `json:"status"`
		}
		if err := json.UnmarshalRead(r.Body, &payload); err != nil {
			t.Error(err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(payload.Status)
		fmt.Fprintf(w, `{"id":"po_%d"}`, requests.Add(1))
	})
	return payoutFixture{newFixture(t, func(w *fixture) {
		w.writeFile("secrets/HOOK", hookSecret)
		w.writeFile("operations/payout.yaml", strings.NewReplacer(append(edits, "URL", service.URL)...).Replace(payoutContract))
		if setUp != nil {
			setUp(w)
		}
	}), requests}
}

// payOut requests USD 40.00 for an invoice. With the status 0, it does not wait for an outcome, and
// the service responds with 200.
func (f payoutFixture) payOut(step, invoice string, status int) wire.Effect {
	f.Helper()
	wait := wire.WaitTerminal
	if status == 0 {
		wait, status = wire.WaitNone, http.StatusOK
	}
	x, err := f.submit("shop", "payout", step, map[string]any{"invoice": invoice, "amount": 4000, "status": status}, wait)
	if err != nil {
		f.Fatal(err)
	}
	return x
}

func (f payoutFixture) reportPaid(x wire.Effect, reference string, cents int) {
	f.Helper()
	f.postWebhook("payout", fmt.Sprintf(`{"type":"paid","key":%q,"id":%q,"amount":%d}`, x.IdempotencyKey, reference, cents))
}

func (f *fixture) assertSpent(want int64) {
	f.Helper()
	task, err := f.clientAs("operator").TaskGet(f.Context(), wire.TaskGetRequest{TaskID: "shop"})
	if got := task.Budgets["usd_cents"].Spent; err != nil || got != want {
		f.Errorf("spent = %d, %v; want %d", got, err, want)
	}
}

func pathOf(x wire.Effect) string { return "/effects/" + string(x.EffectID) }

// submitForm posts a form and returns the resulting page, following a redirect.
func (b *browser) submitForm(path string, form url.Values) string {
	b.Helper()
	status, page := b.post(path, form)
	if status == http.StatusSeeOther {
		return b.mustGetPage(b.location)
	}
	return page
}

// act applies an action to an effect, and returns the resulting page.
func (b *browser) act(do string, x wire.Effect) string {
	b.Helper()
	return b.submitForm("/act", url.Values{"token": {b.csrfToken()}, "do": {do}, "effect": {string(x.EffectID)}, "reason": {"checked with the bank"}})
}

// review posts the form that settles or corrects an effect. The fields are alternating names and
// values.
func (b *browser) review(x wire.Effect, verb string, fields ...string) string {
	b.Helper()
	form := url.Values{"token": {b.csrfToken()}, "source": {"the bank"}, "reference": {"line 7"}, "who": {"operator"}}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	return b.submitForm(pathOf(x)+"/"+verb, form)
}

// confirm submits the form of a review page, with a signature if the page has a statement.
func (a approver) confirm(x wire.Effect, verb, page string, changes ...string) string {
	a.Helper()
	form := parseHiddenFields(page, `action="`+pathOf(x)+"/"+verb+`"`)
	if form.Has("statement") {
		maps.Copy(form, passkeyForm(*a.device.Sign(form.Get("statement"))))
	}
	for i := 0; i < len(changes); i += 2 {
		form.Set(changes[i], changes[i+1])
	}
	return a.submitForm(pathOf(x)+"/"+verb, form)
}

// A contradiction appears in every view, and is an alarm until an operator closes it.
func TestContradictionIsShownUntilClosed(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	w.openTask("other", 100)
	b := w.newSignedInBrowser("operator")
	declined, paid := w.payOut("a", "7", http.StatusPaymentRequired), w.payOut("b", "8", http.StatusOK)
	b.assertPage(pathOf(declined), wire.AdviceNewStep.Meaning())
	w.reportPaid(declined, "po_9", 3900)

	const open = "Open contradiction in outcome and cost"
	for _, path := range []string{"/", "/effects", "/effects?search=invoice/7", "/effects?contradicted=1", "/task?id=shop", pathOf(declined)} {
		b.assertPage(path, open, "USD 39.00")
	}
	b.assertPage(pathOf(declined), html.EscapeString(wire.AdviceAskOperator.Meaning()), "!"+wire.AdviceNewStep.Meaning(), "po_9", "Close the contradiction")
	b.assertPage("/effects?contradicted=1", "!"+string(paid.EffectID))
	for _, path := range []string{"/spend", "/spend?task=shop", "/task?id=shop"} {
		b.assertPage(path, "1 effect has an open contradiction")
	}
	b.assertPage("/spend", "USD 79.00")
	b.assertPage("/task?id=other", "!open contradiction")
	auditor := w.newSignedInBrowser("auditor")
	auditor.assertPage(pathOf(declined), open, "!Close the contradiction", "!Correct the cost")
	status, err := w.clientAs("operator").Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	w.assertText(b.act("close", declined), "", "The contradiction is closed. Charged now: USD 39.00.")
	b.assertPage("/", "Nothing needs you")
	b.assertPage("/effects?contradicted=1", "No matching effects")
	b.assertPage("/effects", "Closed contradiction in outcome and cost", "USD 39.00")
	b.assertPage(pathOf(declined), html.EscapeString(wire.AdviceAskOperator.Meaning()), "!Close the contradiction", "!Risk accepted")
	past := fmt.Sprint("/?at=", status.Seq)
	for strings.Contains(auditor.mustGetPage(past), "Reading the log") {
	}
	auditor.assertPage(past, open)

	// Evidence of a second charge opens a new alarm, and leaves the first one closed.
	w.reportPaid(declined, "po_10", 3900)
	b.assertPage("/", "1 effect is contradicted", "Closed contradiction", "Open contradiction")
	w.reportPaid(paid, "po_11", 4000)
	b.assertPage("/", "2 effects are contradicted", "Open contradiction in reference (")
}

func TestCorrectionIsReviewedAndSigned(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	x := w.payOut("a", "7", http.StatusOK)
	w.reportPaid(x, "po_1", 4500)
	page := w.newSignedInBrowser("operator").review(x, "correct", "cost.usd_cents", "12.50")
	w.assertText(page, "", "effectd correct %s --cost USD=12.50 --source", x.EffectID)

	o := w.newPasskeyApprover("operator")
	o.assertPage(pathOf(x), `New cost in USD <input name="cost.usd_cents" value="45.00"`)
	w.assertText(o.review(x, "correct", "cost.usd_cents", "12,50"), "", "Nothing was recorded: cost in USD")
	w.assertText(o.review(x, "correct", "cost.usd_cents", "1", "source", " "), "", "Nothing was recorded: enter both a source and a reference")
	w.assertText(w.newSignedInBrowser("auditor").review(x, "correct", "cost.usd_cents", "1"), "", "auditor role is not allowed")
	page = o.review(x, "correct", "cost.usd_cents", "45.00", "release_key", "1")
	w.assertText(page, "", "business key cannot be released")
	w.assertText(o.confirm(x, "correct", page), "", "less than its charge")

	page = o.review(x, "correct", "cost.usd_cents", "12.50")
	stale := o.review(x, "correct", "cost.usd_cents", "30")
	w.assertText(page, "", "Charged USD 45.00 → USD 12.50")
	w.assertText(page, "", "closes 1 open contradiction")
	w.assertText(o.confirm(x, "correct", page, "cost.usd_cents", "0"), "", "approval_invalid")
	w.assertSpent(4500)
	w.assertText(o.confirm(x, "correct", page), "", "Charged now: USD 12.50.")
	w.assertText(o.confirm(x, "correct", stale), "", "revision_mismatch")
	w.assertSpent(1250)
	o.assertPage("/", "Nothing needs you")
	o.assertPage("/effects", "Corrected to USD 12.50 by main/operator", "Closed contradiction in cost")
	o.assertPage("/spend", "USD 12.50", "!USD 45.00")

	page = o.review(x, "correct", "cost.usd_cents", "0", "release_key", "1")
	w.assertText(page, "", "business key is released")
	w.assertText(o.confirm(x, "correct", page), "", "To USD 0.00, releasing the business key")
	if again := w.payOut("b", "7", 0); again.State == wire.StatePrepared || again.State == wire.StateRefused {
		t.Errorf("after the release, the invoice is %s, want it to be sent without an approval", again.State)
	}
}

// A confirmation is refused if the effect has changed since its page was shown. Each of these
// decisions would otherwise release the key of a paid invoice, or close an alarm that nobody has seen.
func TestStaleReviewIsRefused(t *testing.T) {
	t.Parallel()
	const stale = "has changed since it was reviewed"
	w := newPayoutFixture(t, nil)
	o := w.newPasskeyApprover("operator")

	declined := w.payOut("a", "1", http.StatusPaymentRequired)
	page := o.review(declined, "correct", "cost.usd_cents", "0", "release_key", "1")
	w.reportPaid(declined, "po_8", 4000)
	w.assertText(o.confirm(declined, "correct", page), "", stale)

	closing := parseHiddenFields(o.mustGetPage(pathOf(declined)), `action="/act"`)
	closing.Set("do", "close")
	closing.Set("reason", "refunded")
	w.reportPaid(declined, "po_9", 4000)
	w.assertText(o.submitForm("/act", closing), "", stale)
	o.assertPage(pathOf(declined), "Open contradiction", "!Closed contradiction")

	lost := w.payOut("b", "2", http.StatusBadGateway)
	opened := parseHiddenFields(o.mustGetPage(pathOf(lost)), `action="`+pathOf(lost)+`/settle"`).Get("reviewed")
	page = o.review(lost, "settle", "outcome", "no_effect", "reviewed", opened)
	if _, err := w.clientAs("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: lost.EffectID, Method: events.MethodResubmitSameKey}); err != nil {
		t.Fatal(err)
	}
	w.assertText(o.confirm(lost, "settle", page), "", stale)
	w.assertText(o.review(lost, "settle", "outcome", "no_effect", "reviewed", opened), "", stale)

	page = o.review(lost, "settle", "outcome", "no_effect")
	w.assertText(page, "", "the effect was resubmitted")
	w.assertText(o.confirm(lost, "settle", page), "", "The outcome is recorded")
	w.assertText(o.confirm(lost, "settle", page), "", "already recorded")
}

// The review of a settlement shows the charge that the ledger then records, and asks for a
// signature only if the ledger needs one.
func TestFailureOfCorrectedJobAsksForItsCost(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	o, x := w.newPasskeyApprover("operator"), w.payOut("a", "a", http.StatusAccepted)
	o.confirm(x, "correct", o.review(x, "correct", "cost.usd_cents", "0"))
	w.assertText(o.review(x, "settle", "outcome", "failed"), "", "Nothing was recorded: state what the job has cost, even if it is zero")
	w.assertText(o.review(x, "settle", "outcome", "failed", "cost.usd_cents", "0"), "", "is released")
}

func TestSettlementIsReviewed(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	withoutPasskey := w.payOut("z", "0", http.StatusBadGateway)
	w.assertText(w.newSignedInBrowser("operator").review(withoutPasskey, "settle", "outcome", "failed", "cost.usd_cents", "0"), "",
		"effectd settle %s --outcome failed --cost USD=0.00 --source", withoutPasskey.EffectID)
	o := w.newPasskeyApprover("operator")
	w.assertText(o.review(withoutPasskey, "settle", "outcome", "no_effect", "cost.usd_cents", "5"), "", "Nothing was recorded: leave the cost empty")
	w.assertText(o.review(withoutPasskey, "settle"), "", "Nothing was recorded: choose an outcome")

	var spent int64
	for i, c := range []struct {
		status        int
		outcome, cost string
		want          int64
		signed, frees bool
	}{
		{http.StatusBadGateway, "failed", "", 4000, false, false},
		{http.StatusBadGateway, "failed", "0", 0, true, true},
		{http.StatusBadGateway, "succeeded", "39.99", 3999, true, false},
		{http.StatusBadGateway, "succeeded", "41", 4100, false, false},
		{http.StatusBadGateway, "no_effect", "", 0, true, true},
		{http.StatusAccepted, "succeeded", "", 4000, false, false},
		{http.StatusAccepted, "failed", "0", 0, true, true},
		{http.StatusAccepted, "no_effect", "0", 0, true, true},
	} {
		invoice := fmt.Sprint("invoice-", i)
		x := w.payOut(invoice, invoice, c.status)
		page := o.review(x, "settle", "outcome", c.outcome, "cost.usd_cents", c.cost, "provider_ref", "ref-"+invoice)
		charge := fmt.Sprintf("USD %d.%02d", c.want/100, c.want%100)
		w.assertText(page, "", "USD 40.00 → %s The business key %s", charge, map[bool]string{true: "is released", false: "stays held"}[c.frees])
		if signed := strings.Contains(page, "Confirm with a passkey"); signed != c.signed {
			t.Errorf("%+v: the page asks for a signature: %t", c, signed)
		}
		if warns, want := strings.Contains(page, "This charges the full USD 40.00"), c.outcome == "failed" && c.cost == ""; warns != want {
			t.Errorf("%+v: the page warns about the full charge: %t, want %t", c, warns, want)
		}
		result := o.confirm(x, "settle", page)
		w.assertText(result, "", "The outcome is recorded.")
		w.assertText(result, "", "reference is ref-%s", invoice)
		spent += c.want
		w.assertSpent(spent)
		again, err := w.submit("shop", "payout", "again-"+invoice, map[string]any{"invoice": invoice, "amount": 1, "status": 402}, wire.WaitNone)
		if frees := again.State != wire.StatePrepared; err != nil || frees != c.frees {
			t.Errorf("%+v: the key was released: %t, %v", c, frees, err)
		} else if frees {
			w.awaitTerminal(again)
		}
	}
}

func TestCompletionShowsReleasedCost(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	x := w.payOut("a", "7", http.StatusAccepted)
	b := w.newSignedInBrowser("operator")
	b.assertPage(pathOf(x), wire.AdviceAccepted.Meaning())
	w.postWebhook("payout", fmt.Sprintf(`{"type":"returned","key":%q}`, x.IdempotencyKey))
	w.assertText(b.mustGetPage(pathOf(x)), "", "USD 40.00 requested, not charged")
	b.assertPage(pathOf(x), "The end of the job released USD 40.00.")
	b.assertPage("/effects", "not charged", "USD 40.00 was released")
}

func TestUnappliedEvidenceIsShownUntilCleared(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w := newPayoutFixture(t, func(w *fixture) { w.policy += hideFromApproversPolicy },
		"payload: plain", "payload: protected", "request.json.amount", "payload.amount")
	x := w.payOut("a", "7", http.StatusPaymentRequired)
	if _, err := w.clientAs("operator").Shred(t.Context(), wire.EffectReasonRequest{EffectID: x.EffectID, Reason: "erasure"}); err != nil {
		t.Fatal(err)
	}
	w.reportPaid(x, "po_9", 4000)
	b := w.newSignedInBrowser("operator")
	for _, path := range []string{"/", "/effects", pathOf(x)} {
		b.assertPage(path, "Evidence could not be applied, because the payload was shredded")
	}
	w.newSignedInBrowser("approver").assertPage("/", "!"+string(x.EffectID))
	w.assertText(b.act("clear", x), "", "The warning is cleared.")
	b.assertPage("/", "Nothing needs you")
}

func TestUnappliedEvidenceIsShownForCollectedEffect(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	w.Do(aggregate.ChangePolicy{Text: `permit (principal, action, resource);`})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "run", "1")).EffectID
	w.Do(w.Claim(id))
	w.Do(w.Report(id, events.OutcomeFailed, nil))
	w.Do(w.Report(id, events.OutcomeSucceeded, nil))
	w.Do(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: id, Reason: "checked"})
	w.At = w.At.Add(400 * 24 * time.Hour)
	w.Do(aggregate.Collect{Limit: 10})
	if d := w.Do(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: "1", Operation: "charge", Fingerprint: events.DigestBytes(nil)}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	b := newSimulatedFixture(t, w).newSignedInBrowser("operator")
	const warning = "Evidence could not be applied, because the effect was collected"
	b.assertPage("/", warning, string(id))
	b.assertPage("/effects/"+string(id), warning, "Clear the warning", "Closed contradiction in outcome", "!Correct the cost")
}

// The signing page shows what is now charged for an effect that the payload refers to.
func TestSigningPageShowsContradictedReference(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, func(w *fixture) {
		w.writeFile("operations/recall.yaml", strings.NewReplacer("parcel", "recall", "{type: object}",
			"{type: object, properties: {payout: {type: string, format: effect-ref}}}\nexposes: [payout]").Replace(fmt.Sprintf(parcelContract, w.service.URL)))
		w.policy += `forbid (principal, action == Action::"commit", resource == Operation::"recall");`
	})
	x := w.payOut("a", "7", http.StatusOK)
	recall, err := w.submit("shop", "recall", "b", map[string]any{"payout": x.EffectID}, wire.WaitNone)
	if err != nil {
		t.Fatal(err)
	}
	w.reportPaid(x, "po_1", 4500)
	page := w.newPasskeyApprover("approver").getSigningPage(recall)
	w.assertText(page, "Referenced effects", "USD 45.00")
	w.assertText(page, "Referenced effects", "Open contradiction in cost")
}

// After its replacement has been paid, an unknown effect is not offered for resending anywhere.
func TestResendIsOfferedOnlyIfResubmittable(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	b, a := w.newSignedInBrowser("operator"), w.newPasskeyApprover("approver")
	lost := w.payOut("a", "7", http.StatusBadGateway)
	paths := []string{"/", "/effects?state=unknown", pathOf(lost)}
	for _, path := range paths {
		b.assertPage(path, `value="resubmit"`)
	}
	replacement := w.payOut("b", "7", 0)
	a.sign(a.getSigningPage(replacement))
	w.awaitTerminal(replacement)
	for _, path := range paths {
		b.assertPage(path, `!value="resubmit"`)
	}
	w.assertText(b.act("resubmit", lost), "", "Left out: 1 effect that the ledger would refuse to resend now")
}

func TestRevokeEndsRetryableStep(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusConflict) })
	w := newFixture(t, withParcels(service.URL))
	x := w.sendParcel(wire.WaitTerminal)
	b := w.newSignedInBrowser("operator")
	b.assertPage(pathOf(x), wire.AdviceRetry.Meaning(), `value="revoke"`)
	w.newSignedInBrowser("producer").assertPage(pathOf(x), `value="withdraw"`)
	w.assertText(b.act("revoke", x), "", "The step has ended, so it cannot be retried.")
	b.assertPage(pathOf(x), wire.AdviceStop.Meaning(), "checked with the bank", `!value="revoke"`, "!Can be retried")
	b.assertPage("/effects", "The step was revoked by main/operator", "!Can be retried")
}

// A bulk action on a list that is filtered by token covers only that token's effects.
func TestEffectsAreListedByToken(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	h, err := home.Open(w.dir, "")
	if err != nil {
		t.Fatal(err)
	}
	users, err := h.Users()
	if err != nil {
		t.Fatal(err)
	}
	secret, token, err := h.IssueToken(users[slices.IndexFunc(users, func(u events.User) bool { return u.Principal == "producer" })], events.InstantOf(time.Now().Add(time.Hour)))
	if err == nil {
		err = w.node.Reload(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	withKey := w.pay("shop", "r", "1", "alice", 6000)
	if w.producer, err = client.Open(t.Context(), client.Config{APIURL: w.node.Ready().APIURL, Token: secret}); err != nil {
		t.Fatal(err)
	}
	defer w.producer.Close()
	x, err := w.submit("shop", "charge", "2", map[string]any{"account": "bob", "amount": 7000}, wire.WaitNone)
	if err != nil {
		t.Fatal(err)
	}
	b, list := w.newSignedInBrowser("operator"), "/effects?token_id="+token.ID
	b.assertPage(pathOf(x), `href="`+list+`"`)
	b.assertPage(list, "Requested with token "+token.ID, "!"+string(withKey.EffectID))
	approver := w.newSignedInBrowser("approver")
	for _, path := range []string{"/approvals", "/approvals/sign?effect=" + string(x.EffectID)} {
		approver.assertPage(path, "Requested with token "+token.ID)
	}
	form := parseHiddenFields(b.mustGetPage(list+"&state=prepared"), `action="/act"`)
	form.Set("do", "revoke")
	form.Set("all", "1")
	w.assertText(b.submitForm("/act", form), "", "Revoke: 1 effect, USD 70.00?")
}

// One signature for two duplicates of an invoice pays only the first, because the statement for the
// second does not name the first.
func TestBatchOfDuplicatesPaysOnlyOne(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, func(w *fixture) { w.addApprover("treasurer", "finance") }, "duplicate: approval", "duplicate: approval, approvers: finance")
	a := w.newPasskeyApprover("treasurer")
	original, first, second := w.payOut("a", "7", http.StatusOK), w.payOut("b", "7", 0), w.payOut("c", "7", 0)
	w.newSignedInBrowser("approver").assertPage("/approvals", "Nothing awaits your approval")
	a.assertPage("/operations/payout", "A duplicate needs 1 approval from group finance")
	page := a.getSigningPage(first, second)
	w.assertText(page, "", "Group finance: 0 of 1, for business key.")
	w.assertText(page, "", "1 of these 2 effects (USD 40.00) would not be sent")
	w.assertText(page, "", "duplicates another effect in this batch, so the ledger would refuse this approval.")
	result := a.sign(page)
	w.assertText(result, "", "1 refused by the ledger")
	w.assertText(result, "", "does not name effect %s", first.EffectID)
	w.assertText(result, "", "Review it again")
	w.awaitTerminal(first)
	if n := w.requests.Load(); n != 2 {
		t.Fatalf("the service got %d requests, want 2", n)
	}

	w.reportPaid(first, "po_9", 4000)
	page = a.getSigningPage(second)
	for _, want := range []string{pathOf(original) + "?history", pathOf(first) + "?history", "in addition to all of them", "Open contradiction in reference"} {
		if !strings.Contains(page, want) {
			t.Errorf("the signing page lacks %q:\n%s", want, extractPageText(page))
		}
	}
}

func TestLimitApproversAreShownAndKept(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) { w.addApprover("treasurer", "finance") })
	limit := events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "24h", Over: events.OverApproval, Approvers: "finance", Approvals: 2}
	if _, err := w.clientAs("operator").TaskAmend(t.Context(), wire.TaskAmendRequest{TaskID: "shop", Revision: 1, Limits: &[]events.TaskLimit{limit}}); err != nil {
		t.Fatal(err)
	}
	const lifters = "2 approvals from group finance"
	b := w.newSignedInBrowser("operator")
	for _, path := range []string{"/tasks", "/task?id=shop", "/task/amend?id=shop"} {
		b.assertPage(path, lifters)
	}
	limit.Max = 200
	if got := b.amendTask("shop", "limit.0", "2").Limits; len(got) != 1 || got[0].TaskLimit != limit {
		t.Errorf("limits = %s, want only %s", events.CanonicalOf(got), events.CanonicalOf(limit))
	}
	w.assertText(w.newPasskeyApprover("treasurer").getSigningPage(w.pay("shop", "r", "1", "alice", 6000)), "", "Lifting it needs %s.", lifters)
}
