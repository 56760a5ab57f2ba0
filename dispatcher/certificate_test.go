package dispatcher

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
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

func newCertificate(t *testing.T, from, until time.Time) (cert, key string) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotBefore: from, NotAfter: until}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	secret, _ := x509.MarshalPKCS8PrivateKey(private)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
}

func TestEveryRequestIsRefusedWithAnInvalidClientCertificate(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	s := startHTTPServer(t, func(http.ResponseWriter, *http.Request) { t.Error("a request arrived, want none") })
	valid, validKey := newCertificate(t, now.Add(-time.Hour), now.Add(time.Hour))
	expired, expiredKey := newCertificate(t, now.Add(-time.Hour), now)
	ending, endingKey := newCertificate(t, now.Add(-time.Hour), now.Add(expiryMargin))
	early, earlyKey := newCertificate(t, now.Add(time.Second), now.Add(time.Hour))
	adapter, url := NewHTTP(func() time.Time { return now }), strings.Replace(s.URL, "http:", "https:", 1)
	payload, _ := operation.ParsePayload(events.Raw("{}"))
	const withCert = "tls: {cert: CERT, key: KEY}"
	for _, c := range []struct{ cert, key, want string }{
		{expired, expiredKey, "secret CERT expired at"},
		{ending, endingKey, "secret CERT expired at"},
		{early, earlyKey, "secret CERT is not valid before"},
		{valid + expired, validKey, "secret CERT has an intermediate certificate that expired at"},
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
