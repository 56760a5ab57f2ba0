package operation

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestEncodedBodies(t *testing.T) {
	const form, raw = "application/x-www-form-urlencoded", "application/octet-stream"
	for _, tc := range []struct{ adapter, payload, want, contentType string }{
		{"encoding: form", `{"b":"x y&z=é","a":5,"c":true,"d":0.0000001,"e":null,"f":[],"g":{}}`, "a=5&b=x+y%26z%3D%C3%A9&c=true&d=0.0000001", form},
		{"encoding: form", `{"metadata":{"order":7,"a b":null}}`, "metadata[order]=7", form},
		{"encoding: form", `{"items":[{"price":"p1","taxes":["t"]},{"price":"p2"}]}`, "items[0][price]=p1&items[0][taxes][0]=t&items[1][price]=p2", form},
		{"encoding: form\nform_lists: repeat", `{"To":["a","b"],"m":{"l":[1,2]}}`, "To=a&To=b&m[l]=1&m[l]=2", form},
		{"encoding: form", `{}`, "", form},
		{`encoding: form` + "\n" + `body: '{?"a": payload.?a, ?"b": payload.?b, "c": payload.?c, "d": has(payload.d) ? "yes" : null, "k": idempotency_key}'`, `{"a":1}`, "a=1&k=ek_1", form},
		{"encoding: raw\nbody: payload.text", `{"text":"a\n\"é\""}`, "a\n\"é\"", raw},
		{"encoding: raw\nbody: payload.text", `{"text":""}`, "", raw},
		{"encoding: raw\nbody: base64.decode(payload.b)", `{"b":"AP/+"}`, "\x00\xff\xfe", raw},
		{"encoding: raw\nbody: base64.decode(payload.b)", `{"b":"AP_-AA"}`, "\x00\xff\xfe\x00", raw},
		{"encoding: raw\nheaders: {Content-Type: text/plain}\nbody: base64.encode(payload.t) + base64.encode(b'a') + url.encode(' +/')", `{"t":"hi"}`, "aGk=YQ==%20%2B%2F", "text/plain"},
		{"encoding: json\nbody: '[payload.?a.orValue(null), payload.?b.orValue(2)]'", `{}`, "[null,2]", "application/json"},
	} {
		call, err := mustPropose(t, postContract(tc.adapter, "")).HTTPSend(newInputWithPayload(t, tc.payload))
		if err != nil || call.Body == nil || string(call.Body) != tc.want || !slices.Contains(call.Header, [2]string{"Content-Type", tc.contentType}) {
			t.Errorf("%s, %s:\ngot  %q, %v, %v\nwant %q", tc.adapter, tc.payload, call.Body, call.Header, err, tc.want)
		}
	}
}

func TestQueryBodyIsEncoded(t *testing.T) {
	c := mustPropose(t, postContract("", `reconcile:
  query: {method: POST, url: "https://api.example/", encoding: form, form_lists: repeat, body: '{"Token": [idempotency_key]}'}
  rules: [{when: "true", not_found: true}]`))
	if call, err := c.HTTPQuery(newInputWithPayload(t, `{}`)); err != nil || string(call.Body) != "Token=ek_1" {
		t.Errorf("got %q, %v", call.Body, err)
	}
}

// A payload that cannot be encoded safely is rejected, so it cannot inject an extra parameter
// (invariant O3). The error does not include any values from the payload (invariant O8).
func TestUnencodableBodiesAreRejected(t *testing.T) {
	for _, tc := range []struct{ adapter, payload, want string }{
		{"encoding: form", `{"a":[["private"]]}`, "nested list"},
		{"encoding: form\nform_lists: repeat", `{"a":[{"b":"private"}]}`, "a map inside a list"},
		{"encoding: form", `{"metadata":{"private][effect":"x"}}`, "bracket"},
		{"encoding: form", `{"metadata":{"":"private"}}`, "empty name"},
		{"encoding: form\nbody: payload.a", `{"a":"private"}`, "requires the expression to evaluate to a map"},
		{"encoding: form", `{"` + strings.Repeat("n", 5000) + `":[` + strings.Repeat("1,", 1000) + `1]}`, "longer than"},
		{"encoding: raw\nbody: payload.a", `{"a":{"private":1}}`, "requires the body to evaluate to a string or bytes"},
		{"encoding: raw\nbody: base64.decode(payload.a)", `{"a":"private!"}`, "cannot be computed"},
	} {
		_, err := mustPropose(t, postContract(tc.adapter, "")).HTTPSend(newInputWithPayload(t, tc.payload))
		if !errors.Is(err, ErrUnsendable) || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "private") {
			t.Errorf("%s, %.40s: got %v, want %s", tc.adapter, tc.payload, err, tc.want)
		}
	}
}

func TestFormErrorsAtCompileTime(t *testing.T) {
	const nested = "a form cannot contain a nested list"
	for adapter, want := range map[string]string{
		`body: '{"a": [[1]]}'`:                           "10 adapter.body: " + nested,
		`body: '{"a": [1, [2]], "b": 1}'`:                "10 adapter.body: " + nested,
		`body: '{"a": {"b": true ? [["x"], 1] : null}}'`: "10 adapter.body: " + nested,
		`body: '{"a": payload.l.map(x, [x]), "b": 1}'`:   "10 adapter.body: " + nested,
		`body: '{"a": payload.grid}'`:                    "10 adapter.body: " + nested,
		`body: '{"a": [payload.l]}'`:                     "10 adapter.body: " + nested,
		`body: payload`:                                  "10 adapter.body: " + nested,
		``:                                               "9 adapter.encoding: " + nested,
		`body: payload.l`:                                "10 adapter.body: form encoding requires the expression to evaluate to a map",
		`body: '"a=b"'`:                                  "10 adapter.body: CEL: the result has type string",
		"body: '{\"a\": [{\"b\": 1}]}'\nform_lists: repeat": "10 adapter.body: a form with \"form_lists: repeat",
	} {
		schema := "{type: object, properties: {l: {type: array}, grid: {type: array, items: {type: array}}}}"
		assertCompileError(t, strings.Replace(postContract("encoding: form\n"+adapter, ""), "{type: object}", schema, 1), want)
	}
}

// FuzzForm checks that a form-encoded value decodes to the original value and never injects another
// parameter (invariant O3).
func FuzzForm(f *testing.F) {
	f.Add("order", "a&b=c[d]+%")
	f.Add("a=b&c", "\x00")
	f.Add("a][b", "x")
	f.Fuzz(func(t *testing.T, name, value string) {
		body, err := encodeForm(map[string]any{"m": map[string]any{name: value}}, false)
		if refused := name == "" || strings.ContainsAny(name, "[]"); refused != (err != nil) {
			t.Fatalf("%q: %v", name, err)
		} else if refused {
			return
		}
		got, err := url.ParseQuery(string(body))
		if err != nil || len(got) != 1 || !slices.Equal(got["m["+name+"]"], []string{value}) {
			t.Errorf("%q decodes to %v, %v", body, got, err)
		}
	})
}
