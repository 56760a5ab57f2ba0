package e2e

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/bench"
	"github.com/effectd/effectd/cmd/effectd/internal/chaos"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/demo"
	"github.com/effectd/effectd/cmd/effectd/internal/lab"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The growth benchmark reports results after every 10% of the effects, and then measures restart
// and verification times.
func TestGrowthBenchReportsAllMeasurements(t *testing.T) {
	tiertest.System(t)
	r := effectd(t, "bench", "--effects", "40", "--in-flight", "4", "--compression", "s2", "--dir", t.TempDir(), "--json").want(t, 0)
	g := decodeJSON[bench.Growth](t, r)
	if len(g.Tenths) != 10 || g.Tenths[9].Effects != 40 || g.Tenths[9].ResidentBytes == 0 || g.Tenths[9].DiskBytes == 0 || g.StartMS <= 0 || g.BareStartMS <= 0 || g.VerifyMS <= 0 {
		t.Errorf("%+v", g)
	}
	if g.FreshPerS <= 0 || g.PeakResidentBytes <= 0 || g.LogBytesPerEffect <= 0 {
		t.Errorf("%+v", g)
	}
}

// The `bench --controls` command runs and reports its measurements. The test does not need to check
// that business keys and limits are enforced, because the benchmark verifies that itself.
func TestControlsBenchReportsMeasurements(t *testing.T) {
	tiertest.System(t)
	r := effectd(t, "bench", "--controls", "--effects", "40", "--in-flight", "4", "--dir", t.TempDir(), "--json").want(t, 0)
	if got := decodeJSON[bench.Controls](t, r); got.Effects != 40 || got.Ratio <= 0 || got.With.PeakResidentBytes <= 0 || got.Without.EffectsPerS <= 0 {
		t.Errorf("%+v", got)
	}
}

func TestArchiveBenchReportsMeasurements(t *testing.T) {
	tiertest.Soak(t)
	r := effectd(t, "bench", "--archive", "--effects", "200", "--in-flight", "4", "--dir", t.TempDir(), "--json").want(t, 0)
	got := decodeJSON[bench.ArchiveGrowth](t, r)
	if len(got.Tenths) != 10 || got.Tenths[9].Effects != 200 || got.Ratio <= 0 || got.ArchiveBytesPerEffect <= 0 || got.FirstStartMS <= 0 || got.StartMS <= 0 {
		t.Errorf("%+v", got)
	}
}

func TestServiceBenchRunsOverHTTPSWithKeepAlive(t *testing.T) {
	tiertest.Soak(t)
	r := effectd(t, "bench", "--service", "https", "--keep-alive", "--in-flight", "2", "--duration", "10ms", "--dir", t.TempDir(), "--json").want(t, 0)
	if got := decodeJSON[bench.TransportResult](t, r); got.Service != "https" || !got.KeepAlive || len(got.Rows) != 1 || got.Rows[0].Ratio <= 0 {
		t.Errorf("%+v", got)
	}
}

func TestQueueBenchReportsMeasurements(t *testing.T) {
	tiertest.Soak(t)
	r := effectd(t, "bench", "--queue", "--in-flight", "2", "--duration", "10ms", "--dir", t.TempDir(), "--json").want(t, 0)
	got := decodeJSON[bench.QueueResult](t, r)
	if len(got.Rows) != 1 || got.Rows[0].QueuedPerS <= 0 || got.Rows[0].DirectPerS <= 0 || got.RawPublishPerS <= 0 || got.LoneQueuedMS.P50 <= 0 || got.LoneDirectMS.P50 <= 0 {
		t.Errorf("result = %+v, want one row, and positive rates and latencies", got)
	}
}

func TestBenchRejectsInvalidFlags(t *testing.T) {
	t.Parallel()
	effectd(t, "bench", "--service", "ftp").want(t, 2).wantStderr(t, "http or https")
	effectd(t, "bench", "--queue", "--api").want(t, 2).wantStderr(t, "--queue cannot be used with")
	effectd(t, "bench", "--keep-alive").want(t, 2).wantStderr(t, "--service")
	effectd(t, "bench", "--service", "http", "--effects", "10").want(t, 2).wantStderr(t, "cannot be used together")
	effectd(t, "bench", "--compression", "s2").want(t, 2).wantStderr(t, "--effects")
	effectd(t, "bench", "--effects", "3").want(t, 2).wantStderr(t, "at least 10")
}

// wantChaosPassed verifies a signed chaos report, and checks that every trial passed and that the
// faults were actually injected.
func wantChaosPassed(t *testing.T, signed chaos.Signed) chaos.Report {
	t.Helper()
	r, err := signed.Open()
	if err != nil {
		t.Fatal(err)
	}
	if !r.Passed() || r.SentTwice+r.Lost+r.Misjudged != 0 || r.Violations != 0 || len(r.Leaked) != 0 {
		t.Errorf("report: %s", signed.Report)
	}
	if r.NotReached != 0 || r.Boundaries != 21 || r.Struck != 42 || r.Effects != 42 {
		t.Errorf("%d boundaries, %d faults, %d effects; not reached: %d", r.Boundaries, r.Struck, r.Effects, r.NotReached)
	}
	if r.Unknown == 0 || r.Reconciled == 0 || r.Entries < 42*4 {
		t.Errorf("the faults caused no unknown or reconciled effects: %s", signed.Report)
	}
	return r
}

// A report prints every total that the documentation lists, even if it is zero.
func TestChaosReportPrintsAllTotals(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile(repoDir + "/docs/guides/writing-operations.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(manual), "| total | means |")
	table, _, _ = strings.Cut(table, "\n\n")
	var b bytes.Buffer
	p := cli.NewPage(&b)
	lab.PrintChaosReport(p, &chaos.Report{}, "")
	p.Flush()
	totals := strings.Split(table, "\n")[2:]
	if len(totals) < 5 {
		t.Fatalf("the manual has no table of totals: %q", table)
	}
	for _, row := range totals {
		if name := strings.TrimSpace(strings.Split(row, "|")[1]); !strings.Contains(b.String(), "\n"+name+" ") {
			t.Errorf("the report lacks %q:\n%s", name, b.String())
		}
	}
}

// When `chaos` is run with a custom contract and service, its report on each effect matches the
// service's own records.
func TestChaosReportMatchesCustomServiceRecords(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	service, err := payments.Open("tell nobody")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := service.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	dir := t.TempDir()
	file, report := writeFileInDir(t, dir, "charge.yaml", payments.Contract(service.URL)), filepath.Join(dir, "report.json")
	writeFileInDir(t, dir, payments.Token, "tell nobody")
	made := runBinary(t, "chaos", "--json", "--contract", file, "--payload", `{"account":"erin","amount":7}`, "--secrets", dir, "--out", report).want(t, 0)
	r := wantChaosPassed(t, decodeJSON[chaos.Signed](t, made))
	if !strings.HasPrefix(service.URL, r.Service) || r.Service == "" {
		t.Errorf("service: %s, want the origin of %s", r.Service, service.URL)
	}
	served := 0
	for _, tried := range r.Tried {
		served += tried.Served
		if tried.Outcome == events.OutcomeSucceeded && tried.Served != 1 {
			t.Errorf("%s %s: succeeded, and served %d times", tried.Boundary, tried.Fault, tried.Served)
		}
	}
	if n, sum := service.Charged("erin"); n != served || sum != 7*int64(served) {
		t.Errorf("the service recorded %d charges of %d cents in total; the report has %d", n, sum, served)
	}
	text, err := os.ReadFile(report)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), "tell nobody") {
		t.Error("the report contains a secret")
	}
	if shown := effectd(t, "chaos", "--check", report).want(t, 0); !strings.Contains(shown.out, "sent twice") || !strings.Contains(shown.out, "signed by") {
		t.Errorf("shown: %s", shown.out)
	}
	forged := writeFileInDir(t, dir, "forged.json", strings.Replace(string(text), `\"sent_twice\":0`, `\"sent_twice\":1`, 1))
	effectd(t, "chaos", "--check", forged).want(t, 1).wantStderr(t, "signature: does not match the report")
}

// An invalid contract or payload is rejected before anything is sent.
func TestChaosRejectsInvalidInput(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	good := payments.Contract("http://127.0.0.1:1/charges")
	for name, c := range map[string]struct{ contract, payload, says string }{
		"no payload":                 {good, "", "payload: "},
		"invalid payload":            {good, `{"account":"a"}`, "payload: "},
		"payload without a contract": {"", `{"account":"a","amount":1}`, "payload: "},
		"invalid contract":           {"name: charge\n", `{}`, "contract: "},
		"custom idempotency key":     {withCustomIdempotencyKey(good), `{"account":"a","amount":1}`, "does not declare an idempotency key header"},
		"unsupported adapter":        {fileContract, `{}`, "the adapter kind is file"},
	} {
		t.Run(name, func(t *testing.T) {
			args := []string{"chaos"}
			if c.contract != "" {
				args = append(args, "--contract", writeFileInDir(t, dir, strings.ReplaceAll(name, " ", "-")+".yaml", c.contract))
			}
			if c.payload != "" {
				args = append(args, "--payload", c.payload)
			}
			effectd(t, args...).want(t, 2).wantStderr(t, c.says)
		})
	}
}

const fileContract = "name: x\nversion: 1\ninput: {}\nresource: x\nadapter: {kind: file, root: /srv, path: a, content: \"'x'\"}\n"

// withCustomIdempotencyKey returns a contract that sets the idempotency header explicitly.
func withCustomIdempotencyKey(contract string) string {
	var kept []string
	for _, line := range strings.Split(contract, "\n") {
		if !strings.HasPrefix(line, "idempotency:") {
			kept = append(kept, strings.Replace(line, "headers: {", "headers: {idempotency-key: mine, ", 1))
		}
	}
	return strings.Join(kept, "\n")
}

// The console demo prints working links, creates a ledger that passes verification, and cleans up
// after Ctrl-C.
func TestConsoleDemoPrintsWorkingLinksAndCleansUp(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	running := startChildProcess(t, exec.Command(testkit.Effectd(t), "demo", "--console", "--json"))
	var links demo.Links
	if err := json.Unmarshal([]byte(running.first), &links); err != nil {
		t.Fatal(running.first, err)
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		method, url string
		want        []string
	}{
		{http.MethodGet, links.InvitationURL, []string{"Register a passkey", "main/approver"}},
		{http.MethodPost, links.URL, []string{"is failing", "8 unknown", "clearing system", "4 effects await approval", "nearly spent"}},
	} {
		r, err := http.NewRequestWithContext(t.Context(), c.method, c.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Origin", links.ConsoleURL)
		response, err := (&http.Client{Jar: jar}).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		page, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		for _, want := range c.want {
			if !strings.Contains(string(page), want) {
				t.Errorf("%s lacks %q: %v\n%s", c.url, want, err, page)
			}
		}
	}
	runBinary(t, "verify", "--data", links.Data).want(t, 0)
	// Send SIGINT to the whole process group, as a terminal does on Ctrl-C.
	if err := syscall.Kill(-running.cmd.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if code := running.wait(t); code != 0 || exists(links.Data) {
		t.Errorf("exit code %d, data directory left: %t\n%s", code, exists(links.Data), running.errs)
	}
}

// If one of the demo's claims turns out to be false, the demo prints the expected and actual
// values, and then fails (cli's invariant M4).
func TestFalseClaimFailsDemo(t *testing.T) {
	t.Parallel()
	var out, errs bytes.Buffer
	e := &cli.Env{Out: &out, Err: &errs}
	wrong := demo.Claim{Text: "one is two", Want: "2", Got: "1"}
	lab.DemoOutput{Env: e}.Claim(demo.Claim{Text: "one is one", OK: true})
	lab.DemoOutput{Env: e}.Claim(wrong)
	if code := e.ReportError(lab.HandleDemoError(e, &demo.FalseClaimError{Claim: wrong})); code != int(cli.ExitRefused) {
		t.Errorf("exit code %d", code)
	}
	if want := "   ✓ one is one\n   ✗ one is two\n"; out.String() != want {
		t.Errorf("stdout %q, want %q", &out, want)
	}
	if want := "effectd: the demo failed: one is two: expected 2, got 1\n"; errs.String() != want {
		t.Errorf("stderr %q, want %q", &errs, want)
	}
}

// Every check that the demo performs and prints must pass (cli's invariant M4).
func TestDemoChecksAllPass(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, story := range []struct {
		args   []string
		claims int
	}{{[]string{"demo"}, 20}, {[]string{"demo", "--agent"}, 15}} {
		r := runBinary(t, story.args...).want(t, 0)
		if strings.Contains(r.out, "✗") || strings.Count(r.out, "✓") < story.claims {
			t.Error(r.out)
		}
		if len(story.args) == 1 && !containsInOrder(r.out, "JetStream", "POSITION", ".0 ", "prepared", "new Pebble projection", "✓ the new projection has the same state") {
			t.Errorf("want positions, and a replay at the end:\n%s", r.out)
		}
		if len(story.args) == 1 && !containsInOrder(r.out, "The request is lost", "no_effect", "✓ the node makes a second attempt", "✓ the service lost one request") {
			t.Errorf("want a lost request that the node finishes:\n%s", r.out)
		}
		t.Log(r.out)
		for line := range strings.Lines(runBinary(t, append(story.args, "--json")...).want(t, 0).out) {
			var c demo.Claim
			if err := json.Unmarshal([]byte(line), &c); err != nil || !c.OK {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}
