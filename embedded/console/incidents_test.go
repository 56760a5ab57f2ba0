package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Resending an effect requires confirmation, and the form for settling an effect does not preselect
// an outcome.
func TestRiskyActionsNeedConfirmation(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	x := w.payWithLostResponse("r", "1", "alice", 100)
	b := w.newSignedInBrowser("operator")
	b.assertPage("/effects/"+string(x.EffectID), `name="outcome" value="failed" required>`, "may have reached the service")
	_, page := b.post("/act", url.Values{"token": {b.csrfToken()}, "do": {"resubmit"}, "effect": {string(x.EffectID)}})
	if sends := w.service.Sent(string(x.IdempotencyKey)); sends != 1 {
		t.Fatalf("%d sends before the confirmation", sends)
	}
	form := parseHiddenFields(page, `action="/act"`)
	form.Set("do", "resubmit")
	_, page = b.post("/act", form)
	w.assertText(page, "", "Resend with the same key: 1 succeeded")
}

// A bulk query skips effects whose contract does not define a query, and reports them as skipped.
func TestBulkQuerySkipsEffectsWithoutQuerySupport(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	w := newFixture(t, withParcels(service.URL))
	w.sendParcel(wire.WaitTerminal)
	w.payWithLostResponse("r", "1", "alice", 100)
	b := w.newSignedInBrowser("operator")
	_, page := b.post("/act", url.Values{"token": {b.csrfToken()}, "do": {"reconcile"}, "all": {"1"}, "state": {"unknown"}})
	w.assertText(page, "", "Query the service: 1 effect, USD 1.00?")
	w.assertText(page, "", "Left out: 1 effect")
}

// Only an operator can create a pause, and a pause with a malformed scope is rejected. While a
// pause is active, it is shown on every page.
func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.openSubtask("shop", "till", 1000)
	b, auditor := w.newSignedInBrowser("operator"), w.newSignedInBrowser("auditor")
	request := func(as *browser, do, scope string) int {
		status, _ := as.post("/pause", url.Values{"token": {as.csrfToken()}, "do": {do}, "scope": {scope}, "reason": {"stocktaking"}})
		return status
	}
	for _, scope := range []string{"", "task:", "task", "tenant:other", "run:1"} {
		if status := request(b, "pause", scope); status != http.StatusBadRequest {
			t.Errorf("scope %q: status %d", scope, status)
		}
	}
	if status := request(auditor, "pause", "task:shop"); status != http.StatusForbidden {
		t.Errorf("an auditor's pause: status %d", status)
	}
	b.assertPage("/", "Nothing needs you")
	request(b, "pause", "task:shop")
	b.assertPage("/", "Paused task shop.", "stocktaking", "Resume…", "!Nothing needs you")
	auditor.assertPage("/", "stocktaking", "!Resume…")
	auditor.assertPage("/effects", "<b>Paused:</b> task shop")
	b.assertPage("/task?id=till", "stocktaking")
	b.assertPage("/pause?scope=task:shop", "Resume task shop?")
	request(b, "resume", "task:till")
	b.assertPage("/", "Nothing changed", "stocktaking")
	request(b, "resume", "task:shop")
	b.assertPage("/", "Resumed task shop.", "Nothing needs you")
}

// An operator notices an outage, pauses the affected operation, and reconciles all of its unknown
// effects at once. When the node stops, a warning appears at the top of the page.
func TestOperatorHandlesOutageInBrowser(t *testing.T) {
	tiertest.System(t)
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/alert.yaml", strings.ReplaceAll(fmt.Sprintf(parcelContract, service.URL), "parcel", "alert"))
	})
	if x, err := w.submit("shop", "alert", "older", map[string]any{}, wire.WaitTerminal); x.State != wire.StateUnknown {
		t.Fatal(x.State, err)
	}
	for i := range 18 {
		w.payWithLostResponse("night", fmt.Sprint(i), "alice", 100)
	}
	b := openChromium(w)
	b.signIn("operator")
	if first := runWithResult(b, chromedp.Evaluate[string](`document.querySelector("main h2").innerText`)); first != "charge is failing" {
		t.Errorf("the first card is %q", first)
	}
	b.click(`#incident-charge a[href^="/pause"]`)
	b.run(chromedp.SendKeys(`input[name=reason]`, "the bank is down"))
	b.click(`button[value=pause]`)
	b.waitForText("operation charge: the bank is down")
	if _, err := w.submit("shop", "charge", "new", map[string]any{"account": "bob", "amount": 1}, wire.WaitNone); err == nil || !strings.Contains(err.Error(), "paused") {
		t.Errorf("a new charge during the pause: %v", err)
	}
	b.click(`//button[.="Query all 18…"]`)
	b.waitForText("Query the service: 18 effects, USD 18.00?")
	b.click(`main button[value=reconcile]`)
	b.waitForText("Query the service: 18 succeeded")
	if all, sentAgain := w.service.Charges(); all != 18 || sentAgain != 0 {
		t.Errorf("%d charges, %d sent again", all, sentAgain)
	}
	b.click(`//a[.="Back to overview"]`)
	b.waitForText("reserved by 1 unknown effect")
	b.click(`//a[.="Resume…"]`)
	b.click(`button[value=resume]`)
	b.waitForText("Resumed operation charge.")

	b.waitForText("live updates on")
	w.stop()
	b.run(chromedp.WaitVisible("#offline"))
	if title := runWithResult(b, chromedp.Title()); !strings.HasPrefix(title, "Offline") {
		t.Errorf("the title is %q", title)
	}
}
