package dispatcher

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

type testCertificate struct {
	*x509.Certificate
	key         ed25519.PrivateKey
	pem, keyPEM string
}

// issue signs a certificate. Without a key it makes one, and without an issuer the certificate is self-signed.
func issue(t *testing.T, name string, key ed25519.PrivateKey, issuer *testCertificate, from, until time.Time) *testCertificate {
	if key == nil {
		_, key, _ = ed25519.GenerateKey(nil)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: from, NotAfter: until, IsCA: name != "leaf", BasicConstraintsValid: true}
	issuer = cmp.Or(issuer, &testCertificate{Certificate: template, key: key})
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Certificate, key.Public(), issuer.key)
	if err != nil {
		t.Fatal(err)
	}
	parsed, _ := x509.ParseCertificate(der)
	secret, _ := x509.MarshalPKCS8PrivateKey(key)
	return &testCertificate{parsed, key, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))}
}

func newCertificate(t *testing.T, from, until time.Time) (cert, key string) {
	c := issue(t, "leaf", nil, nil, from, until)
	return c.pem, c.keyPEM
}

func TestOnlyANeededIssuerBlocks(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	before, after := now.Add(-time.Hour), now.Add(time.Hour)
	oldRoot, root := issue(t, "old root", nil, nil, before, after), issue(t, "root", nil, nil, before, after)
	cross := issue(t, "root", root.key, oldRoot, before, now)
	futureCross := issue(t, "root", root.key, oldRoot, now.Add(time.Minute), after)
	expiredRoot := issue(t, "root", root.key, nil, before, now)
	issuer := issue(t, "issuer", nil, root, before, after)
	endingIssuer := issue(t, "issuer", issuer.key, root, before, now.Add(expiryMargin))
	leaf := issue(t, "leaf", nil, issuer, before, after)
	for name, c := range map[string]struct {
		issuers, ca, system string
		isUsable            bool
	}{
		"root in the bundle":         {issuers: issuer.pem + root.pem + cross.pem, isUsable: true},
		"root in tls.ca":             {issuers: issuer.pem + cross.pem, ca: root.pem, isUsable: true},
		"root of the system":         {issuers: issuer.pem + cross.pem, ca: oldRoot.pem, system: root.pem, isUsable: true},
		"not valid yet":              {issuers: issuer.pem + futureCross.pem, ca: root.pem, isUsable: true},
		"renewed root":               {issuers: issuer.pem + expiredRoot.pem, ca: root.pem, isUsable: true},
		"renewed issuer":             {issuers: endingIssuer.pem + issuer.pem, ca: root.pem, isUsable: true},
		"unknown root":               {issuers: issuer.pem + cross.pem},
		"only the old root":          {issuers: issuer.pem + cross.pem + oldRoot.pem, ca: oldRoot.pem},
		"expired root":               {issuers: issuer.pem + expiredRoot.pem, ca: expiredRoot.pem},
		"issuer within the margin":   {issuers: endingIssuer.pem, ca: root.pem, system: root.pem},
		"renewed only in tls.ca":     {issuers: endingIssuer.pem, ca: issuer.pem + root.pem},
		"tls.ca has the whole chain": {issuers: issuer.pem + cross.pem, ca: issuer.pem + cross.pem + oldRoot.pem},
	} {
		adapter := NewHTTP(func() time.Time { return now })
		adapter.RootCAs = x509.NewCertPool()
		adapter.RootCAs.AppendCertsFromPEM([]byte(c.system))
		names := operation.TLS{Cert: "CERT", Key: "KEY"}
		if c.ca != "" {
			names.CA = "CA"
		}
		_, err := adapter.newRequest(operation.Call{Method: "GET", URL: "https://127.0.0.1/", Transport: &operation.Transport{TLS: names},
			Secrets: operation.Held{"CERT": leaf.pem + c.issuers, "KEY": leaf.keyPEM, "CA": c.ca}})
		if (err == nil) != c.isUsable {
			t.Errorf("%s: error = %v, want usable = %t", name, err, c.isUsable)
		}
		if err != nil && !strings.Contains(err.Error(), "renew it, or remove it") {
			t.Errorf("%s: error = %v, want the advice to renew or remove the issuer", name, err)
		}
	}
}

func TestEveryRequestIsRefusedWithAnInvalidClientCertificate(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	s := startHTTPServer(t, func(http.ResponseWriter, *http.Request) { t.Error("a request arrived, want none") })
	expired, expiredKey := newCertificate(t, now.Add(-time.Hour), now)
	ending, endingKey := newCertificate(t, now.Add(-time.Hour), now.Add(expiryMargin))
	early, earlyKey := newCertificate(t, now.Add(time.Second), now.Add(time.Hour))
	root := issue(t, "root", nil, nil, now.Add(-time.Hour), now.Add(time.Hour))
	issuer := issue(t, "issuer", nil, root, now.Add(-time.Hour), now)
	leaf := issue(t, "leaf", nil, issuer, now.Add(-time.Hour), now.Add(time.Hour))
	adapter, url := NewHTTP(func() time.Time { return now }), strings.Replace(s.URL, "http:", "https:", 1)
	payload, _ := operation.ParsePayload(events.Raw("{}"))
	const withCert = "tls: {cert: CERT, key: KEY}"
	for _, c := range []struct{ cert, key, want string }{
		{expired, expiredKey, "secret CERT expired at"},
		{ending, endingKey, "secret CERT expired at"},
		{early, earlyKey, "secret CERT is not valid before"},
		{leaf.pem + issuer.pem + root.pem, leaf.keyPEM, "secret CERT has an intermediate certificate that expired at"},
	} {
		secrets := operation.Held{"CERT": c.cert, "KEY": c.key}
		send := func(a Adapter, contract string) error {
			_, err := a.Render(Send{Contract: rehearsal.Contract(contract), Secret: secrets.Value, IdempotencyKey: "k", Payload: payload})
			return err
		}
		_, query := adapter.Ask(t.Context(), operation.Call{Method: "GET", URL: url, Secrets: secrets,
			Transport: &operation.Transport{TLS: operation.TLS{Cert: "CERT", Key: "KEY"}}}, now.Add(time.Minute))
		if !errors.As(query, new(aggregate.NotSent)) {
			t.Errorf("the query's error = %v, want NotSent", query)
		}
		for name, err := range map[string]error{
			"query": query,
			"send":  send(adapter, httpNoteContract(url, "CERT, KEY", withCert, "")),
			"token": send(adapter, httpNoteContract(s.URL, "CERT, KEY",
				fmt.Sprintf(`%s, auth: {kind: oauth2, token_url: "%s", client_id: me, client_secret: KEY}`, withCert, url), "")),
			"tool": send(NewMCP(adapter), fmt.Sprintf(`{name: note, version: 2, input: {type: object}, resource: notes, secrets: [CERT, KEY],
  adapter: {kind: mcp, tool: note, url: "%s", %s}, outcomes: [{when: "true", outcome: succeeded}]}`, url, withCert)),
		} {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: error = %v, want %q", name, err, c.want)
			}
		}
	}
}
