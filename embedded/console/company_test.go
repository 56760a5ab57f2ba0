//go:build system || soak

package console_test

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/sso"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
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

// Finance signs in through a real provider, and exports last month's payments in Berlin time with
// their approvers. The ledger is simulated, so that it can have a last month.
func TestFinanceExportsLastMonth(t *testing.T) {
	tiertest.Soak(t)
	w := &fixture{TB: t}
	withFixedConsolePort(w)
	settings, err := home.ParseConfig("effectd.yaml", []byte(startRealProvider(w)))
	if err != nil {
		t.Fatal(err)
	}
	oidc, world := settings.Console.OIDC, rehearsal.New()
	do := func(c aggregate.Command) events.EffectID {
		d := world.Do(c)
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		return d.EffectID
	}
	users := slices.Clone(world.State.Users())
	users[slices.IndexFunc(users, func(u events.User) bool { return u.Principal == rehearsal.Auditor.Principal })].Email = "finance@example.org"
	do(aggregate.ChangeAccess{Users: users})
	do(aggregate.PinAccount{Email: "finance@example.org", Account: events.Account{Issuer: oidc.Issuer, Subject: "finance"}})
	open := world.OpenTask(rehearsal.Operator, "suppliers", "", events.Amounts{"usd_cents": 1e9, "wires": 1000}, rehearsal.Producer)
	open.ExpiresAt = rehearsal.Start.Add(90 * 24 * time.Hour)
	do(open)
	// In Berlin, the second and third payments are in February.
	for i, at := range []string{"2026-01-31T22:30:00Z", "2026-01-31T23:30:00Z", "2026-02-28T22:30:00Z", "2026-02-28T23:30:00Z"} {
		world.At, _ = events.ParseTime(at)
		submit := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "suppliers", Operation: "wire",
			Payload: events.Raw(`{"account":"acme","amount":12500}`), SealedContext: rehearsal.Sealed("run", events.CausalID(fmt.Sprint(i)))})
		submit.Admit = true
		id := do(submit)
		do(world.Approve(rehearsal.Approver, id))
		do(world.Claim(id))
		do(world.Report(id, events.OutcomeSucceeded, nil))
	}
	world.At = world.At.Add(5 * 24 * time.Hour)

	config := console.Config{Logger: slog.New(slog.NewTextHandler(t.Output(), nil)), Provider: sso.New(oidc, func() string { return oidc.ClientSecret }, time.Now)}
	newSimulatedFixture(t, world, func(n console.Node) console.Node { config.Node = n; return n })
	handler, err := console.New(config)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", w.options.Console)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	t.Cleanup(func() { _ = server.Close() })
	w.url = "http://" + strings.Replace(w.options.Console, "127.0.0.1", "localhost", 1)

	c, downloads := openChromium(w), t.TempDir()
	if _, err := chromedp.Call(c.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: downloads}); err != nil {
		t.Fatal(err)
	}
	c.visit("/spend")
	c.signInAtProvider("finance")
	c.run(chromedp.SendKeys(`input[name=timezone]`, "Europe/Berlin"))
	c.click(`form.range button`)
	c.click(`//a[.="Last month"]`)
	c.run(chromedp.Click("#download-effects"))
	var file []byte
	// The browser reserves the name with an empty file, which it replaces when the download is complete.
	for deadline := time.Now().Add(waitTimeout); len(file) == 0; time.Sleep(20 * time.Millisecond) {
		if names, _ := filepath.Glob(filepath.Join(downloads, "*.csv")); len(names) > 0 {
			file, _ = os.ReadFile(names[0])
		}
		if time.Now().After(deadline) {
			t.Fatal("no file was downloaded, want the export")
		}
	}
	for column, want := range map[string][]string{"created_local": {"2026-02-28 23:30:00", "2026-02-01 00:30:00"}, "approvers": {"approver", "approver"}} {
		if got := readColumn(t, string(file), column); !slices.Equal(got, want) {
			t.Errorf("%s = %q, want %q", column, got, want)
		}
	}
}
