package console_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/tiertest"
)

// startRealProvider runs oidc-provider for a console, and returns the console's settings. The
// provider is on 127.0.0.1 and the console on localhost, which browsers treat as different sites.
func startRealProvider(w *fixture) (settings string) {
	module, _ := filepath.Abs("../../bin/services/npm/node_modules/oidc-provider/lib/index.js")
	if _, err := os.Stat(module); err != nil {
		w.Skip("needs oidc-provider: run .ci/services")
	}
	address := fmt.Sprint("127.0.0.1:", porttest.Free(w))
	callback := "http://" + strings.Replace(w.options.Console, "127.0.0.1", "localhost", 1) + "/sign-in/oidc/callback"
	provider := exec.Command("node", "testdata/provider.mjs", module, address, callback)
	out, err := provider.StdoutPipe()
	if err == nil {
		err = provider.Start()
	}
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() {
		_ = provider.Process.Kill()
		_ = provider.Wait()
	})
	for lines := bufio.NewScanner(out); lines.Text() != "listening"; {
		if !lines.Scan() {
			w.Fatal("the provider exited, want it to listen")
		}
	}
	go io.Copy(io.Discard, out)
	return "console: {oidc: {issuer: 'http://" + address + "', client_id: console, client_secret: 'client+secret:with/specials', required: true}}\n"
}

// signInAtProvider completes single sign-on, starting from the console's sign-in page.
func (w *window) signInAtProvider(name string) {
	w.Helper()
	w.click(`//a[.="Sign in with single sign-on"]`)
	w.run(chromedp.SendKeys(`input[name=login]`, name), chromedp.SendKeys(`input[name=password]`, "any"))
	w.click(`button[type=submit]`)
	w.click(`button[type=submit]`) // consent
	w.run(chromedp.WaitVisible(".top nav"))
}

// Finance signs in through a real provider, which later confirms the session without showing a page.
func TestFinanceSignsInThroughProvider(t *testing.T) {
	tiertest.Soak(t)
	var settings string
	w := newFixture(t, withFixedConsolePort, withUsers(home.NewUser{Principal: "finance", Role: events.RoleAuditor, Email: "finance@example.org"}),
		func(w *fixture) {
			settings = startRealProvider(w)
			w.config += settings
		})
	w.pay("shop", "r", "1", "alice", 1234)
	c := openChromium(w)
	c.visit("/effects?state=settled")
	c.signInAtProvider("finance")
	c.waitForText("account/alice")

	file, checked := filepath.Join(w.dir, "sessions.json"), regexp.MustCompile(`"checked":"[^"]*"`)
	saved, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	overdue := fmt.Sprintf(`"checked":%q`, time.Now().Add(-2*time.Hour).Format(time.RFC3339))
	w.writeFile("sessions.json", checked.ReplaceAllString(string(saved), overdue))
	w.restart(settings)
	c.visit("/operations")
	c.waitForText("charge")
	if saved, err = os.ReadFile(file); err != nil || !checked.Match(saved) || strings.Contains(string(saved), overdue) {
		t.Errorf("sessions = %s, %v; want one that the provider has just confirmed", saved, err)
	}
}

// The second approver gets the amount and the payee, follows the link, and signs.
func TestSecondApproverIsNotifiedAndSigns(t *testing.T) {
	tiertest.Soak(t)
	m := newMailroom(t)
	w := newFixture(t, withTwoGroups, func(w *fixture) {
		w.config += "notify: [{url: '" + m.URL + "/finance', groups: [main/finance], details: true}]\n"
	})
	c := openChromium(w)
	c.addAuthenticator()
	c.visit(w.invite("fred"))
	c.click(`form[data-passkey] button:enabled`)
	c.navigate(chromedp.Evaluate[chromedp.Void](`document.querySelector("form[action='/sign-out'] button").click()`))

	w.openTask("suppliers", 5_000_000)
	x := w.pay("suppliers", "r", "1", "acme", 2_500_000)
	for _, name := range []string{"lea", "fay"} {
		a := w.newPasskeyApprover(name)
		a.sign(a.getSigningPage(x))
	}
	got := m.await("finance", x, "has 2 of 3 approvals")
	if !strings.Contains(got.Text, "USD 25,000.00") || !strings.Contains(got.Text, "account/acme") {
		t.Errorf("message = %q, want the amount and the payee", got.Text)
	}
	c.navigate(chromedp.Navigate(got.Link))
	c.click(`form[data-passkey=sign-in] button:enabled`)
	c.waitForText("USD 25,000.00")
	c.click(`form[data-passkey=sign] button:enabled`)
	if got := w.awaitTerminal(x); got.Outcome != events.OutcomeSucceeded || got.Permit.Approver != "main/fred" {
		t.Errorf("effect = %s, want it to succeed with Fred's approval", events.CanonicalOf(got))
	}
}
