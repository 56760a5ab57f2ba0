//go:build system || soak

package console_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// This test uses a real browser to register a passkey, approve and deny effects, approve a batch,
// and sign in again.
func TestPasskeyInBrowser(t *testing.T) {
	tiertest.System(t)
	w := newFixture(t)
	c := openChromium(w)
	c.addAuthenticator()
	c.visit(w.invite("approver"))
	c.waitForText("You were invited by the test")
	c.click(`form[data-passkey] button:enabled`)
	c.waitForText("Nothing awaits your approval")

	hidden := strings.Repeat("a long name ", 60) + "the end"
	one, denied := w.pay("shop", "r", "1", hidden, 6000), w.pay("shop", "r", "2", "bob", 7000)
	sign := func(do string) {
		t.Helper()
		c.click(`form[data-passkey] button:enabled`)
		c.waitForText(do)
	}
	c.visit("/effects/" + string(one.EffectID))
	if !strings.Contains(c.waitForText("Exact statement to sign"), "the end") {
		t.Error("the page truncates signed data")
	}
	sign("with a signed approval")
	c.click(`a[rel=next]`)
	c.click(`//a[.="Deny…"]`)
	c.run(chromedp.SendKeys(`input[name=reason]`, "not ours"))
	sign("not ours")
	if x, err := w.clientAs("producer").Get(t.Context(), wire.GetRequest{EffectID: denied.EffectID}); err != nil || x.Reason != events.ReasonApprovalDenied || x.Detail != "not ours" {
		t.Errorf("%s %s %v", x.Reason, x.Detail, err)
	}

	w.pay("shop", "r", "3", "bob", 7000)
	w.pay("shop", "r", "4", "carla", 8000)
	c.visit("/approvals")
	c.waitForText("denied before")
	c.run(chromedp.Click(`label.every input`))
	c.waitForText("Review 1 selected")
	c.run(chromedp.Click(`input[data-denied]`))
	c.click(`button[value=approve]`)
	c.waitForText("Approve 2 effects, USD 150.00?")
	c.waitForText("The same payload was denied")
	sign("Approve: 2 sent")

	// An operator settles an unknown effect as no_effect.
	lost := w.payWithLostResponse("r", "lost", "dora", 900)
	c.visit(w.invite("operator"))
	c.click(`form[data-passkey] button:enabled`)
	c.run(chromedp.WaitVisible(".top nav"))
	c.visit("/effects/" + string(lost.EffectID))
	c.run(chromedp.Click(`//summary[.="Record the outcome"]`), chromedp.SendKeys(`input[name=source]`, "the books"), chromedp.SendKeys(`input[name=reference]`, "page 7"),
		chromedp.Click(`input[value=no_effect]`))
	c.click(`form[action$="/settle"] button`)
	c.waitForText("USD 9.00 → USD 0.00")
	sign("with the reference page 7")

	c.run(chromedp.Click(`details.who summary`))
	c.navigate(chromedp.Evaluate[chromedp.Void](`document.querySelector("form[action='/sign-out'] button").click()`))
	c.waitForText("Sign in with a passkey")
	c.click(`form[data-passkey] button:enabled`)
	c.run(chromedp.WaitVisible(".top nav"))
}
