//go:build system || soak

package console_test

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// With EFFECTD_TEST_SCREENSHOTS, the test saves each page in that directory.
func TestSearchBoxInBrowser(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w, last := newCustomerFixture(t, http.StatusBadRequest, "")
	b := openChromium(w)
	b.signIn("auditor")
	b.setViewport(1280, false)
	save := func(name string) {
		if dir := os.Getenv("EFFECTD_TEST_SCREENSHOTS"); dir != "" {
			b.saveScreenshot(filepath.Join(dir, name+".png"), true)
		}
	}
	b.navigate(chromedp.SendKeys("#find", "cus_42\r"))
	b.waitForText("3 effects match")
	save("customer")
	b.navigate(chromedp.SendKeys("#find", markup+"\r"))
	b.waitForText("number: " + markup)
	if runWithResult(b, chromedp.Evaluate[bool](`!!window.injected || !!document.querySelector("main img")`)) {
		t.Error("a value became markup, want it to stay text")
	}
	save("markup")
	b.visit("/effects?field=customer%3Dcus_42")
	b.waitForText("2 effects match")
	save("field")
	b.checkAccessibility("effects by field")
	b.setViewport(1280, false)
	b.visit("/?at=" + last.Position.String())
	b.waitForText("Work that is not done")
	save("past")
}
