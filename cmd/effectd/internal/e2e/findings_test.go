package e2e

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const findingsHookSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

const findingsContract = `name: %s
version: 1
payload: plain
input: {type: object, required: [amount], properties: {amount: {type: integer}}}
resource: account
exposes: [amount]
on_unreachable: wait
cost: {usd_cents: payload.amount}
adapter: {kind: http, method: POST, url: "%s"}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: "response.status in [401, 402]", outcome: failed, cost: {usd_cents: "0"}}
secrets: [HOOK]
webhook:
  verify: {scheme: standard, secret: HOOK}
  key: request.json.key
  rules:
    - {when: 'request.json.type == "paid"', outcome: succeeded, provider_ref: request.json.id}
`

func writeHookSecret(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/HOOK", findingsHookSecret)
}

// A twoTenantLedger is a running ledger in which the tenant "acme" works, and "main" is idle.
type twoTenantLedger struct {
	*testing.T
	dir      string
	node     *backgroundCmd
	ready    embedded.Ready
	status   atomic.Int64 // the status with which the service responds
	notified syncBuffer   // the notifications, one per line
	isDeaf   atomic.Bool  // the receiver of notifications is down
}

func newTwoTenantLedger(t *testing.T, on string) *twoTenantLedger {
	l := &twoTenantLedger{T: t, dir: newLedgerDir(t)}
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/notify" {
			w.WriteHeader(int(l.status.Load()))
		} else if body, _ := io.ReadAll(r.Body); l.isDeaf.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else {
			fmt.Fprintf(&l.notified, "%s\n", body)
		}
	})
	writeFileInDir(t, l.dir, "operations/pay.yaml", fmt.Sprintf(findingsContract, "pay", service.URL))
	writeFileInDir(t, l.dir, "operations/ship.yaml", fmt.Sprintf(findingsContract, "ship", fmt.Sprintf("http://127.0.0.1:%d/", porttest.Free(t))))
	writeHookSecret(t, l.dir)
	writeFileInDir(t, l.dir, "policy.cedar", "permit (principal, action, resource);\n")
	writeFileInDir(t, l.dir, "effectd.yaml", fmt.Sprintf("notify: {url: '%s/notify', on: [%s]}\n", service.URL, on))
	for _, role := range []string{"operator", "producer"} {
		effectd(t, "user", "add", role, "--role", role, "--tenant", "acme", "--data", l.dir).want(t, 0)
	}
	l.start()
	l.as("acme/operator", "task", "open", "payroll", "-b", "usd_cents=1000", "--holder", "acme/producer").want(t, 0)
	return l
}

func (l *twoTenantLedger) start(flags ...string) {
	l.Helper()
	l.node, l.ready = serve(l.T, l.dir, flags...), embedded.Ready{}
	if err := json.Unmarshal([]byte(l.node.first), &l.ready); err != nil {
		l.Fatal(err)
	}
}

func (l *twoTenantLedger) as(user string, args ...string) cmdResult {
	l.Helper()
	return effectd(l.T, append(args, "--as", user, "--data", l.dir)...)
}

// submit requests an effect, to which the service responds with the given status.
func (l *twoTenantLedger) submit(operation, step string, amount, status int, wait string) wire.Effect {
	l.Helper()
	l.status.Store(int64(status))
	return decodeJSON[wire.Effect](l.T, l.as("acme/producer", "submit", "--json", "-t", "payroll", "-o", operation, "--run-id", "r", "--causal-id", step,
		"--wait", wait, fmt.Sprintf(`{"amount":%d}`, amount)))
}

// proveCharge delivers a webhook that reports a charge for an effect.
func (l *twoTenantLedger) proveCharge(x wire.Effect, charge string) {
	l.Helper()
	body, now := fmt.Sprintf(`{"type":"paid","key":%q,"id":%q}`, x.IdempotencyKey, charge), time.Now()
	signer, err := standardwebhooks.NewWebhook(findingsHookSecret)
	if err != nil {
		l.Fatal(err)
	}
	signature, _ := signer.Sign(charge, now, []byte(body))
	status, text := l.request(http.DefaultClient, http.MethodPost, l.ready.APIURL+"/hooks/pay", body,
		http.Header{"Webhook-Id": {charge}, "Webhook-Timestamp": {strconv.FormatInt(now.Unix(), 10)}, "Webhook-Signature": {signature}})
	if !strings.Contains(text, "recorded") {
		l.Fatalf("the webhook got %d %s, want recorded", status, text)
	}
}

func (l *twoTenantLedger) request(c *http.Client, method, url, body string, header http.Header) (int, string) {
	l.Helper()
	r, err := http.NewRequestWithContext(l.Context(), method, url, strings.NewReader(body))
	if err != nil {
		l.Fatal(err)
	}
	r.Header, r.Close = header, true
	response, err := c.Do(r)
	if err != nil {
		l.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		l.Fatal(err)
	}
	return response.StatusCode, string(text)
}

func (l *twoTenantLedger) get(path string) (int, string) {
	l.Helper()
	return testkit.Scrape(l.T, l.ready.Data, strings.TrimSuffix(l.ready.MetricsURL, "/metrics")+path)
}

// consolePage signs a user in to the console, and returns the "Needs you" page.
func (l *twoTenantLedger) consolePage(user string) string {
	l.Helper()
	link := decodeJSON[node.ConsoleLink](l.T, l.as(user, "console", "--json").want(l.T, 0)).URL
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar}
	l.request(browser, http.MethodPost, link, "", http.Header{"Origin": {l.ready.ConsoleURL}})
	_, page := l.request(browser, http.MethodGet, l.ready.ConsoleURL+"/", "", http.Header{})
	return page
}

func (l *twoTenantLedger) awaitNotifications(on string, want int) {
	l.Helper()
	eventually(l.T, fmt.Sprintf("%d %s notifications arrive", want, on), func() bool { return strings.Count(l.notified.String(), `"on":"`+on+`"`) >= want })
}

// Each problem of a tenant reaches that tenant's status and console, and the owner's doctor, metrics
// and notifications. None of it reaches another tenant.
func TestEachFindingReachesEveryDisplay(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := newTwoTenantLedger(t, "unknown, budget, pause")
	declined := l.submit("pay", "declined", 100, 402, "terminal")
	l.proveCharge(declined, "ch_1")
	l.submit("pay", "large", 850, 200, "terminal")
	for _, step := range []string{"a", "b", "c"} {
		l.submit("pay", step, 1, 401, "terminal")
	}
	l.submit("ship", "waits", 1, 200, "none")
	l.as("acme/operator", "pause", "--operation", "pay", "--reason", "stocktaking").want(t, 0)
	eventually(t, "the effect waits for its service", func() bool { return strings.Contains(l.as("acme/operator", "ledger", "status").out, "cannot connect") })

	kinds := []struct{ text, console, metric, notification string }{
		{"effect " + string(declined.EffectID) + " (pay) is contradicted", string(declined.EffectID), "effectd_contradictions_open 1", "contradicted"},
		{"pay: the last 3 sends", "401 Unauthorized", `effectd_failing_sends{operation="pay"} 3`, "failing"},
		{"task payroll has USD 0.49 of USD 10.00 left", "payroll", `effectd_budget_ratio{task="acme/payroll",unit="usd_cents"} 0.951`, "budget"},
		{"stocktaking", "stocktaking", `effectd_paused{operation="pay",scope="operation",tenant="acme"} 1`, "pause"},
		{"cannot connect to the service for operation ship", "is waiting for its service", `effectd_effects{operation="ship",state="admitted"} 1`, ""},
	}
	status, doctor := l.as("acme/operator", "ledger", "status", "--json").want(t, 1), effectd(t, "doctor", "--json", "--data", l.dir).want(t, 1)
	page, foreignPage := l.consolePage("acme/operator"), l.consolePage("main/operator")
	_, metrics := l.get("/metrics")
	for _, kind := range kinds {
		status.wantStdout(t, kind.text)
		doctor.wantStdout(t, kind.text)
		if !strings.Contains(page, kind.console) || strings.Contains(foreignPage, kind.console) {
			t.Errorf("want %q in the console of acme, and not in that of main:\n%s\n%s", kind.console, page, foreignPage)
		}
		if !strings.Contains(metrics, "\n"+kind.metric+"\n") {
			t.Errorf("the metrics lack %s", kind.metric)
		}
		if kind.notification != "" {
			l.awaitNotifications(kind.notification, 1)
		}
	}
	for _, user := range []string{"main/operator", "main/producer", "main/auditor"} {
		if s := decodeJSON[wire.Status](t, l.as(user, "ledger", "status", "--json").want(t, 0)); len(s.Troubles)+len(s.Warnings)+len(s.Held)+len(s.Pauses) > 0 {
			t.Errorf("%s sees %q, %q, %v and %v, want nothing of acme", user, s.Troubles, s.Warnings, s.Held, s.Pauses)
		}
	}
	if code, text := l.request(http.DefaultClient, http.MethodGet, strings.TrimSuffix(l.ready.MetricsURL, "/metrics")+"/findings", "", http.Header{}); code != http.StatusUnauthorized {
		t.Errorf("/findings without the token = %d %s, want 401", code, text)
	}

	stopNode(t, l.node)
	l.start("--console", "off")
	effectd(t, "doctor", "--json", "--data", l.dir).want(t, 1).wantStdout(t, kinds[0].text, kinds[1].text, kinds[2].text, kinds[3].text)
}

// Every contradiction is logged and notified, also across a restart and after an earlier one was
// closed. The node stays ready, and keeps sending.
func TestContradictionRaisesAlarm(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := newTwoTenantLedger(t, "contradicted")
	x := l.submit("pay", "declined", 100, 402, "terminal")
	id := string(x.EffectID)
	l.isDeaf.Store(true)
	l.proveCharge(x, "ch_1")
	eventually(t, "the node logs the contradiction", func() bool {
		return strings.Contains(l.node.errs.String(), "is contradicted") && strings.Contains(l.node.errs.String(), id)
	})
	eventually(t, "the notification is attempted", func() bool { return strings.Contains(l.node.errs.String(), "cannot deliver a notification") })
	stopNode(t, l.node)
	l.isDeaf.Store(false)
	l.start()
	l.awaitNotifications("contradicted", 1)
	if code, text := l.get("/readyz"); code != http.StatusOK {
		t.Errorf("/readyz = %d %s, want 200", code, text)
	}
	if paid := l.submit("pay", "next", 1, 200, "terminal"); paid.Outcome != "succeeded" {
		t.Errorf("the outcome of a payment during the alarm = %q, want succeeded", paid.Outcome)
	}
	if out := effectd(t, "doctor", "--json", "--data", l.dir).want(t, 1).wantStdout(t, id, "effectd acknowledge").out; strings.Contains(out, "recovers automatically") {
		t.Errorf("doctor promises that the alarm closes by itself:\n%s", out)
	}

	l.as("acme/operator", "acknowledge", id, "--reason", "refunded").want(t, 0)
	l.as("acme/operator", "ledger", "status").want(t, 0)
	effectd(t, "doctor", "--data", l.dir).want(t, 0)
	l.proveCharge(x, "ch_2")
	l.awaitNotifications("contradicted", 2)
	l.as("acme/operator", "ledger", "status").want(t, 1).wantStdout(t, id)
}

// `doctor` warns about a soft limit or a business key that approvers outside the policy's group can
// lift, and about one that has too few approvers.
func TestDoctorComparesApproversWithPolicy(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	check := func(when string, want ...string) {
		t.Helper()
		var got []string
		for line := range strings.Lines(do("doctor", "--json").out) {
			if strings.Contains(line, `"check":"approvers"`) {
				got = append(got, line)
			}
		}
		if len(got) != len(want) {
			t.Fatalf("%s: warnings = %q, want %q", when, got, want)
		}
		for i := range want {
			if !strings.Contains(got[i], want[i]) {
				t.Errorf("%s: warning = %s, want %q", when, got[i], want[i])
			}
		}
	}
	writeContract := func(name string, version int, more string) {
		text := strings.Replace(fmt.Sprintf(findingsContract, name, "http://127.0.0.1:1/"), "version: 1", fmt.Sprint("version: ", version), 1)
		writeFileInDir(t, dir, fmt.Sprint("operations/", name, version, ".yaml"), text+"unique: {key: '${payload.amount}', duplicate: approval"+more+"}\n")
	}
	writeContract("pay", 1, "")
	writeContract("tip", 1, "") // the policy demands no group for this operation
	writeHookSecret(t, dir)
	writeFileInDir(t, dir, "policy.cedar", `permit (principal, action, resource);
@approvals("2") @approvers("finance")
forbid (principal, action == Action::"commit", resource == Operation::"pay") when { context.payload.amount > 5000 };`)
	do("user", "add", "ann", "--role", "approver", "--group", "finance")
	do("user", "add", "bob", "--role", "approver", "--group", "finance")
	check("a key without a group", "the business key of pay v1 has")
	writeContract("pay", 2, ", approvers: finance, approvals: 3")
	check("the newest version has a group", "the business key of pay v2 cannot be lifted, because there are too few approvers in the group finance (3 required, 2 available)")
	writeContract("pay", 2, ", approvers: finance, approvals: 2")

	serve(t, dir)
	for _, task := range []string{"ap", "closed"} {
		do("task", "open", task, "-b", "usd_cents=100000", "--holder", "producer", "--approve-above", "usd_cents=5000/day", "--limit", "usd_cents=90000/week")
	}
	do("task", "close", "closed")
	check("a soft limit without a group", "the soft limit usd_cents=5000/day of task ap names no group")
	do("doctor", "--json").wantStdout(t, "ap --approve-above usd_cents=5000/day --approvers finance --approvals 2")
	do("task", "amend", "ap", "--approve-above", "usd_cents=5000/day", "--approvers", "finance", "--approvals", "2")
	check("after the suggested amendment")
	do("task", "amend", "ap", "--approve-above", "usd_cents=5000/day", "--approvers", "legal")
	check("a group without members", "too few approvers in the group legal (2 required, 0 available)")
}

// promtool accepts the generated rules, and the alerts fire when expected.
func TestAlertRulesAreValidAndFireWhenExpected(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	promtool, err := exec.LookPath("promtool")
	skipUnless(t, err == nil, "promtool")
	dir := t.TempDir()
	effectd(t, "monitoring", "--out", dir).want(t, 0)
	cases, err := os.ReadFile("testdata/alerts_test.yaml")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "cases.yaml"), cases, 0o600)
	}
	if err == nil {
		err = os.Rename(filepath.Join(dir, "effectd-alerts.yaml"), filepath.Join(dir, "alerts.yaml"))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check", "rules", "--lint-fatal", "alerts.yaml"}, {"test", "rules", "cases.yaml"}} {
		command := exec.Command(promtool, args...)
		command.Dir = dir
		if out, err := command.CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}
