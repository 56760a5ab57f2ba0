package effecttest

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The health checks, the metrics and the node's status all agree with each other, both when a
// service starts failing and when it recovers.
func TestHealthMatchesStatus(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 1_000_000)
	if status, body := r.HTTPGet("/readyz"); status != http.StatusOK {
		t.Fatalf("%d: %s", status, body)
	}
	r.Submit("r", "paid")
	const settled = `effectd_settled_total{operation="charge",outcome="succeeded",reason="classified"}`
	testnode.Eventually(t, "the payment is counted", func() bool { return r.Metric(settled) == "1" && r.Metric("effectd_leader") == "1" })
	if r.Metric("effectd_admit_seconds_count") != "1" || r.Metric("effectd_append_seconds_count") == "" {
		t.Error("admissions and appends are not measured")
	}
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
	for _, causal := range []string{"a", "b", "c"} {
		r.Submit("r", causal)
	}
	testnode.Eventually(t, "status reports the failing operation", func() bool {
		troubles := strings.Join(r.Status().Troubles, "\n")
		return strings.Contains(troubles, "charge: the last 3 sends (since ") &&
			strings.Contains(troubles, ") did not receive a usable response") && strings.Contains(troubles, "401 Unauthorized; ")
	})
	if got := r.Metric(`effectd_failing_sends{operation="charge"}`); got != "3" {
		t.Errorf("%s sends fail, want 3", got)
	}
	if got := r.Metric(`effectd_effects{operation="charge",state="unknown"}`); got != "3" {
		t.Errorf("%s effects are unknown, want 3", got)
	}
	if status, body := r.HTTPGet("/readyz"); status != http.StatusOK {
		t.Errorf("a failing service made the node unready: %d %s", status, body)
	}
	before := r.Status().Troubles
	r.Restart()
	if got := r.Metric(`effectd_failing_sends{operation="charge"}`); got != "3" || !slices.Equal(r.Status().Troubles, before) {
		t.Errorf("after a restart %s sends fail, and status reports %q, want %q", got, r.Status().Troubles, before)
	}
	s.SetHandler(nil)
	r.Submit("r", "works")
	testnode.Eventually(t, "it works again", func() bool {
		return len(r.Status().Troubles) == 0 && r.Metric(`effectd_failing_sends{operation="charge"}`) == ""
	})
	r.Node.Distrust("distrusted by the test")
	if status, body := r.HTTPGet("/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(body, "distrusted by the test") {
		t.Errorf("%d: %s", status, body)
	}
	if status, _ := r.HTTPGet("/livez"); status != http.StatusOK {
		t.Errorf("/livez returned %d, want 200", status)
	}
}

// When a node's free disk space is below the reserve, the node refuses new effects. It also reports
// the problem through every health interface, so that a load balancer can route requests to another
// node.
func TestNotReadyWhenDiskSpaceIsLow(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "disk_reserve: 1048576GiB\n")
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	const wantText = "disk_reserve is 1073741824"
	if status, text := r.HTTPGet("/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(text, wantText) || r.Metric("effectd_ready") != "0" {
		t.Errorf("%d: %s", status, text)
	}
	if ratio, err := strconv.ParseFloat(r.Metric(`effectd_limit_ratio{limit="disk_reserve"}`), 64); err != nil || ratio < 1 {
		t.Errorf("the ratio of disk_reserve is %v, %v; want at least 1", ratio, err)
	}
	r.CheckProblemReported(wantText, "trouble")
	if out, _ := r.RunEffectd("doctor", "--data", r.Dir); strings.Count(out, "new effects are refused") != 1 {
		t.Errorf("doctor does not report it exactly once:\n%s", out)
	}
	r.Stop()
	r.WriteFile("effectd.yaml", "")
	r.Start()
	if status, text := r.HTTPGet("/readyz"); status != http.StatusOK {
		t.Errorf("%d: %s", status, text)
	}
}

// For each limit in effectd.yaml, the node reports a problem both when usage approaches the limit
// and when the limit is reached.
func TestStreamLimitsAreReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t), testnode.ProtectedPayloadEdits...)
	r.WriteFile("effectd.yaml", "request_bytes: 1MiB\npayload_bytes: 1MiB\nlimits: {prepared_per_principal: 5}\n")
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 1_000_000)
	ratio := func(limit string, minimum, below float64) {
		t.Helper()
		testnode.Eventually(t, "the ratio of "+limit, func() bool {
			is, err := strconv.ParseFloat(r.Metric(`effectd_limit_ratio{limit="`+limit+`"}`), 64)
			return err == nil && minimum <= is && is < below
		})
	}
	for _, limit := range []string{"payload_bytes", "request_bytes", "spool_bytes", "prepared_per_principal"} {
		ratio(limit, 0, .1)
	}
	large := func(causal string) wire.PrepareRequest {
		request := testnode.NewChargeRequest("r", causal, 5)
		request.Payload = events.Raw(`{"account":"a","amount":5,"note":"` + strings.Repeat("n", 60<<10) + `"}`)
		return request
	}
	for n := range 14 {
		if _, err := r.TrySubmit(large(fmt.Sprint(n)), wire.WaitTerminal); err != nil {
			t.Fatal(err)
		}
	}
	ratio("payload_bytes", .8, 1)
	r.CheckProblemReported("of 1048576 payload_bytes are in use", "warning")
	for n := range 5 {
		if n == 4 {
			ratio("prepared_per_principal", .8, .9)
			r.CheckProblemReported("4 of 5 prepared_per_principal are in use", "warning")
		}
		if _, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("held", fmt.Sprint(n), 5)); err != nil {
			t.Fatal(err)
		}
	}
	ratio("prepared_per_principal", 1, 2)
	r.CheckProblemReported("a user cannot prepare new effects", "trouble")
	pauseScope(r, wire.PauseScope{})
	for n := range 14 { // these requests stay in the queue
		r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: large(fmt.Sprint("queued-", n))})
	}
	ratio("request_bytes", .8, 1)
	r.CheckProblemReported("of 1048576 request_bytes are in use", "trouble")
}
