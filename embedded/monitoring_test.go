package embedded_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// httpGet fetches a path from the node's metrics server.
func (r *fixture) httpGet(path string) (status int, text string) {
	r.Helper()
	answer, err := http.Get(strings.TrimSuffix(r.node.Ready().MetricsURL, "/metrics") + path)
	if err != nil {
		r.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		r.Fatal(err)
	}
	return answer.StatusCode, string(body)
}

// metric returns the value of one series, or "" if the series is not exported.
func (r *fixture) metric(series string) string {
	r.Helper()
	status, text := r.httpGet("/metrics")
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

// The health checks, the metrics and the node's status all agree with each other, both when a
// service starts failing and when it recovers.
func TestHealthMatchesStatus(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s)
	r.opts.Console = "127.0.0.1:0"
	r.start()
	r.openTask("shop", 1_000_000)
	if status, body := r.httpGet("/readyz"); status != http.StatusOK {
		t.Fatalf("%d: %s", status, body)
	}
	r.submit("r", "paid")
	const settled = `effectd_settled_total{operation="charge",outcome="succeeded",reason="classified"}`
	eventually(t, "the payment is counted", func() bool { return r.metric(settled) == "1" && r.metric("effectd_leader") == "1" })
	if r.metric("effectd_admit_seconds_count") != "1" || r.metric("effectd_append_seconds_count") == "" {
		t.Error("admissions and appends are not measured")
	}
	s.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
	for _, causal := range []string{"a", "b", "c"} {
		r.submit("r", causal)
	}
	eventually(t, "status reports the failing operation", func() bool {
		troubles := strings.Join(r.status().Troubles, "\n")
		return strings.Contains(troubles, "charge: the last 3 sends (since ") &&
			strings.Contains(troubles, ") did not receive a usable response") && strings.Contains(troubles, "401 Unauthorized; ")
	})
	if got := r.metric(`effectd_failing_sends{operation="charge"}`); got != "3" {
		t.Errorf("%s sends fail, want 3", got)
	}
	if got := r.metric(`effectd_effects{operation="charge",state="unknown"}`); got != "3" {
		t.Errorf("%s effects are unknown, want 3", got)
	}
	if status, body := r.httpGet("/readyz"); status != http.StatusOK {
		t.Errorf("a failing service made the node unready: %d %s", status, body)
	}
	before := r.status().Troubles
	r.restart()
	if got := r.metric(`effectd_failing_sends{operation="charge"}`); got != "3" || !slices.Equal(r.status().Troubles, before) {
		t.Errorf("after a restart %s sends fail, and status reports %q, want %q", got, r.status().Troubles, before)
	}
	s.setHandler(nil)
	r.submit("r", "works")
	eventually(t, "it works again", func() bool {
		return len(r.status().Troubles) == 0 && r.metric(`effectd_failing_sends{operation="charge"}`) == ""
	})
	r.node.Distrust("distrusted by the test")
	if status, body := r.httpGet("/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(body, "distrusted by the test") {
		t.Errorf("%d: %s", status, body)
	}
	if status, _ := r.httpGet("/livez"); status != http.StatusOK {
		t.Errorf("/livez returned %d, want 200", status)
	}
}

// When a node's free disk space is below the reserve, the node refuses new effects. It also reports
// the problem through every health interface, so that a load balancer can route requests to another
// node.
func TestNotReadyWhenDiskSpaceIsLow(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newFixture(t, newService(t))
	r.writeFile("effectd.yaml", "disk_reserve: 1048576GiB\n")
	r.opts.Console = "127.0.0.1:0"
	r.start()
	const wantText = "disk_reserve is 1073741824"
	if status, text := r.httpGet("/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(text, wantText) || r.metric("effectd_ready") != "0" {
		t.Errorf("%d: %s", status, text)
	}
	if ratio, err := strconv.ParseFloat(r.metric(`effectd_limit_ratio{limit="disk_reserve"}`), 64); err != nil || ratio < 1 {
		t.Errorf("the ratio of disk_reserve is %v, %v; want at least 1", ratio, err)
	}
	r.checkProblemReported(wantText, "trouble")
	if out, _ := r.runEffectd("doctor", "--data", r.dir); strings.Count(out, "new effects are refused") != 1 {
		t.Errorf("doctor does not report it exactly once:\n%s", out)
	}
	r.stop()
	r.writeFile("effectd.yaml", "")
	r.start()
	if status, text := r.httpGet("/readyz"); status != http.StatusOK {
		t.Errorf("%d: %s", status, text)
	}
}

// For each limit in effectd.yaml, the node reports a problem both when usage approaches the limit
// and when the limit is reached.
func TestStreamLimitsAreReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newFixture(t, newService(t), protectedPayloadEdits...)
	r.writeFile("effectd.yaml", "request_bytes: 1MiB\npayload_bytes: 1MiB\nlimits: {prepared_per_principal: 5}\n")
	r.opts.Console = "127.0.0.1:0"
	r.start()
	r.openTask("shop", 1_000_000)
	ratio := func(limit string, minimum, below float64) {
		t.Helper()
		eventually(t, "the ratio of "+limit, func() bool {
			is, err := strconv.ParseFloat(r.metric(`effectd_limit_ratio{limit="`+limit+`"}`), 64)
			return err == nil && minimum <= is && is < below
		})
	}
	for _, limit := range []string{"payload_bytes", "request_bytes", "spool_bytes", "prepared_per_principal"} {
		ratio(limit, 0, .1)
	}
	large := func(causal string) wire.PrepareRequest {
		request := newChargeRequest("r", causal, 5)
		request.Payload = events.Raw(`{"account":"a","amount":5,"note":"` + strings.Repeat("n", 60<<10) + `"}`)
		return request
	}
	for n := range 14 {
		if _, err := r.trySubmit(large(fmt.Sprint(n)), wire.WaitTerminal); err != nil {
			t.Fatal(err)
		}
	}
	ratio("payload_bytes", .8, 1)
	r.checkProblemReported("of 1048576 payload_bytes are in use", "warning")
	for n := range 5 {
		if n == 4 {
			ratio("prepared_per_principal", .8, .9)
			r.checkProblemReported("4 of 5 prepared_per_principal are in use", "warning")
		}
		if _, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("held", fmt.Sprint(n), 5)); err != nil {
			t.Fatal(err)
		}
	}
	ratio("prepared_per_principal", 1, 2)
	r.checkProblemReported("a user cannot prepare new effects", "trouble")
	r.pauseScope(wire.PauseScope{})
	for n := range 14 { // these requests stay in the queue
		r.enqueue("producer", wire.SubmitRequest{PrepareRequest: large(fmt.Sprint("queued-", n))})
	}
	ratio("request_bytes", .8, 1)
	r.checkProblemReported("of 1048576 request_bytes are in use", "trouble")
}

// A NATS server that has lost its quorum still responds to requests, but the log cannot accept
// entries, so the node reports that it is not ready.
func TestNotReadyWithoutQuorum(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, c := newClusterFixture(t, newService(t))
	r.opts.Console = "127.0.0.1:0"
	r.start()
	ready := func() bool { status, _ := r.httpGet("/readyz"); return status == http.StatusOK }
	eventually(t, "the node is ready", ready)
	c.kill(1)
	c.kill(2)
	eventually(t, "the node is not ready", func() bool { return !ready() })
	if _, body := r.httpGet("/readyz"); !strings.Contains(body, "the log has not responded") {
		t.Error(body)
	}
	r.checkProblemReported("the log has not responded", "trouble")
	c.start(1)
	eventually(t, "the node is ready with two of three servers", ready)
}
