//go:build system || soak

package console_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestLogFiltersInBrowser(t *testing.T) {
	tiertest.System(t)
	w, paid, waiting := newInvestigatedFixture(t)
	b := openChromium(w)
	b.signIn("auditor")
	b.setViewport(1200, false)
	look := func(name, want, unwanted string) {
		t.Helper()
		b.waitForText(want)
		if text := runWithResult(b, chromedp.Evaluate[string](`document.querySelector("main .log, #summary, main table").innerText`)); strings.Contains(text, unwanted) {
			t.Errorf("%s has %q, want none:\n%s", name, unwanted, text)
		}
		if dir := os.Getenv("EFFECTD_TEST_SCREENSHOTS"); dir != "" {
			b.saveScreenshot(filepath.Join(dir, name+".png"), true)
		}
	}
	b.visit("/log")
	b.run(chromedp.SendKeys("[name=since]", "1h"), chromedp.Click("[name=changes]"))
	b.click(".filter button")
	look("changes", "> 3000", "settled")
	b.run(chromedp.SendKeys("[name=actor]", "operator"))
	b.click(".filter button")
	look("actor", "paused", "policy-changed")
	b.click(`//a[.="Clear"]`)
	b.run(chromedp.Click("#more summary"), chromedp.SetValue("[name=type]", "settled"), chromedp.SendKeys("[name=task]", "shop"))
	b.click(".filter button")
	look("type", "succeeded", "prepared")
	b.click(`.log a[href="` + pathOf(paid) + `"]`)
	look("allowed", "Rule producers-pay", "Approval required")
	b.click("#rules a")
	b.waitForText("Revisions")
	b.visit("/policy")
	look("policy", "> 3000", "cannot")
	b.visit(pathOf(waiting))
	b.run(chromedp.Click(`//summary[.="auditor"]`))
	b.click("button[value=absolute]")
	b.run(chromedp.Click("#history > summary"))
	look("absolute", "it expires 20", " ago")
}
