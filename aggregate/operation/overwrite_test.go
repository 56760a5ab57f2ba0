package operation

import (
	"fmt"
	"slices"
	"testing"
)

func TestKeepTryingOnUnconditionalWriteIsReported(t *testing.T) {
	const file = `name: limit
version: 1
input: {type: object, required: [etag], properties: {etag: {type: string, pattern: "^[a-z]+$"}}}
resource: limit
expires: 1h
adapter: {kind: http, method: %s, url: "https://bank.example/limit%s", headers: {%s}}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
%s
`
	for _, tc := range []struct {
		method, path, headers, settings string
		want                            bool
	}{
		{method: "PUT", want: true},
		{method: "PATCH", want: true},
		{method: "PUT", settings: "precondition: {header: If-Match, from: precondition.etag}", want: true},
		{method: "PUT", headers: `If-Match: "*"`, want: true},
		{method: "POST"},
		{method: "DELETE"},
		{method: "PUT", settings: "precondition: {header: If-Match, from: precondition.etag, required: true}"},
		{method: "PUT", headers: `If-None-Match: "*"`},
		{method: "PATCH", headers: `if-match: "${payload.etag}"`},
		{method: "PUT", path: "/${idempotency_key}"},
	} {
		for _, keepsTrying := range []bool{false, true} {
			text := fmt.Sprintf(file, tc.method, tc.path, tc.headers, tc.settings)
			if keepsTrying {
				text += "keep_trying: true\n"
			}
			c, err := Propose("limit.yaml", []byte(text))
			if err != nil {
				t.Fatalf("%+v: %v", tc, err)
			}
			if got := c.MayOverwrite(); got != tc.want {
				t.Errorf("%+v: MayOverwrite = %t, want %t", tc, got, tc.want)
			}
			isRefused := slices.ContainsFunc(Examine(c).Doubts, func(d Doubt) bool { return d.Key == "keep_trying" && d.Hazard == retryOverwrites && !d.Warning })
			if want := tc.want && keepsTrying; isRefused != want {
				t.Errorf("%+v with keep_trying %t: refused = %t, want %t", tc, keepsTrying, isRefused, want)
			}
			if want := !tc.want && !keepsTrying; c.CouldKeepTrying() != want {
				t.Errorf("%+v with keep_trying %t: suggestion = %t, want %t", tc, keepsTrying, !want, want)
			}
		}
	}
}
