package operation

import (
	"slices"
	"strings"
	"testing"
)

func TestKeyHeaderOnRequestWithoutBody(t *testing.T) {
	const (
		promise = "idempotency: {scope: account, retention: 24h, concurrent: true, mismatch: rejected}\n"
		hook    = "secrets: [S]\nwebhook: {verify: {scheme: stripe, secret: S}, rules: [{when: request.json.paid, outcome: succeeded}], "
		refusal = "outcomes: [{when: response.status == 412, outcome: no_effect}]\n"
	)
	query := func(url, when string) string {
		return "reconcile: {query: {url: 'https://api.example/" + url + "'}, rules: [{when: response.status == 200 && " + when + ", outcome: succeeded}]}\n"
	}
	for _, tc := range []struct {
		adapter, more string
		hasHeader     bool
		warnings      []string
	}{
		{"", "", true, nil},
		{"body: none", refusal, false, nil},
		{"encoding: raw\nbody: \"''\"", "", false, nil},
		{"encoding: form\nbody: '{}'", "", false, nil},
		{"body: none", query("x", "true"), false, nil},
		{"body: none", hook + "provider_ref: request.json.id}", false, nil},
		{"body: none", promise + refusal, true, nil},
		{"body: none", "idempotency: {header: Request-Id}\n" + refusal, false, nil},
		{"", query("${idempotency_key}", "true") + refusal, true, nil},
		{"body: none", query("${idempotency_key}", "true"), true, []string{"adapter.method"}},
		{"encoding: raw\nbody: \"''\"", query("${idempotency_key}", "true"), true, []string{"adapter.method"}},
		{"body: none", query("x", "response.text == idempotency_key") + refusal, true, []string{"adapter.method", "outcomes[0].when"}},
		{"body: none", hook + "key: request.json.id}", true, []string{"adapter.method"}},
		{"body: none", "idempotency: {retention: 24h}", true, []string{"idempotency"}},
		{"body: none", "idempotency: {scope: account, retention: 24h, mismatch: rejected}", true, []string{"idempotency"}},
		{"body: none", "idempotency: {header: X-Idempotency-Key}", true, []string{"idempotency"}},
		{"body: none\nheaders: {x-idempotency-key: '${effect_id}'}", "", true, []string{"adapter.headers.x-idempotency-key"}},
		{"body: none", promise + "outcomes: [{when: response.status == 409, outcome: no_effect}]", true, []string{"outcomes[0].when"}},
	} {
		c := mustPropose(t, withPlainPayload(postContract(tc.adapter, tc.more)))
		call, err := c.HTTPSend(newInputWithPayload(t, `{}`))
		if got := slices.ContainsFunc(call.Header, func(h [2]string) bool { return isReplayHeader(h[0]) }); err != nil || got != tc.hasHeader {
			t.Errorf("%q, %q: key header %t, error %v; want %t", tc.adapter, tc.more, got, err, tc.hasHeader)
		}
		var loaded, examined []string
		for _, w := range c.Refusals(c.Format) {
			loaded = append(loaded, w.Key)
		}
		loaded = slices.Compact(loaded) // a 409 is ambiguous without a proxy too
		for _, d := range Examine(c).Doubts {
			if d.Line > 1 && (strings.Contains(d.Says, "proxy") || strings.Contains(d.Says, "proxies")) {
				examined = append(examined, d.Key)
			}
		}
		if !slices.Equal(loaded, tc.warnings) || !slices.Equal(examined, tc.warnings) {
			t.Errorf("%q, %q: warnings at %v and %v, want %v", tc.adapter, tc.more, loaded, examined, tc.warnings)
		}
	}
}
