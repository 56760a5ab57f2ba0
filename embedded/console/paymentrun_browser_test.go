//go:build system || soak

package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// inspectLayout checks that the page is accessible, and that no amount is split across lines. It saves
// screenshots if EFFECTD_PICTURES names a directory.
func (w *window) inspectLayout(name string) {
	w.Helper()
	const splitAmounts = `(() => {
		const split = [], texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
		while (texts.nextNode()) for (const m of texts.currentNode.data.matchAll(/USD [\d,.]*\d/g)) {
			const r = new Range();
			r.setStart(texts.currentNode, m.index);
			r.setEnd(texts.currentNode, m.index + m[0].length);
			if (!texts.currentNode.parentElement.closest("pre") && new Set([...r.getClientRects()].map((box) => box.top)).size > 1) split.push(texts.currentNode.data);
		}
		return split;
	})()`
	for _, width := range []int64{390, 1200} {
		w.setViewport(width, false)
		if got := runWithResult(w, chromedp.Evaluate[[]string](splitAmounts)); len(got) > 0 {
			w.Errorf("%s at %d pixels splits the amounts in %q, want none", name, width, got)
		}
		if dir := os.Getenv("EFFECTD_PICTURES"); dir != "" {
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d.png", name, width)), runWithResult(w, chromedp.FullScreenshot(100)), 0o644); err != nil {
				w.Fatal(err)
			}
		}
	}
	w.checkAccessibility(name)
}

func TestPaymentRunInBrowser(t *testing.T) {
	tiertest.Soak(t)
	w := newInvoiceFixture(t)
	o, selection := w.newPasskeyApprover("operator"), url.Values{}
	for _, x := range w.requestBatch(77) {
		selection.Add("effect", string(x.EffectID))
	}
	returned, late := w.payInvoice("inv-returned", "acme", 1600, http.StatusOK), w.newLateJob()
	o.confirm(returned, "correct", o.review(returned, "correct", "cost.usd_cents", "0", "release_key", "1"))
	lost := w.payInvoice("inv-lost", "globex", 4200, http.StatusBadGateway)
	w.payInvoice("inv-lost-2", "acme", 3100, http.StatusBadGateway)
	w.payInvoice("inv-busy", "initech", 800, http.StatusTooManyRequests)

	b := openChromium(w.fixture)
	b.signIn("operator")
	for name, path := range map[string]string{"needs": "/", "run": "/effects?run=jan", "effects": "/effects?state=settled", "task": "/task?id=shop", "returned": pathOf(returned)} {
		b.visit(path)
		b.inspectLayout(name)
	}
	for verb, x := range map[string]wire.Effect{"settle": lost, "correct": late} {
		b.visit(pathOf(x))
		b.run(chromedp.Click("#do-"+verb+" summary"), chromedp.Evaluate[chromedp.Void](`document.querySelectorAll("#do-`+verb+` input:not([type=hidden])").forEach((i) => {
			if (i.type !== "text") i.checked = i.type === "checkbox" || i.value === "succeeded";
			else i.value = i.name.startsWith("cost.") ? "`+map[string]string{"settle": "43", "correct": "0"}[verb]+`" : "bank-7";
		})`))
		b.inspectLayout(verb + "-form")
		b.click("#do-" + verb + " button.primary")
		b.waitForText("Evidence: bank-7")
		b.inspectLayout(verb + "-review")
	}

	b.addAuthenticator()
	b.visit(b.invite("approver"))
	b.click("form[data-passkey] button:enabled")
	for name, path := range map[string]string{"inbox": "/approvals", "single": "/approvals/sign?effect=" + selection.Get("effect")} {
		b.visit(path)
		b.inspectLayout(name)
	}
	b.visit("/approvals/sign?" + selection.Encode())
	for width, most := range map[int64]int{390: 8000, 1200: 4500} {
		b.setViewport(width, false)
		if got := runWithResult(b, chromedp.Evaluate[int]("document.documentElement.scrollHeight")); got > most {
			t.Errorf("80 payments at %d pixels are %d pixels tall, want at most %d", width, got, most)
		}
	}
	b.inspectLayout("batch")
	b.click("form[data-passkey] button:enabled")
	b.waitForText("79 sent")
	b.inspectLayout("results")
}
