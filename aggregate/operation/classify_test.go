package operation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func testInput(t testing.TB) Input {
	return Input{
		Payload: mustPayload(t, `{"account":"acct_1","amount":1500}`), Resource: "account/acct_1", EffectID: "01E", IdempotencyKey: "ek_1",
		Secret: func(name string) (string, bool) { return "s3cr3t-token", name == "CHARGE_TOKEN" },
	}
}

func formatVerdict(v Verdict, ok bool) string {
	if !ok {
		return "unknown"
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s %s %s %v invalid=%v %s", v.Rule, v.Outcome, v.Means, v.ProviderRef, map[events.Unit]int64(v.Cost), v.CostInvalid, string(v.Named)))
}

// The first matching rule determines the outcome. A rule that cannot be evaluated does not match,
// and if no rule matches, the outcome is unknown (invariant O6).
func TestClassify(t *testing.T) {
	c := mustCompile(t, chargeContractSource(t))
	cases := []struct {
		status int64
		body   string
		want   string
	}{
		{200, `{"id":"ch_1","amount":1500}`, `outcomes[0] succeeded completed ch_1 map[usd_cents:1500] invalid=false {"cost":{"usd_cents":1500},"provider_ref":"ch_1"}`},
		{201, `{"id":7,"amount":1.5e3}`, `outcomes[0] succeeded completed 7 map[usd_cents:1500] invalid=false {"cost":{"usd_cents":1500},"provider_ref":"7"}`},
		{200, `{"id":"ch_1","amount":-1}`, `outcomes[0] succeeded completed ch_1 map[] invalid=true {"cost":{"usd_cents":"-1"},"provider_ref":"ch_1"}`},
		{200, `{"id":"ch_1","amount":1.5}`, `outcomes[0] succeeded completed ch_1 map[] invalid=true {"cost":{"usd_cents":"1.5"},"provider_ref":"ch_1"}`},
		{200, `{"id":"ch_1","amount":"1500"}`, `outcomes[0] succeeded completed ch_1 map[] invalid=true {"cost":{"usd_cents":"1500"},"provider_ref":"ch_1"}`},
		{200, `{"id":"ch_1","amount":null}`, `outcomes[0] succeeded completed ch_1 map[] invalid=true {"cost":{"usd_cents":null},"provider_ref":"ch_1"}`},
		{200, `{"id":"ch_1"}`, `outcomes[0] succeeded completed ch_1 map[] invalid=true {"cost":{"usd_cents":null},"provider_ref":"ch_1"}`},
		{200, `{"id":"ch_1","amount":"` + strings.Repeat("9", 200) + `"}`, `outcomes[0] succeeded completed ch_1 map[] invalid=true {"cost":{"usd_cents":null},"provider_ref":"ch_1"}`},
		{200, `{"id":"s3cr3t-token","amount":"x s3cr3t-token"}`, `outcomes[0] succeeded completed [secret CHARGE_TOKEN] map[] invalid=true {"cost":{"usd_cents":"x [secret CHARGE_TOKEN]"},"provider_ref":"[secret CHARGE_TOKEN]"}`},
		{200, "\uFEFF" + `{"id":"ch_1","amount":1500}`, `outcomes[0] succeeded completed ch_1 map[usd_cents:1500] invalid=false {"cost":{"usd_cents":1500},"provider_ref":"ch_1"}`},
		{200, `{"amount":1500}`, `unknown`},
		{200, `{"id":["ch_1"],"amount":1500}`, `unknown`},
		{200, `{"id":"` + strings.Repeat("r", maxProviderRefLen+1) + `","amount":1500}`, `unknown`},
		{200, `not json`, `unknown`},
		{200, ``, `unknown`},
		// An out-of-range number makes the cost invalid, but the response is still classified.
		{200, `{"id":"ch_1","amount":1e300}`, `outcomes[0] succeeded completed ch_1 map[] invalid=true {"cost":{"usd_cents":"1e+300"},"provider_ref":"ch_1"}`},
		{200, `{"id":"ch_1","amount":5,"trace":18446744073709551615}`, `outcomes[0] succeeded completed ch_1 map[usd_cents:5] invalid=false {"cost":{"usd_cents":5},"provider_ref":"ch_1"}`},
		{200, `{"id":"ch_1","id":"ch_2","amount":1}`, `unknown`},
		{402, `anything`, `outcomes[1] failed   map[usd_cents:0] invalid=false {"cost":{"usd_cents":0}}`},
		{400, ``, `outcomes[2] no_effect   map[] invalid=false`},
		{500, `{"id":"ch_1","amount":1500}`, `unknown`},
		{0, ``, `unknown`},
	}
	for _, tc := range cases {
		if got := formatVerdict(c.Classify(Response{Status: tc.status, Body: []byte(tc.body)}, testInput(t))); got != tc.want {
			t.Errorf("%d %.80s:\n got %s\nwant %s", tc.status, tc.body, got, tc.want)
		}
	}
}

// A computed cost such as 1e300 or 2^53 is invalid even though CEL can represent it.
func TestComputedCostMustBeInRange(t *testing.T) {
	for expression, valid := range map[string]bool{
		"double(response.json.n) * 1e300": false, "9007199254740991 + response.json.n": false, "response.json.n / 0": false,
		"0.0 / 0.0": false, "response.json.n": true, "double(response.json.n)": true,
	} {
		c := mustCompile(t, minimalContract("outcomes:\n  - {when: true, outcome: failed, cost: {calls: '"+expression+"'}}\n"))
		v, ok := c.Classify(Response{Body: []byte(`{"n":3}`)}, Input{})
		if !ok || v.CostInvalid == valid || v.Outcome != events.OutcomeFailed {
			t.Errorf("%s: got %+v, %v", expression, v, ok)
		}
	}
}

func TestRulesCanReadResponseAndRequestVariables(t *testing.T) {
	for _, when := range []string{
		`response.headers["x-request"] == "r1"`, `"x-none" in response.headers == false`, `response.text.contains("hello")`,
		`payload.account == "acct_1" && resource == "account/acct_1"`, `effect_id == "01E" && idempotency_key == "ek_1"`,
		`response.json == null`, `response.json.missing == 1 || response.status == 7`, `precondition == null`,
	} {
		c := mustCompile(t, minimalContract("outcomes:\n  - {when: "+quoteYAML(when)+", outcome: partial}\n"))
		r := Response{Status: 7, Headers: map[string]string{"x-request": "r1", "x-bad": "\xff"}, Body: []byte("say hello \xff")}
		if v, ok := c.Classify(r, testInput(t)); !ok || v.Outcome != events.OutcomePartial || v.Means != "" {
			t.Errorf("%s: got %+v, %v", when, v, ok)
		}
	}
	for _, when := range []string{`response.json.a == 1`, `response.headers["x-none"] == ""`, `response.json`, `response.status / 0 == 1`, `int(response.text) == 1`,
		`!has(response.json.error)`, `response.json.error != "declined"`} {
		c := mustCompile(t, minimalContract("outcomes:\n  - {when: "+quoteYAML(when)+", outcome: succeeded}\n"))
		if v, ok := c.Classify(Response{Status: 7, Body: []byte("x")}, testInput(t)); ok {
			t.Errorf("%s: got %+v, want no match", when, v)
		}
	}
}

// A placeholder value such as null, "" or "-" is not a valid provider reference, so the rule does
// not match (invariant O9). A numeric reference is recorded without losing any digits.
func TestPlaceholderIsNotAProviderReference(t *testing.T) {
	c := mustCompile(t, minimalContract("outcomes:\n  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}\n"+
		"  - {when: response.json.error == 'card_declined', outcome: failed}\n"))
	for id, want := range map[string]string{
		`"ch_1"`: "ch_1", `" é "`: " é ", `"0"`: "0", `7`: "7", `7.0`: "7", `1234567890123456789`: "1234567890123456789", `9007199254740991.0`: "9007199254740991",
		`null`: "", `""`: "", `" "`: "", `"\u200b\t\u00a0"`: "", `"-"`: "", `0`: "", `-1`: "", `1.5`: "", `18446744073709551615`: "", `1e300`: "",
		`true`: "", `false`: "", `{}`: "", `["ch_1"]`: "",
	} {
		v, ok := c.Classify(Response{Status: 200, Body: []byte(`{"id":` + id + `}`)}, Input{})
		if ok != (want != "") || v.ProviderRef != want || !ok && (v.Outcome != events.OutcomeUnknown || v.Nameless != "outcomes[0]") {
			t.Errorf("%s: got %+v, %v", id, v, ok)
		}
		v, ok = c.Classify(Response{Status: 200, Body: []byte(`{"error":"card_declined","id":` + id + `}`)}, Input{})
		if !ok || (v.Outcome == events.OutcomeSucceeded) != (want != "") {
			t.Errorf("%s with an error: got %+v, %v", id, v, ok)
		}
	}
}

// A query response is not classified as "not found" if it contains an item without an ID, or if it
// is an HTML page instead of JSON (invariant O9).
func TestMalformedResponseDoesNotMeanNotFound(t *testing.T) {
	c := mustCompile(t, chargeContractSource(t))
	for body, notFound := range map[string]bool{
		`{"items":[]}`: true, `{}`: true, `{"items":[{}]}`: false, `{"items":[{"id":null}]}`: false, `<html>sign in</html>`: false, ``: true,
	} {
		if v, ok := queryOnePage(c, Response{Status: 200, Body: []byte(body)}, testInput(t)); ok != notFound || v.NotFound != notFound {
			t.Errorf("%s: got %+v, %v", body, v, ok)
		}
	}
}

// queryOnePage runs the query against a service that responds with `page` and fails any later request.
func queryOnePage(c *Contract, page Response, in Input) (Verdict, bool) {
	requests := 0
	f, _ := c.RunQuery(in, func(Call) (Response, error) {
		requests++
		if requests > 1 {
			return Response{}, errPagesRemain
		}
		return page, nil
	})
	return f.Verdict, f.Matched
}

func TestClassifyQuery(t *testing.T) {
	c := mustCompile(t, chargeContractSource(t))
	cases := []struct {
		status int64
		body   string
		want   string
	}{
		{200, `{"items":[{"id":"ch_9"}]}`, `reconcile.rules[0] succeeded completed ch_9 map[] invalid=false {"provider_ref":"ch_9"}`},
		{200, `{"items":[]}`, `not found by reconcile.rules[1]`},
		{404, `not json`, `unknown`},
		{500, `{"items":[]}`, `unknown`},
	}
	for _, tc := range cases {
		v, ok := queryOnePage(c, Response{Status: tc.status, Body: []byte(tc.body)}, testInput(t))
		got := formatVerdict(v, ok)
		if v.NotFound {
			got = "not found by " + v.Rule
			if v.Outcome != events.OutcomeUnknown || v.Cost != nil {
				t.Errorf("a not-found verdict has an outcome or cost: %+v", v)
			}
		}
		if got != tc.want {
			t.Errorf("%d %s: got %s, want %s", tc.status, tc.body, got, tc.want)
		}
	}
	if _, ok := queryOnePage(mustCompile(t, minimalContract("")), Response{Status: 200}, Input{}); ok {
		t.Error("a contract without rules matched a response")
	}
}

// A rejected resubmission proves nothing about the first request.
func TestClassifyResubmit(t *testing.T) {
	c := mustCompile(t, chargeContractSource(t))
	if v, ok := c.ClassifyResubmit(Response{Status: 400}, testInput(t)); ok {
		t.Errorf("got %+v", v)
	}
	if v, ok := c.ClassifyResubmit(Response{Status: 402}, testInput(t)); !ok || v.Outcome != events.OutcomeFailed {
		t.Errorf("got %+v, %v", v, ok)
	}
	own := mustCompile(t, editedContract(t, "resubmit_same_key: false ", "resubmit_same_key: true\n  resubmit_rules: [{when: response.status == 208, outcome: succeeded, means: accepted}]\n"))
	if v, ok := own.ClassifyResubmit(Response{Status: 208}, testInput(t)); !ok || v.Rule != "reconcile.resubmit_rules[0]" || v.Means != events.MeansAccepted {
		t.Errorf("got %+v, %v", v, ok)
	}
	if v, ok := own.ClassifyResubmit(Response{Status: 402}, testInput(t)); ok {
		t.Errorf("resubmit_rules fell back to outcomes: %+v", v)
	}
}

// The values that a rule extracts as evidence stay within their size limit, even if the response
// contains many long, invalid cost values.
func TestExtractedValuesAreBounded(t *testing.T) {
	costs := []string{}
	for i := range maxUnits {
		costs = append(costs, fmt.Sprintf("unit%d: response.json.x", i))
	}
	c := mustCompile(t, minimalContract("outcomes:\n  - {when: true, outcome: succeeded, provider_ref: response.json.r, cost: {"+strings.Join(costs, ", ")+"}}\n"))
	body := fmt.Sprintf(`{"x":%q,"r":%q}`, strings.Repeat("\u0001", maxInvalidCostLen), "r"+strings.Repeat("\u0001", maxProviderRefLen-1))
	v, ok := c.Classify(Response{Body: []byte(strings.ReplaceAll(body, `\x01`, `\u0001`))}, Input{})
	if !ok || !v.CostInvalid || len(v.Named) > maxExtractedBytes {
		t.Errorf("got %v, %d bytes", ok, len(v.Named))
	}
}
