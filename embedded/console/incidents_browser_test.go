//go:build system || soak

package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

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
