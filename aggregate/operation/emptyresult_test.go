package operation

import (
	"strings"
	"testing"
)

func TestEmptyResultShowsNoAction(t *testing.T) {
	query := func(rule, body string) Finding {
		t.Helper()
		c := mustPropose(t, postContract("", "reconcile: {query: {url: 'https://api.example/?key=${idempotency_key}'}, rules: [{"+rule+"}]}\n"))
		f, err := c.RunQuery(Input{IdempotencyKey: "ek_1"}, func(Call) (Response, error) {
			return Response{Status: 200, Headers: map[string]string{"key": "ek_1"}, Body: []byte(body)}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	const byStatus = "when: response.status == 200, outcome: succeeded"
	for body, isEmpty := range map[string]bool{
		`[]`:   true,
		`null`: true,
		`{"object":"list","data":[],"has_more":false,"meta":{"page":1}}`: true,
		`{"payments":[],"total":0,"next":null}`:                          true,
		`{"ok":true,"data":{"items":[]}}`:                                true,
		``:                                                               false,
		`OK`:                                                             false,
		`{}`:                                                             false,
		`[{"key":"ek_1"}]`:                                               false,
		`{"id":7,"items":[]}`:                                            false,
		`{"data":{"id":"a","items":[]}}`:                                 false,
		`{"payments":[{}],"items":[]}`:                                   false,
		`{"status":"paid","errors":[]}`:                                  false,
		`{"paid":true,"refunds":[]}`:                                     false,
	} {
		for _, rule := range []string{byStatus, byStatus + ", means: accepted", byStatus + ", result: response.json"} {
			if f := query(rule, body); f.Matched == isEmpty || isEmpty != strings.Contains(f.Verdict.NoMatch(), "empty result") {
				t.Errorf("%s on %s: matched = %t (%s), want %t", rule, body, f.Matched, f.Verdict.NoMatch(), !isEmpty)
			}
		}
	}
	for _, rule := range []string{byStatus, "when: has(response.json.data), outcome: succeeded", "when: response.json.ok == true, outcome: succeeded"} {
		for body, want := range map[string]bool{
			`{"ok":true,"data":[]}`:               false,
			`{"ok":true,"data":[{"key":"ek_2"}]}`: false,
			`{"ok":true,"data":[{"key":"ek_1"}]}`: true,
			`{"ok":true,"data":{"id":"a"}}`:       true,
		} {
			if f := query(rule, body); f.Matched != want {
				t.Errorf("%s on %s: matched = %t (%s), want %t", rule, body, f.Matched, f.Verdict.NoMatch(), want)
			}
		}
	}
	for _, rule := range []string{
		"when: response.status == 200, not_found: true",
		"when: 'response.json == []', outcome: succeeded",
		"when: response.headers.key == idempotency_key, outcome: succeeded",
	} {
		if f := query(rule, "[]"); !f.Matched {
			t.Errorf("%s: %s, want a match", rule, f.Verdict.NoMatch())
		}
	}
}
