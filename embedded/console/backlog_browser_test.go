//go:build system || soak

package console_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestRetryAndDismissInBrowser(t *testing.T) {
	tiertest.System(t)
	var accepts, paid atomic.Int64
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) {
		if accepts.Load() == 0 {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		paid.Add(1)
	})
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/pay.yaml", `{name: pay, version: 1, resource: "invoice/${payload.invoice}", cost: {usd_cents: "1250"},
  input: {type: object, required: [invoice], additionalProperties: false, properties: {invoice: {type: string}}},
  exposes: [invoice], adapter: {kind: http, method: POST, url: "`+service.URL+`"},
  outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}, {when: response.status == 429, outcome: no_effect, retry: true}]}`)
	})
	// A step has no minute of grace after an operator's attempt.
	failTwice := func(invoices ...string) {
		accepts.Store(0)
		for _, invoice := range invoices {
			x, _ := w.submit("shop", "pay", invoice, map[string]any{"invoice": invoice}, wire.WaitTerminal)
			x, err := client.Call[wire.RetryRequest, wire.Effect](t.Context(), w.clientAs("operator"), wire.EffectRetry, wire.RetryRequest{EffectID: x.EffectID})
			if err != nil {
				t.Fatal(err)
			}
			w.producer.Get(t.Context(), wire.GetRequest{EffectID: x.EffectID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
		}
		accepts.Store(1)
	}
	failTwice("A", "B", "C", "D")
	b := openChromium(w)
	b.signIn("operator")
	b.waitForText("pay: 4 not retried, USD 50.00")
	b.checkAccessibility("an item")
	b.setViewport(1000, false)
	confirm := func(question, result string) {
		b.waitForText(question)
		if strings.HasPrefix(question, "Dismiss") {
			b.run(chromedp.SendKeys(`input[name=reason]`, "paid by hand"))
		}
		b.click("main form.dock button")
		b.waitForText(result)
		b.visit("/")
	}
	const retry, dismiss, example = `//main//a[.="Retry…"]`, `//main//a[.="Dismiss…"]`, `(//section[@id="attention-pay-not_retried"]//a[@class="what"])[1]`
	b.click(example)
	b.click(dismiss)
	confirm("Dismiss 1 step, USD 12.50?", "Dismissed 1 step, USD 12.50")

	b.click(dismiss)
	b.checkAccessibility("a confirmation")
	b.setViewport(400, false)
	failTwice("E", "F", "G") // newer than the confirmation
	confirm("Dismiss 3 steps, USD 37.50?", "Dismissed 3 steps, USD 37.50")

	b.waitForText("pay: 3 not retried, USD 37.50")
	b.click(example)
	b.click(retry)
	confirm("Retry 1 step, USD 12.50?", "Retried 1 step, USD 12.50")
	b.click(retry)
	confirm("Retry 2 steps, USD 25.00?", "Retried 2 steps, USD 25.00")
	b.visit("/effects?outcome=succeeded")
	b.waitForText("3 effects match")
	if got := paid.Load(); got != 3 {
		t.Errorf("the service made %d payments, want 3", got)
	}
}
