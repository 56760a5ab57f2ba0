package operation

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// eraseContract is a contract that counts an effect as successful only if the response includes a
// receipt and shows that the hold was released.
const eraseContract = `name: erase
version: 1
input: {type: object, required: [id], properties: {id: {type: string}}}
resource: account/${payload.id}
exposes: [id]
cost: {}
audit: [receipt, by]
cleanup: [hold]
adapter: {kind: http, method: DELETE, url: "http://localhost/${payload.id}", body: none}
precondition: {header: If-Match, from: precondition.etag, required: true}
idempotency: {format: "${uuid}"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, audit: {receipt: response.json.receipt, by: response.json.by}, cleanup: {hold: response.json.held == false}}
  - {when: response.status == 202, outcome: succeeded, means: accepted, audit: {receipt: response.json.receipt, by: response.json.by}}
  - {when: response.status == 404, outcome: no_effect}
`

// A response proves success only if it provides every value required by the contract's `audit` and
// `cleanup` sections.
func TestSuccessRequiresAuditAndCleanupValues(t *testing.T) {
	c, err := Propose("erase.yaml", []byte(eraseContract))
	if err != nil {
		t.Fatal(err)
	}
	for body, want := range map[string]string{
		`{"receipt":"r-1","by":7,"held":false}`:                                `{"audit":{"by":"7","receipt":"r-1"},"cleanup":{"hold":true}}`,
		`{"receipt":"r-1","by":"x","held":true}`:                               "cleanup.hold does not evaluate to true",
		`{"receipt":"r-1","by":"x"}`:                                           "cleanup.hold does not evaluate to true",
		`{"receipt":"r-1","by":"x","held":"false"}`:                            "cleanup.hold does not evaluate to true",
		`{"by":"x","held":false}`:                                              "audit.receipt does not evaluate to a value that can be recorded",
		`{"receipt":null,"by":"x","held":false}`:                               "audit.receipt does not evaluate to a value that can be recorded",
		`{"receipt":"r-1","by":" - ","held":false}`:                            "audit.by does not evaluate to a value that can be recorded",
		`{"receipt":false,"by":"x","held":false}`:                              "audit.receipt does not evaluate to a value that can be recorded",
		`{"receipt":["r-1"],"by":"x","held":false}`:                            "audit.receipt does not evaluate to a value that can be recorded",
		`{"receipt":"` + strings.Repeat("r", 513) + `","by":"x","held":false}`: "audit.receipt does not evaluate to a value that can be recorded",
	} {
		v, ok := c.Classify(Response{Status: 200, Body: []byte(body)}, Input{})
		if ok != strings.HasPrefix(want, "{") || ok && string(v.Named) != want || !ok && !strings.Contains(v.NoMatch(), "outcomes[0]."+want) {
			t.Errorf("%.80s: %t %s %s, want %s", body, ok, v.Named, v.NoMatch(), want)
		}
		if ok && c.Lacking(v.Means, v.Named) != "" {
			t.Errorf("%s lacks %s", v.Named, c.Lacking(v.Means, v.Named))
		}
	}
	v, ok := c.Classify(Response{Status: 202, Body: []byte(`{"receipt":"r-1","by":"x","held":true}`)}, Input{})
	if !ok || v.Means != events.MeansAccepted || c.Lacking(v.Means, v.Named) != "" || c.Lacking(events.MeansCompleted, v.Named) != "cleanup.hold" {
		t.Errorf("accepted: %t %+v", ok, v)
	}
	for _, named := range []string{"", "null", "[]", `{"audit":"all"}`, `{"audit":{"receipt":true,"by":"x"},"cleanup":{"hold":true}}`} {
		if lacks := c.Lacking("", events.Raw(named)); lacks != "audit.receipt" {
			t.Errorf("%s lacks %q", named, lacks)
		}
	}
}

// If an `audit` or `cleanup` expression is missing, or appears where it is not allowed, the
// compiler reports an error at the corresponding key.
func TestInvalidAuditAndCleanupSettingsAreRejected(t *testing.T) {
	for _, tc := range [][3]string{
		{"audit: {receipt: response.json.receipt, by: response.json.by}, cleanup", "audit: {receipt: response.json.receipt}, cleanup", "outcomes[0].audit.by: this field is missing"},
		{", cleanup: {hold: response.json.held == false}", "", "outcomes[0].cleanup.hold: this field is missing"},
		{"outcome: no_effect", "outcome: no_effect, audit: {by: '\"x\"'}", `outcomes[2].audit: "audit" is only allowed with "outcome: succeeded"`},
		{"audit: [receipt, by]", "audit: [receipt]", "outcomes[0].audit.by: this name is not declared by the contract"},
		{"audit: [receipt, by]", "audit: []", "audit: the list is empty"},
		{"audit: [receipt, by]", "audit: [receipt, By]", "audit[1]: must be 1 to 64"},
		{"response.json.held == false", "response.status", "outcomes[0].cleanup.hold: CEL: the result has type int"},
		{"{receipt: response.json.receipt, by: response.json.by}, cleanup", "{receipt: response.status == 200, by: response.json.by}, cleanup", "outcomes[0].audit.receipt: CEL: the result has type bool"},
		{"${uuid}", "${idempotency_key}", "idempotency.format: must be one of ${hex32}, ${hex40}, ${key}, ${uuid}"},
		{"${uuid}", "constant", "idempotency.format: must be one of"},
		{"${uuid}", "${uuid}${uuid}", "idempotency.format: must be one of"},
		{"${uuid}", "${uuid}é", "idempotency.format: must be one of"},
		{"${uuid}", "${uuid", "idempotency.format: must be one of"},
		{"required: true", "required: yes", "precondition.required: must be true or false"},
		{"DELETE", "GET", ""},
		{"DELETE", "POST", ""},
	} {
		if strings.Count(eraseContract, tc[0]) != 1 {
			t.Fatalf("%s occurs %d times in the contract", tc[0], strings.Count(eraseContract, tc[0]))
		}
		_, err := Propose("erase.yaml", []byte(strings.Replace(eraseContract, tc[0], tc[1], 1)))
		if (err == nil) != (tc[2] == "") || err != nil && !strings.Contains(err.Error(), tc[2]) {
			t.Errorf("%s: %v, want %s", tc[1], err, tc[2])
		}
	}
	file := "name: x\nversion: 1\ninput: {}\nresource: x\nadapter: {kind: file, root: /srv, path: a}\naudit: [a]\n"
	if _, err := Propose("x.yaml", []byte(file)); err == nil || !strings.Contains(err.Error(), "audit: this setting is not allowed for the file adapter") {
		t.Error(err)
	}
}

// Settings that were added in log format 2, such as `audit` and `cleanup`, are rejected in log
// format 1.
func TestFormat1RejectsFormat2Settings(t *testing.T) {
	_, err := CompileIn(1, "erase.yaml", []byte(eraseContract))
	var faults Faults
	if !errors.As(err, &faults) {
		t.Fatal(err)
	}
	for _, key := range []string{"audit", "cleanup", "adapter.body", "precondition.required", "idempotency.format", "outcomes[0].audit", "outcomes[0].cleanup"} {
		found := false
		for _, f := range faults {
			found = found || f.Key == key
		}
		if !found {
			t.Errorf("no error at %s:\n%s", key, err)
		}
	}
}

// The idempotency key appears in the contract's declared format wherever it is used, and two
// different keys are still different after formatting.
func TestIdempotencyKeyUsesDeclaredFormat(t *testing.T) {
	const a = events.IdempotencyKey("ek_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef")
	for format, want := range map[string]string{
		"":                "ek_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
		"${key}":          "ek_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
		`"${key}"`:        `"ek_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"`,
		"${hex32}":        "0123456789abcdef0123456789abcdef",
		"${hex40}":        "0123456789abcdef0123456789abcdef01234567",
		"${uuid}":         "01234567-89ab-8def-8123-456789abcdef",
		"order-${hex32}.": "order-0123456789abcdef0123456789abcdef.",
		"$${${hex32}":     "${0123456789abcdef0123456789abcdef",
	} {
		quoted, _ := json.Marshal(format)
		declared := "idempotency: {format: " + string(quoted) + "}\n"
		if format == "" {
			declared = "idempotency: {}\n"
		}
		c, err := Propose("x.yaml", []byte("name: x\nversion: 1\ninput: {}\nresource: x\nadapter: {kind: http, method: POST, url: \"http://localhost/?k=${idempotency_key}\", body: idempotency_key}\n"+
			declared+"reconcile: {query: {url: \"http://localhost/${idempotency_key}\"}, rules: [{when: response.text == idempotency_key, outcome: failed}]}\n"))
		if err != nil {
			t.Fatal(err)
		}
		in := Input{IdempotencyKey: a, Payload: mustPayload(t, "{}")}
		call, err := c.HTTPSend(in)
		if err != nil {
			t.Fatal(err)
		}
		header := ""
		for _, h := range call.Header {
			if h[0] == "Idempotency-Key" {
				header = h[1]
			}
		}
		if header != want || string(call.Body) != string(events.CanonicalOf(want)) {
			t.Errorf("%s: sent as %s, in the body %s, want %s", format, header, call.Body, want)
		}
		if _, ok := queryOnePage(c, Response{Body: []byte(want)}, in); !ok {
			t.Errorf("%s: the rules see a different key", format)
		}
		if query, err := c.HTTPQuery(in); err != nil || !strings.Contains(query.URL, map[bool]string{true: want, false: "%"}[isToken(want)]) {
			t.Errorf("%s: the query URL is %s, %v", format, query.URL, err)
		}
		if sent := c.KeySent(c.KeySent(a)); string(sent) != want {
			t.Errorf("%s: a formatted key was formatted again: %s", format, sent)
		}
		if heads := KeyHeads(want); !KeyIn(want, a) || KeyIn(want, "ek_"+events.IdempotencyKey(events.ZeroDigest)) || !slices.Contains(heads, a[:3+keyPrefixLen]) {
			t.Errorf("%s: the key is not found in %s: %s", format, want, heads)
		}
		for i := range 32 { // digits 12 and 16 become the UUID's version and variant
			other := []byte(a)
			other[3+i] ^= 1
			if i != 12 && i != 16 && c.KeySent(events.IdempotencyKey(other)) == c.KeySent(a) {
				t.Errorf("%s: two keys have the same form", format)
			}
		}
	}
}
