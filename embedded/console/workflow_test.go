//go:build system || soak

package console_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// In a real browser, an operator works through a backlog of effects, and an auditor then reviews
// the ledger as it was beforehand.
func TestOperatorWorkflowInBrowser(t *testing.T) {
	tiertest.System(t)
	w := newBusyFixture(t)
	b := openChromium(w)
	b.signIn("operator")

	b.waitForText("USD 35.70 reserved by 2 unknown effects")
	if title := runWithResult(b, chromedp.Title()); title != "(5) Needs you · effectd" {
		t.Errorf("the title is %q", title)
	}
	b.click(`//a[contains(., "account/mallory")]`)
	b.waitForText("Outcome unknown: this may have happened")
	b.click(`//button[.="Query the service"]`)
	b.waitForText("It succeeded. Charged now:")
	b.run(chromedp.Click("#history > summary"))
	b.waitForText("reconciled")

	// A live page shows changes made elsewhere without a full reload.
	unknown := w.unknownEffectID()
	b.visit("/effects/" + string(unknown))
	b.waitForText("live updates on")
	b.run(chromedp.Evaluate[chromedp.Void]("void (window.mark = 'the same page')"))
	if x, err := w.clientAs("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: unknown}); err != nil || x.State != wire.StateSettled {
		t.Fatal(x.State, err)
	}
	b.waitForText("The service's reference is")
	if mark := runWithResult(b, chromedp.Evaluate[string]("window.mark")); mark != "the same page" {
		t.Errorf("the page was loaded again: %q", mark)
	}

	// Reconcile all unknown effects from the overview.
	w.payWithLostResponse("night", "invoice-20", "rosa", 300)
	w.payWithLostResponse("night", "invoice-21", "sam", 200)
	b.visit("/")
	b.click(`//button[.="Query all 2…"]`)
	b.waitForText("Query the service: 2 effects, USD 5.00?")
	b.click(`main button[value=reconcile]`)
	b.waitForText("Query the service: 2 succeeded")

	// Revoke several effects at once. The confirmation page shows how many will be revoked.
	b.visit("/effects?state=prepared")
	b.run(chromedp.Click(`input[name=all]`))
	b.click(`button[value=revoke]`)
	b.waitForText("Revoke: 3 effects, USD 2,755.00?")
	b.run(chromedp.SendKeys(`input[name=reason]`, "the shop is closed"))
	b.click(`main button[value=revoke]`)
	b.waitForText("Revoke: 3 revoked")
	list, err := w.clientAs("operator").List(t.Context(), wire.ListRequest{State: "refused"})
	if err != nil || len(list.Items) != 3 || list.Items[0].Reason != events.ReasonRevoked || list.Items[0].Detail != "the shop is closed" {
		t.Errorf("%+v, %v", list.Items, err)
	}
	b.visit("/")
	if text := b.waitForText("91 %"); strings.Contains(text, "unknown effect") || strings.Contains(text, "approval\n") {
		t.Errorf("the overview still lists open work:\n%s", text)
	}

	// An auditor views the ledger as it was before the operator's actions.
	before := list.Items[len(list.Items)-1].CreatedAt
	b.signIn("auditor")
	b.visit("/?at=" + before.String())
	b.waitForText("Past state")
	b.waitForText("reserved by 2 unknown effects")
	b.click(`//a[contains(., "account/mallory")]`)
	if text := b.waitForText("Outcome unknown: this may have happened"); !strings.Contains(text, "History, 5 events") || strings.Contains(text, "Query the service") {
		t.Errorf("the past page shows later events or offers actions:\n%s", text)
	}
	b.click(`//a[.="Back to now"]`)
	b.waitForText("The service's reference is")
}

// A live update does not make a decision look current if its form was opened before the update.
func TestOpenFormStaysStaleAfterLiveUpdate(t *testing.T) {
	tiertest.System(t)
	w := newPayoutFixture(t, nil)
	lost := w.payOut("a", "1", http.StatusBadGateway)
	b := openChromium(w.fixture)
	b.signIn("operator")
	b.visit(pathOf(lost))
	b.run(chromedp.Click("#do-settle summary"), chromedp.Click("input[value=no_effect]"), chromedp.SendKeys("[name=source]", "bank"), chromedp.SendKeys("[name=reference]", "7"))
	if _, err := w.clientAs("operator").Acknowledge(t.Context(), wire.EffectReasonRequest{EffectID: lost.EffectID, Reason: "seen elsewhere"}); err != nil {
		t.Fatal(err)
	}
	b.waitForText("seen elsewhere")
	b.click("#do-settle button")
	b.waitForText("has changed since it was reviewed")
}

// Every page fits on a phone screen without horizontal scrolling, and passes the axe accessibility
// checks.
func TestPagesAreAccessible(t *testing.T) {
	tiertest.System(t)
	w := newBusyFixture(t)
	b := openChromium(w)
	// If the axe accessibility checker is not installed, the test runs its other checks and then
	// reports itself as skipped.
	axe, _ := os.ReadFile(axeFile)
	w.payWithLostResponse("r", "long", strings.Repeat("A long name without a gap", 40), 10)
	w.openTask("small", 100)
	batch := "/approvals/sign?effect=" + string(w.pay("small", "r", "a", "alice", 6000).EffectID) + "&effect=" + string(w.pay("shop", "r", "b", "b\u043eb", 6000).EffectID)
	(&browser{fixture: w}).register(rehearsal.NewDevice("phone", w.url), w.invite("approver"))
	w.newSignedInBrowser("operator").amendTask("shop", "new.max", "2000", "new.unit", "usd_cents", "new.window", "24h")
	w.pause(wire.PauseScope{Operation: "note"})
	check := b.checkAccessibility
	b.visit("/")
	check("the sign-in page")
	for _, user := range [][]string{
		{"approver", "/", "/approvals", batch, w.invite("approver")},
		{"auditor", "/log", "/policy", "/?at=1s"},
		{"operator", "/effects", "/effects?state=unknown", "/effects/" + string(w.unknownEffectID()), "/approvals", "/tasks", "/task?id=shop",
			"/task/amend?id=shop", "/operations", "/operations/charge", "/pause", "/spend", "/effects?search=mallory", "/nowhere", "/"},
	} {
		b.signIn(user[0])
		for _, path := range user[1:] {
			b.visit(path)
			check(path + " as " + user[0])
		}
	}
	for _, page := range []string{"the confirmation", "the results"} {
		b.click("button[value=reconcile]")
		check(page)
	}
	b.visit("/task/amend?id=shop")
	b.run(chromedp.Evaluate[chromedp.Void](`void (document.querySelector("[name='budget.usd_cents']").value = "1000000")`))
	b.click("main button.primary")
	check("the review of an amendment")
	b.visit(pathOf(w.payWithLostResponse("r", "c", "carla", 10)))
	b.run(chromedp.Click("#do-settle summary"), chromedp.Click("input[value=failed]"), chromedp.SendKeys("[name=source]", "bank"), chromedp.SendKeys("[name=reference]", "7"))
	b.click("#do-settle button")
	check("the review of a settlement")
	b.fixture, _ = newSSOFixture(t, "")
	for _, path := range []string{"/sign-in/oidc/callback", "/sign-in/registered", b.invite("finn")} {
		b.visit(path)
		check(path + " with single sign-on")
	}
	if len(axe) == 0 {
		t.Skip("needs axe-core in bin: .ci/run installs it")
	}
}

// With JavaScript disabled, the pages are still readable, and the user can perform any action that
// does not require a signature.
func TestPagesWorkWithoutJavaScript(t *testing.T) {
	tiertest.System(t)
	w := newBusyFixture(t)
	b := openChromium(w)
	if _, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}); err != nil {
		t.Fatal(err)
	}
	b.signIn("operator")
	b.waitForText("reserved by 2 unknown effects")
	b.click(`//a[contains(., "account/mallory")]`)
	b.waitForText("What happened")
	b.click(`//button[.="Query the service"]`)
	b.waitForText("It succeeded. Charged now:")
}

// An unknown effect can be found and reconciled with only the keyboard.
func TestConsoleIsUsableByKeyboard(t *testing.T) {
	tiertest.System(t)
	w := newBusyFixture(t)
	b := openChromium(w)
	b.signIn("operator")
	b.waitForText("live updates on")
	press := func(keys ...string) {
		t.Helper()
		for _, k := range keys {
			b.run(chromedp.KeyEvent(k))
		}
	}
	press("?")
	b.waitForText("Next and previous")
	press("\r") // activates the Close button
	b.navigate(chromedp.KeyEvent("e"))
	b.waitForText("Older effects")
	b.waitForText("live updates on") // the scripts have loaded
	b.navigate(chromedp.KeyEvent("h"))
	b.waitForText("reserved by 2 unknown effects")
	b.waitForText("live updates on")
	press("/")
	b.run(chromedp.KeyEvent("nadia"))
	b.navigate(chromedp.KeyEvent("\r"))
	b.waitForText("1 effect matches")
	b.visit("/")
	b.waitForText("live updates on")
	press("j", "j", "k")
	b.navigate(chromedp.KeyEvent("\r"))
	b.waitForText("Outcome unknown: this may have happened")
	for focus := ""; focus != "Query the service"; {
		press("\t")
		focus = runWithResult(b, chromedp.Evaluate[string]("document.activeElement.innerText || ''"))
	}
	b.navigate(chromedp.KeyEvent("\r"))
	b.waitForText("It succeeded. Charged now:")
}

// A browser neither runs user input nor lets it reorder the text (invariant C5).
func TestUserInputIsEscapedInBrowser(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w, x, _, _ := newHostileFixture(t)
	c := openChromium(w)
	c.signIn("operator")
	c.visit("/effects/" + string(x.EffectID))
	if title := runWithResult(c, chromedp.Title()); !strings.HasSuffix(title, "effectd") || strings.HasPrefix(title, "owned") {
		t.Errorf("the title is %q", title)
	}
	if !strings.Contains(c.waitForText(""), fmt.Sprintf(`\u{%x}KO`, 0x202e)) {
		t.Error("the bidi override character is not escaped")
	}
}
