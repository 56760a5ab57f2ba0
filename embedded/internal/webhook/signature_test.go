package webhook

import (
	"errors"
	"net/http"
	"strconv"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/effectd/effectd/aggregate/operation"
)

func TestVerify(t *testing.T) {
	signedAt := time.Unix(1798279200, 0)
	const standardSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	signer, err := standardwebhooks.NewWebhook(standardSecret)
	if err != nil {
		t.Fatal(err)
	}
	standard, err := signer.Sign("msg_1", signedAt, []byte(`{"id":"evt_1"}`))
	if err != nil {
		t.Fatal(err)
	}
	timestamp := strconv.FormatInt(signedAt.Unix(), 10)
	hub := operation.WebhookSignature{Scheme: operation.SchemeHMAC, Header: "X-Hub-Signature-256", Prefix: "sha256=", Encoding: "hex"}
	for name, c := range map[string]struct {
		signature    operation.WebhookSignature
		secret, body string
		header       http.Header
	}{
		// The last signature is from webhook.GenerateTestSignedPayload of stripe-go 84.4.1.
		"stripe": {operation.WebhookSignature{Scheme: operation.SchemeStripe}, "whsec_test", `{"id":"evt_1"}`,
			http.Header{"Stripe-Signature": {"t=1798279200,v0=00,v1=00,v1=1b09852c90d75ed2507b0f57e39dc058a92801a00ab13baa8b41c28ae034414d"}}},
		"standard": {operation.WebhookSignature{Scheme: operation.SchemeStandard}, standardSecret, `{"id":"evt_1"}`,
			http.Header{"Webhook-Id": {"msg_1"}, "Webhook-Timestamp": {timestamp}, "Webhook-Signature": {"v1,AAAA " + standard}}},
		"svix": {operation.WebhookSignature{Scheme: operation.SchemeStandard}, standardSecret, `{"id":"evt_1"}`,
			http.Header{"Svix-Id": {"msg_1"}, "Svix-Timestamp": {timestamp}, "Svix-Signature": {standard}}},
		// Test case 2 of RFC 4231.
		"hex": {hub, "Jefe", "what do ya want for nothing?",
			http.Header{"X-Hub-Signature-256": {"sha256=5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"}}},
		"base64": {operation.WebhookSignature{Scheme: operation.SchemeHMAC, Header: "x-hmac", Encoding: "base64"}, "Jefe", "what do ya want for nothing?",
			http.Header{"X-Hmac": {"W9zBRr9gdU5qBCQmCJV1x1oAPwidJzmDnexYuWTsOEM="}}},
	} {
		key, err := c.signature.Key(c.secret)
		if err != nil {
			t.Fatal(err)
		}
		keys := [][]byte{[]byte("another key"), key}
		check := func(what string, want error, keys [][]byte, h http.Header, body string, age time.Duration) {
			t.Helper()
			if got := verify(c.signature, keys, h, []byte(body), signedAt.Add(age)); !errors.Is(got, want) {
				t.Errorf("%s, %s: %v, want %v", name, what, got, want)
			}
		}
		stale := errTimestamp
		if c.signature.Scheme == operation.SchemeHMAC {
			stale = nil
		}
		check("as signed", nil, keys, c.header, c.body, timestampTolerance)
		check("too old", stale, keys, c.header, c.body, timestampTolerance+time.Second)
		check("from the future", stale, keys, c.header, c.body, -timestampTolerance-time.Second)
		check("another body", errSignature, keys, c.header, c.body+" ", 0)
		check("another key", errSignature, keys[:1], c.header, c.body, 0)
		for header, values := range c.header {
			altered := c.header.Clone()
			altered.Set(header, "1"+values[0][1:]+"1")
			check("altered "+header, errSignature, keys, altered, c.body, 0)
			altered.Del(header)
			check("without "+header, errSignature, keys, altered, c.body, 0)
		}
	}
}
