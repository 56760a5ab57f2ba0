package effecttest

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/ssotest"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A browser is an HTTP client with a session on a node's console.
type browser struct {
	testing.TB
	at string
	http.Client
}

func newBrowser(r *testnode.Fixture) *browser {
	r.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		r.Fatal(err)
	}
	return &browser{TB: r, at: r.Node.Ready().ConsoleURL, Client: http.Client{Jar: jar}}
}

// fetch requests a page, follows any redirects and returns the response body. If form is not nil,
// it is sent in a POST request.
func (b *browser) fetch(path string, form url.Values) string {
	b.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(b.Context(), method, b.at+path, strings.NewReader(form.Encode()))
	if err != nil {
		b.Fatal(err)
	}
	if form != nil {
		r.Header.Set("Origin", b.at)
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	answer, err := b.Do(r)
	if err != nil {
		b.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		b.Fatal(err)
	}
	return string(text)
}

// extractHiddenFields returns the first value of each named hidden field in page.
func extractHiddenFields(t testing.TB, page string, names ...string) url.Values {
	t.Helper()
	form := url.Values{}
	for _, name := range names {
		_, value, found := strings.Cut(page, `name="`+name+`" value="`)
		if !found {
			t.Fatalf("the page has no field %s:\n%s", name, page)
		}
		value, _, _ = strings.Cut(value, `"`)
		form.Set(name, html.UnescapeString(value))
	}
	return form
}

// withAssertion adds a device's WebAuthn response to form.
func withAssertion(form url.Values, w *events.WebAuthn) url.Values {
	for name, value := range map[string]string{"authenticator_data": w.AuthenticatorData, "client_data_json": w.ClientDataJSON, "credential_id": w.CredentialID, "signature": w.Signature} {
		form.Set(name, value)
	}
	return form
}

// checkContains checks that page contains each of the words.
func checkContains(t testing.TB, page string, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(page, w) {
			t.Errorf("the page does not contain %q:\n%s", w, page)
		}
	}
}

// On a standby's console, users can view the ledger, register a passkey, sign in and approve
// effects. The standby forwards their commands to the leader.
func TestStandbyConsoleForwardsCommandsToLeader(t *testing.T) {
	t.Parallel()
	x, writer, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	writer.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	writer.Reload()
	paid := writer.Submit("r", "paid")
	standby.Stop()
	standby.Opts.Console = "127.0.0.1:0"
	standby.Start()

	operator := newBrowser(standby)
	link, err := console.Link(t.Context(), http.DefaultClient, operator.at, "", "main/operator", func(text string) (policy.Signed, error) {
		seed, err := os.ReadFile(filepath.Join(writer.Dir, "keys", "operator.nk"))
		if err != nil {
			return policy.Signed{}, err
		}
		return policy.Sign([]byte(strings.TrimSpace(string(seed))), text)
	})
	if err != nil {
		t.Fatal(err)
	}
	page := operator.fetch(strings.TrimPrefix(link, operator.at), url.Values{})
	checkContains(t, page, "standby: it serves reads")
	revoke := extractHiddenFields(t, page, "token")
	revoke.Set("do", "revoke")
	revoke.Set("effect", string(paid.EffectID))
	revoke.Set("reason", "x")
	checkContains(t, operator.fetch("/act", revoke), "too_late", "account/a-1")

	approver, phone := newBrowser(standby), rehearsal.NewDevice("phone", operator.at)
	secret := invite(standby, writer, "approver")
	made, key := phone.Register(secret)
	form := withAssertion(url.Values{"public_key": {key}}, &made)
	checkContains(t, approver.fetch("/invitations/"+secret, form), "Nothing awaits your approval")
	waits := submitForApproval(writer, "large", 2000)
	testnode.Eventually(t, "the standby shows the pending approval", func() bool {
		return strings.Contains(approver.fetch("/approvals", nil), string(waits.EffectID))
	})
	page = approver.fetch("/approvals/sign?do=approve&effect="+string(waits.EffectID), nil)
	form = extractHiddenFields(t, page, "token", "do", "statement", "effect", "stated")
	checkContains(t, approver.fetch("/approvals/sign", withAssertion(form, phone.Sign(form.Get("statement")))), "Done: ", "with a signed approval")
	e, err := writer.UserClient("producer").Get(t.Context(), wire.GetRequest{EffectID: waits.EffectID, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil || e.Permit.Approver != "main/approver" || e.Outcome != events.OutcomeSucceeded {
		t.Errorf("%v %s", err, testnode.FormatEffect(e))
	}

	again, challenge := newBrowser(standby), ""
	if err := json.Unmarshal([]byte(again.fetch("/sign-in/passkeys/challenges", url.Values{})), &challenge); err != nil {
		t.Fatal(err)
	}
	checkContains(t, again.fetch("/sign-in/passkeys", withAssertion(url.Values{"statement": {challenge}}, phone.Sign(challenge))), "Needs you", "approver")

	x.FailOver(t, writer, standby) // the session remains valid after the failover
	checkContains(t, operator.fetch("/act", revoke), "too_late")
}

// The first sign-in pins an account on every node, even if it happens on a standby.
func TestAccountIsPinnedOnEveryNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, writer, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	if _, _, err := writer.OpenHome().AddUser(home.NewUser{Principal: "ana", Role: events.RoleAuditor, Email: "ana@example.org"}); err != nil {
		t.Fatal(err)
	}
	writer.Reload()
	p := ssotest.New(t)
	signIn := func(r *testnode.Fixture, subject string) string {
		r.Stop()
		settings, _ := os.ReadFile(filepath.Join(r.Dir, "effectd.yaml")) // a node that has joined may have none
		r.WriteFile("effectd.yaml", string(settings)+"\nconsole: {oidc: "+p.Settings("")+"}\n")
		r.Opts.Console = "127.0.0.1:0"
		r.Start()
		p.Set(ssotest.As(subject, "ana@example.org"))
		return newBrowser(r).fetch("/sign-in/oidc", nil)
	}
	checkContains(t, signIn(standby, "1"), "Signed in as <b>ana</b>", "standby: it serves reads")
	checkContains(t, signIn(writer, "2"), "another account has signed in")
}

// If the console's address has changed, the node logs a warning at startup that lists the users
// whose passkeys do not work at the new address.
func TestConsoleAddressChangeWarnsAboutPasskeys(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.Opts.Console = fmt.Sprint("127.0.0.1:", porttest.Free(t))
	r.Start()
	who, secret := newBrowser(r), invite(r, r, "approver")
	made, key := rehearsal.NewDevice("phone", who.at).Register(secret)
	checkContains(t, who.fetch("/invitations/"+secret, withAssertion(url.Values{"public_key": {key}}, &made)), "Nothing awaits your approval")
	var logged bytes.Buffer
	r.Stop()
	r.Opts.Console = "127.0.0.1:0" // never the first port, which stays reserved
	r.Opts.Logger = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
	r.Start()
	moved := r.Node.Ready().ConsoleURL
	r.Stop()
	if text := logged.String(); moved == who.at || !strings.Contains(text, "invite those users again") || !strings.Contains(text, "main/approver") || !strings.Contains(text, moved) {
		t.Errorf("from %s to %s: %s", who.at, moved, text)
	}
}

// invite creates an invitation for a user to register a passkey on this node's console.
func invite(r *testnode.Fixture, owner *testnode.Fixture, who events.Principal) (secret string) {
	r.Helper()
	users, err := owner.OpenHome().Users()
	if err != nil {
		r.Fatal(err)
	}
	for _, u := range users {
		if u.Principal == who {
			secret, err := r.OpenHome().Invite(home.Invitation{User: events.ActorOf(u.Tenant, who), PublicKey: u.PublicKey, InvitedBy: "the test", Until: events.InstantOf(time.Now().Add(time.Hour))})
			if err != nil {
				r.Fatal(err)
			}
			return secret
		}
	}
	r.Fatal("no user ", who)
	return ""
}
