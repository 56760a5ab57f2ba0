package testnode

import (
	"net/http"
	"slices"
	"strings"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// HTTPGet fetches a path from the node's metrics server.
func (r *Fixture) HTTPGet(path string) (status int, text string) {
	r.Helper()
	return testkit.Scrape(r, r.Dir, strings.TrimSuffix(r.Node.Ready().MetricsURL, "/metrics")+path)
}

// Metric returns the value of one series, or "" if the series is not exported.
func (r *Fixture) Metric(series string) string {
	r.Helper()
	status, text := r.HTTPGet("/metrics")
	if status != http.StatusOK {
		r.Fatalf("%d: %s", status, text)
	}
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, series+" "); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// CheckProblemReported checks that the `status` and `doctor` commands report a problem, and that
// the exit code matches the problem's severity.
func (r *Fixture) CheckProblemReported(words, as string) {
	r.Helper()
	exit := map[string]int{"trouble": 1, "warning": 0}[as]
	for _, command := range []string{"ledger status", "doctor"} {
		out, code := r.RunEffectd(append(strings.Fields(command), "--data", r.Dir)...)
		if !strings.Contains(out, words) || code != exit {
			r.Errorf("effectd %s: exit code %d, want %d, and %q in\n%s", command, code, exit, words, out)
		}
	}
}

func (r *Fixture) CountFindings(id string) int {
	return len(slices.DeleteFunc(r.Status().Findings, func(f wire.Finding) bool { return f.ID != id }))
}

// AwaitProblem waits until the node reports a problem that contains text.
func (r *Fixture) AwaitProblem(text string) {
	r.Helper()
	Eventually(r, "status reports "+text, func() bool { return strings.Contains(r.Node.Standing().Troubles, text) })
}
