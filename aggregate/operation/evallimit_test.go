package operation

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// contractWithRules returns a contract that has the same two rules for every source. The second
// rule matches every response.
func contractWithRules(first string) string {
	hook := strings.ReplaceAll(first, "response.", "request.")
	return postContract("", `cost: {usd: 5}
secrets: [S]
outcomes: [{`+first+`, outcome: partial}, {when: true, outcome: succeeded}]
reconcile:
  query: {url: https://api.example/list}
  rules: [{`+first+`, outcome: partial}, {when: true, not_found: true}]
webhook:
  verify: {scheme: stripe, secret: S}
  key: request.headers.key
  rules: [{`+hook+`, outcome: partial}, {when: true, outcome: succeeded}]`)
}

// classifyEverywhere returns the verdicts for r as the response to a send, to a resubmission and to
// a query, and as a webhook.
func classifyEverywhere(t *testing.T, c *Contract, r Response) map[string]Verdict {
	in, all := newInputWithPayload(t, `{}`), map[string]Verdict{}
	all["send"], _ = c.Classify(r, in)
	all["resubmission"], _ = c.ClassifyResubmit(r, in)
	found, err := c.RunQuery(in, func(Call) (Response, error) { return r, nil })
	if err != nil {
		t.Fatal(err)
	}
	all["query"] = found.Verdict
	if !r.Unframed && !r.StderrCut && r.Status == 200 {
		all["webhook"], _ = c.ClassifyWebhook(NewWebhookRequest(r.Headers, r.Body), in)
	}
	return all
}

func TestUnreadableBodyAbortsEveryExpression(t *testing.T) {
	const body = `{"id":"a","n":1}`
	responses := map[string]Response{
		"declared gzip":   {Status: 200, Headers: map[string]string{"content-encoding": "identity, br"}, Body: []byte("x")},
		"undeclared gzip": {Status: 200, Body: []byte("\x1f\x8b\x08\x00")},
		"UTF-16":          {Status: 200, Headers: map[string]string{"content-type": "text/plain; charset=UTF-16LE"}, Body: []byte("{\x00")},
		"cut":             {Status: 200, Body: []byte(body[:9])},
		"cut at close":    {Status: 200, Body: []byte(" "), Unframed: true},
		"range":           {Status: 206, Body: []byte(body)},
	}
	for _, rule := range []string{
		"when: response.json.id == 'a'", "when: has(response.json.id)", "when: response.text.contains('n')",
		"when: 'response.json.?id.orValue(0) != 0'", "when: true, provider_ref: response.json.id",
		"when: true, cost: {usd: response.json.n}", "when: true, result: response.text",
	} {
		c := mustPropose(t, contractWithRules(rule))
		for name, r := range responses {
			for source, v := range classifyEverywhere(t, c, r) {
				if !v.Aborted || v.Rule != "" || !strings.Contains(v.NoMatch(), "[0] reads a body that") {
					t.Errorf("%s, %s, %s: verdict %+v, want an abort", rule, name, source, v)
				}
			}
		}
		for source, v := range classifyEverywhere(t, c, Response{Status: 200, Body: []byte(body), Unframed: true}) {
			if v.Outcome != "partial" {
				t.Errorf("%s, %s: verdict %+v for a whole document, want partial", rule, source, v)
			}
		}
	}
}

func TestOnlyUnreadablePartsAbort(t *testing.T) {
	gzip, stderr := map[string]string{"content-encoding": "gzip"}, map[string]string{"stderr": "end"}
	latin1 := map[string]string{"content-type": "text/plain; charset=iso-8859-1"}
	for _, tc := range []struct {
		rule     string
		response Response
		want     string // empty for an abort
	}{
		{"when: response.json.missing == 1", Response{Body: []byte(`{}`)}, "succeeded"},
		{"when: response.json.missing == 1", Response{Body: []byte(`[INFO] done`)}, "succeeded"},
		{"when: response.json.missing == 1", Response{}, "succeeded"},
		{"when: response.json.a == 1", Response{Body: []byte(`{"a":1,"a":1}`)}, ""},
		{"when: response.json.a == 1", Response{Body: []byte(`{"a":1}junk`)}, ""},
		{"when: response.json == 12", Response{Body: []byte(`12`), Unframed: true}, ""},
		{"when: response.xml.a == 'x'", Response{Body: []byte(`<!DOCTYPE html><p>a<br>`)}, "succeeded"},
		{"when: response.xml.a == 'x'", Response{Body: []byte(`<a>x</`)}, ""},
		{"when: response.status == 1 && response.json.a == 1", Response{Headers: gzip}, "succeeded"},
		{"when: response.json.a == 1 && response.status == 1", Response{Headers: gzip}, "succeeded"},
		{"when: response.status == 0", Response{Headers: gzip, Unframed: true}, "partial"},
		{"when: response.text.contains('é')", Response{Headers: latin1, Body: []byte("\xe9")}, ""},
		{"when: response.text.contains('e')", Response{Headers: latin1, Body: []byte("e")}, "partial"},
		{"when: response.headers.stderr.contains('a')", Response{Headers: stderr, StderrCut: true}, ""},
		{"when: true, result: response.headers.stderr", Response{Headers: stderr, StderrCut: true}, "partial"},
	} {
		text := postContract("", "outcomes: [{"+tc.rule+", outcome: partial}, {when: true, outcome: succeeded}]")
		if v, _ := mustPropose(t, text).Classify(tc.response, Input{}); string(v.Outcome) != tc.want || v.Aborted != (tc.want == "") {
			t.Errorf("%s on %q: verdict %+v, want %q", tc.rule, tc.response.Body, v, tc.want)
		}
	}
}

func TestExceededLimitAbortsEveryExpression(t *testing.T) {
	// The cost of a search is the product of the two lengths.
	const costly = "response.text.contains(response.text)"
	r := Response{Status: 200, Body: []byte(strings.Repeat("a", 40_000))}
	for _, rule := range []string{"when: " + costly, "when: true, provider_ref: string(" + costly + ")",
		"when: true, cost: {usd: '" + costly + " ? 1 : 2'}", "when: true, result: " + costly} {
		for source, v := range classifyEverywhere(t, mustPropose(t, contractWithRules(rule)), r) {
			if !v.Aborted || v.Rule != "" || !strings.Contains(v.NoMatch(), "[0] exceeded the evaluation limits") {
				t.Errorf("%s, %s: verdict %+v, want an abort", rule, source, v)
			}
		}
	}
}

func TestRulesReadResponsesUpToTheSizeLimit(t *testing.T) {
	fill := func(before, item, after string) string {
		return before + strings.Repeat(item, (tiertest.Pick(256<<10, 1<<20, 1<<20)-len(before+after))/len(item)) + after
	}
	key := "ek_" + strings.Repeat("f", 64)
	for _, tc := range []struct {
		format     int
		when, body string
	}{
		{4, "response.json.exists(x, x == 1)", fill("[", "0,", "1]")},
		{4, "response.json.items.filter(x, x.s == 'no').size() > 0", fill(`{"items":[`, `{"s":"no"},`, `{"s":"ok"}]}`)},
		{4, "response.text.contains('" + key + "')", fill("", "x", key)},
		{4, "response.xml.r.a.size() > 0", fill("<r>", "<a/>", "</r>")},
		{4, "size(response.json) == 1", strings.Repeat("[", 9000) + strings.Repeat("]", 9000)},
		{2, "size(response.json) == 1", "[[[[[[[[1]]]]]]]]"},
	} {
		c, err := CompileIn(tc.format, "x.yaml", []byte(postContract("", `outcomes: [{when: "`+tc.when+`", outcome: failed}, {when: true, outcome: succeeded}]`)))
		if err != nil {
			t.Fatal(err)
		}
		if v, _ := c.Classify(Response{Status: 200, Body: []byte(tc.body)}, Input{}); v.Outcome != "failed" {
			t.Errorf("%s in format %d: verdict %+v, want failed", tc.when, tc.format, v)
		}
	}
}
