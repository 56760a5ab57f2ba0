package operation

import (
	"slices"
	"strings"
	"testing"
)

const webIdentityAuth = `auth: {kind: aws_sigv4, service: s3, region: r, role_arn: "arn:aws:iam::123456789012:role/pay", web_identity_token: TOKEN}`

// A permit binds every secret's value, except for those that another program may renew (invariant
// O14).
func TestFingerprintOmitsOnlyRenewedSecrets(t *testing.T) {
	const secrets, both = "secrets: [KEY, TOKEN]\n", `headers: {X-Key: "${secret.KEY}", X-Token: "${secret.TOKEN}"}`
	const withKey = webIdentityAuth + "\n" + `headers: {X-Key: "${secret.KEY}"}`
	key, seen := []byte("key"), map[string]bool{}
	for _, c := range []struct {
		source  string
		renewed []string
	}{
		{postContract(both, secrets), nil},
		{postContract(both, secrets+"credential_identity: one\n"), []string{"KEY", "TOKEN"}},
		{postContract(both, secrets+"credential_identity: two\n"), []string{"KEY", "TOKEN"}},
		{postContract(withKey, secrets), []string{"TOKEN"}},
		{postContract(strings.Replace(withKey, "role/pay", "role/other", 1), secrets), []string{"TOKEN"}},
		{postContract(webIdentityAuth+"\n"+both, secrets), nil},
	} {
		contract := mustPropose(t, c.source)
		bound := contract.Fingerprint(key, Held{"KEY": "k", "TOKEN": "t"}.Value)
		if bound == "" || c.renewed != nil && seen[string(bound)] {
			t.Errorf("fingerprint = %q, want a new one for\n%s", bound, c.source)
		}
		seen[string(bound)] = true
		for _, name := range contract.Secrets {
			now := Held{"KEY": "k", "TOKEN": "t"}
			now[name] = "renewed"
			held, isBound := contract.HoldBound(key, bound, now.Value, nil)
			if want := slices.Contains(c.renewed, name); isBound != want || contract.RenewsSecret(name) != want || held[name] != "renewed" {
				t.Errorf("after %s changed: bound = %t, renewed = %t, want %t for\n%s", name, isBound, contract.RenewsSecret(name), want, c.source)
			}
		}
		if c.renewed != nil && contract.MinFormat() != 4 {
			t.Errorf("MinFormat = %d, want 4 for\n%s", contract.MinFormat(), c.source)
		}
	}
}

func TestHoldReturnsSecretsOfOneRenewal(t *testing.T) {
	c := mustPropose(t, postContract(`headers: {X-Key: "${secret.A}${secret.B}"}`, "secrets: [A, B]\ncredential_identity: shop\n"))
	now := Held{"A": "old", "B": "old"}
	held := c.Hold(func(name string) (string, bool) {
		defer func() { now = Held{"A": "new", "B": "new", FormerSecret("A", 0): "former-value"} }()
		return now.Value(name)
	})
	if held["A"] != "new" || held["B"] != "new" {
		t.Errorf("held %v, want two new values", held)
	}
	if got, want := c.Scrubber(Input{Secret: held.Value}).Text("a former-value"), "a [secret A]"; got != want {
		t.Errorf("scrubbed text = %q, want %q", got, want)
	}
}

func TestInvalidRenewalSettingsAreRejected(t *testing.T) {
	const header, secrets = `headers: {X-Token: "${secret.TOKEN}"}`, "secrets: [TOKEN]\n"
	auth := func(old, with string) string {
		return postContract(strings.Replace(webIdentityAuth, old, with, 1), secrets)
	}
	for text, want := range map[string]string{
		postContract(header, secrets+`credential_identity: ""`):                "11 credential_identity: empty",
		postContract(header, secrets+`credential_identity: [a]`):               "11 credential_identity: must be a string",
		postContract(header, secrets+`credential_identity: "${secret.TOKEN}"`): "11 credential_identity: must be a literal name",
		postContract("", "credential_identity: shop"):                          "9 credential_identity: describes the operation's secrets",
		auth("arn:aws:iam::123456789012:role/", ""):                            "9 adapter.auth.role_arn: must be the literal ARN",
		auth("role/pay", "role/${payload.role}"):                               "9 adapter.auth.role_arn: this value is used literally",
		auth("TOKEN", "/var/run/token"):                                        "9 adapter.auth.web_identity_token: must be the name of a secret",
		auth("TOKEN", "TOKEN, access_key_id: TOKEN"):                           "9 adapter.auth.access_key_id: cannot be combined",
		auth("TOKEN", "TOKEN, sts_url: sts.example"):                           "9 adapter.auth.sts_url: the URL must start",
		auth(", web_identity_token: TOKEN", ""):                                "9 adapter.auth",
	} {
		assertCompileError(t, text, want)
	}
}
