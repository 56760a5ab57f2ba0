package e2e

import (
	"bytes"
	"encoding/csv"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (r cmdResult) wantNoStdout(t *testing.T, words ...string) cmdResult {
	t.Helper()
	for _, w := range words {
		if strings.Contains(r.out, w) {
			t.Errorf("standard output has %q, want none:\n%s", w, r.out)
		}
	}
	return r
}

// positionsIn returns the positions of JSON lines.
func positionsIn(t *testing.T, r cmdResult) (all []string) {
	t.Helper()
	for line := range strings.Lines(r.out) {
		var item wire.HistoryItem
		if err := json.Unmarshal([]byte(line), &item); err != nil {
			t.Fatalf("line %q: %v, want an event", line, err)
		}
		all = append(all, item.Position.String())
	}
	return all
}

func TestHistoryAnswersAnInvestigator(t *testing.T) {
	t.Parallel()
	const rule = `
@id("large") @approvals("1")
forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 9000 };
`
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("", `@id("ask") `+producersMayAsk+rule)
	node := serve(t, b.dir)
	b.do("user", "add", "omar", "--role", "operator").want(t, 0)
	b.do("user", "add", "boss", "--role", "operator", "--tenant", "acme").want(t, 0)
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	early := b.pay("early", "A-1", http.StatusCreated)
	since := time.Now().UTC().Format(time.RFC3339Nano)
	before := jsonField(t, b.do("get", early, "--json").want(t, 0), "position")

	b.do("task", "open", "shop", "-b", "usd_cents=7", "--as", "acme/boss", "--holder", "boss").want(t, 0)
	editFile(t, filepath.Join(b.dir, "policy.cedar"), func(text string) string { return strings.Replace(text, "> 9000", "> 4000", 1) })
	b.do("policy", "apply", "--by", "omar@laptop", "--reason", "too lax").want(t, 0)
	b.do("task", "amend", "shop", "-b", "usd_cents=200000", "--as", "omar").want(t, 0)
	b.do("user", "token", "producer").want(t, 0)
	b.do("user", "rotate", "producer").want(t, 0)
	held := jsonField(t, b.do(payArgs("held", "A-2", "--wait", "none", "--json")...).want(t, 0), "effect_id")
	b.do("pause", "--operation", "pay", "--reason", "=1+1 \x1b[2J", "--as", "omar").want(t, 0)
	b.do("approve", held, "--yes").want(t, 0)
	b.do("resume", "--operation", "pay", "--as", "omar").want(t, 0)
	b.do(payArgs("held", "A-2", "--wait", "terminal")...).want(t, 0)
	b.do("task", "close", "shop", "--reason", "=SUM(A1)", "--as", "omar").want(t, 0)
	editFile(t, filepath.Join(b.dir, "policy.cedar"), func(text string) string { return strings.Replace(text, `"large"`, `"renamed"`, 1) })
	b.do("policy", "apply").want(t, 0)

	b.do("history", "--changes", "--as", "omar").want(t, 1).wantStderr(t, "not allowed to read the log", "effectd user add NAME --role auditor")
	b.do("history").want(t, 2)
	b.do("history", held, "--changes").want(t, 2)
	b.do("history", "--since", "1h", "--until", "2h").want(t, 2).wantStderr(t, "period is empty")
	b.do("history", held, "--as", "producer").want(t, 0).wantStdout(t, "held by a pause").wantNoStdout(t, "omar")
	all := positionsIn(t, b.do("history", "--changes", "--json").want(t, 0))
	if got := positionsIn(t, b.do("watch", "--changes", "--json", "--from", "1", "-n", "12").want(t, 0)); !slices.Equal(got, all[:12]) {
		t.Errorf("watch printed %v, want the events of history, %v", got, all[:12])
	}
	for _, isRunning := range []bool{true, false} {
		if !isRunning {
			stopNode(t, node)
		}
		b.do("history", "--since", since, "--changes").want(t, 0).
			wantStdout(t, "- forbid", "> 9000", "+ forbid", "> 4000", "- budget USD 1,000.00", "+ budget USD 2,000.00", "- main/producer: producer, key U",
				"token-added", "acme/shop", `\u{1b}`).
			wantNoStdout(t, "prepared", "permitted", "auditors-observe", "main/approver:", "\x1b")
		b.do("history", "--actor", "omar").want(t, 0).wantStdout(t, "task-amended", "paused", "resumed", "main/omar", "not authenticated: by omar@laptop, reason: too lax").wantNoStdout(t, "acme", "settled")
		b.do("history", "--until", since, "--operation", "pay", "--type", "settled").want(t, 0).wantStdout(t, early).wantNoStdout(t, held)
		b.do("history", "--task", "none").want(t, 0).wantStderr(t, "No event matches")
		b.do("history", early).want(t, 0).wantStdout(t, "rule producers-commit").wantNoStdout(t, "approval required", "pause")
		b.do("history", held).want(t, 0).wantStdout(t, "rule large (1 approval)", "rule ask", "held by a pause of operation pay by main/omar").
			wantNoStdout(t, "renamed", "\x1b")
		old := decodeJSON[owner.LoggedPolicy](t, b.do("policy", "show", "--as-of", since, "--json").want(t, 0))
		if !strings.Contains(old.Policy, "> 9000") {
			t.Errorf("the policy as of %s is revision %d, want the one with the old threshold", since, old.Revision)
		}
	}
	b.do("history", "--changes").want(t, 0).wantStdout(t, "node-stopped").wantNoStdout(t, "crashed")
	b.do("policy", "show", "--as-of", "9999").want(t, 1).wantStderr(t, "does not exist")
	b.do("diff", before).want(t, 0).wantStdout(t, "> 4000", "token", "+ main/producer: producer, key U", "main/shop", "acme/shop")

	text := b.do("history", "--type", "task-closed", "--csv").want(t, 0).out
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || len(rows) != 2 {
		t.Fatalf("CSV %q: %v, want a header and one row", text, err)
	}
	for column, want := range map[string]string{"actor": "main/omar", "summary": "'=SUM(A1)"} {
		if got := rows[1][slices.Index(rows[0], column)]; got != want {
			t.Errorf("%s = %q, want %q", column, got, want)
		}
	}
}

// A limitedWriter fails after a number of writes.
type limitedWriter struct {
	bytes.Buffer
	left int
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	w.left--
	if w.left < 0 {
		return 0, errors.New("the disk is full")
	}
	return w.Buffer.Write(p)
}

func TestWatchContinuesAfterItsCursor(t *testing.T) {
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("", "")
	addArchive(t, b.dir, "36500d")
	b.do("archive", "enable").want(t, 0)
	serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	b.pay("a", "A-1", http.StatusCreated)
	b.pay("b", "A-2", http.StatusCreated)
	all := positionsIn(t, b.do("history", "--since", "1h", "--json").want(t, 0))
	admitted := positionsIn(t, b.do("history", "--type", "admitted", "--json").want(t, 0))
	b.do("archive", "run", "--keep", "0s").want(t, 0)
	file := filepath.Join(t.TempDir(), "cursor")
	watch := func(more ...string) cmdResult {
		return b.do(append([]string{"watch", "--json", "--cursor-file", file}, more...)...)
	}

	if got := positionsIn(t, b.do("watch", "--json", "--from", admitted[0], "-n", "1").want(t, 0)); got[0] != admitted[0] {
		t.Errorf("--from %s starts at %s", admitted[0], got[0])
	}
	full := &limitedWriter{left: 3}
	if code := (invocation{}).execute(t.Context(), nil, full, io.Discard, []string{"watch", "--json", "--cursor-file", file, "--data", b.dir}); code == 0 {
		t.Error("exit code = 0 after a failed write, want a failure")
	}
	got := positionsIn(t, cmdResult{out: full.String()})
	for len(got) < len(all) {
		got = append(got, positionsIn(t, watch("-n", "1", "--from", "2").want(t, 0))...)
	}
	if !slices.Equal(got, all) {
		t.Errorf("the restarts printed %v, want %v", got, all)
	}

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	for _, want := range admitted {
		if got := positionsIn(t, watch("--type", "admitted", "-n", "1").want(t, 0)); got[0] != want {
			t.Errorf("with a filter, continued at %s, want %s", got[0], want)
		}
	}

	var second cmdResult
	meanwhile := writerFunc(func(p []byte) (int, error) { second = watch("-n", "1"); return len(p), nil })
	(invocation{}).execute(t.Context(), nil, meanwhile, io.Discard, []string{"watch", "--json", "--cursor-file", file, "-n", "1", "--data", b.dir})
	second.want(t, 1).wantStderr(t, "another watch command is using "+file)

	intact, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	change := func(member string, value any) string {
		var members map[string]any
		if err := json.Unmarshal(intact, &members); err != nil {
			t.Fatal(err)
		}
		members[member] = value
		return string(events.CanonicalOf(members))
	}
	for text, want := range map[string]string{
		"":                                  "damaged",
		string(intact[:40]):                 "damaged",
		"{}":                                "damaged",
		change("ledger_id", "other"):        "another ledger",
		change("sha256", events.ZeroDigest): "no entry with the hash",
		change("position", "9999.0"):        "no entry with the hash",
	} {
		editFile(t, file, func(string) string { return text })
		r := watch("-n", "1").wantStderr(t, want).wantNoStdout(t, `"event"`)
		if after, _ := os.ReadFile(file); r.code == 0 || string(after) != text {
			t.Errorf("with the cursor %q: exit code %d and the cursor %q, want a failure that leaves it alone", text, r.code, after)
		}
	}
	editFile(t, file, func(string) string { return change("sha256", events.ZeroDigest) })
	watch("-n", "1").want(t, 4).wantStderr(t, "move the file away, read again with --from 1")
	if err := os.Rename(file, file+".old"); err != nil {
		t.Fatal(err)
	}
	if got := positionsIn(t, watch("--from", "1", "-n", strconv.Itoa(len(all))).want(t, 0)); !slices.Equal(got, all) {
		t.Errorf("following the hint printed %v, want %v", got, all)
	}
	b.do("watch", "--cursor-file", filepath.Join(file+".missing", "cursor")).want(t, 1).wantStderr(t, "--cursor-file")
}

func TestPastViewUsesTheTenantOfItsUser(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	do("user", "add", "eve", "--tenant", "eu", "--role", "operator").want(t, 0)
	do("user", "add", "aud", "--tenant", "eu", "--role", "auditor", "--log").want(t, 0)
	do("user", "add", "till", "--tenant", "eu", "--role", "producer").want(t, 0)
	serve(t, dir)
	do("task", "open", "sales", "--holder", "till", "--budget", "effects=7", "--as", "eve").want(t, 0)
	do("task", "get", "sales", "--as-of", "0s", "--as", "aud").want(t, 0).wantStdout(t, "eu/till")
	do("watch", "--since", "1h", "--until", "0s", "--type", "task-opened", "--as", "aud").want(t, 0).wantStdout(t, "sales")
}

func TestLongHistoryShowsProgress(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	stopNode(t, serve(t, dir))
	now, errs := time.Now(), &syncBuffer{}
	root.Run(t.Context(), []string{"history", "--changes", "--data", dir}, &cli.Env{Process: testProcess{}, Out: io.Discard, Err: errs,
		Now: func() time.Time { now = now.Add(time.Minute); return now }})
	cmdResult{err: errs.String()}.wantStderr(t, "history: read 1 of ")
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
