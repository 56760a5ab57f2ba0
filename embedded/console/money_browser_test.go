//go:build system || soak

package console_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// In a real browser, a budget that was typed in cents is seen before it takes effect.
func TestMistypedBudgetInBrowser(t *testing.T) {
	tiertest.Soak(t)
	w := newFixture(t)
	w.openTask("invoices", 140_000)
	b := openChromium(w)
	b.signIn("operator")
	b.visit("/task?id=invoices")
	b.click(`//a[.="Amend…"]`)
	enter := func(text string) {
		const field = `[name='budget.usd_cents']`
		b.run(chromedp.Evaluate[chromedp.Void](`void (document.querySelector("`+field+`").value = "")`), chromedp.SendKeys(field, text))
		b.navigate(chromedp.KeyEvent("\r"))
	}
	enter("140000")
	b.waitForText("USD 1,400.00 → USD 140,000.00 (100 times as much)")
	b.waitForText("Check the decimal point")
	w.assertBudget("invoices", 140_000)
	b.click(`button[name=edit]`)
	enter("1,500.00")
	if text := b.waitForText("USD 1,400.00 → USD 1,500.00"); strings.Contains(text, "decimal point") {
		t.Errorf("a small change is flagged, want no warning:\n%s", text)
	}
	b.click("#confirm")
	b.waitForText("The task was amended.")
	w.assertBudget("invoices", 150_000)
}
