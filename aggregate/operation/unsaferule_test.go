package operation

import (
	"strings"
	"testing"
)

const partlyUnsafe = `outcomes:
  - {when: response.status == 201, outcome: succeeded}
  - {when: response.status >= 500, outcome: no_effect, retry: true}
  - {when: response.status == 400, outcome: no_effect}
idempotency: {scope: account, retention: 24h, concurrent: true, mismatch: rejected}
secrets: [S]
webhook:
  verify: {scheme: stripe, secret: S}
  key: request.json.key
  rules:
    - {when: request.json.type == "paid", outcome: succeeded}
    - {when: "true", outcome: failed, final: true}
reconcile:
  settling_window: 1m
  not_found_is_conclusive: true
  resubmit_same_key: true
  resubmit_rules: [{when: response.status == 429, outcome: no_effect}, {when: response.status == 201, outcome: succeeded}]
  query: {url: "https://api.example/ping/${idempotency_key}", next: response.json.?next}
  rules:
    - {when: response.status == 200 && size(response.json.data) > 0, outcome: succeeded}
    - {when: response.status == 200 && response.json.state == "declined", outcome: failed, provider_ref: response.json.id}
    - {when: response.status == 404 && response.json.code == "no_such_charge", not_found: true}
    - {when: response.status == 404, outcome: no_effect, retry: true}
    - {when: 'response.status == 200 && !response.text.contains("${idempotency_key}")', not_found: true}
`

// Invariant O19.
func TestUnsafeRuleOfAClosedVersionProvesNothing(t *testing.T) {
	type classifier func(*Contract, Response, Input) (Verdict, bool)
	send, resubmit := classifier((*Contract).Classify), classifier((*Contract).ClassifyResubmit)
	webhook := func(c *Contract, r Response, in Input) (Verdict, bool) {
		return c.ClassifyWebhook(NewWebhookRequest(nil, r.Body), in)
	}
	for _, tc := range []struct {
		classify classifier
		status   int64
		body     string
		want     Hazard
	}{
		{send, 500, `{}`, noEffectOnServerError},
		{send, 400, `{}`, ""},
		{send, 201, `{}`, ""},
		{resubmit, 429, `{}`, refusalOfRepeat},
		{resubmit, 201, `{}`, ""},
		{queryOnePage, 404, `{"code":"no_route"}`, absenceByStatus},
		{queryOnePage, 404, `{"code":"no_such_charge"}`, ""},
		{queryOnePage, 200, `{"data":[{"key":"other"}]}`, listWithoutKey},
		{webhook, 0, `{"type":"created"}`, outcomeByDefault},
		{webhook, 0, `{"type":"paid"}`, ""},
	} {
		text, r, in := postContract("", partlyUnsafe), Response{Status: tc.status, Body: []byte(tc.body)}, newInputWithPayload(t, `{}`)
		open, ok := tc.classify(mustPropose(t, text), r, in)
		if !ok {
			t.Fatalf("%d %s under an open version: %s, want a match", tc.status, tc.body, open.NoMatch())
		}
		in.IsClosed = true
		v, ok := tc.classify(mustPropose(t, text), r, in)
		if ok != (tc.want == "") || v.Distrusted == ok || !ok && (v.Outcome != "" || v.Retry || v.Rule != "") {
			t.Errorf("%d %s under a closed version: %+v, want the error %q", tc.status, tc.body, v, tc.want)
		}
		if tc.want == "" {
			continue
		}
		for _, part := range []string{open.Rule, string(tc.want), "effectd settle"} {
			if !strings.Contains(v.NoMatch(), part) {
				t.Errorf("message = %q, want %q in it", v.NoMatch(), part)
			}
		}
		if v, ok := tc.classify(mustPropose(t, text+"because: {"+string(tc.want)+": our own service}\n"), r, in); !ok {
			t.Errorf("%d %s with a reason: %s, want a match", tc.status, tc.body, v.NoMatch())
		}
	}
}

func TestNoOtherPageOverrulesAnUnsafeRule(t *testing.T) {
	c, in := mustPropose(t, postContract("", partlyUnsafe)), newInputWithPayload(t, `{}`)
	in.IsClosed = true
	pages := []string{`{"data":[{"key":"ek_1"}],"next":"/2"}`, `{"data":[],"state":"declined","id":"earlier"}`}
	f, err := c.RunQuery(in, func(Call) (Response, error) {
		page := pages[0]
		pages = pages[1:]
		return Response{Status: 200, Body: []byte(page)}, nil
	})
	if err != nil || f.Matched || !f.Verdict.Distrusted {
		t.Errorf("finding = %+v (%v), want none", f.Verdict, err)
	}
}

func TestConditionWithAPlainMistakeProvesNothingUnderAClosedVersion(t *testing.T) {
	c, in := mustPropose(t, postContract("", partlyUnsafe+"because: {absence_by_status: our own service}\n")), newInputWithPayload(t, `{}`)
	in.IsClosed = true
	if v, ok := queryOnePage(c, Response{Status: 200, Body: []byte(`{"key":"ek_1"}`)}, in); ok || !v.Distrusted {
		t.Errorf("verdict = %+v, want none", v)
	}
}
