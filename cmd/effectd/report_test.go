package main

import (
	"encoding/csv"
	"path/filepath"
	"strings"
	"testing"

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
