package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/chaos"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
)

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
	manual, err := os.ReadFile("../../docs/guides/writing-operations.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(manual), "| total | means |")
	table, _, _ = strings.Cut(table, "\n\n")
	var b bytes.Buffer
	p := newPage(&b)
	printChaosReport(p, &chaos.Report{}, "")
	p.flush()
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
	tiertest.System(t)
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
