package operation

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

func TestHTTPCallIncludesAuthSettings(t *testing.T) {
	const token = "https://id.example/t"
	for auth, want := range map[string]Auth{
		"{kind: basic, user: A, password: B}":   {Kind: AuthBasic, User: Identity{Secret: "A"}, Password: "B"},
		"{kind: basic, user: api, password: B}": {Kind: AuthBasic, User: Identity{Literal: "api"}, Password: "B"},
		"{kind: basic, user: A}":                {Kind: AuthBasic, User: Identity{Secret: "A"}},
		"{kind: oauth2, token_url: '" + token + "', client_id: billing, client_secret: B, scopes: [a, b]}": {Kind: AuthOAuth2,
			Grant: GrantClientCredentials, TokenURL: token, ClientID: Identity{Literal: "billing"}, ClientSecret: "B", ClientAuth: ClientAuthBasic, Scopes: []string{"a", "b"}},
		"{kind: oauth2, token_url: '" + token + "', client_id: A, client_secret: B, client_auth: body, params: {audience: x}, header: X-Token}": {Kind: AuthOAuth2,
			Grant: GrantClientCredentials, TokenURL: token, ClientID: Identity{Secret: "A"}, ClientSecret: "B", ClientAuth: ClientAuthBody, Params: [][2]string{{"audience", "x"}}, Header: "X-Token"},
		"{kind: oauth2, grant: jwt_bearer, token_url: '" + token + "', issuer: sa@example, key: A}": {Kind: AuthOAuth2,
			Grant: GrantJWTBearer, TokenURL: token, Issuer: Identity{Literal: "sa@example"}, Key: "A", Audience: token},
		"{kind: aws_sigv4, service: s3, region: us-east-1, access_key_id: A, secret_access_key: B, session_token: C}": {Kind: AuthSigV4,
			Service: "s3", Region: "us-east-1", AccessKeyID: "A", SecretAccessKey: "B", SessionToken: "C"},
	} {
		c := mustPropose(t, postContract("auth: "+auth, "secrets: [A, B, C]"))
		in := newInputWithPayload(t, `{}`)
		call, err := c.HTTPSend(in)
		if err != nil || !reflect.DeepEqual(*call.Transport.Auth, want) {
			t.Fatalf("%s: got %+v, %v", auth, call.Transport.Auth, err)
		}
		for _, name := range c.Secrets {
			if used := strings.Contains(auth, ": "+name); used != (call.Secrets[name] == "value-of-"+name) {
				t.Errorf("%s: secret %s on the call is %q", auth, name, call.Secrets[name])
			}
		}
		in.Secret = Held{"C": "c"}.Value
		if _, err := c.HTTPSend(in); !errors.Is(err, ErrSecretMissing) {
			t.Errorf("%s without its secrets: %v", auth, err)
		}
	}
}

const allTransportSettingsYAML = "auth: {kind: basic, user: U, password: P}\ntls: {ca: CA, cert: CERT, key: KEY}\n" +
	"proxy: http://Proxy.example\nproxy_auth: PROXY\nkeep_alive: 2s"

// A query or preview inherits the adapter's credentials only if its URL has the same origin as the
// adapter's URL (invariant O14).
func TestTransportInheritance(t *testing.T) {
	const all = "CA CERT KEY P PROXY U"
	for read, want := range map[string]string{
		"url: 'https://api.example/q'":                                   all,
		"url: 'https://API.example:443/q', method: HEAD":                 all,
		"url: 'https://api.example:8443/q'":                              "",
		"url: 'http://api.example/q'":                                    "",
		"url: 'http://api.example:443/q'":                                "",
		"url: 'https://api.example.org/q'":                               "",
		"url: 'https://other.example/q', auth: {kind: basic, user: R}":   "R",
		"url: 'https://api.example/q', auth: {kind: basic, user: R}":     "CA CERT KEY PROXY R",
		"url: 'https://api.example/q', headers: {Authorization: public}": "CA CERT KEY PROXY",
		"url: 'https://api.example/q', auth: none, tls: {ca: R}":         "PROXY R",
		"url: 'https://api.example/q', proxy: 'http://other:1'":          "CA CERT KEY P U",
		"url: 'https://api.example/q', proxy: none, tls: none":           "P U",
	} {
		c := mustPropose(t, postContract(allTransportSettingsYAML, "secrets: [U, P, CA, CERT, KEY, PROXY, R]\n"+
			"reconcile: {query: {"+read+"}, rules: [{when: 'true', not_found: true}]}\n"+
			"preview: {query: {"+read+"}, show: '1', guarantees: a, checked_again: b}"))
		for _, build := range []func(Input) (Call, error){c.HTTPQuery, c.HTTPPreview} {
			call, err := build(newInputWithPayload(t, `{}`))
			if got := strings.Join(call.Transport.Secrets(), " "); err != nil || got != want || len(call.Secrets) != len(strings.Fields(want)) {
				t.Errorf("%s: got %q, %v, want %q", read, got, err, want)
			}
			if call.Transport != nil && call.Transport.KeepAlive != 0 {
				t.Errorf("%s inherits keep_alive", read)
			}
		}
		if c.AsksWithSecrets() != (want != "") {
			t.Errorf("%s: AsksWithSecrets is wrong", read)
		}
		if send, _ := c.HTTPSend(newInputWithPayload(t, `{}`)); send.Transport.KeepAlive != 2*time.Second ||
			send.Transport.Proxy != "http://proxy.example:80" || strings.Join(send.Transport.Secrets(), " ") != all {
			t.Errorf("%s changes the send: %+v", read, send.Transport)
		}
	}
}

var fingerprintKey = []byte("key")

// The credential fingerprint covers all of the secrets that are used to send the effect, and no
// others (invariant O14).
func TestFingerprintCoversConfiguredSecrets(t *testing.T) {
	for text, unbound := range map[string]string{
		postContract(allTransportSettingsYAML+"\nheaders: {X-A: '${secret.H}'}", "secrets: [U, P, CA, CERT, KEY, PROXY, H, R]"): "R",
		execContractPrefix + "  secrets_in: env\nsecrets: [A, B]":                                                               "",
		execContractPrefix + "secrets: [A]":                                                                                     "A",
	} {
		c := mustPropose(t, text)
		held := c.Hold(newInputWithPayload(t, `{}`).Secret)
		for _, name := range c.Secrets {
			changed := maps.Clone(held)
			changed[name] = "other"
			if same := c.Fingerprint(fingerprintKey, changed.Value) == c.Fingerprint(fingerprintKey, held.Value); same != (name == unbound) {
				t.Errorf("changing %s keeps the fingerprint: %t", name, same)
			}
		}
	}
}

func TestHoldBoundFindsSecretsAfterRotation(t *testing.T) {
	c := mustPropose(t, postContract("auth: {kind: basic, user: A, password: B}\nproxy: http://p\nproxy_auth: C", "secrets: [A, B, C, Q, C_PREVIOUS]"))
	source := Held{"A": "a2", "A.previous": "a1", "B": "b2", "B_PREVIOUS": "b1", "C": "c2", "C_PREVIOUS": "c1", "Q": "q2", "Q.previous": "q1"}
	for _, tc := range []struct {
		a, b, c  string
		declared string // name of a secret declared by another operation
		found    bool
	}{
		{"a2", "b2", "c2", "", true},
		{"a1", "b1", "c2", "", true},
		{"a1", "b2", "c2", "", true},
		{"a2", "b1", "c2", "", true},
		{"a0", "b1", "c2", "", false},
		{"a2", "b2", "c1", "", false},
		{"a2", "b1", "c2", "B_PREVIOUS", false},
		{"a1", "b2", "c2", "A_PREVIOUS", true},
	} {
		want := Held{"A": tc.a, "B": tc.b, "C": tc.c, "Q": "q2", "C_PREVIOUS": "c1"}
		for _, bound := range []events.Digest{c.Fingerprint(fingerprintKey, want.Value), c.Credential(want.Value)} {
			got, found := c.HoldBound(fingerprintKey, bound, source.Value, func(name string) bool { return name == tc.declared })
			if found != tc.found || found && !maps.Equal(got, want) || !found && !maps.Equal(got, c.Hold(source.Value)) {
				t.Errorf("%+v: got %v, %t", tc, got, found)
			}
		}
	}
	if got, ok := c.HoldBound(fingerprintKey, "", source.Value, nil); !ok || got["A"] != "a2" {
		t.Errorf("without a fingerprint: got %v, %t", got, ok)
	}
	// During a rotation, the secret's file is renamed before the new value is written, so there is
	// briefly no current value.
	bound := c.Fingerprint(fingerprintKey, Held{"A": "a1", "B": "b2", "C": "c2"}.Value)
	delete(source, "A")
	if got, ok := c.HoldBound(fingerprintKey, bound, source.Value, nil); !ok || got["A"] != "a1" {
		t.Errorf("without a current value: got %v, %t", got, ok)
	}
	if masks := nonEmptySubsets(maxListItems); len(masks) != maxListItems+1 || masks[maxListItems] != 1<<maxListItems-1 {
		t.Errorf("subsets of all secrets: %x", masks)
	}
}

func TestExecEnvContainsDeclaredSecrets(t *testing.T) {
	c := mustPropose(t, execContractPrefix+"  secrets_in: env\nsecrets: [A, B]")
	if env, err := c.ExecEnv(Held{"A": "1", "B": "x=y", "C": "3"}.Value); err != nil || !slices.Equal(env, []string{"A=1", "B=x=y"}) {
		t.Errorf("got %q, %v", env, err)
	}
	for _, held := range []Held{{"A": "1"}, {"A": "1", "B": "\x00"}} {
		if _, err := c.ExecEnv(held.Value); !errors.Is(err, ErrUnsendable) {
			t.Errorf("%q: got %v", held, err)
		}
	}
	if env, err := mustPropose(t, execContractPrefix+"secrets: [A]").ExecEnv(Held{"A": "1"}.Value); env != nil || err != nil {
		t.Errorf("without secrets_in: got %q, %v", env, err)
	}
}

func newPEMEncoder(t *testing.T, kind string) func([]byte, error) string {
	return func(der []byte, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
}

func newSelfSignedCert(t *testing.T) (cert, key string) {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	return newPEMEncoder(t, "CERTIFICATE")(x509.CreateCertificate(rand.Reader, template, template, k.Public(), k)),
		newPEMEncoder(t, "EC PRIVATE KEY")(x509.MarshalECPrivateKey(k))
}

func TestCheckSecrets(t *testing.T) {
	cert, key := newSelfSignedCert(t)
	otherCert, otherKey := newSelfSignedCert(t)
	signer, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	c := mustPropose(t, postContract(`tls:
  ca: CA
  cert: CERT
  key: KEY
auth: {kind: oauth2, grant: jwt_bearer, token_url: "https://id.example/", issuer: a, key: JWT}
proxy: http://p
proxy_auth: PROXY`, "secrets: [CA, CERT, KEY, JWT, PROXY]\n"+reconcileQueryYAML))
	good := Held{"CA": cert + otherCert, "CERT": strings.TrimSpace(cert), "KEY": key, "PROXY": "u:p",
		"JWT": newPEMEncoder(t, "PRIVATE KEY")(x509.MarshalPKCS8PrivateKey(signer))}
	for _, held := range []Held{good, {}, {"KEY": key}} {
		if faults := c.CheckSecrets(held.Value); faults != nil {
			t.Errorf("got %v", faults)
		}
	}
	for _, tc := range []struct{ name, value, want string }{
		{"CA", "/etc/ca.pem", "x.yaml:10:9: adapter.tls.ca: secret CA does not contain a PEM certificate"},
		{"CA", cert + otherCert[:100], "x.yaml:10:9: adapter.tls.ca: secret CA contains a truncated"},
		{"CERT", newPEMEncoder(t, "CERTIFICATE")([]byte("junk"), nil), "x.yaml:11:11: adapter.tls.cert: secret CERT contains a certificate (number 1) that cannot be parsed"},
		{"KEY", cert, "x.yaml:12:10: adapter.tls.key: secret KEY does not contain a PEM private key"},
		{"KEY", newPEMEncoder(t, "ENCRYPTED PRIVATE KEY")([]byte("junk"), nil), "secret KEY contains a private key that cannot be parsed"},
		{"KEY", otherKey, "secret KEY is not the private key for the first certificate in CERT"},
		{"JWT", key, "adapter.auth.key: secret JWT is not an RSA key"},
		{"PROXY", "hunter2", "adapter.proxy_auth: secret PROXY does not have the form"},
	} {
		held := maps.Clone(good)
		held[tc.name] = tc.value
		if faults := c.CheckSecrets(held.Value); len(faults) != 1 || !strings.Contains(faults.Error(), tc.want) || strings.Contains(faults.Error(), tc.value) {
			t.Errorf("got %v, want %s", faults, tc.want)
		}
	}
}
