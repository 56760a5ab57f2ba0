package e2e

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/wire"
)

// A pastRun is a ledger whose run "r" has the step "a" with two attempts and a correction, and the
// step "b". Another run, and a run "r" of the tenant "eu", must never appear in its history.
type pastRun struct {
	*books
	first, second, b, otherRun, otherTenant string
	export                                  string
}

func newPastRun(t *testing.T) *pastRun {
	p := &pastRun{books: &books{t: t, dir: newLedgerDir(t)}, export: filepath.Join(t.TempDir(), "log.jsonl")}
	p.addService("", `permit (principal, action == Action::"commit", resource);`)
	p.do("user", "add", "eve", "--tenant", "eu", "--role", "operator").want(t, 0)
	p.do("user", "add", "till", "--tenant", "eu", "--role", "producer").want(t, 0)
	p.do("user", "add", "rival", "--role", "producer").want(t, 0)
	p.api = decodeJSON[embedded.Ready](t, cmdResult{out: serve(t, p.dir).first + "\n"}).APIURL
	p.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	p.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "till", "--as", "eve").want(t, 0)
	submit := func(run, step string, more ...string) string {
		args := []string{"submit", "-t", "shop", "-o", "pay", "--run-id", run, "--step", step, "--wait", "terminal", "--json", `{"invoice":"X","amount":5}`}
		return jsonField(t, p.do(append(args, more...)...).want(t, 0), "effect_id")
	}
	p.first = p.pay("a", "A", http.StatusPaymentRequired)
	p.b = p.pay("b", "B", http.StatusCreated)
	p.second = p.pay("a", "A", http.StatusCreated, "--replaces", p.first)
	p.otherRun, p.otherTenant = submit("other", "a"), submit("r", "a", "--as", "till")
	p.do(withEvidence("fee", "correct", p.second, "--cost", "usd_cents=31", "--yes")...).want(t, 0)
	p.do("run", "cancel", "r", "--reason", "over \x1b[2J").want(t, 0)
	p.do("export", "--out", p.export).want(t, 0)
	return p
}

// offline runs a command without a data directory or a node.
func (p *pastRun) offline(file string, args ...string) cmdResult {
	p.t.Helper()
	empty := p.t.TempDir()
	return invocation{dir: empty, env: map[string]string{"HOME": empty}}.run(p.t, append(args, "--export", file)...)
}

var ageOrPaddingPattern = regexp.MustCompile(`(?: +[0-9.]+ ?[a-z]+)+ ago| +`)

// wantSameOutput ignores ages, which depend on when a command ran.
func wantSameOutput(t *testing.T, what string, got, want cmdResult) {
	t.Helper()
	normalize := func(r cmdResult) string { return ageOrPaddingPattern.ReplaceAllString(r.out, " ") }
	if normalize(got) != normalize(want) || got.out == "" {
		t.Errorf("%s printed:\n%s\nwant:\n%s", what, got.out, want.out)
	}
}

func TestHistoryOfExportEqualsTheNodes(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	x := p.get(p.second)
	for _, selection := range [][]string{
		{"--run-id", "r", "--step", "a"}, {"--run-id", "r", "--step", "a#2"}, {p.first}, {string(x.IdempotencyKey)}, {string(x.IntentSHA256)},
		{"--run-id", "r"}, {"--run-id", "r", "--json"}, {"--run-id", "r", "--csv"}, {"--run-id", "r", "--type", "settled", "--task", "shop"},
		{"--run-id", "r", "--tenant", "eu"}, {"--run-id", "r", "--step", "a", "--tenant", "eu"},
		{"--changes"}, {"--since", "5", "--until", "9.0"}, {"--run-id", "r", "--step", "a", "--until", p.get(p.b).Position.String()},
	} {
		args := append([]string{"history"}, selection...)
		wantSameOutput(t, fmt.Sprint(args), p.offline(p.export, args...).want(t, 0).wantStderr(t, "no signature"), p.do(args...).want(t, 0))
	}
	p.offline(p.export, "history", "--run-id", "r", "--step", "a").wantStdout(t, p.first, p.second, "corrected", "cost now").wantStderr(t, "wait in the queue")
	run := p.offline(p.export, "history", "--run-id", "r").wantNoStdout(t, p.otherRun, p.otherTenant, "\x1b").wantStderr(t, "wait in the queue")
	if !containsInOrder(run.out, "STEP", p.first, p.b, "a#2", p.second, "corrected", "run-cancelled") {
		t.Errorf("want the run's events in the order of the log:\n%s", run.out)
	}
	p.offline(p.export, "history", "--run-id", "r", "--tenant", "eu").wantStdout(t, p.otherTenant).wantNoStdout(t, p.first)
	p.offline(p.export, "history", "--run-id", "other", "--tenant", "eu").want(t, 1).wantStderr(t, "unknown_run", "--tenant main")
	p.offline(p.export, "history", "--run-id", "r", "--step", "none").want(t, 1).wantStderr(t, "unknown_effect")

	// Users who may not read the log get the events of the effects that they may see.
	withoutEnd := cmdResult{out: run.out[:strings.LastIndexByte(strings.TrimSpace(run.out), '\n')+1]}
	for _, user := range []string{"producer", "operator"} {
		wantSameOutput(t, "the run as "+user, p.do("history", "--run-id", "r", "--as", user).want(t, 0).wantStderr(t, "you may see"), withoutEnd)
	}
	p.do("history", "--run-id", "r", "--as", "rival").want(t, 1).wantNoStdout(t, p.first)
	p.do("history", "--run-id", "r", "--as", "producer", "--tenant", "eu").want(t, 1).wantNoStdout(t, p.otherTenant)
	p.do("history", "--run-id", "r", "--step", "a", "--as", "producer", "--tenant", "eu").want(t, 1).wantNoStdout(t, p.otherTenant)
}

func TestLogCommandsShareNamesAndPoints(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	x := p.get(p.b)
	end := decodeJSON[wire.Replay](t, p.offline(p.export, "replay", "--json")).Position.String()
	names := [][]string{{"--effect", p.b}, {string(x.IdempotencyKey)}, {"--effect", string(x.IntentSHA256)}, {"--run-id", "r", "--step", "b"}, {"--run-id", "r", "--causal-id", "b"}}
	for _, command := range []string{"history", "watch", "replay", "diff"} {
		want := p.do(command, p.b, "--until", end).want(t, 0).wantStdout(t, "succeeded").wantNoStdout(t, p.first, p.otherRun)
		for _, name := range names {
			args := slices.Concat([]string{command, "--until", end}, name)
			wantSameOutput(t, fmt.Sprint(args), p.do(args...).want(t, 0), want)
			wantSameOutput(t, fmt.Sprint(args, " of an export"), p.offline(p.export, args...).want(t, 0), want)
		}
		p.do(command, "--run-id", "r", "--until", end).want(t, 0).wantStdout(t, p.b, p.second).wantNoStdout(t, p.otherRun, p.otherTenant)
		p.do(command, "--run-id", "r", "--step", "a", "--until", end).want(t, 0).wantStdout(t, p.second).wantNoStdout(t, p.b)
		p.offline(p.export, command, "--until", "2200-01-01 12:00", "--timezone", "Asia/Tokyo", p.b).want(t, 0)
		p.offline(p.export, command, "--until", "9999").want(t, 1).wantStderr(t, "does not exist")
		p.do(command, "--until", "soon").want(t, 2).wantStderr(t, "log position")
		p.do(command, p.b, "--effect", p.first).want(t, 2)
		p.do(command, "--step", "a").want(t, 2)
	}
	for _, args := range [][]string{{"diff", "--from", "5", "--until", end, p.b}, {"diff", p.b, "5", end}, {"diff", "5", p.b, "--until", end}} {
		wantSameOutput(t, fmt.Sprint(args), p.do(args...).want(t, 0), p.do("diff", "5", end, "--effect", p.b))
	}

	// A position is included, and so is all of an entry. A time is not, except in a replay.
	all := positionsIn(t, p.do("watch", p.b, "--json", "--until", end))
	entry, _, _ := strings.Cut(all[0], ".")
	prepared, _ := decodeJSON[wire.HistoryItem](t, p.do("watch", p.b, "--json", "--from", "1", "-n", "1")).Open()
	for _, command := range []string{"history", "watch"} {
		for _, source := range []func(...string) cmdResult{p.do, func(args ...string) cmdResult { return p.offline(p.export, args...) }} {
			for until, want := range map[string][]string{all[1]: all[1:2], entry: all[1:3], prepared.Time.String(): nil} {
				for _, from := range []string{"--since", "--from"} {
					if got := positionsIn(t, source(command, "--json", from, all[1], "--until", until).want(t, 0)); !slices.Equal(got, want) {
						t.Errorf("%s %s %s --until %s printed %v, want %v", command, from, all[1], until, got, want)
					}
				}
			}
		}
	}
	p.do("replay", p.b, "--until", prepared.Time.String()).want(t, 0).wantStdout(t, p.b)
	wantSameOutput(t, "replay with a position as its argument", p.do("replay", entry).want(t, 0), p.do("replay", "--until", entry))
	p.do("history", p.b, "--until", entry).want(t, 0).wantStdout(t, "admitted").wantNoStdout(t, "fate", "settled")

	cursor := filepath.Join(t.TempDir(), "cursor")
	p.do("watch", "--cursor-file", cursor, "--until", all[0]).want(t, 0)
	if got := positionsIn(t, p.do("watch", "--cursor-file", cursor, "--json", "-n", "1").want(t, 0)); got[0] != all[1] {
		t.Errorf("after --until %s, watch continued at %s, want %s", all[0], got[0], all[1])
	}
}

func TestHistoryRefusesDamagedExport(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	head, key := filepath.Join(t.TempDir(), "head"), strings.TrimSpace(p.do("keys", "--ledger").want(t, 0).out)
	verifier, err := checkpoint.ParseVerifier(key)
	if err != nil {
		t.Fatal(err)
	}
	cancelled := decodeJSON[wire.HistoryItem](t, p.do("history", "--type", "run-cancelled", "--json").want(t, 0)).Position
	var signed checkpoint.Head
	eventually(t, "a head covers the end of the run", func() bool {
		p.do("witness", "--key", key, "--state", head, "--once")
		text, _ := os.ReadFile(head)
		signed, _ = verifier.Open(string(text))
		return !signed.Position.Less(cancelled)
	})
	text := p.do("export", "--until", fmt.Sprint(signed.Position.Seq)).want(t, 0).out
	p.export = writeFileInDir(t, t.TempDir(), "log.jsonl", text)
	lines := slices.Collect(strings.Lines(text))
	n := len(lines)
	corrected := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, `"type":"corrected"`) })
	withHead := []string{"--head", head, "--key", key}
	private, _ := checkpoint.NewKey(rand.Reader, "01JABCDEFGHJKMNPQRSTVWXYZ0")
	stranger, err := checkpoint.ParseKey(private)
	if err != nil {
		t.Fatal(err)
	}
	otherKey := stranger.Verifier.String()
	// Each fault lies after the last event of the step "b", unless it concerns the whole file.
	for name, c := range map[string]struct {
		lines []string
		flags []string
		entry int
	}{
		"missing line":       {slices.Delete(slices.Clone(lines), n-3, n-2), nil, n - 2},
		"repeated line":      {slices.Concat(lines, lines[n-1:]), nil, n + 1},
		"swapped lines":      {slices.Concat(lines[:n-2], lines[n-1:], lines[n-2:n-1]), nil, n - 1},
		"torn line":          {slices.Concat(lines[:n-1], []string{lines[n-1][:40]}), nil, n},
		"missing start":      {lines[1:], nil, 1},
		"altered last entry": {slices.Concat(lines[:corrected], []string{strings.ReplaceAll(lines[corrected], ":31", ":32")}), nil, corrected + 1},
		"cut between lines":  {lines[:corrected], withHead, corrected + 1},
		"altered reason":     {[]string{strings.Replace(text, `"over `, `"oven `, 1)}, withHead, min(int(cancelled.Seq)+1, n)},
		"another key":        {lines, []string{"--key", otherKey}, 1},
		"CRLF":               {[]string{strings.ReplaceAll(text, "\n", "\r\n")}, nil, 1},
	} {
		file := writeFileInDir(t, t.TempDir(), "log.jsonl", strings.Join(c.lines, ""))
		for _, args := range [][]string{{"history", "--run-id", "r", "--step", "b"}, {"history", "--run-id", "r"}, {"history", "--until", "5"}, {"watch", "-n", "1"}} {
			r := p.offline(file, append(args, c.flags...)...)
			if want := fmt.Sprintf("entry %d:", c.entry); r.code != 4 || r.out != "" || !strings.Contains(r.err, want) {
				t.Errorf("%s, %v: exit code %d, want 4, no output and %q\n%s%s", name, args, r.code, want, r.out, r.err)
			}
		}
	}
	p.offline(p.export, append([]string{"history", p.b}, withHead...)...).want(t, 0).wantStderr(t, "the signed head covers")
	p.offline(p.export, "history", p.b, "--head", head, "--key", otherKey).want(t, 1).wantNoStdout(t, "prepared")
	editFile(t, head, func(text string) string { return strings.Replace(text, "position ", "position 1", 1) })
	p.offline(p.export, append([]string{"history", p.b}, withHead...)...).want(t, 1).wantNoStdout(t, "prepared")
	p.do("history", p.b, "--key", key).want(t, 2)
}

func TestHistoryReadsExportsOfEveryFormat(t *testing.T) {
	t.Parallel()
	for format := 1; format <= 8; format++ {
		p := &pastRun{books: &books{t: t, dir: filepath.Join(unpackFixture(t, fmt.Sprintf("format%d.tgz", format)), "ledger")}}
		if !exists(p.dir) {
			t.Fatalf("the fixture of format %d has no directory %s", format, p.dir)
		}
		export := filepath.Join(t.TempDir(), "log.jsonl.gz")
		p.do("export", "--out", export).want(t, 0)
		ev, err := decodeJSON[wire.HistoryItem](t, p.offline(export, "watch", "--type", "settled", "-n", "1", "--json").want(t, 0)).Open()
		if err != nil {
			t.Fatal(err)
		}
		run := []string{"history", "--run-id", string(ev.RunID), "--tenant", string(ev.Tenant), "--json"}
		for _, args := range [][]string{run, append(run, "--step", string(ev.CausalID))} {
			got := p.offline(export, args...).want(t, 0).wantStdout(t, string(ev.ID))
			wantSameOutput(t, fmt.Sprint("format ", format, args), got, p.do(args...).want(t, 0))
		}
		if backup := filepath.Join(p.dir, "..", "backup"); format >= 4 {
			effectd(t, append(run, "--backup", backup)...).want(t, 0).wantStdout(t, string(ev.ID))
		}
	}
}

func TestHistoryOfExportHasCollectedEffects(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "format5.tgz")
	p := &pastRun{books: &books{t: t, dir: filepath.Join(dir, "ledger")}}
	serve(t, p.dir)
	for want, args := range map[string][]string{
		"attempt 2 of 2":      {"history", "--run-id", "keyless", "--step", "collected-retried"},
		"collected-retried#2": {"history", "--run-id", "keyless", "--until", "100"},
	} {
		got := p.offline(filepath.Join(dir, "log.jsonl.zst"), args...).want(t, 0).wantStdout(t, want)
		wantSameOutput(t, fmt.Sprint(args), got, p.do(args...).want(t, 0))
	}
	p.do("history", "--run-id", "keyless", "--as", "operator").want(t, 0).wantStderr(t, "have been collected")
}

func TestReplayAndDiffShowNoAlteredEntry(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	p.do("task", "close", "shop").want(t, 0) // the end of the run is not the last entry
	lines := slices.Collect(strings.Lines(p.do("export").want(t, 0).out))
	entryWith := func(text string) int {
		return 1 + slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, text) })
	}
	alter := func(entry int, old, forged string) []string {
		altered := slices.Clone(lines)
		altered[entry-1] = strings.ReplaceAll(lines[entry-1], old, forged)
		return altered
	}
	prepared, cancelled := entryWith(p.b), entryWith(`"over `)
	for name, c := range map[string]struct {
		lines []string
		entry int
	}{
		"broken rule":              {alter(prepared, `"B"`, `"Z"`), prepared},
		"broken rule at the end":   {alter(prepared, `"B"`, `"Z"`)[:prepared], prepared},
		"only the next hash fails": {alter(cancelled, `"over `, `"oven `), cancelled},
		"torn line":                {slices.Concat(lines[:prepared-1], []string{lines[prepared-1][:40]}), prepared},
		"missing line":             {slices.Delete(slices.Clone(lines), prepared-1, prepared), prepared},
	} {
		file := writeFileInDir(t, t.TempDir(), "log.jsonl", strings.Join(c.lines, ""))
		at, before := fmt.Sprint(c.entry), fmt.Sprint(c.entry-1)
		want := decodeJSON[wire.Replay](t, p.offline(p.export, "replay", "--json", "--until", before).want(t, 0))
		for _, until := range [][]string{nil, {"--until", at}, {"--until", at + ".0"}, {"--until", "2200-01-01"}} {
			r := p.offline(file, append([]string{"replay", "--json"}, until...)...).want(t, 4).wantStderr(t, "entry "+at+":", "effectd verify --export")
			if got := decodeJSON[wire.Replay](t, r); got.Digest != want.Digest {
				t.Errorf("%s, %v: replay shows position %s, want the true state at %s", name, until, got.Position, want.Position)
			}
		}
		if d := decodeJSON[wire.Difference](t, p.offline(file, "diff", "--json", before, at).want(t, 4)); d.To.Digest != want.Digest {
			t.Errorf("%s: diff ends at %s, want the true state at %s", name, d.To.Position, want.Position)
		}
		p.offline(file, "replay", "--until", before).want(t, 0)
	}
	p.offline(p.export, "replay").want(t, 0).wantStderr(t, "no later entry")
}

func TestDiffAndReplayShowEveryAttemptAndNothingElse(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	p.do("task", "open", "idle", "-b", "usd_cents=1", "--holder", "producer").want(t, 0)
	for _, command := range []string{"replay", "diff"} {
		p.do(command, "--run-id", "r", "--step", "a").want(t, 0).wantStdout(t, p.first, p.second).wantNoStdout(t, p.b)
		p.do(command, "--run-id", "r", "--step", "a#2").want(t, 0).wantStdout(t, p.second).wantNoStdout(t, p.first)
	}
	for _, selection := range [][]string{{p.second}, {"--run-id", "r", "--step", "a"}, {"--run-id", "r"}, {"1", "--run-id", "r"}} {
		p.do(append([]string{"diff"}, selection...)...).want(t, 0).wantStdout(t, p.second, "shop").wantNoStdout(t, "policy", "rival", "ledger-opened", "idle")
	}
	p.do("diff", "1", "--effect", p.second).want(t, 0).wantStdout(t, "policy")

	// The task and the run are older than the second attempt.
	from := fmt.Sprint(decodeJSON[wire.History](t, p.do("history", p.second, "--json").want(t, 0)).Items[0].Position.Seq - 1)
	want := decodeJSON[wire.Task](t, p.do("task", "get", "shop", "--as-of", from, "--json").want(t, 0)).Budgets["usd_cents"]
	for _, selection := range [][]string{{"--effect", p.second}, {"--run-id", "r", "--step", "a"}} {
		r := p.do(append([]string{"diff", from, "--json"}, selection...)...).want(t, 0)
		d := decodeJSON[wire.Difference](t, r)
		if len(d.Tasks) != 1 || d.Tasks[0].Was == nil || d.Tasks[0].Was.Budgets["usd_cents"] != want || len(d.Runs) != 1 || d.Runs[0].Was == nil {
			t.Errorf("diff %v: want the earlier run, and the earlier task with the budget %+v:\n%s", selection, want, r.out)
		}
	}
}

func TestLogCommandsExplainEmptyAnswersAndMistakes(t *testing.T) {
	t.Parallel()
	p := newPastRun(t)
	for _, args := range [][]string{{"history"}, {"history", p.b}, {"history", "--run-id", "r"}, {"watch"}} {
		args = append(args, "--since", "20270101")
		p.do(args...).want(t, 1).wantStderr(t, "does not exist", "2026-01-31")
		p.offline(p.export, args...).want(t, 1).wantStderr(t, "does not exist")
	}
	p.do("history", "--run-id", "r", "--as", "operator", "--since", "20270101").want(t, 1).wantStderr(t, "does not exist")
	p.offline(p.export, "watch", "--from", "20270101").want(t, 1).wantStderr(t, "does not exist")

	for _, command := range []string{"history", "watch", "replay", "diff"} {
		for _, missing := range [][]string{{"--run-id", "none"}, {"--run-id", "r", "--step", "none"}, {"--run-id", "other", "--tenant", "eu"},
			{"01JABCDEFGHJKMNPQRSTVWXYZ0"}, {"ek_none"}, {p.b, "--tenant", "eu"}} {
			r := p.offline(p.export, append([]string{command}, missing...)...).want(t, 1).wantStderr(t, "unknown_", "effectd history --export "+p.export+" --type prepared --csv")
			if strings.Contains(r.err, "effectd list") || strings.Contains(r.err, "queue") {
				t.Errorf("%s %v: want no advice that needs a ledger: %s", command, missing, r.err)
			}
		}
		p.offline(p.export, command, "--step", "a").want(t, 2).wantStderr(t, "→ add --run-id")
		p.offline(p.export, command, "--effect", p.b, "--run-id", "r").want(t, 2).wantStderr(t, "→ effectd "+command+" --help")
		p.do(command, p.export).want(t, 2).wantStderr(t, "--export "+p.export)
	}
	p.offline(p.export, "history", "--type", "prepared", "--csv").want(t, 0).wantStdout(t, `,"r","b","`+p.b)
	p.offline(p.export, "diff").want(t, 2).wantStderr(t, "0 for the whole log")

	key := strings.TrimSpace(p.do("keys", "--ledger").want(t, 0).out)
	p.offline(p.export, "history", p.b, "--key", key).want(t, 0).wantStderr(t, "warning: without --head", "effectd witness")
	p.offline(p.export, "history", p.b, "--key", "ledger.pub").want(t, 2).wantStderr(t, `--key "$(cat ledger.pub)"`)
	if r := p.offline(p.export, "history", p.b, "--key", key, "--head", "latest").want(t, 1).wantStderr(t, "effectd witness"); strings.Contains(r.err, "effectd init") {
		t.Errorf("want no advice to create a ledger: %s", r.err)
	}
}
