package console_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (f *fixture) assertBudget(task events.TaskID, want int64) {
	f.Helper()
	got, err := f.clientAs("operator").TaskGet(f.Context(), wire.TaskGetRequest{TaskID: task})
	if err != nil || got.Budgets["usd_cents"].Max != want {
		f.Errorf("budget = %d, %v; want %d", got.Budgets["usd_cents"].Max, err, want)
	}
}

// Every change of an amount is shown before it is made, and stays in the task's history (invariant
// C13).
func TestAmendmentOfAmountsIsReviewed(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := w.newSignedInBrowser("operator")
	b.amendTask("shop", "new.max", "50", "new.unit", "usd_cents", "new.window", "day")
	for want, fields := range map[string][]string{
		"Budget USD 10,000.00 → USD 1,000,000.00 (100 times as much) Check the decimal point": {"budget.usd_cents", "1000000"},
		"Budget USD 10,000.00 → USD 100.00 (1/100 as much) Check the decimal point":           {"budget.usd_cents", "100"},
		"Budget 10 notes → 11 notes":                                                   {"budget.notes", "11"},
		"Exposure cap none → USD 7.00":                                                 {"exposure.usd_cents", "7"},
		"Limit per day USD 50.00 → USD 60.00":                                          {"limit.0", "USD 60"},
		"Limit per day USD 50.00 → none":                                               {"limit.0.remove", "on"},
		"Limit in any 6m none → USD 5.00 Note that the window 6m is read as 6 minutes": {"new.max", "5", "new.unit", "usd_cents", "new.window", "6m"},
	} {
		w.assertText(b.submitForm("/task/amend", b.amendForm("shop", fields...)), `id="review"`, "%s", want)
	}
	w.assertText(b.submitForm("/task/amend", b.amendForm("shop", "new.max", "9", "new.unit", "usd_cents", "new.window", "day")), "", "already has such a limit in USD per day")
	review := func() url.Values {
		return parseHiddenFields(b.submitForm("/task/amend", b.amendForm("shop", "budget.usd_cents", "12000")), `action="/task/amend"`)
	}
	confirmation, stale := review(), review()
	back := maps.Clone(confirmation)
	back.Set("edit", "1")
	if page := b.submitForm("/task/amend", back); !strings.Contains(page, `name="budget.usd_cents" value="12000"`) {
		t.Errorf("going back loses the input, want 12000 in the form:\n%s", page)
	}
	w.assertBudget("shop", 1_000_000)
	w.assertText(b.submitForm("/task/amend", confirmation), "", "The task was amended.")
	stale.Set("budget.usd_cents", "5")
	w.assertText(b.submitForm("/task/amend", stale), "", "amended after you opened")
	w.assertBudget("shop", 1_200_000)

	// A form that changes no amount needs no confirmation.
	w.assertText(b.submitForm("/task/amend", b.amendForm("shop", "expires", "2099-01-31T08:00", "budget.usd_cents", "12,000")), "", "The task was amended.")
	w.pause(wire.PauseScope{TaskID: "shop"})
	w.openTask("other", 77)
	history := regexp.MustCompile(`History of changes Paused by main/operator: planned maintenance .*Amended by main/operator .*Expiry .* → 2099-01-31 08:00 UTC ` +
		`.*Budget USD 10,000.00 → USD 12,000.00 .*Limit per day none → USD 50.00 Opened by main/operator .*Budget USD 10,000.00 Holders main/producer`)
	if text := extractPageText(b.mustGetPage("/task?id=shop")); !history.MatchString(text) || strings.Contains(text, "0.77") {
		t.Errorf("the task's page is:\n%s\nwant it to match %s", text, history)
	}
}

// A long history shows no old value that it has not read, and a past state shows no later change.
func TestLongTaskHistory(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	var second events.Position
	for i := range int64(30) {
		task, err := w.clientAs("operator").TaskAmend(t.Context(), wire.TaskAmendRequest{TaskID: "shop", Budgets: events.Amounts{"notes": 11 + i}})
		if err != nil {
			t.Fatal(err)
		}
		if i == 1 {
			second = task.Position
		}
	}
	b := w.newSignedInBrowser("auditor")
	b.assertPage("/task?id=shop", "39 notes → 40 notes", "15 notes → 16 notes", "!→ 15 notes", "!Opened", "the latest 25 changes")
	past := fmt.Sprint("/task?id=shop&at=", second.Seq)
	for strings.Contains(b.mustGetPage(past), "Reading the log") {
	}
	b.assertPage(past, "11 notes → 12 notes", "Opened", "!13 notes")
}

var (
	// These parts of a page are documents and form fields, which show the ledger's own names.
	storedFormPattern   = regexp.MustCompile(`(?s)<pre.*?</pre>|<textarea.*?</textarea>| (name|value|href|id)="[^"]*"`)
	storedAmountPattern = regexp.MustCompile(`.{0,60}(usd_cents|\b(4321|5679|10000)\b).{0,60}`)
)

// No page shows an amount in cents, not even in a refusal, a timeline or a tooltip.
func TestAmountsAreShownInOneUnit(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += `forbid (principal, action == Action::"commit", resource) when { context.target == "account/bob" };`
	})
	a, b, auditor := w.newPasskeyApprover("approver"), w.newSignedInBrowser("operator"), w.newSignedInBrowser("auditor")
	w.openTask("small", 10_000)
	w.openTask("capped", 1_000_000)
	w.openSubtask("small", "child", 100)
	b.amendTask("capped", "new.max", "56.79", "new.unit", "usd_cents", "new.window", "day")
	paid, overBudget, overLimit := w.pay("small", "r", "1", "alice", 4321), w.pay("small", "r", "2", "bob", 7000), w.pay("capped", "r", "3", "bob", 7000)
	pages := map[string]string{"waiting": b.mustGetPage(pathOf(overBudget)), "signing": a.getSigningPage(overBudget, overLimit)}
	pages["results"] = a.sign(pages["signing"])
	pages["too low"] = b.submitForm("/task/amend", b.amendForm("small", "budget.usd_cents", "10"))
	pages["above the parent"] = b.submitForm("/task/amend", b.amendForm("child", "budget.usd_cents", "500", "sure", "1"))
	for _, path := range []string{"/", "/effects", pathOf(paid), pathOf(overBudget), pathOf(overLimit), "/tasks", "/task?id=small", "/task?id=capped", "/spend", "/log"} {
		pages[path] = auditor.mustGetPage(path)
	}
	for name, page := range pages {
		if found := storedAmountPattern.FindString(storedFormPattern.ReplaceAllString(page, "")); found != "" {
			t.Errorf("%s shows %q, want amounts in USD", name, found)
		}
	}
	w.assertText(pages["too low"], "", "must be at least USD 43.21")
	for _, name := range []string{"waiting", "results", pathOf(overBudget)} {
		w.assertText(pages[name], "", "has USD 56.79 left and the effect may cost USD 70.00")
	}
}

// One list offers every outcome, and tells what it does to the money.
func TestOutcomesStateTheirCost(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	b := w.newSignedInBrowser("operator")
	page := b.mustGetPage(pathOf(w.payOut("a", "7", http.StatusBadGateway)))
	for _, want := range []string{"It succeeded. Charges USD 40.00.", "Nothing happened. Charges nothing, and releases USD 40.00.",
		"It failed. Still charges the full USD 40.00, unless", "It happened in part. Charges the full USD 40.00, unless"} {
		w.assertText(page, `id="do-settle"`, "%s", want)
	}
}

func TestSettlementShowsItsChargeAndIsFoundByItsEvidence(t *testing.T) {
	t.Parallel()
	w := newPayoutFixture(t, nil)
	o := w.newPasskeyApprover("operator")
	review := func(x wire.Effect, outcome string) string {
		return o.submitForm(pathOf(x)+"/settle", url.Values{"token": {o.csrfToken()}, "outcome": {outcome},
			"source": {"the bank"}, "reference": {"po_1279"}, "who": {"operator"}})
	}
	paid, failed, lost := w.payOut("a", "7", http.StatusBadGateway), w.payOut("b", "8", http.StatusBadGateway), w.payOut("c", "9", http.StatusBadGateway)
	w.assertText(o.confirm(paid, "settle", review(paid, "succeeded")), "", "The outcome is recorded. It succeeded. Charged now: USD 40.00.")
	o.assertPage("/effects?search=PO_1279", "e-"+string(paid.EffectID), "evidence po_1279", "!"+string(failed.EffectID))
	page := review(failed, "failed")
	w.assertText(page, "", "This charges the full USD 40.00")
	w.assertSpent(4000)
	w.assertText(o.confirm(failed, "settle", page), "", "The outcome is recorded. It failed. Charged now: USD 40.00.")
	w.assertText(o.confirm(lost, "settle", review(lost, "no_effect")), "", "It did not happen.")
	w.assertSpent(8000)
}

func TestAmendmentAndDenialExplainWhatHappensToWaitingWork(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.openSubtask("shop", "child", 9000)
	x := w.pay("child", "r", "1", "alice", 6000)
	b := w.newSignedInBrowser("operator")
	review := b.submitForm("/task/amend", b.amendForm("shop", "expires", "2099-01-31T08:00"))
	for _, want := range []string{"so 1 waiting effect for USD 60.00 will still expire", "effectd retry --cause expired --task shop", "subtasks, such as child"} {
		w.assertText(review, `id="review"`, "%s", want)
	}
	path := "/approvals/sign?effect=" + string(x.EffectID)
	w.newSignedInBrowser("approver").assertPage(path, "A denial is permanent", "correct it instead")
	w.newPasskeyApprover("approver").assertPage(path+"&do=deny", "A denial is permanent", "correct it instead")
}
