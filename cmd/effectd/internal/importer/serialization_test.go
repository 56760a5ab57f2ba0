package importer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
)

func importEndpoint(t *testing.T, api API, path, definition, rest string) *Candidate {
	t.Helper()
	all, err := FromOpenAPI(api, fmt.Appendf(nil, "openapi: 3.1.0\nservers: [{url: 'https://a.example'}]\npaths: {%q: {post: %s}}\n%s", path, definition, rest), "")
	if err != nil || len(all) != 1 {
		t.Fatalf("%d endpoints, error %v, want one endpoint", len(all), err)
	}
	return all[0]
}

// renderRequest returns the request as the service reads it, or "" if the payload is refused.
func renderRequest(t *testing.T, c *operation.Contract, payload string) string {
	t.Helper()
	p := mustParsePayload(t, payload)
	if c.Validate(p) != nil {
		return ""
	}
	call, err := c.HTTPSend(operation.Input{Payload: p, Secret: func(name string) (string, bool) { return name, true }})
	if err != nil {
		return ""
	}
	parts := []string{strings.TrimPrefix(call.URL, "https://a.example"), string(call.Body)}
	for _, h := range call.Header {
		if h[0] == "v" || h[0] == "Authorization" || h[0] == "X-Key" {
			parts = append(parts, h[0]+": "+strings.TrimSpace(h[1]))
		}
	}
	return strings.Join(strings.Fields(strings.Join(parts, " ")), " ")
}

func queryParameter(members string) string {
	return "{parameters: [{name: v, in: query, " + members + "}]}"
}

func formField(schema, encoding string) string {
	return "{requestBody: {content: {application/x-www-form-urlencoded: {schema: {type: object, properties: {v: " + schema + "}}, encoding: {v: {" + encoding + "}}}}}}"
}

const textList = "{type: array, items: {type: string}}"

// Invariant I6, for every combination of a schema and a style that can be imported.
func TestDifferentPayloadsGiveDifferentRequests(t *testing.T) {
	values := strings.Split(`null;"";"a";" a";"a,b";"1";1;"1.5";1.5;"true";true;[];[""];["a"];[null];["a",null];["a,b"];["a|b"];["a b"];["a","b"];`+
		`[1];["1"];[["a"]];{};{"k":null};{"k":[]};{"k":1};{"k":"1"};{"0":"a"}`, ";")
	schemas := []string{"{}", "{type: string, nullable: true}", "{type: [string, integer]}", "{oneOf: [{type: number}, {type: boolean}, {type: string}]}",
		"{enum: [1, '1', null]}", textList, "{type: array}", "{anyOf: [" + textList + ", {type: 'null'}]}", "{anyOf: [" + textList + ", {type: string}]}",
		"{type: array, items: {type: [string, integer, 'null']}}", "{type: object}", "{type: [array, object]}", "{type: object, properties: {k: {type: [integer, 'null']}}}"}
	styles := []string{"explode: true", "explode: false", "style: spaceDelimited", "style: pipeDelimited", "style: deepObject"}
	accepted := 0
	for _, schema := range schemas {
		definitions := []string{"{parameters: [{name: v, in: header, required: true, schema: " + schema + "}]}"}
		for _, style := range styles {
			definitions = append(definitions, queryParameter(style+", schema: "+schema), formField(schema, style))
		}
		for _, definition := range definitions {
			candidate := importEndpoint(t, API{}, "/x", definition, "")
			if _, err := candidate.File(); err != nil {
				continue
			}
			c := compile(t, candidate)
			seen := map[string]string{renderRequest(t, c, "{}"): "nothing"}
			for _, value := range values {
				if request := renderRequest(t, c, `{"v":`+value+`}`); request != "" {
					if other, ok := seen[request]; ok {
						t.Errorf("%s: %s and %s are both sent as %s, want one of them refused", definition, other, value, request)
					}
					seen[request] = value
					accepted++
				}
			}
		}
	}
	if accepted < 300 {
		t.Errorf("%d payloads were accepted, want at least 300", accepted)
	}
}

func TestDeclaredSerializationIsObeyedOrReported(t *testing.T) {
	pair := "{parameters: [{name: a, in: path, schema: {type: string}}, {name: b, in: path, schema: {type: string}}]}"
	bracketed := "{parameters: [{name: m, in: query, style: deepObject, schema: {type: object}}, {name: 'm[k]', in: query, schema: {type: string}}]}"
	for _, tc := range []struct{ path, definition, payload, request, report string }{
		{"/x", bracketed, `{"m":{"k":"a"}}`, "", ""},
		{"/x", bracketed, `{"m":{"j":"a"}}`, "/x?m[j]=a", ""},
		{"/x", queryParameter("explode: false, schema: " + textList), `{"v":["tmp","prod"]}`, "/x?v=tmp%2Cprod", "joined"},
		{"/x", queryParameter("explode: false, schema: " + textList), `{"v":["tmp,prod"]}`, "", "cannot contain"},
		{"/x", queryParameter("style: pipeDelimited, schema: " + textList), `{"v":["a","b,c"]}`, "/x?v=a%7Cb%2Cc", "joined"},
		{"/x", queryParameter("allowReserved: true, schema: {type: string}"), `{"v":"a/b"}`, "/x?v=a%2Fb", "allowReserved"},
		{"/x", queryParameter("style: matrix, schema: {type: string}"), `{"v":"a"}`, "", "omitted"},
		{"/x", formField(textList, "explode: false"), `{"v":["a","b"]}`, "/x v=a%2Cb", "joined"},
		{"/x", formField(textList, "explode: true"), `{"v":["a","b"]}`, "/x v=a&v=b", ""},
		{"/x", formField("{type: object}", "style: deepObject"), `{"v":{"k":"a"}}`, "/x v[k]=a", ""},
		{"/x", formField("{type: object}", "contentType: application/json"), `{"v":{"k":"a"}}`, "", "omitted"},
		{"/x", strings.Replace(formField("{type: object}", ""), ", encoding: {v: {}}", "", 1), `{"v":{"k":"a"}}`, "", "omitted"},
		{"/{a}...{b}", pair, `{"a":"v1.2","b":"v1.3"}`, "/v1.2...v1.3", ""},
		{"/{a}...{b}", pair, `{"a":"v1.","b":"x"}`, "", ""},
		{"/{a}-{b}", pair, `{"a":"x-y","b":"z"}`, "", ""},
		{"/{a}{b}", pair, "", "", "cannot be told apart"},
	} {
		candidate := importEndpoint(t, API{}, tc.path, tc.definition, "")
		file, err := candidate.File()
		report := strings.Join(file.Notes, "; ")
		if err != nil {
			report = err.Error()
		} else if got := renderRequest(t, compile(t, candidate), tc.payload); got != tc.request {
			t.Errorf("%s: %s is sent as %q, want %q", tc.definition, tc.payload, got, tc.request)
		}
		if !strings.Contains(report, tc.report) || tc.report == "" && report != "" {
			t.Errorf("%s: the owner is told %q, want %q", tc.definition, report, tc.report)
		}
	}
}

func TestPathParameterCannotSelectAnotherEndpoint(t *testing.T) {
	const post = "{post: {parameters: [{name: id, in: path, schema: {type: string}}]}}"
	all, err := FromOpenAPI(API{}, []byte("openapi: 3.1.0\nservers: [{url: 'https://a.example'}]\npaths: {'/j/{id}': "+post+", '/j/{id}:purge': "+post+
		", /j/all: {post: {}}, '/j/old:purge': {post: {}}, /j/search: {get: {}}, /j/long/er: {post: {}}, '/k/{id}/a': "+post+", /k/x/a: {post: {}}, /k/y/b: {post: {}}}"), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ path, id, request string }{
		{"/j/{id}", "5", "/j/5"}, {"/j/{id}", "all", ""}, {"/j/{id}", "5:purge", ""}, {"/j/{id}", "search", "/j/search"}, {"/j/{id}", "long", "/j/long"},
		{"/j/{id}:purge", "all", "/j/all:purge"}, {"/j/{id}:purge", "old", ""}, {"/k/{id}/a", "x", ""}, {"/k/{id}/a", "y", "/k/y/a"},
	} {
		candidate := all[slices.IndexFunc(all, func(c *Candidate) bool { return c.Source == "POST "+tc.path })]
		if got := renderRequest(t, compile(t, candidate), fmt.Sprintf(`{"id":%q}`, tc.id)); got != tc.request {
			t.Errorf("%s with %q is sent as %q, want %q", tc.path, tc.id, got, tc.request)
		}
	}
}

func TestGivenSecretIsSentOrReported(t *testing.T) {
	const keyScheme = "components: {securitySchemes: {key: {type: apiKey, in: header, name: X-Key}}}"
	for _, tc := range []struct{ definition, rest, request, note string }{
		{"{}", "", "/x Authorization: Bearer GH", `the scheme "bearer"`},
		{"{}", keyScheme, "/x X-Key: GH", `the scheme "key"`},
		{"{security: []}", keyScheme, "/x", "no use for GH"},
	} {
		candidate := importEndpoint(t, API{Secrets: []string{"GH"}}, "/x", tc.definition, tc.rest)
		c := compile(t, candidate)
		file, _ := candidate.File()
		hasNote := slices.ContainsFunc(file.Notes, func(note string) bool { return strings.Contains(note, tc.note) })
		if got := renderRequest(t, c, "{}"); got != tc.request || !hasNote || !c.ReturnResponse {
			t.Errorf("%s %s: sent %q with the notes %q, want %q, a note with %q and the response returned", tc.definition, tc.rest, got, file.Notes, tc.request, tc.note)
		}
	}
}
