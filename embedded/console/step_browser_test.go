//go:build system || soak

package console_test

import (
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestRequestAgainInBrowser(t *testing.T) {
	tiertest.System(t)
	const task = `<b>"new" & co`
	w := newKeylessFixture(t)
	w.openTask(task, 10_000)
	one, backlog := w.request("<i>A", http.StatusPaymentRequired), w.request("B", http.StatusPaymentRequired)
	w.request("C", http.StatusPaymentRequired)
	late := w.request("D", http.StatusOK)
	w.supersede(late)
	b := openChromium(w.fixture)
	check := func(what, text string) {
		t.Helper()
		b.waitForText(text)
		b.setViewport(1000, false)
		b.checkAccessibility(what)
		b.setViewport(1000, false)
	}
	const requestAgain = `//main//a[.="Request again…"]`
	b.signIn("operator")
	check("the items", "pay: 3 failed, USD 27.00")
	b.visit(pathOf(late))
	check("a superseded step", "USD 6.00")

	b.visit(pathOf(one))
	check("a declined step", "invoice/<i>A")
	b.click(requestAgain)
	b.waitForText("Request again: 1 step, USD 9.00?")
	b.click(`//main//a[.="Retry"]`)
	b.waitForText("Left out: 1 step")
	b.click(`//main//a[.="Request again"]`)
	b.waitForText("The producer may have been given a final answer")
	b.click("main form.dock button")
	b.waitForText("Requested again: 1 step, USD 9.00")
	w.awaitLatest(one)
	b.visit(pathOf(one))
	check("an earlier attempt", "This step: done")

	b.visit("/")
	b.click(requestAgain)
	b.run(chromedp.Click("#other-task summary"), chromedp.SendKeys("#other-task [name=task]", task))
	b.click("#other-task button")
	check("the confirmation", "in task "+task)
	b.click("main form.dock button")
	check("the result", "Requested again: 2 steps, USD 18.00")
	if got := w.awaitLatest(backlog); got.TaskID != task || got.Fate != wire.FateDone {
		t.Errorf("the step is %s in task %q, want done in %q", got.Fate, got.TaskID, task)
	}
	b.visit("/effects?outcome=succeeded")
	b.waitForText("4 effects match")
	if got := w.paid.Load(); got != 4 {
		t.Errorf("the service made %d payments, want 4", got)
	}
}
