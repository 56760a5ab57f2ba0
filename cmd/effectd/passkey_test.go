package main

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/porttest"
)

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
	e := &env{process: testProcess{}, out: &out, err: &errs, now: time.Now}
	if err := listPasskeys(e, "main/ann", []events.Passkey{{ID: "-AbC"}}); err != nil {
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
