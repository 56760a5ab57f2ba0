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
	_, page, _ := strings.Cut(b.mustGetPage("/task/amend?id="+url.QueryEscape(task)), "<main")
	for _, m := range filledInputPattern.FindAllStringSubmatch(page, -1) {
		form.Set(m[1], html.UnescapeString(m[2]))
	}
	for i := 0; i < len(changes); i += 2 {
		form.Set(changes[i], changes[i+1])
	}
	return form
}

func (b *browser) amendTask(task string, changes ...string) wire.Task {
	b.Helper()
	if status, text := b.post("/task/amend", b.amendForm(task, append(changes, "sure", "1")...)); status != http.StatusSeeOther {
		b.Fatalf("amend %v: %d\n%s", changes, status, extractPageText(text))
	}
	b.mustGetPage("/") // loading a page waits for the projection to catch up
	t, err := b.clientAs("operator").TaskGet(b.Context(), wire.TaskGetRequest{TaskID: events.TaskID(task)})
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
	b := w.newSignedInBrowser("operator")
	before := b.amendTask("shop")
	stale := b.amendForm("shop", "budget.usd_cents", "1")
	after := b.amendTask("shop", "budget.usd_cents", "12.5", "new.max", "10", "new.unit", "usd_cents", "new.window", "24h")
	if before.Revision != 1 || after.Budgets["usd_cents"].Max != 1250 || after.ExpiresAt != before.ExpiresAt || len(after.Limits) != 1 || after.Limits[0].Max != 1000 {
		t.Fatalf("before: %s\nafter: %s", events.CanonicalOf(before), events.CanonicalOf(after))
	}
	w.pay("shop", "r", "1", "alice", 900)
	w.assertText(b.mustGetPage("/task?id=shop"), `id="limits"`, "USD 9.00 used of USD 10.00 in any 24h")
	w.assertText(b.mustGetPage("/"), `id="near-limits"`, "shop USD 9.00 used of USD 10.00")

	for want, form := range map[string]url.Values{
		"amended after you opened": stale,
		"not a valid amount":       b.amendForm("shop", "budget.usd_cents", "10,00"),
		// The new budget is less than the amount already spent.
		"must be at least USD 9.00": b.amendForm("shop", "budget.usd_cents", "8.99"),
		"must be hour, day":         b.amendForm("shop", "new.max", "1", "new.unit", "notes", "new.window", "fortnight"),
		"at least one holder":       b.amendForm("shop", "holders", " "),
	} {
		status, page := b.post("/task/amend", form)
		if w.assertText(page, "", "%s", want); status < 400 {
			t.Errorf("%s: status %d", want, status)
		}
	}
	if status, _ := w.newSignedInBrowser("auditor").get("/task/amend?id=shop"); status != http.StatusForbidden {
		t.Errorf("an auditor gets the form: %d", status)
	}
	last := b.amendTask("shop", "limit.0.remove", "on", "expires", "2099-01-31T08:00")
	if last.Revision != 3 || len(last.Limits) != 0 || last.ExpiresAt.Time().Year() != 2099 || last.Budgets["usd_cents"].Max != 1250 {
		t.Errorf("%s", events.CanonicalOf(last))
	}
}

// The signing page shows which soft limit an approval would override. It also warns if the selected
// effects would exceed a hard limit in total, even though each one fits on its own.
func TestSigningPageWarnsAboutLimits(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	a, b := w.newPasskeyApprover("approver"), w.newSignedInBrowser("operator")
	b.amendTask("shop", "new.max", "1", "new.unit", "usd_cents", "new.window", "24h", "new.over", "approval")
	b.amendTask("shop", "new.max", "100", "new.unit", "usd_cents", "new.window", "24h", "new.per", "resource")
	all := []wire.Effect{w.pay("shop", "r", "1", "alice", 6000), w.pay("shop", "r", "2", "bob", 6000), w.pay("shop", "r", "3", "alice", 6000)}
	w.assertText(a.getSigningPage(all[0]), "", "Your approval lifts a soft limit of task shop for this effect: USD 1.00 in any 24h, of which USD 0.00 is used")
	page := a.getSigningPage(all...)
	w.assertText(page, "", "1 of these 3 effects (USD 60.00) would not be sent")
	if text := extractPageText(a.sign(page)); !regexp.MustCompile(`, 1 not( sent)?: limit`).MatchString(text) {
		t.Errorf("the result is:\n%s", text)
	}
}

// When an effect requires several approvals, each approver sees who has already signed, and the
// console does not report the effect as sent after the first signature. When the policy refuses an
// effect, the console shows the reason.
func TestConsoleShowsSignersAndPolicyReason(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += `@approvals("2") forbid (principal, action == Action::"commit", resource == Operation::"charge") when { context.max_cost.usd_cents > 5000 };
@id("no-mallory") @reason("this account is blocked") forbid (principal, action in [Action::"commit", Action::"request_approval"], resource) when { context.target == "account/mallory" };`
		w.addApprover("second")
	})
	first, second := w.newPasskeyApprover("approver"), w.newPasskeyApprover("second")
	w.openTask("small", 7000)
	x, other := w.pay("small", "r", "1", "alice", 6000), w.pay("small", "r", "2", "bob", 6000)
	if text := extractPageText(first.getSigningPage(x, other)); strings.Contains(text, "not be sent") {
		t.Errorf("a first signature takes no budget, but the page warns:\n%s", text)
	}
	page := first.getSigningPage(x)
	w.assertText(page, "", "0 of 2 approvals")
	w.assertText(first.sign(page), "", "Signed: 1 of 2 approvals. Nothing will be sent")
	first.assertPage("/approvals", "!"+string(x.EffectID), string(other.EffectID))
	page = second.getSigningPage(x)
	w.assertText(page, "", "1 of 2 approvals. Signed by main/approver.")
	w.assertText(second.sign(page), "", "main/approver, main/second, each with a signed approval")

	refused, err := w.submit("shop", "charge", "blocked", map[string]any{"account": "mallory", "amount": 1}, wire.WaitNone)
	if err != nil {
		t.Fatal(err)
	}
	b := w.newSignedInBrowser("operator")
	b.assertPage("/effects/"+string(refused.EffectID), "the effect: this account is blocked", "no-mallory")
	b.assertPage("/effects", "policy denied: this account is blocked")
}

// A task's page also lists the effects of its descendants. This must work even if there are too
// many subtasks to merge their per-task indexes.
func TestTaskPageListsEffectsOfDescendants(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := w.newSignedInBrowser("operator")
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
func TestTaskAndOperationPagesShowPastState(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	at := fmt.Sprint("at=", w.pay("shop", "r", "1", "alice", 100).Position.Seq)
	w.pay("shop", "r", "2", "bob", 200)
	w.pause(wire.PauseScope{})
	b := w.newSignedInBrowser("auditor")
	// no sleep is needed, because each request waits for the replay
	for strings.Contains(b.mustGetPage("/?"+at), "Reading the log") {
	}
	w.assertText(b.mustGetPage("/task?id=shop&"+at), "", "USD 1.00 spent")
	w.assertText(b.mustGetPage("/operations?"+at), "<b>charge", "1 on record. 1 of the last 1 succeeded")
	b.assertPage("/task?id=shop&"+at, "account/alice", "!account/bob", "!paused")
	b.assertPage("/task?id=shop", "account/bob", "Sending is paused", "!Amend…")
}

// The console does not show a producer any operator actions, or any counts that include other
// users' effects.
func TestProducerSeesNoOperatorData(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.payWithLostResponse("r", "1", "alice", 100)
	w.pay("shop", "r", "2", "bob", 6000)
	b := w.newSignedInBrowser("producer")
	for _, path := range []string{"/", "/effects", "/approvals", "/tasks", "/task?id=shop", "/operations", "/operations/charge"} {
		b.assertPage(path, "!Pause…", `!value="reconcile"`, "!on record")
	}
}

// addApprover adds an approver before the node starts.
func (f *fixture) addApprover(name events.Principal, groups ...string) {
	f.Helper()
	h, err := home.Open(f.dir, "")
	if err == nil {
		_, _, err = h.AddUser(home.NewUser{Principal: name, Role: events.RoleApprover, Groups: groups})
	}
	if err != nil {
		f.Fatal(err)
	}
}
