package effecttest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/alerttest"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// startPrometheus runs a real Prometheus that evaluates effectd's alert rules against a node.
// Thresholds of a minute or more are shortened to one second.
func startPrometheus(t testing.TB, r *testnode.Fixture) *alerttest.Prometheus {
	t.Helper()
	return startPrometheusWithTargets(t, r.Dir, r.Node.Ready().MetricsURL)
}

func startPrometheusWithTargets(t testing.TB, dir string, metricsURLs ...string) *alerttest.Prometheus {
	t.Helper()
	rules, err := os.ReadFile("../../../cmd/effectd/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return alerttest.Watch(t, strings.NewReplacer("> 3600", "> 1", "> 300", "> 1", "> 60\n", "> 1\n").Replace(string(rules)), testkit.MetricsTokenFile(dir), metricsURLs...)
}

// checkDashboard checks that every dashboard panel queries metrics that exist.
func checkDashboard(p *alerttest.Prometheus, node *testnode.Fixture) {
	p.Helper()
	text, err := os.ReadFile("../../../cmd/effectd/monitoring/dashboard.json")
	if err != nil {
		p.Fatal(err)
	}
	var board struct {
		Panels []struct {
			Title   string `json:"title"`
			Targets []struct {
				Expr string `json:"expr"`
			} `json:"targets"`
		} `json:"panels"`
	}
	if err := json.Unmarshal(text, &board); err != nil || len(board.Panels) < 10 {
		p.Fatalf("%d panels, %v", len(board.Panels), err)
	}
	_, scrape := node.HTTPGet("/metrics")
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			for _, name := range regexp.MustCompile(`(?:effectd|process)_\w+`).FindAllString(target.Expr, -1) {
				if !strings.Contains(scrape, "\n"+name+"{") && !strings.Contains(scrape, "\n"+name+" ") {
					p.Errorf("%s: there is no %s", panel.Title, name)
				}
			}
			query := strings.NewReplacer("$job", ".*", "$__rate_interval", "1m").Replace(target.Expr)
			answer, err := http.Get(p.URL + "/api/v1/query?query=" + url.QueryEscape(query))
			if err != nil {
				p.Fatal(err)
			}
			if answer.Body.Close(); answer.StatusCode != http.StatusOK {
				p.Errorf("%s: %s is refused: %s", panel.Title, query, answer.Status)
			}
		}
	}
}

// Each failure fires its corresponding alert and no other. No alert fires once the failure is
// resolved.
func TestEachFailureFiresOnlyItsOwnAlert(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, "concurrency: 32", "concurrency: 1")
	r.WriteFile("effectd.yaml", "limits: {effect_records: 100}\n")
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 1_000_000)
	p := startPrometheus(t, r)
	p.Fires("the node is healthy")

	pay := func(task events.TaskID, causal string, cents int) wire.Effect {
		t.Helper()
		request := testnode.NewChargeRequest("r", causal, cents)
		request.TaskID = task
		e, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal})
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
	r.OpenTask("small", 100)
	pay("small", "nearly all", 95)
	p.Fires("a budget is nearly spent", "EffectdBudgetNearlySpent")
	if _, err := r.UserClient("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "small"}); err != nil {
		t.Fatal(err)
	}
	p.Fires("its task is closed")

	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	lost := []wire.Effect{pay("shop", "lost", 1)}
	p.Fires("a payment's outcome is unknown", "EffectdUnknownForLong")
	lost = append(lost, pay("shop", "lost too", 1), pay("shop", "lost as well", 1))
	p.Fires("the service is down", "EffectdOperationFails", "EffectdUnknownForLong")
	if _, err := r.UserClient("producer").TaskGet(t.Context(), wire.TaskGetRequest{TaskID: "none"}); err == nil {
		t.Error("reading a missing task succeeded")
	}
	checkDashboard(p, r)
	s.SetHandler(nil)
	pay("shop", "works", 1)
	p.Fires("the service is back", "EffectdUnknownForLong")
	for _, e := range lost {
		if _, err := r.UserClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}); err != nil {
			t.Fatal(err)
		}
	}
	p.Fires("the effects are reconciled")

	arrived, unblock := s.HoldResponses()
	for _, causal := range []string{"sent", "waits"} {
		if _, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", causal, 1), Wait: wire.WaitNone}); err != nil {
			t.Fatal(err)
		}
	}
	testnode.Receive(t, "the first send arrives", arrived)
	p.Fires("the second effect is not sent", "EffectdNothingSent")
	close(unblock)
	p.Fires("both are sent")
	s.SetHandler(nil)

	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	r.Reload()
	request := testnode.NewChargeRequest("r", "large", 2000)
	held, err := r.UserClient("producer").Prepare(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	p.Fires("an approval is pending", "EffectdApprovalWaits")
	if _, err := r.UserClient("producer").Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: held.EffectID}); err != nil {
		t.Fatal(err)
	}
	p.Fires("no approval is pending")

	records := r.Status().Usage.EffectRecords
	r.WriteFile("effectd.yaml", fmt.Sprintf("limits: {effect_records: %d}\n", records+1))
	r.Reload()
	p.Fires("the ledger is nearly full", "EffectdNearLimit")
	r.WriteFile("effectd.yaml", fmt.Sprintf("limits: {effect_records: %d}\n", records))
	r.Reload()
	p.Fires("the ledger is full", "EffectdLimitReached")
	r.WriteFile("effectd.yaml", "limits: {effect_records: 100}\n")
	r.Reload()
	p.Fires("the ledger has capacity again")

	r.Node.Distrust("distrusted by the test")
	p.Fires("the log is not trusted", "EffectdNotTrusted")
	r.Stop()
	p.Fires("the node is down", "EffectdDown")
	if err := os.RemoveAll(filepath.Join(r.Dir, "anchor")); err != nil {
		t.Fatal(err)
	}
	r.Start()
	p = startPrometheus(t, r)
	p.Fires("the node starts with an untrusted log", "EffectdNotTrusted")
	testnode.Eventually(t, "the log has been idle for 10 seconds", func() bool { return time.Since(site.ProcessStart) > 10*time.Second })
	p.Fires("an untrusted log is not reported as silent", "EffectdNotTrusted")
}

// An unavailable external server and an expiring certificate each have a dedicated alert.
func TestServerAndCertificateAlerts(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	t.Cleanup(r.Stop)
	p := startPrometheus(t, r)
	p.Fires("the node is healthy")
	x.Stop()
	p.Fires("the log is unavailable", "EffectdLogSilent")
	if status, body := r.HTTPGet("/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(body, "the log has not responded") {
		t.Errorf("%d: %s", status, body)
	}
	x.Start()
	p.Fires("the log is back")

	js := x.Connect()
	testnode.Eventually(t, "the feed has no stream", func() bool {
		err := js.DeleteStream(t.Context(), wire.FeedStream)
		if err == nil {
			_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: wire.FeedStream, Subjects: []string{"mine"}})
		}
		return err == nil
	})
	p.Fires("the feed is stalled", "EffectdFeedBehind")
	r.CheckProblemReported(" behind: the stream EFFECT_FEED was not created by effectd", "warning")
	if err := js.DeleteStream(t.Context(), wire.FeedStream); err != nil {
		t.Fatal(err)
	}
	p.Fires("the feed has every event")

	r.Stop()
	away := filepath.Join(t.TempDir(), "away") // a regular file here makes backups fail
	if err := os.WriteFile(away, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r.WriteFile("effectd.yaml", fmt.Sprintf("replicas: 1\nbackup: %q\nbackup_every: 100ms\n", away))
	r.Start()
	p = startPrometheus(t, r)
	p.Fires("the backup cannot be written", "EffectdBackupFails")
	if err := os.Remove(away); err != nil {
		t.Fatal(err)
	}
	p.Fires("the backup is writable again")

	other := testnode.New(t, s)
	expiry := time.Now().Add(72 * time.Hour)
	certtest.New(t).Issue(t, other.Dir, "ledger.test", expiry)
	other.WriteFile("effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	other.Opts.Console = "127.0.0.1:0"
	other.Start()
	startPrometheus(t, other).Fires("the certificate expires in three days", "EffectdCertificateEnds")
	other.CheckProblemReported(expiry.UTC().Format(time.RFC3339), "warning")
	if out, _ := other.RunEffectd("ledger", "status", "--data", other.Dir); !strings.Contains(out, "this node's certificate expires at") {
		t.Errorf("the status is\n%s\nwant it to name the certificate", out)
	}
	if out, _ := other.RunEffectd("doctor", "--data", other.Dir); strings.Count(out, "certificate for ledger.test") != 1 || strings.Contains(out, "this node's certificate") {
		t.Errorf("doctor prints\n%s\nwant one warning about the certificate", out)
	}
}

// An alert fires when the leader has been killed and no other node has taken over.
func TestNoLeaderAlert(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	x, writer, standby := testnode.StartLeaderAndStandbyWithTimeout(t, testnode.NewService(t), 0)
	writer.Stop()
	standby.Stop()
	for _, key := range []string{"keys/payload.xk", "keys/heads.key"} { // a node without them has a warning
		text, err := os.ReadFile(filepath.Join(writer.Dir, key))
		if err != nil {
			t.Fatal(err)
		}
		standby.WriteFile(key, string(text))
	}
	leader := writer.Serve("--nats", x.Server.ClientURL(), "--nkey", x.KeyFile, "--console", "127.0.0.1:0")
	testnode.AwaitLeader(t, x.Connect().Conn(), writer.OpenHome().LedgerID())
	token, err := os.ReadFile(testkit.MetricsTokenFile(writer.Dir))
	testnode.Must(t, err)
	standby.WriteFile("keys/metrics.token", string(token))
	standby.Opts.Console = "127.0.0.1:0"
	standby.Start()
	p := startPrometheusWithTargets(t, writer.Dir, leader.Ready.MetricsURL, standby.Node.Ready().MetricsURL)
	p.Fires("one node leads")
	if standby.Node.Writes() {
		t.Fatal("the standby leads")
	}
	x.Stop() // stop NATS so that the standby cannot take over before Prometheus scrapes it
	leader.Kill()
	p.Fired("the leader is killed", "EffectdNoLeader")
	x.Start()
	p.Fires("the standby leads", "EffectdDown")
}
