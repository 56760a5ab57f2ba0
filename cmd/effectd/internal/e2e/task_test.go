package e2e

import (
	"encoding/csv"
	"io"
	"path/filepath"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestReport(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(s string) string { return s + "\nunits: {usd_cents: {currency: KWD, exponent: 3}}\n" })
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	wantOutput := func(r cmdResult, parts ...string) {
		t.Helper()
		if !containsInOrder(r.want(t, 0).out, parts...) {
			t.Errorf("want %q in:\n%s", parts, r.out)
		}
	}
	wantOutput(do("report"), "nothing has been spent")
	do("task", "open", "shop", "-b", "usd_cents=9000", "--holder", "main/producer").want(t, 0)
	do("task", "open", "=1+1", "--parent", "shop", "-b", "usd_cents=900", "--holder", "main/producer", "--expires", "10m").want(t, 0)
	do("submit", "--wait", "terminal", "-t", "shop", "-o", "charge", "--run-id", "r", "--step", "1", `{"account":"Zoë","amount":1250}`).want(t, 0)
	do("submit", "--wait", "terminal", "-t", "=1+1", "-o", "charge", "--run-id", "r", "--step", "2", `{"account":"b","amount":30}`).want(t, 0)
	service.LoseNext()
	do("submit", "--wait", "terminal", "-t", "=1+1", "-o", "charge", "--run-id", "r", "--step", "3", `{"account":"c","amount":7}`)

	budget := decodeJSON[wire.Task](t, do("task", "get", "shop", "--json").want(t, 0)).Budgets["usd_cents"]
	report := decodeJSON[wire.Report](t, do("report", "--task", "shop", "--since", "1h", "--as", "auditor", "--json").want(t, 0))
	if want := (wire.Spending{Unit: "usd_cents", Count: 3, Spent: budget.Spent, Held: budget.Reserved, Unknown: 7}); len(report.Totals) != 2 || report.Totals[1] != want {
		t.Errorf("got %+v, want %+v", report.Totals, want)
	}
	wantOutput(do("report", "--by", "task,operation").wantStderr(t, "include those of its subtasks"),
		"TASK", "PARENT", "OPERATION", "=1+1", "shop", "KWD 0.030", "KWD 0.007", "KWD 1.280", "(total)", "KWD 1.280")
	wantOutput(do("report", "--by", "task", "--csv"), "task,parent,unit,", `"'=1+1","shop","usd_cents",2,30,7,7,"KWD",0.030,0.007,0.007`)
	wantOutput(do("report", "--until", "1h"), "nothing has been spent")

	for _, flags := range [][]string{{}, {"--limit", "1"}, {"--as-of", "0s", "--as", "auditor"}} {
		text := do(append([]string{"list", "--csv"}, flags...)...).want(t, 0).out
		rows, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(text, "\ufeff"))).ReadAll()
		if err != nil || len(rows) != 4 || !containsInOrder(text, "\ufeffcreated_at", `"unknown"`, `"'=1+1"`, ",0,7,", "account/Zoë", ",1250,0,") {
			t.Errorf("list --csv %s: %v\n%s", flags, err, text)
		}
	}
	if out := do("list", "--search", "ZOË").want(t, 0).out; strings.Count(out, "charge") != 1 {
		t.Errorf("the search found:\n%s", out)
	}

	do("report", "--by", "week").want(t, 2).wantStderr(t, "week", "month")
	do("report", "--task", "").want(t, 2)
	do("report", "--csv", "--json").want(t, 2)
	do("list", "--csv", "--json").want(t, 2)
	do("report", "--task", "nothing").want(t, 1).wantStderr(t, "effectd task tree")
	do("report", "--since", "2026-11").want(t, 2).wantStderr(t, "a date such as", "a duration such as")
	if out := do("report", "--since", "2026-01-01", "--until", "2026-01-01").want(t, 0).wantStderr(t, "the time range is empty").out; out != "" {
		t.Errorf("the report of an empty range is:\n%s", out)
	}
	do("list", "--csv", "--limit", "1").want(t, 0).wantStderr(t, "--limit", "all pages")
	do("report", "--as", "producer").want(t, 1)
}

// A projection that was written by an earlier release does not have the tables that `report` needs,
// so the node rebuilds it.
func TestReportOnLedgerFromEarlierRelease(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(unpackFixture(t, "format2.tgz"), "ledger")
	serve(t, dir)
	rows := decodeJSON[wire.Report](t, effectd(t, "report", "--by", "task", "--json", "--data", dir).want(t, 0)).Items
	if len(rows) == 0 {
		t.Fatal("the report is empty")
	}
	for _, row := range rows {
		want := decodeJSON[wire.Task](t, effectd(t, "task", "get", string(row.TaskID), "--json", "--data", dir).want(t, 0)).Budgets[row.Unit]
		if row.Spent != want.Spent || row.Held != want.Reserved || row.Unknown != want.Unknown {
			t.Errorf("reported %+v, but the budget is %+v", row, want)
		}
	}
}

// An agent runs out of budget partway through paying a list of bills, and starts again from the
// beginning after its budget is increased. Each bill is still paid only once.
func TestAgentContinuesAfterTopUp(t *testing.T) {
	t.Parallel()
	dir, service := startAgentLedger(t)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	accounts := []string{"anna", "bob", "carol", "dave", "erin", "fred"}
	first := connectAgent(t, dir)
	for i, account := range accounts {
		if r := first.pay(t, "pay-"+account, account, 500); i >= 4 {
			r.wantText(t, "budget_exceeded", "effectd task amend", "same step")
		}
	}
	do("submit", "-t", "bills", "-o", "charge", "--run-id", "mcp-producer-bills", "--causal-id", "pay-erin", `{"account":"erin","amount":500}`).
		want(t, 1).wantStderr(t, "effectd task amend bills --budget")
	do("task", "amend", "bills", "--budget", "usd_cents=3000").want(t, 0)

	restarted := connectAgent(t, dir)
	for i, account := range accounts {
		arguments := chargeToolArguments("pay-"+account, account, 500)
		arguments["retry"] = i%2 == 0
		if r := restarted.call(t, "charge", arguments); r.Outcome != events.OutcomeSucceeded || r.RetryNumber != 0 {
			t.Errorf("%s: result = %+v, want succeeded in the first attempt", account, r)
		}
		wantCharged(t, service, account, 1)
	}
	do("verify").want(t, 0)

	// The default run of another task lacks the steps of a named run. The MCP server must warn about this.
	do("prepare", "-t", "bills", "-o", "charge", "--run-id", "bookkeeper", "--step", "s", `{"account":"gus","amount":1}`).want(t, 0)
	do("task", "open", "more", "-b", "usd_cents=2000", "--holder", "producer").want(t, 0)
	stdin, requests := io.Pipe()
	responses, stdout := io.Pipe()
	server := invocation{}.startInBackground(t, stdin, stdout, "mcp", "--data", dir, "--task", "more")
	connectAgentOverTransport(t, &sdk.IOTransport{Reader: responses, Writer: requests})
	eventually(t, "the server warns about the new run", func() bool {
		log := server.errs.String()
		return strings.Contains(log, "starting a new run") && strings.Contains(log, "earlier_run=bookkeeper")
	})
}

func TestTaskLimits(t *testing.T) {
	t.Parallel()
	dir, service := startAgentLedger(t)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	amend := func(args ...string) cmdResult { return do(append([]string{"task", "amend", "bills"}, args...)...) }
	amend("--limit", "usd_cents=700/24h", "--approve-above", "usd_cents=300/24h", "--limit", "effects=9/month/resource", "--timezone", "Europe/Berlin").
		want(t, 0).wantStdout(t, "USD 7.00 in any 24h", "Europe/Berlin", "--resource NAME")

	a := connectAgent(t, dir)
	a.pay(t, "1", "anna", 300)
	waits := a.pay(t, "2", "anna", 300)
	if waits.State != wire.StatePrepared {
		t.Fatalf("%+v", waits)
	}
	do("approve", string(waits.EffectID), "--yes").want(t, 0)
	a.call(t, "effect_status", map[string]any{"step": "2"})
	amend("--remove-approve-above", "usd_cents/1d").want(t, 0)
	if over := a.pay(t, "3", "anna", 300); over.Code != wire.LimitExceeded || over.RetryAfterMS < 23*3600_000 {
		t.Errorf("%+v", over)
	}
	a.call(t, "budget", nil).wantText(t, "700 usd_cents per 24h; 600 used, 100 left; earlier usage starts to expire at 2")
	submit := []string{"submit", "-t", "bills", "-o", "charge", "--run-id", "mcp-producer-bills", "--causal-id", "3", "--wait", "terminal", `{"account":"anna","amount":300}`}
	do(submit...).want(t, 1).wantStderr(t, "limit_exceeded", "effectd task amend bills --limit usd_cents=N/24h")
	if e := decodeJSON[wire.ErrorReply](t, do(append(submit, "--json")...).want(t, 1)).Error; e.Limit.Max != 700 || e.Limit.Used != 600 || e.RetryAfterMS == 0 {
		t.Errorf("%+v", e)
	}

	amend("--limit", "usd_cents=900/24h", "--revision", "1").want(t, 1).wantStderr(t, "revision_mismatch")
	amend("--limit", "usd_cents=900/24h", "--expires", "9000h").want(t, 0)
	do(submit...).want(t, 0)
	wantCharged(t, service, "anna", 3)
	task := decodeJSON[wire.Task](t, do("task", "get", "bills", "--json", "--resource", waits.Resource).want(t, 0))
	if len(task.Limits) != 2 || task.Limits[0].Used != 900 || task.Limits[1].LimitUse == nil || task.Revision != 4 {
		t.Errorf("%+v", task)
	}
	do("task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer").want(t, 0)
	do("verify").want(t, 0)

	for _, limit := range []string{"5000/fortnight", "5.000/day", "5,000/day", "05000/day", "-1/day", "5000", "5000/", "5000/0.5s", "5000/91d", "5000/day/user"} {
		amend("--limit=usd_cents="+limit).want(t, 2).wantStderr(t, limit, "--limit usd_cents=5000/day")
	}
	for _, zone := range []string{"Mars/Olympus", "Local", "localtime", "../etc/passwd"} {
		amend("--timezone", zone).want(t, 1).wantStderr(t, "Europe/Berlin")
	}
	amend().want(t, 2)
	amend("--budget", "usd_cents=899").want(t, 1).wantStderr(t, "spent USD 9.00")
	amend("--budget", "usd_cents=9000", "--as", "producer").want(t, 1).wantStderr(t, "forbidden")
}

// After a producer delegates parts of its task to subtasks, `task tree` shows each user the tasks
// that they are allowed to read.
func TestTaskTree(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("user", "add", "second", "--role", "producer").want(t, 0)
	do("task", "open", "shop", "-b", "usd_cents=10000,effects=9", "--exposure", "usd_cents=4000", "--holder", "main/producer", "--holder", "main/second").want(t, 0)
	do("task", "open", "part", "--as", "producer", "--parent", "shop", "-b", "usd_cents=1000,effects=5", "--holder", "main/second").want(t, 0)
	do("task", "open", "wide", "--as", "producer", "--parent", "shop", "-b", "usd_cents=10001").want(t, 1).wantStderr(t, "budget_exceeded", "budgets.usd_cents")
	do("task", "open", "alone", "-b", "usd_cents=1").want(t, 0)
	do("submit", "--as", "second", "-t", "part", "-o", "charge", "--wait", "terminal", `{"account":"alice","amount":700}`).want(t, 0)

	tree := do("task", "tree").want(t, 0)
	if !containsInOrder(tree.out, "TASK", "alone", "shop", "effects", "9", "1", "usd_cents", "USD 100.00", "USD 7.00", "USD 93.00", "USD 0.00 of USD 40.00", "└─ part", "effects", "5", "1", "usd_cents", "USD 10.00", "USD 7.00", "USD 3.00") {
		t.Error(tree.out)
	}
	for args, want := range map[string]string{"part": "part", "--as second": "part shop", "shop --as second": "part shop", "--as auditor": "alone part shop", "shop --as operator": "part shop"} {
		page := decodeJSON[wire.List[wire.Task]](t, do(append([]string{"task", "tree", "--json"}, strings.Fields(args)...)...).want(t, 0))
		var ids []string
		for _, task := range page.Items {
			ids = append(ids, string(task.TaskID))
		}
		if got := strings.Join(ids, " "); got != want || page.Position == (events.Position{}) {
			t.Errorf("%s: %s at %s, want %s", args, got, page.Position, want)
		}
	}
	do("task", "tree", "alone", "--as", "producer").want(t, 1).wantStderr(t, "unknown_task")
	do("task", "close", "shop", "--reason", "done").want(t, 0)
	if tree := do("task", "tree", "shop").want(t, 0); !strings.Contains(tree.out, "shop (closed)") {
		t.Error(tree.out)
	}
}

// A shop runs out of budget. The status names the remedy, and a restarted producer then gets its
// payment sent.
func TestExhaustedTaskIsReportedAndRemedied(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...)
	}
	submit := func(step string, flags ...string) cmdResult {
		t.Helper()
		return do(append([]string{"submit", "--task", "shop", "--operation", "charge", "--run-id", "r", "--step", step, `{"account":"a","amount":100}`}, flags...)...)
	}
	warnings := func() string {
		return strings.Join(decodeJSON[wire.Status](t, do("ledger", "status", "--json")).Warnings, "\n")
	}
	const refused = "requests for task shop are being refused"
	do("task", "open", "shop", "--budget", "usd_cents=1000", "--budget", "effects=1", "--holder", "main/producer", "--expires", "20m").want(t, 0)
	submit("first").want(t, 0)
	if got := warnings(); !strings.Contains(got, "effectd task amend shop --expires 24h") {
		t.Errorf("warnings = %q, want the task's expiry", got)
	}

	submit("queued", "--queue", "--subject", "ann").want(t, 0)
	eventually(t, "the status reports the queued request", func() bool { return strings.Contains(warnings(), refused) })
	submit("second", "--process", "1").want(t, 1).wantStderr(t, "task shop has 0 effects left", "shop --budget effects=N")
	do("task", "amend", "shop", "--budget", "effects=100", "--expires", "24h").want(t, 0)
	if got := warnings(); got != "" {
		t.Errorf("warnings after the remedies = %q, want none", got)
	}

	submit("second", "--process", "2").want(t, 0)
	r := submit("queued", "--subject", "ben")
	if r.code == 0 || !strings.Contains(r.out+r.err, `differs from the first request's in "subject"`) {
		t.Errorf("a repeat for another subject returned %+v, want a failure that names the field", r)
	}
	submit("queued", "--queue", "--subject", "ben").want(t, 0)
	eventually(t, "the queued repeat is denied", func() bool { return strings.Contains(do("denials").out, string(wire.EffectContextMismatch)) })
	if charges, _ := service.Charged("a"); charges != 2 {
		t.Errorf("charges = %d, want 2", charges)
	}
	do("verify").want(t, 0)
}
