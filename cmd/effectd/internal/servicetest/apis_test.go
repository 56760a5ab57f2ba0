package servicetest

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/probe"
	"github.com/effectd/effectd/events"
)

// readBundledContract returns the text of one of the contracts that are bundled with effectd.
func readBundledContract(t testing.TB, name string) string {
	t.Helper()
	return string(must(os.ReadFile("../../contracts/" + name + ".yaml"))(t))
}

// sampleKey is the idempotency key that the tests use. sampleUUID4 is the same key formatted as a
// version 4 UUID.
const (
	sampleKey   = "ek_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	sampleUUID4 = "01234567-89ab-4def-8123-456789abcdef"
)

var keyPlaceholderReplacer = strings.NewReplacer("{key}", sampleKey, "{uuid4}", sampleUUID4)

// samplePayloads contains sample payloads for the contracts whose schemas do not include an
// example. Where a payload refers to another effect, it uses sampleEffectID as the ID.
var samplePayloads = map[string]string{
	"stripe-refund": `{"payment":"` + sampleEffectID + `","amount":500}`,
	"card-payment":  `{"customer":"erin","amount":5000}`,
	"refund":        `{"charge":"` + sampleEffectID + `","charge_ref":"ch_other","amount":500}`,
	"email":         `{"to":"erin@example.com","subject":"Hello","text":"There"}`,
	"delete-object": `{"name":"report"}`,
}

const sampleEffectID = "01JZ8M6B7C8D9E0F1G2H3J4K5M"

// loadSampleContract compiles a bundled contract or a contract in testdata/apis, and returns it
// with a sample input.
func loadSampleContract(t *testing.T, name string) (*operation.Contract, operation.Input) {
	t.Helper()
	text, err := os.ReadFile("testdata/apis/" + name + ".yaml")
	if err != nil {
		text = []byte(readBundledContract(t, name))
	}
	c := must(operation.Propose(name, text))(t)
	payload := []byte(samplePayloads[name])
	if len(payload) == 0 {
		var schema struct {
			Examples []jsontext.Value `json:"examples"`
		}
		check(t, json.Unmarshal(c.Input, &schema))
		payload = schema.Examples[0]
	}
	references := events.References{"payment": {ProviderRef: "pi_1"}, "charge": {ProviderRef: "ch_1"}}
	in := probe.WithNewKey(must(probe.NewInput(c, must(events.Canonicalize(payload))(t), references))(t))
	in.IdempotencyKey, in.SentAt = sampleKey, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	in.Secret = func(string) (string, bool) { return "a-secret-value", true }
	if c.Precondition != nil {
		in.Precondition = events.Raw(`{"etag":"\"e1\"","resource_version":"42","sha":"6dcb09b","uid":"u1","version_id":"v1"}`)
	}
	return c, in
}

// Each testdata/apis/NAME.http file contains the request described in the provider's documentation.
// The operation file of the same name cites that documentation and marks any unconfirmed details. A
// header value that ends in "…" is matched as a prefix.
func TestRequestsMatchProviderDocuments(t *testing.T) {
	t.Parallel()
	files := must(filepath.Glob("testdata/apis/*.http"))(t)
	if len(files) != 21 { // 19 APIs; Stripe and S3 have two operations each
		t.Fatalf("%d requests, want 21", len(files))
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".http")
		t.Run(name, func(t *testing.T) {
			c, in := loadSampleContract(t, name)
			got := must(probe.Render(c, in))(t)
			head, body, _ := strings.Cut(keyPlaceholderReplacer.Replace(string(must(os.ReadFile(file))(t))), "\n\n")
			lines := strings.Split(head, "\n")
			headers := map[string]string{}
			for _, line := range lines[1:] {
				name, value, _ := strings.Cut(line, ": ")
				if prefix, ok := strings.CutSuffix(value, "…"); ok && strings.HasPrefix(got.Headers[name], prefix) {
					value = got.Headers[name]
				}
				headers[name] = value
			}
			contentType := headers["Content-Type"]
			if got.Method+" "+got.URL != lines[0] || !maps.Equal(got.Headers, headers) ||
				!reflect.DeepEqual(parseBody(t, contentType, got.Body), parseBody(t, contentType, strings.TrimSuffix(body, "\n"))) {
				t.Errorf("got\n%s\n\nwant\n%s\n\n%s", got, head, body)
			}
			for _, doubt := range operation.Examine(c).Doubts {
				t.Errorf("operation check: %+v", doubt)
			}
		})
	}
}

// parseBody parses a request body into a value that can be compared regardless of field order.
func parseBody(t *testing.T, contentType, body string) (v any) {
	switch contentType {
	case "application/json":
		check(t, json.Unmarshal([]byte(body), &v))
		return v
	case "application/x-www-form-urlencoded":
		return must(url.ParseQuery(body))(t)
	}
	return body
}

// The refund is issued for the charge of the referenced effect, which is the charge that approvers
// see. The payload's `charge_ref` field cannot redirect the refund to a different charge.
func TestRefundUsesReferencedEffect(t *testing.T) {
	t.Parallel()
	c, in := loadSampleContract(t, "refund")
	request := must(probe.Render(c, in))(t)
	if shown := fmt.Sprint(request, in.Resource, c.Exposed(in.Payload)); !strings.Contains(request.Body, `"charge":"ch_1"`) || strings.Contains(shown, "ch_other") {
		t.Error(shown)
	}
}

func TestSignedAuthorizationsAreProtected(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"x402-payment", "x402-settle"} {
		c, in := loadSampleContract(t, name)
		if c.Payload != operation.PayloadProtected || len(c.Exposed(in.Payload)) != 2 || c.Idempotency != nil || c.Reconcile != nil {
			t.Errorf("%s: want a protected payload, two exposed fields, and neither a key nor a query", name)
		}
	}
	// The two operations differ only in the field that carries the payment.
	settle, in := loadSampleContract(t, "x402-settle")
	want := must(probe.Render(settle, in))(t)
	payment, in := loadSampleContract(t, "x402-payment")
	if got := must(probe.Render(payment, in))(t); got.String() != want.String() {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
