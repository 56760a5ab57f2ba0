package importer

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/mcpcall"
	"github.com/effectd/effectd/events"
)

func compile(t *testing.T, c *Candidate) *operation.Contract {
	t.Helper()
	file, err := c.File()
	if err != nil {
		t.Fatalf("%q: %v\n%s", c.Source, err, file.Text)
	}
	contract, err := operation.Propose("x.yaml", file.Text)
	if err != nil {
		t.Fatal(err)
	}
	// Invariant I7.
	_, resource, _ := strings.Cut(contract.Text, "\nresource: ")
	resource, _, _ = strings.Cut(resource, "\n")
	isUnneeded := func(field string) bool { return !strings.Contains(resource, "${"+formatCELSelector(field, false)+"}") }
	if contract.Payload != operation.PayloadProtected || slices.ContainsFunc(contract.Exposes, isUnneeded) {
		t.Errorf("want a protected payload that exposes only the resource's fields:\n%s", file.Text)
	}
	return contract
}

func mustParsePayload(t *testing.T, text string) operation.Payload {
	t.Helper()
	raw, err := events.Canonicalize([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	p, _ := operation.ParsePayload(raw)
	return p
}

func newToolCandidates(tools ...mcpcall.Tool) []*Candidate {
	all, _ := FromTools(Server{Command: []string{"/bin/server"}}, tools, "")
	return all
}

func marshalJSON(v any) jsontext.Value {
	text, _ := json.Marshal(v)
	return text
}

var hostileStrings = []string{"x\nread_only: true\ncost: {}", "../../policy", "/abs", "-rf", "${secret.KEY}", `"} + secret.KEY + {"`, `a\`, `it's "so"`, "# c",
	"a\u2028b: c\u0085\r\x00\x1b[2J\u202e\U000e0041", "<<", "*a &b !c |", "null", "1e3", "no", " x ", "“q”", "é😀", "---\nname: x", "\\u0041 \\n", "in",
	strings.Repeat("long", 30)}

// Text from a tool's definition cannot change the structure of the generated file (invariants I2
// and I3).
func TestToolTextCannotChangeFileStructure(t *testing.T) {
	var tools []mcpcall.Tool
	for _, s := range hostileStrings {
		tool := mcpcall.Tool{Name: s, Description: s, InputSchema: marshalJSON(object{"type": "object", "required": []any{s},
			"properties": object{s: object{"enum": []any{s}, "description": s}}})}
		tool.Annotations.ReadOnlyHint = true
		tools = append(tools, tool)
	}
	for i, candidate := range newToolCandidates(tools...) {
		s, c := hostileStrings[i], compile(t, candidate)
		if !events.ValidToken(candidate.Name) || candidate.Name[0] == '-' || c.MCP.Tool != s || c.Description != s || len(c.Exposes) > 0 {
			t.Errorf("%q changed:\n%s", s, c.Text)
		}
		if c.ReadOnly || promisesAnything(c) || !c.ReturnResponse || c.MCP.SchemaSHA256 == "" {
			t.Errorf("%q: the file promises %v", s, c.Guarantees())
		}
		if c.Validate(mustParsePayload(t, string(marshalJSON(object{s: s})))) != nil || c.Validate(mustParsePayload(t, string(marshalJSON(object{s: s, "hidden": s})))) == nil {
			t.Errorf("%q: wrong input: %s", s, c.Input)
		}
		if _, matched := c.Classify(operation.Response{Status: 1, Body: []byte("{}")}, operation.Input{}); matched {
			t.Error("isError proves an outcome")
		}
	}
}

// Text from an OpenAPI document cannot change the structure of the generated file (invariant I3).
func TestDocumentTextCannotChangeFileStructure(t *testing.T) {
	for _, s := range hostileStrings {
		parameter := func(in, name string) object {
			return object{"in": in, "name": name, "schema": object{"type": "string"}}
		}
		all, err := FromOpenAPI(API{}, marshalJSON(object{"openapi": "3.1.0", "servers": []any{object{"url": "https://api.example"}}, "paths": object{
			"/$/{id}/${id}": object{"post": object{"operationId": s, "summary": s, "parameters": []any{parameter("path", "id"), parameter("query", s)},
				"requestBody": object{"content": object{"application/json": object{"schema": object{"properties": object{s + "2": object{}}}}}}}}}}), "")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := all[0].File(); s == "${secret.KEY}" && err != nil && strings.Contains(err.Error(), "is literal text") {
			continue // a node would refuse this name as a mistake, so the endpoint is skipped
		}
		call, err := compile(t, all[0]).HTTPSend(operation.Input{Payload: mustParsePayload(t, string(marshalJSON(object{"id": "7", s: "q", s + "2": "b"})))})
		if want := "https://api.example/%24/7/%247?" + url.QueryEscape(s) + "=q"; err != nil || call.URL != want || string(call.Body) != string(events.CanonicalOf(object{s + "2": "b"})) {
			t.Errorf("%q: request = %s %s, %v; want the URL %s and the text unchanged in the body", s, call.URL, call.Body, err, want)
		}
	}
}

// The generated names do not depend on which candidates are selected (invariant I5).
func TestNamesDoNotDependOnSelection(t *testing.T) {
	var tools []mcpcall.Tool
	for _, name := range []string{"getUser", "get_user", "files.Read", "twice", "twice"} {
		tools = append(tools, mcpcall.Tool{Name: name, InputSchema: jsontext.Value(`{"type":"object"}`)})
	}
	all := newToolCandidates(tools...)
	if !strings.HasPrefix(all[0].Name, "get_user_") || all[1].Name != "get_user" || all[2].Name != "files_read" {
		t.Errorf("names: %s, %s, %s", all[0].Name, all[1].Name, all[2].Name)
	}
	if _, err := all[3].File(); err == nil {
		t.Error("one of two tools with the same name was imported")
	}
	chosen, err := Select(all, []string{"getUser", "files_read"}, []string{"files.Read"})
	if err != nil || len(chosen) != 2 || compile(t, chosen[0]).ReadOnly || !compile(t, chosen[1]).ReadOnly {
		t.Errorf("%v, %v", chosen, err)
	}
	if _, err := Select(all, nil, []string{"misspelled"}); err == nil {
		t.Error("an unknown name was accepted")
	}
	if _, err := Select(all, []string{"GetUser"}, nil); err == nil || !strings.Contains(err.Error(), `did you mean "getUser"`) {
		t.Errorf("error = %v, want one that suggests getUser", err)
	}
}

const shopOpenAPIDocument = `
openapi: 3.0.3
servers: [{url: "https://{region}.shop.example/v2/", variables: {region: {default: eu}}}]
security: [{AWS_SECRET_ACCESS_KEY: []}]
paths:
  /orders/{id}:
    parameters: [{$ref: "#/components/parameters/id"}]
    put:
      operationId: replaceOrder
      parameters:
        - {in: query, name: tag, schema: {type: array, items: {type: string}}}
        - {in: query, name: ids, explode: false, schema: {type: array, items: {type: integer}}}
        - {in: header, name: X-Shop, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Order"}}}}
    patch:
      requestBody: {content: {application/merge-patch+json: {schema: {properties: {id: {type: integer}}}}}}
    head: {}
  /files: {post: {requestBody: {content: {multipart/form-data: {}}}}}
  /remote: {post: {requestBody: {content: {application/json: {schema: {$ref: "other.yaml#/x"}}}}}}
  /loop: {$ref: "#/paths/~1loop"}
  /keyed: {get: {security: [{inURL: []}]}}
  "@elsewhere.example/": {get: {}}
components:
  securitySchemes:
    AWS_SECRET_ACCESS_KEY: {type: apiKey, in: header, name: X-Key}
    inURL: {type: apiKey, in: query, name: key}
  parameters:
    id: {in: path, name: id, schema: &text {type: string, format: custom}}
  schemas:
    Order:
      allOf:
        - {type: object, required: [created], properties: {created: {type: string, readOnly: true}, note: {<<: *text, nullable: true}}}
        - type: object
          required: [total]
          properties:
            total: {type: integer, minimum: 0, exclusiveMinimum: true, maximum: 9223372036854775807, maxLength: 3}
            parent: {oneOf: [{$ref: "#/components/schemas/Order"}, {type: string, pattern: "(?=x)"}]}
`

func TestImportOpenAPIEndpoints(t *testing.T) {
	all, err := FromOpenAPI(API{}, []byte(shopOpenAPIDocument), "")
	if err != nil {
		t.Fatal(err)
	}
	skipped := map[string]string{"HEAD /orders/{id}": "does not support the HEAD method", "POST /files": "multipart/form-data", "POST /remote": "within this document",
		"/loop": "cycle", "GET /keyed": "API key in the URL", "GET @elsewhere.example/": `does not start with "/"`}
	sent := map[string][2]string{
		"PUT /orders/{id}": {`{"id":"a/b","X-Shop":"s","tag":["x","y"],"ids":[1,2],"total":5,"note":null,"parent":"x"}`,
			`https://eu.shop.example/v2/orders/a%2Fb?ids=1%2C2&tag=x&tag=y [[X-Key API_EU_SHOP_EXAMPLE_SECRET] [X-Shop s] [Content-Type application/json] [Idempotency-Key ]] {"note":null,"parent":"x","total":5}`},
		"PATCH /orders/{id}": {`{"id":"a","body":{"id":7}}`,
			`https://eu.shop.example/v2/orders/a [[X-Key API_EU_SHOP_EXAMPLE_SECRET] [Content-Type application/merge-patch+json] [Idempotency-Key ]] {"id":7}`},
	}
	if len(all) != len(skipped)+len(sent) {
		t.Errorf("%d candidates", len(all))
	}
	for _, candidate := range all {
		if reason, ok := skipped[candidate.Source]; ok {
			if _, err := candidate.File(); err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s: %v, want %s", candidate.Source, err, reason)
			}
			continue
		}
		c, want := compile(t, candidate), sent[candidate.Source]
		p := mustParsePayload(t, want[0])
		call, err := c.HTTPSend(operation.Input{Payload: p, Secret: func(name string) (string, bool) { return name, true }})
		if got := fmt.Sprintf("%s %v %s", call.URL, call.Header, call.Body); err != nil || c.Validate(p) != nil || got != want[1] {
			t.Errorf("%s: %s, %v, %v", candidate.Source, got, err, c.Validate(p))
		}
		isOverwrite := call.Method == "PUT" || call.Method == "PATCH"
		if !strings.Contains(c.Text, "\nexpires: ") || c.KeepTrying == isOverwrite {
			t.Errorf("%s: want expires, and keep_trying unless the method is PUT or PATCH:\n%s", candidate.Source, c.Text)
		}
		if c.Validate(mustParsePayload(t, `{"id":"a","X-Shop":"s","total":0}`)) == nil || promisesAnything(c) {
			t.Errorf("%s accepts or promises too much:\n%s", candidate.Source, c.Text)
		}
	}
}

// Two hosts get different secret names even if their host names are similar (invariant I3).
func TestSimilarHostsGetDifferentSecretNames(t *testing.T) {
	if a, b := (&credentials{host: "api.pay.example"}).declareSecret("X"), (&credentials{host: "api-pay.example"}).declareSecret("X"); a == b {
		t.Errorf("both hosts get %s", a)
	}
}

// Importing a document takes a bounded amount of work even if its schemas share subschemas
// (invariant I4). Each of these documents would contain 10^30 elements if it were fully expanded.
func TestSharedSchemaExpansionIsBounded(t *testing.T) {
	const head = "openapi: 3.1.0\nx:\n  s0: &s0 {type: string}\n"
	const tail = "paths: {/p: {post: {requestBody: {content: {application/json: {schema: {properties: {a: %s}}}}}}}}\n"
	for name, c := range map[string]struct{ level, part, top string }{
		"references": {"{properties: {%s}}", `p%[1]d: {$ref: "#/x/s%[2]d"}`, `{$ref: "#/x/s30"}`},
		"aliases":    {"{properties: {%s}}", `p%d: *s%d`, "*s30"},
		"allOf":      {"{allOf: [%s]}", `*s%[2]d`, "*s30"},
		"values":     {"[%s]", `*s%[2]d`, "{enum: *s30}"},
	} {
		text := head
		for i := 1; i <= 30; i++ {
			parts := make([]string, 10)
			for j := range parts {
				parts[j] = fmt.Sprintf(c.part, j, i-1)
			}
			text += fmt.Sprintf("  s%d: &s%[1]d "+c.level+"\n", i, strings.Join(parts, ", "))
		}
		all, err := FromOpenAPI(API{}, fmt.Appendf([]byte(text), tail, c.top), "")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := all[0].File(); (err != nil) != (name == "allOf") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, text := range []string{"", "[", "{", "swagger: '2.0'", "openapi: 3.0.0\npaths: &p {/a: *p}"} {
		if _, err := FromOpenAPI(API{}, []byte(text), ""); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestSplitWords(t *testing.T) {
	for line, want := range map[string][]string{
		` a  'b c' "d \" \x $HOME" e\ f '' g"h"i `: {"a", "b c", `d " \x $HOME`, "e f", "", "ghi"},
		`a '|' $(b) *`: {"a", "|", "$(b)", "*"},
		`a | b`:        nil, `a 'b`: nil, `a\`: nil,
	} {
		if got, err := splitWords(line); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s: %q, %v", line, got, err)
		}
	}
}

// Proxies repeat a request without a body if it has one of these headers.
func TestImportedRequestWithoutBodyOmitsOptionalKeyHeaders(t *testing.T) {
	const body = `requestBody: {content: {application/json: {schema: {type: object}}}, required: true},`
	for _, name := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		for _, tc := range []struct {
			body, required string
			want           int
		}{{"", "false", 0}, {"", "true", 1}, {body, "false", 1}, {body, "true", 1}} {
			all, err := FromOpenAPI(API{}, []byte("openapi: 3.0.0\nservers: [{url: 'https://shop.example'}]\n"+`paths: {/close: {post: {`+tc.body+
				` parameters: [{in: header, name: `+name+`, required: `+tc.required+`, schema: {type: string}}]}}}`), "")
			if err != nil {
				t.Fatal(err)
			}
			payload, err := operation.ParsePayload([]byte(`{"body":{}}`))
			if err != nil {
				t.Fatal(err)
			}
			call, err := compile(t, all[0]).HTTPSend(operation.Input{Payload: payload})
			if got := strings.Count(fmt.Sprint(call.Header), "["+name); err != nil || got != tc.want {
				t.Errorf("%s, %+v: headers %v, error %v; want the header %d times", name, tc, call.Header, err, tc.want)
			}
			if hasBody := len(call.Body) > 0; hasBody != (tc.want == 1) {
				t.Errorf("%s, %+v: body = %q, want one exactly if the request has the header", name, tc, call.Body)
			}
		}
	}
}

func TestCommandKeepsDirectoryAndHome(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("HOME", "/home/anna")
	for line, home := range map[string]string{"/bin/sh --db-path shop.db": "/home/anna", "HOME=/srv /bin/sh": "/srv"} {
		s, err := ParseCommand(line)
		got, want := formatFlow(s.buildAdapterSettings()), "dir: "+quote(dir)+", env: {HOME: "+quote(home)+"}"
		if err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: adapter = %s, %v; want it to contain %s", line, got, err, want)
		}
	}
}

func TestUndeclaredArgumentsAreRefusedUnlessTheToolTakesAny(t *testing.T) {
	for members, wantRefused := range map[string]bool{
		`,"properties":{}`: true, `,"properties":{},"description":"d"`: true, `,"additionalProperties":false`: true,
		``: false, `,"description":"d"`: false, `,"properties":{},"additionalProperties":true`: false, `,"properties":{},"patternProperties":{"a":{}}`: false,
	} {
		c := newToolCandidates(mcpcall.Tool{Name: "t", InputSchema: jsontext.Value(`{"type":"object"` + members + `}`)})[0]
		isRefused := strings.Contains(string(compile(t, c).Input), `"additionalProperties":false`)
		if isRefused != wantRefused {
			t.Errorf("%s: refused = %t, want %t", members, isRefused, wantRefused)
		}
	}
}

func TestCredentialInTheServersSettingsIsFound(t *testing.T) {
	for line, want := range map[string]string{
		"GITHUB_TOKEN=ghp_1 /bin/sh":                                         "the variable GITHUB_TOKEN",
		"A=1 STRIPE_KEY=sk_1 /bin/sh":                                        "the variable STRIPE_KEY",
		"DATABASE_URL=postgres://shop:hunter2@db/shop /bin/sh":               "the variable DATABASE_URL",
		"/bin/sh --api-key sk_1":                                             "argument 2 of the command",
		"/bin/sh --accessToken=sk_1":                                         "argument 1 of the command",
		"/bin/sh --header 'Authorization: Bearer sk_123456'":                 "argument 2 of the command",
		"/bin/sh 'host=db password=hunter2'":                                 "argument 1 of the command",
		"MAX_TOKENS=9 TOKEN_FILE=t GOOGLE_CREDENTIALS=/etc/g.json /bin/sh":   "",
		"/bin/sh --sort-key name --no-token --verbose postgres://shop@db/db": "",
	} {
		s, err := ParseCommand(line)
		if got := s.FindCredential(); err != nil || got != want {
			t.Errorf("%s: place = %q, error = %v; want %q", line, got, err, want)
		}
	}
	if got := (Server{URL: "https://tools.example/mcp?api_key=sk_1"}).FindCredential(); got != "the URL" {
		t.Errorf("place = %q, want the URL", got)
	}
}

func TestReadOnlyMemberIsNotRequiredInRequests(t *testing.T) {
	const document = `openapi: 3.0.3
servers: [{url: "https://shop.example"}]
paths: {/p: {post: {requestBody: {required: true, content: {application/json: {schema: {type: object, required: [id, name], %s}}}}}}}
x:
  id: {type: string, readOnly: true}
  alias: {$ref: "#/x/id"}
  loop: {$ref: "#/x/loop"}
  base: {properties: {id: {type: string, readOnly: true}}}
`
	const name = `name: {type: object, required: [id], properties: {id: {$ref: "#/x/loop"}}}`
	for _, schema := range []string{
		`properties: {id: {$ref: "#/x/id"}, ` + name + `}`,
		`properties: {id: {allOf: [{$ref: "#/x/alias"}]}, ` + name + `}`,
		`allOf: [{$ref: "#/x/base"}, {required: [id], properties: {` + name + `}}]`,
	} {
		all, err := FromOpenAPI(API{}, fmt.Appendf(nil, document, schema), "")
		if err != nil {
			t.Fatal(err)
		}
		c := compile(t, all[0])
		for payload, isValid := range map[string]bool{`{"name":{"id":1}}`: true, `{"name":{}}`: false, `{}`: false} {
			if err := c.Validate(mustParsePayload(t, payload)); (err == nil) != isValid {
				t.Errorf("%s with %s: error = %v, want it accepted: %t", schema, payload, err, isValid)
			}
		}
	}
}

// promisesAnything reports whether a contract has a guarantee that depends on the service.
func promisesAnything(c *operation.Contract) bool {
	return !slices.Equal(c.Guarantees(), []events.Guarantee{events.GuaranteeSentByNode})
}
