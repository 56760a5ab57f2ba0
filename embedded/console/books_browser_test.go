//go:build system || soak

package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// In a real browser, an operator follows the alarm about a returned payment and signs a correction
// with a passkey. The Spend page follows.
func TestCorrectionInBrowser(t *testing.T) {
	tiertest.System(t)
	w := newPayoutFixture(t, nil)
	x := w.payOut("a", "7", http.StatusOK)
	w.payOut("b", "8", http.StatusOK)
	w.postWebhook("payout", fmt.Sprintf(`{"type":"returned","key":%q}`, x.IdempotencyKey))
	c := openChromium(w.fixture)
	c.addAuthenticator()
	c.visit(w.invite("operator"))
	c.click(`form[data-passkey] button:enabled`)
	year := time.Now().Year()
	spend := fmt.Sprintf("/spend?from=%d-01-01&to=%d-12-31", year-1, year+1)
	c.visit(spend)
	c.waitForText("USD 80.00\nspent")
	c.visit("/")
	c.waitForText("1 effect is contradicted")
	c.click(`a.what`)
	const form = `form[action$="/correct"] `
	c.run(chromedp.Click(`//section[h2[@id="contradictions"]]//summary[.="Correct the cost"]`), chromedp.Evaluate[chromedp.Void](`void (document.querySelector("[name='cost.usd_cents']").value = "")`),
		chromedp.SendKeys(form+`[name="cost.usd_cents"]`, "0.00"), chromedp.Click(form+`[name=release_key]`),
		chromedp.SendKeys(form+`[name=source]`, "the bank"), chromedp.SendKeys(form+`[name=reference]`, "return 12"))
	c.click(form + `button`)
	c.waitForText("USD 40.00 → USD 0.00")
	c.click(`form[data-passkey] button:enabled`)
	c.waitForText("To USD 0.00, releasing the business key")
	c.visit(spend)
	if text := c.waitForText("USD 40.00\nspent"); strings.Contains(text, "open contradiction") {
		t.Errorf("the Spend page still warns, want no open contradiction:\n%s", text)
	}
	c.visit("/")
	c.waitForText("payout: 1 key released") // the invoice is unpaid again
}
