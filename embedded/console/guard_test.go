package console_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
)

// checkResponse checks a response's status, and that its body contains each of the given strings.
func checkResponse(t testing.TB, what string, status, wanted int, text string, words ...string) {
	t.Helper()
	if status != wanted {
		t.Errorf("%s: %d, want %d\n%s", what, status, wanted, text)
	}
	for _, w := range words {
		if !strings.Contains(text, w) {
			t.Errorf("%s: body does not contain %q\n%s", what, w, text)
		}
	}
}

// A sign-in link works only once. Opening the link does not consume it, but clicking the button on
// its page does (invariant C3). A session ends when its user is removed (invariant C4).
func TestSignInLinkWorksOnceAndSessionEndsWhenUserIsRemoved(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := &browser{fixture: w}
	status, text := b.get("/")
	checkResponse(t, "no session", status, http.StatusUnauthorized, text, "effectd console")
	status, text = b.send(http.MethodGet, "/effects?state=unknown", nil, "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate")
	checkResponse(t, "cross-site navigation", status, http.StatusOK, text, `content="0; url=/effects?state=unknown"`)
	link := strings.TrimPrefix(w.requestSignInLink("auditor"), w.url)
	for range 3 {
		status, text = b.get(link)
		checkResponse(t, "a preview of the link", status, http.StatusOK, text, "main/auditor")
	}
	status, text = b.send(http.MethodPost, link, nil, "Origin", "https://evil.example")
	checkResponse(t, "cross-site sign-in", status, http.StatusForbidden, text)
	status, text = b.post(link, nil)
	checkResponse(t, "sign-in", status, http.StatusSeeOther, text)
	if c := b.cookies[0]; !c.HttpOnly || c.SameSite != http.SameSiteStrictMode {
		t.Errorf("cookie is not HttpOnly and SameSite=Strict: %s", c)
	}
	status, text = b.get("/")
	checkResponse(t, "signed in", status, http.StatusOK, text, "auditor", "Nothing needs you")
	status, text = (&browser{fixture: w}).post(link, nil)
	checkResponse(t, "reused link", status, http.StatusGone, text, "This sign-in link has already been used")

	h, err := home.Open(w.dir, "")
	if err == nil {
		err = h.RemoveUser("main", "auditor")
	}
	if err == nil {
		err = w.node.Reload(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	status, text = b.get("/effects")
	checkResponse(t, "removed user", status, http.StatusUnauthorized, text)
}

// Requesting a sign-in link requires the user's key, and cannot be done from a browser.
func TestSignInLinkRequiresUserKey(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	_, err := console.Link(t.Context(), http.DefaultClient, w.url, "", "main/operator", w.newSigner("producer"))
	if err == nil || !strings.Contains(err.Error(), "not valid for user") {
		t.Errorf("signed with another key: %v", err)
	}
	var signed policy.Signed
	_, err = console.Link(t.Context(), http.DefaultClient, w.url, "", "main/operator", func(text string) (policy.Signed, error) {
		var err error
		signed, err = w.newSigner("operator")(strings.Replace(text, "localhost", "elsewhere", 1))
		return signed, err
	})
	if err == nil || !strings.Contains(err.Error(), "a different console") {
		t.Errorf("signed for another console: %v", err)
	}
	status, text := (&browser{fixture: w}).post("/sign-in/challenges", nil)
	checkResponse(t, "challenge requested from a browser", status, http.StatusForbidden, text)
}

// A request that does not come from a console page cannot change anything (invariant C2).
func TestCrossSiteRequestsAreRejected(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := w.newSignedInBrowser("operator")
	good := url.Values{"token": {b.csrfToken()}}
	for _, c := range []struct {
		what    string
		form    url.Values
		headers []string
		status  int
	}{
		{"another host", good, []string{"Host", "evil.example"}, http.StatusMisdirectedRequest},
		{"another origin", good, []string{"Origin", "https://evil.example"}, http.StatusForbidden},
		{"another port of this machine", good, []string{"Origin", "http://localhost:1"}, http.StatusForbidden},
		{"no origin", good, []string{"Origin", ""}, http.StatusForbidden},
		{"opaque origin", good, []string{"Origin", "null"}, http.StatusForbidden},
		{"no token", nil, nil, http.StatusForbidden},
		{"wrong token", url.Values{"token": {"guess"}}, nil, http.StatusForbidden},
	} {
		status, text := b.send(http.MethodPost, "/sign-out", c.form, c.headers...)
		checkResponse(t, c.what, status, c.status, text)
		status, text = b.get("/")
		if status != http.StatusOK {
			t.Fatalf("%s signed out: %d\n%s", c.what, status, text)
		}
	}
	before := b.cookies
	status, text := b.post("/sign-out", good)
	checkResponse(t, "same-origin request", status, http.StatusSeeOther, text)
	b.cookies = before
	status, text = b.get("/")
	checkResponse(t, "cookie of a closed session", status, http.StatusUnauthorized, text)
}

// A candidate policy is tested against past effects without being applied.
func TestPolicyTrialIsNotApplied(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.pay("shop", "r", "small", "alice", 100)
	w.pay("shop", "r", "large", "bob", 9000)
	b := w.newSignedInBrowser("auditor")
	token := b.csrfToken()
	status, text := b.post("/policy", url.Values{"token": {token}, "policy": {strings.Replace(fixturePolicy, "> 5000", "> 50000", 1)}})
	checkResponse(t, "more permissive policy", status, http.StatusOK, text, "1 of 2 effects would have been decided differently", "1 from <b>request approval</b> to <b>commit</b>", "account/bob")
	// Retest the same policy after the log has grown.
	for _, known := range []string{"1 of 2", "2 of 3"} {
		if known == "2 of 3" {
			w.pay("shop", "r", "larger", "carol", 9500)
		}
		status, text = b.post("/policy", url.Values{"token": {token}, "policy": {strings.Replace(fixturePolicy, "> 5000", "> 50000", 1)}})
		checkResponse(t, "more permissive policy, retested", status, http.StatusOK, text, known+" effects would have been decided differently")
	}
	status, text = b.post("/policy", url.Values{"token": {token}, "policy": {"permit (principal, action, resource) when { context.payload.nothing };"}})
	checkResponse(t, "invalid policy", status, http.StatusOK, text, "nothing", `role="alert"`)
	status, text = b.get("/policy")
	checkResponse(t, "current policy", status, http.StatusOK, text, "&gt; 5000 }", "revision 2")
	operator := w.newSignedInBrowser("operator")
	for _, path := range []string{"/policy", "/log", "/?at=1"} {
		status, text = operator.get(path)
		checkResponse(t, path+" for an operator", status, http.StatusForbidden, text, "Only auditors with log access")
	}
}

// A browser can be signed in as several users, but only one of them is active at a time.
func TestBrowserCanSwitchBetweenSignedInUsers(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	waits := w.pay("shop", "r", "large", "bob", 9000)
	b := w.newSignedInBrowser("operator")
	if status, text := b.post(strings.TrimPrefix(w.requestSignInLink("approver"), w.url), nil); status != http.StatusSeeOther {
		t.Fatalf("%d\n%s", status, text)
	}
	status, text := b.get("/approvals/sign?effect=" + string(waits.EffectID))
	checkResponse(t, "an approver", status, http.StatusOK, text, "effectd approve "+string(waits.EffectID)+" --as approver</pre>", "effectd deny "+string(waits.EffectID)+" --as approver", "more than USD 50.00 is looked at", "Switch to main/operator")
	_, text = b.get("/approvals/sign?effect=" + string(waits.EffectID) + "&effect=%3Breboot")
	if strings.Contains(text, ";reboot") {
		t.Error("a displayed command contains input from the URL")
	}
	status, text = b.post("/switch", url.Values{"token": {b.csrfToken()}, "user": {"main/auditor"}})
	checkResponse(t, "a user who is not signed in", status, http.StatusForbidden, text)
	status, text = b.post("/switch", url.Values{"token": {b.csrfToken()}, "user": {"main/operator"}})
	checkResponse(t, "the other user", status, http.StatusSeeOther, text)
	status, text = b.get("/approvals")
	checkResponse(t, "an operator", status, http.StatusOK, text, "effectd console --as approver")
	before := b.cookies
	b.post("/sign-out", url.Values{"token": {b.csrfToken()}})
	b.cookies = before
	status, text = b.get("/")
	checkResponse(t, "signed out", status, http.StatusUnauthorized, text)
}

// If the ledger is untrusted, the console still displays its contents, but reports the problem and
// refuses to make changes.
func TestUntrustedLedgerIsReadOnly(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	waits := w.pay("shop", "r", "large", "bob", 9000)
	b := w.newSignedInBrowser("operator")
	// Load the effect's page first, so that the node reads the effect's log entry while it still
	// trusts the log.
	status, text := b.get("/effects/" + string(waits.EffectID))
	checkResponse(t, "the effect before", status, http.StatusOK, text)
	w.node.Distrust("distrusted by the test")
	status, text = b.get("/")
	checkResponse(t, "overview", status, http.StatusOK, text, "The ledger is unhealthy", "distrusted by the test", "account/bob")
	status, _ = b.post("/act", url.Values{"token": {b.csrfToken()}, "do": {"revoke"}, "effect": {string(waits.EffectID)}, "reason": {"x"}})
	if status != http.StatusSeeOther {
		t.Errorf("revoke: %d", status)
	}
	status, text = b.get("/effects/" + string(waits.EffectID))
	checkResponse(t, "the effect", status, http.StatusOK, text, "ledger_untrusted", "awaiting approval")
}

// The time filters accept relative times and times without a zone. The form for viewing a past
// state preserves the current filters.
func TestTimeFiltersAcceptRelativeAndLocalTimes(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.pay("shop", "r", "1", "alice", 100)
	b := w.newSignedInBrowser("auditor")
	for path, there := range map[string]bool{"/effects?since=1h": true, "/effects?until=1h": false, "/effects?since=2020-01-31T08:00": true, "/effects?until=2020-01-31T08:00:00Z": false} {
		if status, text := b.get(path); status != http.StatusOK || strings.Contains(text, "account/alice</a>") != there {
			t.Errorf("%s: %d, want the effect: %v\n%s", path, status, there, text)
		}
	}
	status, text := b.get("/effects?state=settled&at=999999")
	checkResponse(t, "a position that the log has not reached", status, http.StatusBadRequest, text, "the log ends at")
	status, text = b.get("/effects?state=settled")
	checkResponse(t, "form for past states", status, http.StatusOK, text, `<form><input type="hidden" name="state" value="settled">`)
}
