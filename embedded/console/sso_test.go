package console_test

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/ssotest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

// withFixedConsolePort lets the console keep its address across restarts.
func withFixedConsolePort(w *fixture) { w.options.Console = fmt.Sprint("127.0.0.1:", porttest.Free(w)) }

// withUsers adds users before the node starts.
func withUsers(users ...home.NewUser) func(*fixture) {
	return func(w *fixture) {
		for _, u := range users {
			if _, _, err := w.openHome().AddUser(u); err != nil {
				w.Fatal(err)
			}
		}
	}
}

func (f *fixture) openHome() *home.Home {
	f.Helper()
	h, err := home.Open(f.dir, "")
	if err != nil {
		f.Fatal(err)
	}
	return h
}

// restart restarts the node with further lines in effectd.yaml.
func (f *fixture) restart(settings string) {
	f.Helper()
	for _, c := range f.users {
		c.Close()
	}
	clear(f.users)
	if err := f.node.Stop(f.Context()); err != nil {
		f.Fatal(err)
	}
	f.writeFile("effectd.yaml", "node: node-1\n"+settings)
	node, err := embedded.Start(f.Context(), f.options)
	if err != nil {
		f.Fatal(err)
	}
	f.node = node
	f.producer = f.clientAs("producer")
}

// reloadAfter loads the files after a change to them.
func (f *fixture) reloadAfter(err error) {
	f.Helper()
	if err == nil {
		err = f.node.Reload(f.Context())
	}
	if err != nil {
		f.Fatal(err)
	}
}

// newSSOFixture returns a ledger with single sign-on, in which Ana is an approver and Finn an auditor.
func newSSOFixture(t *testing.T, settings string) (*fixture, *ssotest.Provider) {
	p := ssotest.New(t)
	return newFixture(t, withFixedConsolePort, func(w *fixture) { w.config += "console: {oidc: " + p.Settings(settings) + "}\n" },
		withUsers(home.NewUser{Principal: "ana", Role: events.RoleApprover, Email: "Ana@example.org"},
			home.NewUser{Principal: "finn", Role: events.RoleAuditor, Email: "finn@example.org"})), p
}

var ana, finn = ssotest.As("1", "ana@example.org"), ssotest.As("2", "finn@example.org")

// visitProvider begins single sign-on, and returns the path to which the provider sends the browser.
func (b *browser) visitProvider(p *ssotest.Provider, as ssotest.Behavior, next string) string {
	b.Helper()
	p.Set(as)
	if status, text := b.get("/sign-in/oidc?next=" + url.QueryEscape(next)); status != http.StatusSeeOther {
		b.Fatalf("begin single sign-on: %d, want a redirect\n%s", status, text)
	}
	return p.Authorize(b, b.location)
}

func (f *fixture) newSSOBrowser(p *ssotest.Provider, as ssotest.Behavior) *browser {
	f.Helper()
	b := &browser{fixture: f}
	status, text := b.get(b.visitProvider(p, as, ""))
	checkResponse(f, "single sign-on", status, http.StatusSeeOther, text)
	return b
}

// wantUser checks who is signed in. An empty name means nobody.
func (b *browser) wantUser(when, want string) {
	b.Helper()
	_, text := b.get("/")
	_, text, _ = strings.Cut(text, "Signed in as <b>")
	if got, _, _ := strings.Cut(text, "</b>"); got != want {
		b.Errorf("%s: signed in as %q, want %q", when, got, want)
	}
}

func (b *browser) signInWithPasskey(d *rehearsal.Device) (int, string) {
	b.Helper()
	var statement string
	if _, text := b.post("/sign-in/passkeys/challenges", nil); json.Unmarshal([]byte(text), &statement) != nil {
		b.Fatalf("challenge = %s, want a JSON string", text)
	}
	return b.post("/sign-in/passkeys", passkeyForm(*d.Sign(statement), "statement", statement))
}

func TestSingleSignOnAcceptsOnlyProvenIdentities(t *testing.T) {
	t.Parallel()
	w, p := newSSOFixture(t, "")
	w.newSSOBrowser(p, ana.With("email", "ANA@example.org")).wantUser("first sign-in", "ana")
	withUserInfo := func(b ssotest.Behavior, info ssotest.Behavior) ssotest.Behavior {
		b.UserInfo = info.Claims
		return b
	}
	for _, c := range []struct {
		what string
		as   ssotest.Behavior
		want string
	}{
		{"replayed token", ssotest.Behavior{Claims: ana.Claims, IsReplay: true}, "issued for another sign-in"},
		{"forged token", ssotest.Behavior{Claims: ana.Claims, IsForged: true}, "failed to verify"},
		{"expired token", ana.With("exp", time.Now().Add(-time.Minute).Unix()), "expired"},
		{"no nonce", ana.With("nonce", nil), "issued for another sign-in"},
		{"another issuer", ana.With("iss", "https://id.example.org"), "different provider"},
		{"another audience", ana.With("aud", "shop"), "expected audience"},
		{"a further audience", ana.With("aud", []string{ssotest.ClientID, "shop"}), "another client"},
		{"another party", ana.With("azp", "shop"), "another client"},
		{"no subject", ana.With("sub", nil), "no subject"},
		{"unverified address", ana.With("email_verified", false), "has not verified"},
		{"unverified as a string", ana.With("email_verified", "false"), "has not verified"},
		{"no statement about the address", ana.With("email_verified", nil), "trust_email"},
		{"no address", ana.With("email", nil), "no email address"},
		{"UserInfo of another account", withUserInfo(ana.With("email", nil), finn), "another account"},
		{"unknown address", ssotest.As("3", "<b>eve@example.org"), "&lt;b&gt;eve"},
		{"reassigned address", ana.With("sub", "3"), "another account has signed in"},
		{"an account that takes another address", finn.With("sub", "1"), "another user&#39;s email address"},
		{"canceled at the provider", ssotest.Behavior{}, "login_required"},
	} {
		b := &browser{fixture: w}
		status, text := b.get(b.visitProvider(p, c.as, ""))
		checkResponse(t, c.what, status, http.StatusForbidden, text, c.want)
		b.wantUser(c.what, "")
	}
	w.newSSOBrowser(p, withUserInfo(finn.With("email", nil), finn)).wantUser("address only in UserInfo", "finn")

	b, other := &browser{fixture: w}, &browser{fixture: w}
	callback := b.visitProvider(p, ana, "/effects?state=unknown")
	other.visitProvider(p, ana, "")
	status, text := other.get(callback)
	checkResponse(t, "another browser's response", status, http.StatusForbidden, text, "another browser")
	before := b.cookies
	if b.get(callback); b.location != "/effects?state=unknown" {
		t.Errorf("redirected to %q, want the requested page", b.location)
	}
	status, text = (&browser{fixture: w, cookies: before}).get(callback)
	checkResponse(t, "replayed response", status, http.StatusForbidden, text, "already been used")
	status, text = b.get(b.visitProvider(p, ana, "") + "&iss=https://id.example.org")
	checkResponse(t, "another provider's response", status, http.StatusForbidden, text, "another provider")
	for _, next := range []string{"https://example.org/", "//example.org", `/\example.org`, "/\t/example.org", "/a/..//example.org", "/#/../\t/example.org", "javascript:1"} {
		if b.get(b.visitProvider(p, ana, next)); b.location != "/" && b.location != "/example.org" {
			t.Errorf("next=%q redirected to %q, want a page of the console", next, b.location)
		}
	}

	// The account is in the log, so it needs nothing else from the data directory.
	if err := os.Remove(filepath.Join(w.dir, "sessions.json")); err != nil {
		t.Fatal(err)
	}
	w.writeFile("secrets/OIDC_SECRET", ssotest.ClientSecret+"\n")
	w.restart("console: {oidc: " + strings.Replace(p.Settings("trust_email: true"), ssotest.ClientSecret, "OIDC_SECRET", 1) + "}\n")
	w.newSSOBrowser(p, ana.With("email_verified", nil)).wantUser("with trust_email", "ana")
	for what, as := range map[string]ssotest.Behavior{"unverified": ana.With("email_verified", false), "reassigned": ana.With("sub", "3")} {
		status, text = b.get(b.visitProvider(p, as, ""))
		checkResponse(t, what+" with trust_email", status, http.StatusForbidden, text)
	}
}

// A log that was rolled back can contain a user who has been removed since.
func TestUntrustedLedgerRefusesSingleSignOn(t *testing.T) {
	t.Parallel()
	w, p := newSSOFixture(t, "")
	b := w.newSSOBrowser(p, ana)
	b.wantUser("while the ledger is trusted", "ana")
	w.node.Distrust("distrusted by the test")
	b.wantUser("an earlier session", "")
	status, text := b.get(b.visitProvider(p, ana, ""))
	checkResponse(t, "a new sign-in", status, http.StatusForbidden, text, "not trusted")
}

// With required single sign-on, a passkey still approves but no longer signs in. The session itself
// does neither (invariant C14), and the provider is not needed to pay.
func TestRequiredSingleSignOn(t *testing.T) {
	t.Parallel()
	w, p := newSSOFixture(t, "")
	linked, earlier := w.newSignedInBrowser("operator"), w.newPasskeyApprover("approver")
	w.restart("console: {oidc: " + p.Settings("required: true") + "}\n")
	linked.wantUser("an earlier link", "")
	earlier.wantUser("an earlier passkey", "")
	status, text := earlier.signInWithPasskey(earlier.device)
	checkResponse(t, "passkey", status, http.StatusForbidden, text, "requires single sign-on")

	p.Set(ssotest.Behavior{IsOffline: true})
	status, text = linked.get("/sign-in/oidc")
	checkResponse(t, "outage", status, http.StatusBadGateway, text, "Single sign-on is unavailable")
	if x := w.pay("shop", "r", "small", "bob", 100); x.Outcome != events.OutcomeSucceeded {
		t.Errorf("outcome during the outage = %q, want succeeded", x.Outcome)
	}
	token, err := home.ReadSecret(w.openHome().ConsoleTokenFile())
	if err != nil {
		t.Fatal(err)
	}
	for _, wrong := range []string{"", "guess"} {
		if _, err := console.Link(t.Context(), http.DefaultClient, w.url, wrong, "main/operator", w.newSigner("operator")); err == nil || !strings.Contains(err.Error(), "requires single sign-on") {
			t.Errorf("link with the token %q: %v, want a refusal", wrong, err)
		}
	}
	link, err := console.Link(t.Context(), http.DefaultClient, w.url, token, "main/operator", w.newSigner("operator"))
	if err != nil {
		t.Fatal(err)
	}
	linked.post(strings.TrimPrefix(link, w.url), nil)
	linked.wantUser("on the node's machine", "operator")

	a := approver{w.newSSOBrowser(p, ana), rehearsal.NewDevice("ana's phone", w.url)}
	x := w.pay("shop", "r", "large", "bob", 9000)
	made, key := a.device.Register("none")
	status, text = a.post("/invitations/none", passkeyForm(made, "public_key", key, "token", a.csrfToken()))
	checkResponse(t, "registration without an invitation", status, http.StatusBadRequest, text, "not registered")
	pending, err := w.clientAs("ana").Pending(t.Context(), wire.PendingRequest{})
	if err != nil {
		t.Fatal(err)
	}
	statement := withNonce(t, pending.Pending[0].Statement)
	for _, signature := range []events.WebAuthn{{}, *a.device.Sign(statement), *earlier.device.Sign(statement)} {
		a.post("/approvals/sign", passkeyForm(signature, "token", a.csrfToken(), "statement", statement, "effect", string(x.EffectID), "stated", statement))
	}
	a.post("/act", url.Values{"token": {a.csrfToken()}, "do": {"approve"}, "effect": {string(x.EffectID)}, "sure": {"1"}})
	if got, err := w.producer.Get(t.Context(), wire.GetRequest{EffectID: x.EffectID}); err != nil || got.State != wire.StatePrepared {
		t.Fatalf("state without Ana's passkey = %q, %v; want prepared", got.State, err)
	}
	invited := &browser{fixture: w}
	invited.register(a.device, w.invite("ana"))
	invited.wantUser("after an invitation", "")
	a.sign(a.getSigningPage(x))
	if got := w.awaitTerminal(x); got.Outcome != events.OutcomeSucceeded {
		t.Errorf("outcome with Ana's passkey = %q, want succeeded", got.Outcome)
	}
}

// A restart neither ends nor revives a session (invariant C4).
func TestSessionsSurviveRestart(t *testing.T) {
	t.Parallel()
	w, p := newSSOFixture(t, "")
	laptop := rehearsal.NewDevice("laptop", w.url)
	(&browser{fixture: w}).register(laptop, w.invite("auditor"))
	byLink, bySSO, byPasskey, removed := w.newSignedInBrowser("auditor"), w.newSSOBrowser(p, ana), &browser{fixture: w}, w.newSSOBrowser(p, finn)
	byPasskey.signInWithPasskey(laptop)
	kept, left := w.newSSOBrowser(p, ana), w.newSignedInBrowser("operator")
	kept.post(strings.TrimPrefix(w.requestSignInLink("operator"), w.url), nil)
	token, stolen := kept.csrfToken(), &browser{fixture: w, cookies: slices.Clone(left.cookies)}
	left.post("/sign-out", url.Values{"token": {left.csrfToken()}})

	w.restart("console: {oidc: " + p.Settings("") + "}\n")
	stolen.wantUser("signed out", "")
	for b, name := range map[*browser]string{byLink: "auditor", byPasskey: "auditor", bySSO: "ana", removed: "finn", kept: "operator"} {
		b.wantUser("after a restart", name)
	}
	kept.post("/switch", url.Values{"token": {token}, "user": {"main/ana"}})
	kept.wantUser("after a switch", "ana")

	w.reloadAfter(w.openHome().RemoveUser("main", "finn"))
	removed.wantUser("removed", "")
	status, text := removed.get(removed.visitProvider(p, finn, ""))
	checkResponse(t, "removed", status, http.StatusForbidden, text, "no current user")
	for _, name := range []events.Principal{"auditor", "ana"} {
		rotation, err := w.openHome().RotateUntil("main", name, "", 0)
		w.reloadAfter(err)
		w.reloadAfter(rotation.Finish())
	}
	for _, b := range []*browser{byLink, byPasskey, bySSO} {
		b.wantUser("after a key rotation", "")
	}
	status, text = bySSO.get(bySSO.visitProvider(p, ana.With("sub", "3"), ""))
	checkResponse(t, "reassigned after a key rotation", status, http.StatusForbidden, text)
}
