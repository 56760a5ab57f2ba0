package operation

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestHTTPSend(t *testing.T) {
	c := mustCompile(t, chargeContractSource(t))
	in := testInput(t)
	in.Precondition = events.Raw(`{"etag":"\"v1\""}`)
	got, err := c.HTTPSend(in)
	if err != nil {
		t.Fatal(err)
	}
	want := Call{
		Method: "POST", URL: "http://127.0.0.1:8099/charges", Body: []byte(`{"account":"acct_1","amount":1500}`),
		Header: [][2]string{{"Content-Type", "application/json"}, {"Authorization", "Bearer s3cr3t-token"}, {"Idempotency-Key", "ek_1"}, {"If-Match", `"v1"`}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	in.Precondition = nil
	if got, _ := c.HTTPSend(in); len(got.Header) != 3 {
		t.Errorf("without precondition: %v", got.Header)
	}
}

func TestHTTPQuery(t *testing.T) {
	c := mustCompile(t, editedContract(t, "key=${idempotency_key}", "key=${idempotency_key}&ref=${provider_ref}"))
	in := testInput(t)
	in.ProviderRef = "ch/1&x"
	got, err := c.HTTPQuery(in)
	want := Call{Method: "GET", URL: "http://127.0.0.1:8099/charges?key=ek_1&ref=ch%2F1%26x",
		Header: [][2]string{{"Cache-Control", "no-cache"}, {"Pragma", "no-cache"}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := mustCompile(t, minimalContract("")).HTTPQuery(in); !errors.Is(err, ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}

// A query that does not identify the effect is not sent, because the response could not prove
// anything about the effect.
func TestQueryWithoutEffectIdentifierIsNotSent(t *testing.T) {
	for query, identifies := range map[string]bool{
		"?id=${provider_ref}": false, "?id=${provider_ref}&key=${idempotency_key}": true, "?key=${idempotency_key}": true, "?order=${payload.account}": true,
		"?id=${provider_ref == '' ? effect_id : provider_ref}": true, "?id=${payload.account}&ref=${provider_ref}": false,
	} {
		c := mustCompile(t, minimalContract("exposes: [account]\nreconcile:\n  query: {url: \"http://localhost/a"+query+"\"}\n  rules: [{when: response.status == 404, not_found: true}]\n"))
		in := testInput(t)
		if _, err := c.HTTPQuery(in); (err == nil) != identifies || err != nil && !errors.Is(err, ErrNameless) {
			t.Errorf("%s: %v", query, err)
		}
		in.ProviderRef = "ch_1"
		if _, err := c.HTTPQuery(in); err != nil {
			t.Errorf("%s with a provider_ref: %v", query, err)
		}
	}
}

// When a request cannot be rendered, the error names the contract key that failed, but does not
// reveal any payload or secret values.
func TestRenderErrorOmitsValues(t *testing.T) {
	const text = "name: x\nversion: 1\ninput: {}\nresource: x\nexposes: [a]\nsecrets: [TOKEN]\nadapter:\n  kind: http\n  method: PUT\n  url: \"http://localhost/${payload.a}\"\n  headers: {X-A: \"${payload.b}\", Authorization: \"${secret.TOKEN}\"}\n  body: payload.c\n"
	c := mustCompile(t, text)
	secret := func(value string) func(string) (string, bool) {
		return func(string) (string, bool) { return value, value != "" }
	}
	cases := []struct{ payload, secret, want string }{
		{`{"a":"hunter2","b":"x","c":1}`, "tok", ""},
		{`{"a":"hunter2","b":"x","c":1}`, "", "adapter.headers: request cannot be built: secret missing: TOKEN"},
		{`{"a":"..","b":"x","c":1}`, "tok", `adapter.url: request cannot be built: a path segment is empty, "." or ".."`},
		{`{"b":"x","c":1}`, "tok", "adapter.url: request cannot be built: an expression in the template cannot be computed"},
		{`{"a":"` + strings.Repeat("a", maxRenderedBytes+1) + `","b":"x","c":1}`, "tok", "adapter.url: request cannot be built: the rendered value is longer than 8192 bytes"},
		{`{"a":"a","b":"hunter2\n","c":1}`, "tok", "adapter.headers.X-A: request cannot be built: the value contains a control character, which is not allowed in a header"},
		{`{"a":"a","b":"x","c":1}`, "tok\n", "adapter.headers.Authorization: request cannot be built: the value contains a control character, which is not allowed in a header"},
		{`{"a":"a","b":"x"}`, "tok", "adapter.body: request cannot be built: the expression cannot be computed"},
	}
	for _, tc := range cases {
		_, err := c.HTTPSend(Input{Payload: mustPayload(t, tc.payload), Secret: secret(tc.secret)})
		if tc.want == "" {
			if err != nil {
				t.Errorf("%s: %v", tc.payload, err)
			}
			continue
		}
		if err == nil || err.Error() != tc.want || !errors.Is(err, ErrUnsendable) {
			t.Errorf("%.50s: got %v, want %s", tc.payload, err, tc.want)
		}
		if tc.secret == "" && !errors.Is(err, ErrSecretMissing) {
			t.Errorf("got %v", err)
		}
	}
	if _, err := mustCompile(t, minimalContract("")).FileWrite(Input{}); !errors.Is(err, ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}

func TestBodyExpressionIsRenderedAsJSON(t *testing.T) {
	cases := []struct{ body, want string }{
		{"payload", `{"a":[1,2.5,"x",null,true],"n":5}`},
		{`{"id": effect_id, "n": payload.n + 1, "token": secret.TOKEN, "all": payload.a}`, `{"all":[1,2.5,"x",null,true],"id":"01E","n":6,"token":"tok"}`},
		{`payload.a.map(x, [x])`, `[[1],[2.5],["x"],[null],[true]]`},
		{`b"hi"`, `"aGk="`},
		{`null`, `null`},
		{`{1: 2}`, ""},
		{`9007199254740992`, ""},
		{`1e300`, ""},
		{`{"t": timestamp("2020-01-01T00:00:00Z")}`, `{"t":"2020-01-01T00:00:00Z"}`},
		{`{"d": duration("1s")}`, ""},
	}
	for _, tc := range cases {
		c := mustCompile(t, strings.Replace(minimalContract("secrets: [TOKEN]\n"), "  url:", "  body: "+quoteYAML(tc.body)+"\n  url:", 1))
		in := Input{Payload: mustPayload(t, `{"n":5,"a":[1,2.5,"x",null,true]}`), EffectID: "01E", IdempotencyKey: "ek_1", Secret: func(string) (string, bool) { return "tok", true }}
		got, err := c.HTTPSend(in)
		if string(got.Body) != tc.want || (tc.want == "") != (err != nil) {
			t.Errorf("%s: got %s, %v", tc.body, got.Body, err)
		}
		if err == nil && !reflect.DeepEqual(got.Header, [][2]string{{"Content-Type", "application/json"}, {"Idempotency-Key", "ek_1"}}) {
			t.Errorf("headers %v", got.Header)
		}
	}
}

func TestCheckPrecondition(t *testing.T) {
	charge := mustCompile(t, chargeContractSource(t))
	file := mustCompile(t, fileContractSource)
	none := mustCompile(t, minimalContract(""))
	sum := strings.Repeat("0a", 32)
	cases := []struct {
		c        *Contract
		raw      string
		accepted bool
	}{
		{charge, ``, true}, {charge, `null`, true}, {charge, `{"etag":"v1"}`, true},
		{charge, `{"etag":""}`, false}, {charge, `{"etag":null}`, false}, {charge, `{}`, false}, {charge, `"v1"`, false},
		{charge, `{"etag":"a\r\nX: b"}`, false}, {charge, `{"etag":"` + strings.Repeat("v", maxRenderedBytes+1) + `"}`, false},
		{file, ``, true}, {file, `{"sha256":"` + sum + `"}`, true}, {file, `{"sha256":"` + strings.ToUpper(sum) + `"}`, false}, {file, `{"sha256":"abc"}`, false},
		{none, ``, true}, {none, `null`, true}, {none, `{"etag":"v1"}`, false},
	}
	for _, tc := range cases {
		err := tc.c.CheckPrecondition(events.Raw(tc.raw))
		if (err == nil) != tc.accepted || err != nil && !errors.Is(err, ErrPrecondition) {
			t.Errorf("%s %.40s: %v", tc.c.Name, tc.raw, err)
		}
	}
}

const fileContractSource = `
name: report
version: 1
input: {type: object}
resource: report/${payload.name}
exposes: [name]
adapter: {kind: file, root: /srv/out, path: "reports/${payload.name}.txt", content: "payload.text + '\\n'", mode: "0600"}
precondition: {from: precondition.sha256}
`

func TestFileWrite(t *testing.T) {
	c := mustCompile(t, fileContractSource)
	write := func(name string) (Write, error) {
		p := mustPayload(t, string(events.CanonicalOf(map[string]any{"name": name, "text": "hello"})))
		return c.FileWrite(Input{Payload: p, Precondition: events.Raw(`{"sha256":"` + strings.Repeat("0a", 32) + `"}`)})
	}
	got, err := write("may")
	want := Write{Root: "/srv/out", Path: "reports/may.txt", Content: []byte("hello\n"), Mode: 0o600, Expected: events.Digest(strings.Repeat("0a", 32))}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, name := range injections {
		got, err := write(name)
		if err != nil {
			continue
		}
		if parts := strings.Split(got.Path, "/"); len(parts) != 2 || parts[0] != "reports" || !strings.HasSuffix(parts[1], ".txt") || strings.ContainsAny(parts[1], "\x00\n") {
			t.Errorf("%q gives path %q", name, got.Path)
		}
	}
	if _, err := write(strings.Repeat("a", 300)); !errors.Is(err, ErrUnsendable) {
		t.Errorf("got %v", err)
	}
	plain := mustCompile(t, strings.Replace(fileContractSource, `, content: "payload.text + '\\n'"`, "", 1))
	if got, err := plain.FileWrite(Input{Payload: mustPayload(t, `{"name":"x"}`)}); err != nil || string(got.Content) != `{"name":"x"}` || got.Expected != "" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestPreviewBuildsRequestAndShowsResponse(t *testing.T) {
	c := mustCompile(t, chargeContractSource(t)+"preview:\n  query: {url: \"http://127.0.0.1:8099/accounts/${payload.account}\", headers: {Authorization: \"Bearer ${secret.CHARGE_TOKEN}\"}}\n  show: '{\"balance\": response.json.balance}'\n  guarantees: nothing; the balance may change\n  checked_again: the service checks the balance\n")
	if !c.Supports()["preview"] {
		t.Error("preview is not supported")
	}
	call, err := c.HTTPPreview(testInput(t))
	if err != nil || call.URL != "http://127.0.0.1:8099/accounts/acct_1" || call.Method != "GET" {
		t.Errorf("got %+v, %v", call, err)
	}
	if got, err := c.Show(Response{Status: 200, Body: []byte(`{"balance":7}`)}, testInput(t)); err != nil || string(got) != `{"balance":7}` {
		t.Errorf("got %s, %v", got, err)
	}
	for want, r := range map[string]Response{
		"computed":    {Status: 200},
		"status 503":  {Status: 503, Body: []byte(`{"balance":7}`)},
		"larger than": {Status: 200, Body: []byte(`{"balance":"` + strings.Repeat("x", maxPreviewSize) + `"}`)},
	} {
		if got, err := c.Show(r, testInput(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %s, %v", want, got, err)
		}
	}
	if _, err := mustCompile(t, minimalContract("")).HTTPPreview(Input{}); !errors.Is(err, ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}

func TestScrub(t *testing.T) {
	c := mustCompile(t, minimalContract("secrets: [A, AB, SHORT, NONE]\n"))
	secret := func(name string) (string, bool) {
		v, ok := map[string]string{"A": "hunter", "AB": "hunter2", "SHORT": "x"}[name]
		return v, ok
	}
	if got := c.Scrubber(Input{Secret: secret}).Text("x hunter2 hunter hunter22"); got != "x [secret AB] [secret A] [secret AB]2" {
		t.Errorf("got %q", got)
	}
	if got := c.Scrubber(Input{Secret: nil}).Text("hunter2"); got != "hunter2" {
		t.Errorf("got %q", got)
	}
}

// A preview request that uses an unsafe HTTP method, such as POST, is never sent, even if the
// contract has already been registered. A reconciliation query, in contrast, is allowed to use
// POST.
func TestPreviewRejectsUnsafeMethods(t *testing.T) {
	const preview = "preview: {query: {method: METHOD, url: \"http://localhost/charges\"}, show: response.status, guarantees: none, checked_again: all}\n" +
		"reconcile: {query: {method: METHOD, url: \"http://localhost/charges\"}, rules: [{when: \"true\", not_found: true}]}\n"
	for method, sent := range map[string]bool{"GET": true, "HEAD": true, "POST": false} {
		c := mustCompile(t, minimalContract(strings.ReplaceAll(preview, "METHOD", method)))
		call, err := c.HTTPPreview(Input{})
		if sent != (err == nil) || sent && call.Method != method || !sent && (call.URL != "" || !strings.Contains(err.Error(), "POST request was not sent")) {
			t.Errorf("preview with %s: %+v, %v", method, call, err)
		}
		if call, err := c.HTTPQuery(Input{}); err != nil || call.Method != method {
			t.Errorf("query with %s: %+v, %v", method, call, err)
		}
	}
}
