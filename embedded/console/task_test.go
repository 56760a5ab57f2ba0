package console_test

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var filledInputPattern = regexp.MustCompile(`<input [^>]*?name="([^"]+)" value="([^"]*)"`)

// amendForm returns a task's amendment form with the given changes applied, as a browser would
// submit it. The changes are alternating names and values.
func (b *browser) amendForm(task string, changes ...string) url.Values {
	form := url.Values{}
	_, page, _ := strings.Cut(b.page("/task/amend?id="+url.QueryEscape(task)), "<main")
	for _, m := range filledInputPattern.FindAllStringSubmatch(page, -1) {
		form.Set(m[1], html.UnescapeString(m[2]))
	}
	for i := 0; i < len(changes); i += 2 {
		form.Set(changes[i], changes[i+1])
	}
	return form
}

func (b *browser) amend(task string, changes ...string) wire.Task {
	b.Helper()
	if status, text := b.post("/task/amend", b.amendForm(task, changes...)); status != http.StatusSeeOther {
		b.Fatalf("amend %v: %d\n%s", changes, status, textOf(text))
	}
	b.page("/") // loading a page waits for the projection to catch up
	t, err := b.as("operator").TaskGet(b.Context(), wire.TaskGetRequest{TaskID: events.TaskID(task)})
	if err != nil {
		b.Fatal(err)
	}
	return t
}

// The amendment form updates only the fields that the operator edited, interprets amounts in the
// displayed currency, and never overwrites a concurrent amendment.
func TestAmendTask(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := w.signedIn("operator")
	before := b.amend("shop")
	stale := b.amendForm("shop", "budget.usd_cents", "1")
	after := b.amend("shop", "budget.usd_cents", "12.5", "new.max", "10", "new.unit", "usd_cents", "new.window", "24h")
	if before.Revision != 1 || after.Budgets["usd_cents"].Max != 1250 || after.ExpiresAt != before.ExpiresAt || len(after.Limits) != 1 || after.Limits[0].Max != 1000 {
		t.Fatalf("before: %s\nafter: %s", events.CanonicalOf(before), events.CanonicalOf(after))
	}
	w.pay("shop", "r", "1", "alice", 900)
	w.assertText(b.page("/task?id=shop"), `id="limits"`, "USD 9.00 used of USD 10.00 in any 24h")
	w.assertText(b.page("/"), `id="near-limits"`, "shop USD 9.00 used of USD 10.00")

	for want, form := range map[string]url.Values{
		"amended after you opened": stale,
		"not a valid amount":       b.amendForm("shop", "budget.usd_cents", "1,000"),
		// The new budget is less than the amount already spent.
		"budgets.usd_cents":   b.amendForm("shop", "budget.usd_cents", "8.99"),
		"must be hour, day":   b.amendForm("shop", "new.max", "1", "new.unit", "notes", "new.window", "fortnight"),
		"at least one holder": b.amendForm("shop", "holders", " "),
	} {
		status, page := b.post("/task/amend", form)
		if w.assertText(page, "", "%s", want); status < 400 {
			t.Errorf("%s: status %d", want, status)
		}
	}
	if status, _ := w.signedIn("auditor").get("/task/amend?id=shop"); status != http.StatusForbidden {
		t.Errorf("an auditor gets the form: %d", status)
	}
	last := b.amend("shop", "limit.0.remove", "on", "expires", "2099-01-31T08:00")
	if last.Revision != 3 || len(last.Limits) != 0 || last.ExpiresAt.Time().Year() != 2099 || last.Budgets["usd_cents"].Max != 1250 {
		t.Errorf("%s", events.CanonicalOf(last))
	}
}

// The signing page shows which soft limit an approval would override. It also warns if the selected
// effects would exceed a hard limit in total, even though each one fits on its own.
func TestApprovalAndLimits(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	a, b := w.approver("approver"), w.signedIn("operator")
	b.amend("shop", "new.max", "1", "new.unit", "usd_cents", "new.window", "24h", "new.over", "approval")
	b.amend("shop", "new.max", "100", "new.unit", "usd_cents", "new.window", "24h", "new.per", "resource")
	all := []wire.Effect{w.pay("shop", "r", "1", "alice", 6000), w.pay("shop", "r", "2", "bob", 6000), w.pay("shop", "r", "3", "alice", 6000)}
	w.assertText(a.review(all[0]), "", "Your approval lifts a soft limit of task shop for this effect: USD 1.00 in any 24h, of which USD 0.00 is used")
	page := a.review(all...)
	w.assertText(page, "", "1 of these 3 effects (USD 60.00) would not be sent")
	if text := textOf(a.sign(page)); !regexp.MustCompile(`, 1 not( sent)?: limit`).MatchString(text) {
		t.Errorf("the result is:\n%s", text)
	}
}

// When an effect requires several approvals, each approver sees who has already signed, and the
// console does not report the effect as sent after the first signature. When the policy refuses an
// effect, the console shows the reason.
func TestSeveralApproversAndRefusal(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += `@approvals("2") forbid (principal, action == Action::"commit", resource == Operation::"charge") when { context.max_cost.usd_cents > 5000 };
@id("no-mallory") @reason("this account is blocked") forbid (principal, action in [Action::"commit", Action::"request_approval"], resource) when { context.target == "account/mallory" };`
		w.addApprover("second")
	})
	first, second := w.approver("approver"), w.approver("second")
	w.openTask("small", 7000)
	x, other := w.pay("small", "r", "1", "alice", 6000), w.pay("small", "r", "2", "bob", 6000)
	if text := textOf(first.review(x, other)); strings.Contains(text, "not be sent") {
		t.Errorf("a first signature takes no budget, but the page warns:\n%s", text)
	}
	page := first.review(x)
	w.assertText(page, "", "0 of 2 approvals")
	w.assertText(first.sign(page), "", "Signed: 1 of 2 approvals. Nothing is sent")
	first.assertPage("/approvals", "!"+string(x.EffectID), string(other.EffectID))
	page = second.review(x)
	w.assertText(page, "", "1 of 2 approvals. Signed by main/approver.")
	w.assertText(second.sign(page), "", "main/approver, main/second, each with a signed approval")

	refused, err := w.submit("shop", "charge", "blocked", map[string]any{"account": "mallory", "amount": 1}, wire.WaitNone)
	if err != nil {
		t.Fatal(err)
	}
	b := w.signedIn("operator")
	b.assertPage("/effects/"+string(refused.EffectID), "the effect: this account is blocked", "no-mallory")
	b.assertPage("/effects", "policy denied: this account is blocked")
}

// A task's page also lists the effects of its descendants. This must work even if there are too
// many subtasks to merge their per-task indexes.
func TestTaskIncludesDescendants(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := w.signedIn("operator")
	w.openTask("other", 100)
	w.openSubtask("shop", "a/../b", 100)
	inside, outside := w.pay("a/../b", "r", "1", "alice", 1).EffectID, w.pay("other", "r", "2", "bob", 1).EffectID
	for _, siblings := range []int{0, 70} {
		for i := range siblings {
			w.openSubtask("shop", events.TaskID(fmt.Sprint("till-", i)), 100)
		}
		for _, path := range []string{"/effects?task=shop", "/task?id=shop", "/task?id=a%2F..%2Fb"} {
			b.assertPage(path, string(inside), "!"+string(outside))
		}
	}
}

// The pages for a past ledger state show the budgets, pauses and counts as they were at that time,
// and do not offer any actions.
func TestPastTaskAndOperations(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	at := fmt.Sprint("at=", w.pay("shop", "r", "1", "alice", 100).Position.Seq)
	w.pay("shop", "r", "2", "bob", 200)
	w.pause(wire.PauseScope{})
	b := w.signedIn("auditor")
	// no sleep is needed, because each request waits for the replay
	for strings.Contains(b.page("/?"+at), "Reading the log") {
	}
	w.assertText(b.page("/task?id=shop&"+at), "", "USD 1.00 spent")
	w.assertText(b.page("/operations?"+at), "<b>charge", "1 on record. 1 of the last 1 succeeded")
	b.assertPage("/task?id=shop&"+at, "account/alice", "!account/bob", "!paused")
	b.assertPage("/task?id=shop", "account/bob", "Sending is paused", "!Amend…")
}

// The console does not show a producer any operator actions, or any counts that include other
// users' effects.
func TestProducerSeesNoOperatorData(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.payUnknown("r", "1", "alice", 100)
	w.pay("shop", "r", "2", "bob", 6000)
	b := w.signedIn("producer")
	for _, path := range []string{"/", "/effects", "/approvals", "/tasks", "/task?id=shop", "/operations", "/operations/charge"} {
		b.assertPage(path, "!Pause…", `!value="reconcile"`, "!on record")
	}
}

// addApprover adds an approver before the node starts.
func (f *fixture) addApprover(name events.Principal) {
	f.Helper()
	h, err := home.Open(f.dir, "")
	if err == nil {
		_, _, err = h.AddUser(home.NewUser{Principal: name, Role: events.RoleApprover})
	}
	if err != nil {
		f.Fatal(err)
	}
}
