package operation

import (
	"strings"
	"testing"
)

func absenceContract(top, reconcile, rule string) string {
	return postContract("", top+"reconcile:\n"+reconcile+`  query: {url: "https://api.example/ping/${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded}
    - {`+rule+"}\n")
}

func TestWarnAboutAbsenceWithoutAFittingWindow(t *testing.T) {
	const (
		absence, retried = "when: response.status == 404, outcome: no_effect", "when: response.status == 404, outcome: no_effect, retry: true"
		lasting, window  = "keep_trying: true\nexpires: 1h\ntimeout: 10s\n", "  settling_window: 2m\n"
	)
	for _, c := range []struct{ top, reconcile, rule, want string }{
		{lasting, window, retried, ""},
		{lasting, "", retried, "never counts"},
		{lasting, "  settling_window: 0s\n", retried, "never counts"},
		{lasting, "", retried + ", provider_ref: response.json.id", "never counts"},
		{lasting, "", "when: response.status == 202, outcome: no_effect, retry: true, provider_ref: response.json.id", "never counts"},
		{lasting, window, "when: response.status == 202, outcome: no_effect, retry: true, provider_ref: response.json.id", ""},
		{lasting, window, "when: response.status == 202, outcome: no_effect}\n    - {" + retried, "describes a decline"},
		{"", "", absence, "never counts"},
		{"", "  settling_window: 0s\n", absence, "never counts"},
		{"", "", "when: response.status == 404, not_found: true", ""},
		{"", "  not_found_is_conclusive: true\n", "when: response.status == 404, not_found: true", "never counts"},
		{"", "", "when: response.status == 202 && size(response.json.data) == 0, outcome: failed, provider_ref: response.json.id", "never counts"},
		{"", "", "when: response.status == 202 && response.json.state == 'failed', outcome: failed", "identifies no record"},
		{"", "", "when: response.status == 202 && response.json.key == idempotency_key, outcome: failed", ""},
		{"", "", "when: response.status == 202, outcome: failed, provider_ref: response.json.id", ""},
		{lasting, "  settling_window: 59m50s\n", retried, `"expires" after 1h`},
		{lasting, "  settling_window: 59m50s\n", absence, ""},
		{"timeout: 10s\nidempotency: {retention: 200s}\n", window, retried, `"idempotency.retention" is 3m20s`},
		{"timeout: 10s\nidempotency: {retention: 201s}\n", window, retried, ""},
	} {
		text := absenceContract(c.top, c.reconcile, c.rule)
		var got []string
		for _, w := range mustPropose(t, text).Warnings() {
			got = append(got, w.Message)
		}
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want)) {
			t.Errorf("warnings = %q, want %q, for\n%s", got, c.want, text)
		}
	}
}

func TestRetryOfNotFoundShowsTheFormForALostRequest(t *testing.T) {
	f := requireSingleCompileError(t, absenceContract("", "", "when: response.status == 404, not_found: true, retry: true"))
	for _, want := range []string{"outcome: no_effect, retry: true", "settling_window", "keep_trying", "auto"} {
		if !strings.Contains(f.Message, want) {
			t.Errorf("message = %q, want it to contain %q", f.Message, want)
		}
	}
}
