package effecttest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const tokenLife = 30 * 24 * time.Hour

// issueExpiringToken issues a token to the producer, which expires after tokenLife of ledger time.
func issueExpiringToken(t *testing.T, r *testnode.Fixture) string {
	t.Helper()
	users, err := r.OpenHome().Users()
	testnode.Must(t, err)
	producer := users[slices.IndexFunc(users, func(u events.User) bool { return u.Principal == "producer" })]
	token, _, err := r.OpenHome().IssueToken(producer, r.Status().Time.Add(tokenLife))
	testnode.Must(t, err)
	r.Reload()
	return token
}

func useToken(t *testing.T, r *testnode.Fixture, token string) {
	t.Helper()
	_, err := r.NewHTTPAPIClient(token).Status(t.Context())
	testnode.Must(t, err)
}

func TestExpiringTokenIsAnnounced(t *testing.T) {
	t.Parallel()
	receiver, r := newNotifyReceiver(t), testnode.New(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "notify: {url: \""+receiver.URL+"\"}\n")
	r.Opts.Console = "127.0.0.1:0"
	skip := r.UseSkippingClock()
	r.Start()
	token := issueExpiringToken(t, r)
	check := func(when string, want int) {
		t.Helper()
		if got := r.CountFindings("token_ends"); got != want {
			t.Fatalf("%s: %d warnings, want %d; ends = %+v", when, got, want, r.Status().Ends)
		}
	}
	skip(tokenLife * 8 / 10)
	useToken(t, r, token)
	check("before the last tenth", 0)

	r.Stop()
	r.Remove("ends.json")
	r.Start()
	useToken(t, r, token)
	check("after the token's age was read from the log", 0)

	r.Stop()
	skip(tokenLife * 11 / 100)
	r.Start()
	check("after a restart in the last tenth", 1)
	testnode.Eventually(t, "the token is notified", func() bool { return receiver.count("attention", "effectd user token --expires 30d producer") == 1 })
	if got := r.Metric(`effectd_ends_soon{kind="token"}`); got != "1" {
		t.Errorf("effectd_ends_soon = %q, want 1", got)
	}
	useToken(t, r, issueExpiringToken(t, r))
	check("after the renewal", 0)
}

// A standby serves reads itself, so the leader learns of such a use only from its report.
func TestTokenThatOnlyStandbySeesIsAnnounced(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	leader := testnode.New(t, testnode.NewService(t))
	skip := testnode.UseSkippingClock(&leader.Opts)
	leader.Start()
	token := issueExpiringToken(t, leader)
	leader.Stop()
	x := leader.SwitchToExternalServer()
	skip(tokenLife * 95 / 100)
	leader.Opts.FailoverTimeout = time.Minute
	leader.Start()
	t.Cleanup(leader.Stop)
	standby := x.Join(leader)
	standby.Opts.Console = "127.0.0.1:0"
	standby.Restart()
	useToken(t, standby, token)
	testnode.Eventually(t, "the leader warns", func() bool {
		return strings.Contains(leader.Node.Standing().Warnings, "effectd user token --expires 30d")
	})
}

func TestExpiringClientCertificateIsAnnounced(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t), "url: URL/charges}", "url: 'https://127.0.0.1:1/charges', tls: {cert: CERT, key: KEY}}\nsecrets: [CERT, KEY]")
	authority, secrets := certtest.New(t), filepath.Join(r.Dir, "secrets")
	testnode.Must(t, os.MkdirAll(secrets, 0o700))
	issue := func(left time.Duration) {
		dir := t.TempDir()
		authority.Issue(t, dir, "client.test", time.Now().Add(left))
		testnode.Must(t, os.Rename(filepath.Join(dir, "server.pem"), filepath.Join(secrets, "CERT")))
		testnode.Must(t, os.Rename(filepath.Join(dir, "server.key"), filepath.Join(secrets, "KEY")))
	}
	issue(time.Hour)
	r.Start()
	r.CheckProblemReported("a new version of operation charge with credential_identity", "warning")

	issue(90 * 24 * time.Hour)
	testnode.Eventually(t, "the warning ends", func() bool { return len(r.Status().Findings) == 0 })
	ends := r.Status().Ends
	i := slices.IndexFunc(ends, func(e wire.End) bool { return e.Kind == "client_certificate" })
	if i < 0 {
		t.Fatalf("ends = %+v, want the certificate", ends)
	}
	for _, node := range []string{"running", "stopped"} {
		if out, code := r.RunEffectd("doctor", "--data", r.Dir); code != 0 || !strings.Contains(out, ends[i].Message) {
			t.Errorf("doctor of a %s node: exit code %d, want 0, and %q in\n%s", node, code, ends[i].Message, out)
		}
		r.Stop()
	}
}
