package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// stateQuestions can be asked of every [pastRun].
var stateQuestions = [][]string{{"list"}, {"get", "--run-id", "r", "--step", "b"}, {"task", "get", "shop"}, {"task", "tree"}, {"report"}}

// A node may have logged more since an export, and its cursors are its own.
var positionOrCursorPattern = regexp.MustCompile(`,?"(position|cursor)":"[^"]*"`)

func wantSameAnswer(t *testing.T, args []string, got, want cmdResult) {
	t.Helper()
	normalize := func(r cmdResult) string { return positionOrCursorPattern.ReplaceAllString(r.out, "") }
	if normalize(got) != normalize(want) || got.out == "" {
		t.Errorf("%v printed:\n%s%s\nwant:\n%s%s", args, got.out, got.err, want.out, want.err)
	}
}

var suggestedCommandPattern = regexp.MustCompile(`run: effectd ([^;\n]*)`)

// suggestedCommands returns the arguments of each command that follows "run:".
func suggestedCommands(r cmdResult) (all [][]string) {
	for _, match := range suggestedCommandPattern.FindAllStringSubmatch(r.out+r.err, -1) {
		all = append(all, strings.Fields(strings.ReplaceAll(match[1], "'", "")))
	}
	return all
}

func TestStateOfExportEqualsTheNodes(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	pay := func(step, task string, status int) string {
		p.status.Store(int64(status))
		r := p.do("submit", "-t", task, "-o", "pay", "--run-id", "more", "--step", step, "--wait", "terminal", "--json", `{"invoice":"A","amount":70}`)
		return jsonField(t, r, "effect_id")
	}
	p.do("task", "open", "branch", "--parent", "shop", "-b", "usd_cents=900", "--holder", "producer").want(t, 0)
	pay("child", "branch", http.StatusCreated)
	job, lost := pay("job", "shop", http.StatusAccepted), pay("lost", "shop", http.StatusInternalServerError)
	p.notify(job, "returned", "back", "recorded")
	then := p.get(lost).UpdatedAt.String()
	p.do(withEvidence("found", "settle", lost, "--outcome", "succeeded", "--yes")...).want(t, 0)
	p.export = filepath.Join(t.TempDir(), "log.jsonl.zst")
	p.do("export", "--out", p.export).want(t, 0)

	for _, question := range []string{
		"list", "list --resource invoice/A", "list --field invoice=A --show-field amount", "list --search CH_2", "list --limit 2",
		"list --task shop", "list --task shop --subtasks", "list --min-cost USD=0.70", "list --outcome failed", "list --user producer",
		"get --run-id r --step a", "get " + job, "get " + string(p.get(p.second).IdempotencyKey), "task get shop", "task tree",
		"report --by month,operation", "report --by day,task,principal --timezone Asia/Kolkata --since 2020-01-01", "report --task branch",
		"list --state unknown --as-of " + then, "task get shop --as-of " + then, "report --as-of " + then,
	} {
		args := append(strings.Fields(question), "--json")
		wantSameAnswer(t, args, p.offline(p.export, args...).want(t, 0).wantStderr(t, "the copy ends at"), p.do(args...).want(t, 0))
	}
	for _, args := range [][]string{{"list", "--csv", "--timezone", "Asia/Tokyo"}, {"report", "--by", "month,operation", "--csv"}} {
		wantSameAnswer(t, args, p.offline(p.export, args...).want(t, 0), p.do(args...).want(t, 0))
	}
	p.offline(p.export, "list", "--state", "unknown", "--as-of", then).wantStdout(t, lost, "STEP", " lost ")
	p.offline(p.export, "list", "--state", "unknown").wantStdout(t, "no effects as of position")
	p.offline(p.export, "list", "--task", "shop").wantStderr(t, "add --subtasks").wantNoStdout(t, "child")
	p.offline(p.export, "list", "--all", "--limit", "1").wantStdout(t, p.first, p.second, p.b, p.otherRun, job, lost)
	p.offline(p.export, "list", "--as-of", "2200-01-01", "--timezone", "Asia/Tokyo").wantStderr(t, "--timezone does not apply")
	if before := decodeJSON[wire.Report](t, p.offline(p.export, "report", "--as-of", then, "--json")).Totals; before[1].Unknown != 70 {
		t.Errorf("totals before the settlement = %+v, want 70 unknown cents", before)
	}

	for _, args := range [][]string{{"list"}, {"get", "--run-id", "r", "--step", "a"}, {"task", "get", "shop"}, {"report"}} {
		want := p.do(append(args, "--json", "--as", "eve")...).want(t, 0)
		for _, tenant := range [][]string{{"--json", "--tenant", "eu"}, {"--json", "--as", "eu/eve"}} {
			wantSameAnswer(t, args, p.offline(p.export, slices.Concat(args, tenant)...).want(t, 0).wantStderr(t, "only tenant eu"), want)
		}
		p.offline(p.export, args...).wantStderr(t, "only tenant main", "--tenant with one of: eu")
		p.offline(p.export, append(args, "--tenant", "us")...).want(t, 2).wantStderr(t, "no tenant us", "eu, main")
	}
}

func TestStateOfCopyHasCollectedEffects(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "format5.tgz")
	p := &pastRun{books: &books{t: t, dir: filepath.Join(dir, "ledger")}, export: filepath.Join(t.TempDir(), "log.jsonl")}
	stopped := p.do("report", "--json", "--as-of", "0s").want(t, 0)
	wantSameAnswer(t, nil, effectd(t, "report", "--json", "--backup", filepath.Join(dir, "backup")).want(t, 0), stopped)
	p.do("report").want(t, 4).wantStderr(t, "effectd serve", "--as-of 0s")
	serve(t, p.dir)
	p.do("export", "--out", p.export).want(t, 0)
	for question, want := range map[string]string{
		"list --field amount=700 --until 2026-12-30T23:53:36.2Z --show-field invoice": `"collected":true`,
		"list --field invoice=collected-returned":                                     `"collected":true`,
		"list --field invoice=collected-paid --limit 1":                               `"collected":true`,
		"list --field invoice=collected-paid --search paid":                           `"may_omit":["collected"]`,
		"list --resource invoice/collected-paid":                                      `"may_omit":["collected"]`,
		"get --run-id pay --step collected-paid":                                      `"collected":true`,
		"report --task brief --by operation":                                          `"spent":1400`,
	} {
		args := append(strings.Fields(question), "--json")
		wantSameAnswer(t, args, p.offline(p.export, args...).want(t, 0).wantStdout(t, want), p.do(args...).want(t, 0))
	}
	p.offline(p.export, "list", "--resource", "invoice/collected-paid").wantStderr(t, "have been collected", "effectd list --export "+p.export+" --field")
}

func TestStateCommandsReadExportsOfEveryFormat(t *testing.T) {
	t.Parallel()
	for format := 1; format <= 8; format++ {
		p := &pastRun{books: &books{t: t, dir: filepath.Join(unpackFixture(t, fmt.Sprintf("format%d.tgz", format)), "ledger")}}
		export := filepath.Join(t.TempDir(), "log.jsonl.gz")
		p.do("export", "--out", export).want(t, 0)
		for _, args := range [][]string{{"list", "--all", "--json"}, {"report", "--by", "task", "--json"}} {
			args = append(args, "--as-of", "2200-01-01")
			wantSameAnswer(t, args, p.do(append(args, "--export", export)...).want(t, 0).wantStdout(t, "task_id"), p.do(args...).want(t, 0))
		}
	}
}

func TestStateCommandsRefuseDamagedExport(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	text := p.do("export").want(t, 0).out
	lines := slices.Collect(strings.Lines(text))
	n := len(lines)
	corrected := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, `"type":"corrected"`) })
	for want, damaged := range map[string][]string{
		fmt.Sprintf("entry %d: an entry is missing", n-2): slices.Delete(slices.Clone(lines), n-3, n-2),
		fmt.Sprintf("entry %d: an entry is missing", n-1): slices.Concat(lines[:n-2], lines[n-1:], lines[n-2:n-1]),
		fmt.Sprintf("entry %d: cannot be read", n):        slices.Concat(lines[:n-1], []string{lines[n-1][:40]}),
		fmt.Sprintf("entry %d:", corrected+1):             slices.Concat(lines[:corrected], []string{strings.ReplaceAll(lines[corrected], ":31", ":32")}),
		"the file begins at entry 2":                      lines[1:],
		"no entries":                                      nil,
		"CRLF":                                            {strings.ReplaceAll(text, "\n", "\r\n")},
		"byte-order mark":                                 {"\ufeff", text},
	} {
		file := writeFileInDir(t, t.TempDir(), "log.jsonl", strings.Join(damaged, ""))
		for _, args := range append(stateQuestions, []string{"list", "--as-of", "2"}, []string{"report", "--as-of", "2"}) {
			if r := p.offline(file, args...); r.code != 4 || r.out != "" || !strings.Contains(r.err, want) {
				t.Errorf("%v: exit code %d, want 4, no output and %q\n%s%s", args, r.code, want, r.out, r.err)
			}
		}
	}
}

func TestStateCommandsOnCopyNeverNeedNode(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	for flag, command := range map[string]string{
		"--attention": "list", "--cause=unknown": "list", "--no-absent": "list", "--exception=E": "list", "--min-position=1.0": "task get shop",
		"--wait=terminal": "get " + p.b, "--timeout=1s": "get " + p.b,
	} {
		name, _, _ := strings.Cut(strings.Replace(flag, "no-", "", 1), "=")
		p.offline(p.export, append(strings.Fields(command), flag)...).want(t, 2).wantStderr(t, name+" cannot be used with --export")
	}
	p.do("list", "--tenant", "eu").want(t, 2).wantStderr(t, "--as TENANT/NAME")
	p.do("report", "--archive-dir", t.TempDir()).want(t, 2)
	p.offline(p.export, "list", "--cursor", "of-a-node").want(t, 2)
	p.offline(p.export, "report", "--as-of", "9999").want(t, 1).wantStderr(t, "does not exist")
	p.offline(p.export, "report", "--as-of", decodeJSON[wire.History](t, p.do("history", p.b, "--json")).Items[0].Position.String()).want(t, 2).wantStderr(t, "whole entries")

	var requests atomic.Int64
	node := testkit.StartService(t, func(http.ResponseWriter, *http.Request) { requests.Add(1) })
	empty := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_URL": node.URL, "EFFECTD_TOKEN": "token"}}
	for _, args := range append(stateQuestions, []string{"list", "--csv", "--min-cost", "USD=1"}, []string{"replay"}, []string{"history", p.b}) {
		empty.run(t, append(args, "--export", p.export, "--api-url", node.URL)...).want(t, 0).wantStdout(t, "USD")
	}
	if n := requests.Load(); n != 0 {
		t.Errorf("the node received %d requests, want none", n)
	}

	// Every hint reads the same copy and tenant, and works unless it has a placeholder.
	for _, question := range []string{"list --user nobody", "list --task none", "list --search none", "list --min-cost EUR=1", "list --not-done",
		"list --reason timeout", "get --run-id r --step none", "task get none", "report --task none"} {
		hints := suggestedCommands(p.offline(p.export, append(strings.Fields(question), "--tenant", "eu")...))
		if len(hints) < 2 && question != "list --not-done" {
			t.Errorf("%s suggests %v, want a command besides verify", question, hints)
		}
		for _, args := range hints {
			if !slices.Contains(args, p.export) || args[0] != "verify" && !slices.Contains(args, "eu") {
				t.Errorf("%s suggests %v, want the same export and tenant", question, args)
			}
			if !slices.Contains(args, "KEY") {
				empty.run(t, args...).want(t, 0)
			}
		}
	}
}

// The test is not parallel, because it sets TMPDIR.
func TestReportRemovesItsProjection(t *testing.T) {
	export := filepath.Join(unpackFixture(t, "format5.tgz"), "log.jsonl.zst")
	damaged := writeFileInDir(t, t.TempDir(), "log.jsonl", effectd(t, "export", "--export", export).want(t, 0).out+"{")
	scratch := t.TempDir()
	t.Setenv("TMPDIR", scratch)
	effectd(t, "report", "--export", export).want(t, 0)
	effectd(t, "report", "--export", damaged).want(t, 4)
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	if code := (invocation{}).execute(interrupted, nil, io.Discard, io.Discard, []string{"report", "--export", export}); code == 0 {
		t.Error("an interrupted report exited with 0, want a failure")
	}
	if left, err := os.ReadDir(scratch); err != nil || len(left) > 0 {
		t.Errorf("TMPDIR has %v, %v, want nothing", left, err)
	}
	t.Setenv("TMPDIR", filepath.Join(scratch, "missing"))
	effectd(t, "report", "--export", export).wantStderr(t, "TMPDIR")
}

// The state at a time that a copy does not cover looks complete.
func TestStateOfCopyWarnsOfMissingHistory(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "release9.tgz")
	whole, restored := filepath.Join(dir, "log.jsonl.zst"), filepath.Join(dir, "restored.jsonl")
	effectd(t, "export", "--data", filepath.Join(dir, "restored"), "--out", restored).want(t, 0)
	for _, question := range [][]string{{"list"}, {"task", "get", "office"}, {"report"}} {
		ask := func(more ...string) cmdResult { return effectd(t, slices.Concat(question, more)...).want(t, 0) }
		ask("--export", restored, "--as-of", "40").wantStderr(t, "a restore lost the history")
		ask("--export", whole, "--as-of", "0s").wantStderr(t, "after the copy's last entry")
		if r := ask("--export", whole, "--as-of", "40"); strings.Contains(r.err, "warning") {
			t.Errorf("%v printed %s, want no warning about a position that the copy has", question, r.err)
		}
	}
}

func TestHintsOfCopyKeepItsPoint(t *testing.T) {
	t.Parallel()
	r := effectd(t, "list", "--search", "nowhere", "--as-of", "40", "--export", filepath.Join(unpackFixture(t, "release9.tgz"), "log.jsonl.zst")).want(t, 0)
	suggested := suggestedCommands(r)
	list := slices.IndexFunc(suggested, func(args []string) bool { return args[0] == "list" })
	if list < 0 {
		t.Fatalf("printed %s, want a hint with a list", r.err)
	}
	effectd(t, suggested[list]...).want(t, 0).wantStdout(t, "as of position 40.")
}

func TestCopyIgnoresTheCurrenciesOfAnotherLedger(t *testing.T) {
	t.Parallel()
	export, here := filepath.Join(unpackFixture(t, "release9.tgz"), "log.jsonl.zst"), invocation{dir: t.TempDir()}
	here.run(t, "init").want(t, 0)
	editFile(t, filepath.Join(here.dir, "effectd-data", "effectd.yaml"), func(s string) string {
		return s + "\nunits: {usd_cents: {currency: KWD, exponent: 3}}\n"
	})
	here.run(t, "report", "--export", export).want(t, 0).wantStdout(t, "USD")
	here.run(t, "report", "--export", export, "--data", "effectd-data").want(t, 0).wantStdout(t, "KWD")
	here.run(t, "list", "--export", export, "--min-cost", "KWD=1").want(t, 2).wantStderr(t, "another ledger")
}
