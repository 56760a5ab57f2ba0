package operation

import (
	"strings"
	"testing"
)

// The expression that an error shows is pasted in place of HERE, which is the key that the error names.
func TestSafeFormOfEachErrorLoadsAndMatches(t *testing.T) {
	const (
		head   = "name: x\nversion: 1\ninput: {type: object}\nresource: x\n"
		list   = `{"data":[{"key":"ek_0","id":"theirs","amount":1},{"key":"ek_1","id":"ours","amount":2}]}`
		isOurs = "when: 'response.json.data.exists(c, c.key == idempotency_key)', outcome: succeeded"
		paid   = `{when: 'response.status == 200 && response.json.status == "paid"', outcome: succeeded}, `
	)
	outcomes := func(rules string) string { return "outcomes: [" + rules + "]\n" }
	send := func(rules string) string { return postContract("", outcomes(rules)) }
	other := func(adapter, rules string) string { return head + "adapter: " + adapter + "\n" + outcomes(rules) }
	query := func(rules string) string {
		return postContract("", "cost: {n: '5'}\nreconcile: {settling_window: 1m, query: {url: 'https://api.example/${idempotency_key}'}, rules: ["+rules+"]}\n")
	}
	hook := func(rules string) string {
		return postContract("", "secrets: [S]\nwebhook: {verify: {scheme: stripe, secret: S}, key: request.json.key, rules: ["+rules+"]}\n")
	}
	refusal, success := "{when: HERE, outcome: no_effect}", "{when: HERE, outcome: succeeded}"
	exec, nats, mcp := "{kind: exec, argv: [/bin/job], sha256: "+strings.Repeat("0a", 32)+"}", "{kind: nats}", "{kind: mcp, command: [/bin/server], tool: t}"
	for _, tc := range []struct {
		file, unsafe string
		status       int64
		body         string
	}{
		{send(refusal), "response.status >= 500", 400, `{"code":"invalid_request"}`},
		{send(success), "true", 201, `{}`},
		{send(success), "response.status == 404", 404, `{"code":"no_such_charge"}`},
		{send(paid + refusal), "response.status == 200", 200, `{"status":"a"}`},
		{other(exec, refusal), "true", 3, ``},
		{other(exec, success), "true", 0, ``},
		{other(nats, refusal), "true", 2, ``},
		{other(nats, success), "true", 0, ``},
		{other(mcp, refusal), "true", 1, `{"structuredContent":{"code":"invalid_request"}}`},
		{other(mcp, success), "true", 0, `{}`},
		{query(success), "response.status >= 500", 200, `{"status":"paid"}`},
		{query(refusal), "response.status == 404", 404, `{"code":"no_such_charge"}`},
		{query(success), "size(response.json.data) > 0", 200, list},
		{query(success), "response.json.data.exists(c, c.key == idempotency_key) && response.json.data[0].paid", 200, list},
		{query("{" + isOurs + ", provider_ref: HERE}"), "response.json.data[0].id", 200, list},
		{query("{" + isOurs + ", cost: {n: HERE}}"), "response.json.data[0].amount", 200, list},
		{hook(success), "true", 0, `{"type":"paid"}`},
		{hook(`{when: request.json.status == "paid", outcome: succeeded}, {when: HERE, outcome: failed, final: true}`), "request.json.status != 'paid'", 0, `{"status":"a"}`},
	} {
		paste := func(expression string) *Contract {
			return mustPropose(t, withPlainPayload(strings.Replace(tc.file, "HERE", quoteYAML(expression), 1)))
		}
		faults := paste(tc.unsafe).Refusals(formatWithReasons)
		if len(faults) == 0 {
			t.Fatalf("%s loads in\n%s", tc.unsafe, tc.file)
		}
		form := faults[0].Message[strings.LastIndex(faults[0].Message, ", as in ")+len(", as in "):]
		form, _, _ = strings.Cut(form, ";")
		c, r, in := paste(form), Response{Status: tc.status, Body: []byte(tc.body)}, newInputWithPayload(t, `{}`)
		v, ok := c.Classify(r, in)
		if c.Reconcile != nil {
			v, ok = queryOnePage(c, r, in)
		} else if c.Webhook != nil {
			v, ok = c.ClassifyWebhook(NewWebhookRequest(nil, r.Body), in)
		}
		isTheirs := v.ProviderRef == "theirs" || v.Cost["n"] == 1
		if left := c.Refusals(formatWithReasons); left != nil || !ok || !strings.HasPrefix(faults[0].Key, v.Rule) || v.CostInvalid || isTheirs {
			t.Errorf("%s at %s: errors = %v, verdict = %+v; want no error, and a match", form, faults[0].Key, left, v)
		}
	}
}
