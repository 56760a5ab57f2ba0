package console_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An operator resolves a backlog in a real browser, and an auditor reviews the earlier state.
func TestNight(t *testing.T) {
	tiertest.System(t)
	w := busy(t)
	b := chromium(w)
	b.signIn("operator")

	b.until("USD 35.70 held by 2 unknown effects")
	if title := find(b, chromedp.Title()); title != "(5) Needs you · effectd" {
		t.Errorf("the title is %q", title)
	}
	b.follows(`//a[contains(., "account/mallory")]`)
	b.until("Possibly done, and nothing proves it")
	b.follows(`//button[.="Ask the service"]`)
	b.until("Done: settled: succeeded.")
	b.until("reconciled")

	// A live page shows changes made elsewhere without a full reload.
	unknown := w.unknown()
	b.opens("/effects/" + string(unknown))
	b.until("follows the ledger")
	b.does(chromedp.Evaluate[chromedp.Void]("void (window.mark = 'the same page')"))
	if x, err := w.as("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: unknown}); err != nil || x.State != wire.StateSettled {
		t.Fatal(x.State, err)
	}
	b.until("What proves it")
	if mark := find(b, chromedp.Evaluate[string]("window.mark")); mark != "the same page" {
		t.Errorf("the page was loaded again: %q", mark)
	}

	// Reconcile all unknown effects from the overview.
	w.lose("night", "invoice-20", "rosa", 300)
	w.lose("night", "invoice-21", "sam", 200)
	b.opens("/")
	b.follows(`//button[.="Ask about all…"]`)
	b.until("Ask the service: 2 effects, USD 5.00?")
	b.follows(`main button[value=reconcile]`)
	b.until("Ask the service: 2 of 2 done")

	// Revoke in bulk after confirming the count.
	b.opens("/effects?state=prepared")
	b.does(chromedp.Click(`input[name=all]`))
	b.follows(`button[value=revoke]`)
	b.until("Revoke: 3 effects, USD 2\u202f755.00?")
	b.does(chromedp.SendKeys(`input[name=reason]`, "the shop is closed"))
	b.follows(`main button[value=revoke]`)
	b.until("Revoke: 3 of 3 done")
	list, err := w.as("operator").List(t.Context(), wire.ListRequest{State: "refused"})
	if err != nil || len(list.Items) != 3 || list.Items[0].Reason != events.ReasonRevoked || list.Items[0].Detail != "the shop is closed" {
		t.Errorf("%+v, %v", list.Items, err)
	}
	b.opens("/")
	if text := b.until("91 %"); strings.Contains(text, "unknown effect") || strings.Contains(text, "approval\n") {
		t.Errorf("the overview still lists open work:\n%s", text)
	}

	// An auditor views the earlier state.
	before := list.Items[len(list.Items)-1].CreatedAt
	b.signIn("auditor")
	b.opens("/?at=" + before.String())
	b.until("Past state")
	b.until("held by 2 unknown effects")
	b.follows(`//a[contains(., "account/mallory")]`)
	if text := b.until("Possibly done, and nothing proves it"); strings.Contains(text, "reconcile started") || strings.Contains(text, "Ask the service") {
		t.Errorf("the past page shows later events or offers actions:\n%s", text)
	}
	b.follows(`//a[.="Back to now"]`)
	b.until("What proves it")
}

// Every page fits a phone screen without horizontal overflow, and has no serious axe violations.
func TestEverybodyReads(t *testing.T) {
	tiertest.System(t)
	w := busy(t)
	b := chromium(w)
	// if it is missing, the test skips at the end
	axe, _ := os.ReadFile("../../bin/node_modules/axe-core/axe.min.js")
	w.lose("r", "long", strings.Repeat("A long name without a gap", 40), 10)
	waits, err := w.as("approver").Pending(t.Context(), wire.PendingRequest{Limit: 1})
	if err != nil || len(waits.Pending) != 1 {
		t.Fatal(len(waits.Pending), err)
	}
	for who, paths := range map[string][]string{
		"operator": {"/", "/effects", "/effects?state=unknown", "/effects/" + string(w.unknown()), "/approvals", "/tasks", "/operations", "/operations/charge", "/nowhere"},
		"approver": {"/approvals", "/approvals/sign?effect=" + string(waits.Pending[0].EffectID), w.invite("approver")},
		"auditor":  {"/log", "/?at=1s"},
	} {
		b.signIn(who)
		for _, path := range paths {
			for _, look := range []struct {
				name  string
				width int64
				dark  bool
			}{{"phone", 360, true}, {"wide", 2000, false}} {
				b.looks(look.width, look.dark)
				b.opens(path)
				if cut := find(b, chromedp.Evaluate[int]("document.documentElement.scrollWidth - innerWidth")); cut > 0 {
					t.Errorf("%s as %s, %s: overflows by %d pixels", path, who, look.name, cut)
				}
				if len(axe) == 0 {
					continue
				}
				found := find(b, chromedp.Evaluate[[]string](string(axe)+`;axe.run({resultTypes: ["violations"]}).then((r) => r.violations.filter((v) => v.impact == "serious" || v.impact == "critical")
					.map((v) => v.id + ": " + v.nodes.slice(0, 3).map((n) => n.html.slice(0, 200) + " " + n.failureSummary).join("; ")))`, chromedp.EvalAwaitPromise))
				for _, f := range found {
					t.Errorf("%s of %s, %s: %s", path, who, look.name, f)
				}
			}
		}
	}
	if len(axe) == 0 {
		t.Skip("needs axe-core in bin: .ci/run installs it")
	}
}

// Without JavaScript, pages are readable and actions that need no signature work.
func TestWithoutScript(t *testing.T) {
	tiertest.System(t)
	w := busy(t)
	b := chromium(w)
	if _, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}); err != nil {
		t.Fatal(err)
	}
	b.signIn("operator")
	b.until("held by 2 unknown effects")
	b.follows(`//a[contains(., "account/mallory")]`)
	b.until("What happened")
	b.follows(`//button[.="Ask the service"]`)
	b.until("Done: settled: succeeded.")
}

// An unknown effect can be found and reconciled with only the keyboard.
func TestKeyboard(t *testing.T) {
	tiertest.System(t)
	w := busy(t)
	b := chromium(w)
	b.signIn("operator")
	b.until("follows the ledger")
	press := func(keys ...string) {
		t.Helper()
		for _, k := range keys {
			b.does(chromedp.KeyEvent(k))
		}
	}
	press("?")
	b.until("Next and previous")
	press("\r") // activates the Close button
	b.leaves(chromedp.KeyEvent("e"))
	b.until("Older effects")
	b.until("follows the ledger") // the scripts have loaded
	b.leaves(chromedp.KeyEvent("h"))
	b.until("held by 2 unknown effects")
	b.until("follows the ledger")
	press("j", "j", "k")
	b.leaves(chromedp.KeyEvent("\r"))
	b.until("Possibly done, and nothing proves it")
	for focus := ""; focus != "Ask the service"; {
		press("\t")
		focus = find(b, chromedp.Evaluate[string]("document.activeElement.innerText || ''"))
	}
	b.leaves(chromedp.KeyEvent("\r"))
	b.until("Done: settled: succeeded.")
}

// User input is always rendered as text (C5).
func TestUsersText(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	evil := `<script>document.title="owned"</script><img src=x onerror='document.title="owned"'>"><a href="/?at=1">` + "\u202eKO\u202c"
	x := w.lose("run", "evil", evil, 10)
	long := w.note(strings.Repeat(evil, 500))
	b := w.signedIn("operator")
	for _, path := range []string{"/", "/effects", "/effects/" + string(x.EffectID), "/effects/" + string(long.EffectID), "/effects?resource=" + "%22%3E%3Cscript%3E"} {
		status, text := b.get(path)
		want(t, path, status, http.StatusOK, text)
		if strings.Contains(text, "<script>") || strings.Contains(text, "<img src=x") || strings.Contains(text, "\u202e") {
			t.Errorf("%s contains unescaped user input", path)
		}
	}
	status, text := b.get("/effects")
	if want(t, "a long name", status, http.StatusOK, text); len(text) > 40_000 {
		t.Errorf("a list of two effects has %d bytes", len(text))
	}
	if tiertest.Pick(true, false, false) {
		return // the rest needs a browser
	}
	c := chromium(w)
	c.signIn("operator")
	c.opens("/effects/" + string(x.EffectID))
	if title := find(c, chromedp.Title()); !strings.HasSuffix(title, "effectd") || strings.HasPrefix(title, "owned") {
		t.Errorf("the title is %q", title)
	}
	if !strings.Contains(c.until(""), fmt.Sprintf(`\u{%x}KO`, 0x202e)) {
		t.Error("the bidi override character is not escaped")
	}
}
