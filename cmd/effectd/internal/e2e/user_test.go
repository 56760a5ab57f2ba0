package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An expired user is rejected, even on a connection that was opened before the expiry.
func TestExpiredUserIsRejected(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	node := serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("user", "add", "--role", "auditor", "--expires", "yesterday", "guest").want(t, 2).wantStderr(t, "--expires")
	const lifetime = 4 * time.Second
	began := time.Now()
	do("user", "add", "--role", "auditor", "--expires", lifetime.String(), "guest").want(t, 0)
	switch before, err := client.Dial(parseReadyLine(t, node).NATSURL, filepath.Join(dir, "keys", "guest.nk"), "main", "guest"); {
	case err == nil:
		defer before.Close()
		ended := before.Conn().StatusChanged(nats.RECONNECTING, nats.CLOSED)
		eventually(t, "the existing connection is closed", func() bool { return len(ended) > 0 || !before.Conn().IsConnected() })
	case time.Since(began) < lifetime: // on a stalled machine, the user may have expired already
		t.Fatal(err)
	}
	do("user", "list").want(t, 0).wantStdout(t, "EXPIRES")
	eventually(t, "the user is refused", func() bool { return do("list", "--as", "guest").code != 0 })
	stopNode(t, node)
}

// The owner invites an approver, the approver registers a passkey, and the owner later removes the
// passkey.
func TestPasskeyInviteAndRemoval(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	effectd(t, "user", "invite", "approver", "--data", dir).want(t, 4).wantStderr(t, "effectd serve")
	serve(t, dir, "--console", "127.0.0.1:0")
	effectd(t, "user", "invite", "nobody", "--data", dir).want(t, 1).wantStderr(t, "user list")
	effectd(t, "user", "invite", "producer", "--data", dir).want(t, 1).wantStderr(t, "cannot sign decisions")
	made := decodeJSON[struct {
		URL   string         `json:"url"`
		User  events.Actor   `json:"user"`
		Until events.Instant `json:"until"`
	}](t, effectd(t, "user", "invite", "approver", "--json", "--data", dir).want(t, 0))
	at, _, ok := strings.Cut(made.URL, "/invitations/")
	if !ok || made.User != "main/approver" {
		t.Fatalf("%+v", made)
	}
	phone := registerPasskeyOnPhone(t, made.URL)
	if r := effectd(t, "user", "remove-passkey", "approver", "--data", dir).want(t, 0); !strings.Contains(r.out, phone.ID) || !strings.Contains(r.out, at) {
		t.Errorf("the list of passkeys: %s", r.out)
	}
	effectd(t, "user", "remove-passkey", "approver", "another", "--data", dir).want(t, 1).wantStderr(t, "0 passkeys")
	effectd(t, "user", "remove-passkey", "approver", phone.ID[:8], "--data", dir).want(t, 0)
	effectd(t, "user", "remove-passkey", "approver", "--data", dir).want(t, 0).wantStderr(t, "does not have any passkeys")
	effectd(t, "verify", "--data", dir).want(t, 0)
}

// The owner adds a user for single sign-on, and can still sign in on the node's machine while the
// provider is down.
func TestRequiredSingleSignOnLeavesLocalLink(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	settings := fmt.Sprintf("console: {oidc: {issuer: 'http://127.0.0.1:%d', client_id: a, client_secret: b, required: true}}\n", porttest.Free(t))
	if err := os.WriteFile(filepath.Join(dir, "effectd.yaml"), []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir, "--console", "127.0.0.1:0")
	effectd(t, "user", "add", "ana", "--role", "auditor", "--email", "Ana@example.org", "--data", dir).want(t, 0)
	effectd(t, "user", "add", "twin", "--role", "auditor", "--email", "ana@example.org", "--data", dir).want(t, 1).wantStderr(t, "main/ana has the same address")
	if r := effectd(t, "user", "list", "--data", dir).want(t, 0); !strings.Contains(r.out, "ana@example.org") || strings.Contains(r.out, "twin") {
		t.Errorf("users = %s, want only Ana's address", r.out)
	}
	registerPasskeyOnPhone(t, strings.TrimSpace(effectd(t, "user", "invite", "ana", "--data", dir).want(t, 0).out))
	at, _, _ := strings.Cut(effectd(t, "console", "--data", dir).want(t, 0).out, "/sign-in/")
	effectd(t, "console", "--url", at, "--nkey", filepath.Join(dir, "keys", "operator.nk")).want(t, 1).wantStderr(t, "requires single sign-on")
	effectd(t, "verify", "--data", dir).want(t, 0)
}

// One passkey ID in 64 begins with a hyphen.
func TestPasskeyIDWithHyphenCanBeGiven(t *testing.T) {
	t.Parallel()
	var out, errs strings.Builder
	e := &cli.Env{Process: testProcess{}, Out: &out, Err: &errs, Now: time.Now}
	if err := owner.ListPasskeys(e, "main/ann", []events.Passkey{{ID: "-AbC"}}); err != nil {
		t.Fatal(err)
	}
	cmdResult{err: errs.String()}.wantStderr(t, "-- ID")
	effectd(t, "user", "remove-passkey", "approver", "--data", newLedgerDir(t), "--", "-AbC").want(t, 4).wantStderr(t, "effectd serve")
}

// registerPasskeyOnPhone opens an invitation and registers a passkey, as a browser does.
func registerPasskeyOnPhone(t *testing.T, invitation string) *rehearsal.Device {
	t.Helper()
	at, secret, _ := strings.Cut(invitation, "/invitations/")
	phone := rehearsal.NewDevice("phone", at)
	w, key := phone.Register(secret)
	form := url.Values{"authenticator_data": {w.AuthenticatorData}, "client_data_json": {w.ClientDataJSON}, "credential_id": {w.CredentialID}, "public_key": {key}}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, invitation, strings.NewReader(form.Encode()))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Origin", at)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	answer, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusSeeOther {
		t.Fatalf("not registered: %s", answer.Status)
	}
	return phone
}

// A producerFixture is a test ledger in which a producer holds a task and has one effect. The
// effect has a permit, but has not been admitted yet.
type producerFixture struct {
	t    *testing.T
	dir  string
	node *backgroundCmd
	held wire.Effect
}

func newProducerFixture(t *testing.T, dir string) *producerFixture {
	t.Helper()
	s := &producerFixture{t: t, dir: dir, node: serve(t, dir)}
	s.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	s.held = decodeJSON[wire.Effect](t, s.sendFixedRequest("prepare").want(t, 0))
	return s
}

func (p *producerFixture) runCommand(args ...string) cmdResult {
	p.t.Helper()
	return effectd(p.t, append(args, "--data", p.dir)...)
}

// sendFixedRequest runs the command in args with a fixed task, step and payload, so that every call
// refers to the same effect.
func (p *producerFixture) sendFixedRequest(args ...string) cmdResult {
	p.t.Helper()
	return p.runCommand(append(args, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "c", "--json", `{"account":"a","amount":5}`)...)
}

// withNodeStopped stops the node, calls f, and restarts the node.
func (p *producerFixture) withNodeStopped(f func()) {
	p.t.Helper()
	p.node.signalAndWait(p.t, syscall.SIGTERM)
	f()
	p.node = serve(p.t, p.dir)
}

// wantSameUser checks that the producer still owns its task and its effect.
func (p *producerFixture) wantSameUser() {
	p.t.Helper()
	p.runCommand("task", "get", "shop", "--as", "producer").want(p.t, 0).wantStdout(p.t, "main/producer")
	p.runCommand("admit", string(p.held.EffectID)).want(p.t, 0)
	p.runCommand("prepare", "-t", "shop", "-o", "charge", "--run-id", "r", "--step", "later", `{"account":"a","amount":6}`).want(p.t, 0)
	p.runCommand("verify").want(p.t, 0)
}

// wantNewUser checks that the ledger treats the producer as a new user, who has no access to the
// old user's task or effect.
func (p *producerFixture) wantNewUser() {
	p.t.Helper()
	// The effect becomes `refused` as soon as the ledger records that the old user was removed.
	again := p.sendFixedRequest("submit", "--wait", "none")
	if e := decodeJSON[wire.Effect](p.t, again); e.EffectID != p.held.EffectID || e.State != wire.StatePermitted && e.State != wire.StateRefused {
		p.t.Errorf("a repeat by the new user: %+v", e)
	}
	for what, args := range map[string][]string{
		"admits the old user's effect": {"admit", string(p.held.EffectID)},
		"reads the old user's effect":  {"get", string(p.held.EffectID), "--as", "producer"},
		"reads the old user's task":    {"task", "get", "shop", "--as", "producer"},
		"uses the old user's task":     {"prepare", "-t", "shop", "-o", "charge", `{"account":"a","amount":6}`},
		"cancels the old user's run":   {"run", "cancel", "r"},
	} {
		if r := p.runCommand(args...); r.code != 1 {
			p.t.Errorf("the new user %s: %d %s%s", what, r.code, r.out, r.err)
		}
	}
	p.runCommand("verify").want(p.t, 0)
}

// A user who is removed and re-added while the node is stopped is treated as a new user.
func TestRecreatedUserInheritsNothing(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	s := newProducerFixture(t, dir)
	s.withNodeStopped(func() {
		s.runCommand("user", "remove", "producer").want(t, 0)
		s.runCommand("user", "add", "--role", "producer", "producer").want(t, 0)
	})
	s.wantNewUser()
}

// A user keeps their identity after a key rotation, whether or not the node is running. The
// previous key is rejected.
func TestUserKeepsIdentityAfterRotation(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	s := newProducerFixture(t, dir)
	s.withNodeStopped(func() {
		s.runCommand("user", "rotate", "producer").want(t, 0)
		s.runCommand("user", "rotate", "producer").want(t, 0)
	})
	s.runCommand("user", "rotate", "producer").want(t, 0).wantStdout(t, "rejects the previous key")
	s.wantSameUser()
}
