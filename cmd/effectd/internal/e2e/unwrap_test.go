package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/wrapped10.tgz was created by effectd 0.10.0. It contains:
//
//	home/       a home directory with the project shop/, and the wrappedFiles, whose servers have secrets
//	originals/  those files before they were wrapped
//	ledger/     their ledger, with 14 versions of wrapped operations
//
// For the server "notes" in shop/.mcp.json, the owner has named a read and a tool whose errors fail,
// added a business key to write_note, retired purge_notes, and written the policies "keep-the-plan"
// and "no-passwords". The policy "keep-the-diary" is for another file. The steps of write_note are:
//
//	done        performed
//	lost        unknown
//	unapproved  awaits approval, for 30 days
//	approved    admitted, and held by a pause of the operation
var wrappedFiles = []string{"shop/.mcp.json", "shop/.vscode/mcp.json", "shop/.cursor/mcp.json", ".gemini/settings.json"}

type wrappedSetup struct {
	invocation
	root, ledger, file string
}

// unpackWrapped moves the paths in the fixture's entries and records to the new directory.
func unpackWrapped(t *testing.T) wrappedSetup {
	t.Helper()
	root := unpackFixture(t, "wrapped10.tgz")
	home := filepath.Join(root, "home")
	w := wrappedSetup{invocation{dir: filepath.Join(home, "shop"), env: map[string]string{"HOME": home}}, root, filepath.Join(root, "ledger"), filepath.Join(home, wrappedFiles[0])}
	for _, name := range append([]string{"../ledger/secrets/wrap.places.json"}, wrappedFiles...) {
		editFile(t, filepath.Join(home, name), func(text string) string { return strings.ReplaceAll(text, "/tmp/fixture-wrapped", root) })
	}
	return w
}

func (w wrappedSetup) do(t *testing.T, args ...string) cmdResult {
	t.Helper()
	return w.run(t, append(args, "--data", w.ledger)...)
}

// unwrap returns the steps of the calls that the command lists.
func (w wrappedSetup) unwrap(t *testing.T) (unknown, unsent string) {
	t.Helper()
	l := decodeJSON[wrap.Leftovers](t, w.do(t, "unwrap", w.file, "--json").want(t, 0))
	for _, c := range l.Unknown {
		unknown += " " + string(c.Step)
	}
	for _, c := range append(l.Waiting, l.Canceled...) {
		unsent += " " + string(c.Step)
	}
	return unknown, unsent
}

// entry returns the arguments of the entry "notes".
func (w wrappedSetup) entry(t *testing.T) []string {
	var config struct {
		Servers map[string]struct {
			Args []string `json:"args"`
		} `json:"mcpServers"`
	}
	readJSON(t, w.file, &config)
	return config.Servers["notes"].Args
}

func wantAllRetired(t *testing.T, ledger string, count int) {
	t.Helper()
	all := decodeJSON[wire.List[wire.Operation]](t, effectd(t, "operation", "list", "--json", "--data", ledger).want(t, 0)).Items
	for _, o := range all {
		if o.Wrapped != nil && o.Retired {
			count--
		} else if o.Wrapped != nil {
			t.Errorf("version %d of %s is in force, want it retired", o.Version, o.Name)
		}
	}
	if count != 0 {
		t.Errorf("%d retired operations are missing from the %d listed", count, len(all))
	}
}

func TestUnwrapRestoresEveryKindOfFile(t *testing.T) {
	t.Parallel()
	w := unpackWrapped(t)
	first := w.run(t, "unwrap", w.file).want(t, 0).wantNoStdout(t, "keep-the-diary", "agent-shop-", "step done", "step read-", "warning", "the-secret-of")
	first.wantStdout(t, "Restored notes", "may have been performed", "notes/write_note (operation notes_write_note), step lost", "step unapproved", "step approved",
		"the policy keep-the-plan", "the policy no-passwords", "the business key note/${payload.text} of notes_write_note", "your edits of the operation notes_write_note",
		"the retirement of notes_purge_notes", "--read-only read_note", "--errors-fail delete_note", wrappedFiles[1], "start a new chat")
	_, report, _ := strings.Cut(first.out, "\n")
	w.do(t, "unwrap", w.file).want(t, 0).wantStdout(t, "nothing was changed", report)
	for _, name := range wrappedFiles {
		file := filepath.Join(w.root, "home", name)
		w.run(t, "unwrap", file).want(t, 0)
		if got, want := readFile(t, file), readFile(t, filepath.Join(w.root, "originals", name)); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
}

// The first run may have been interrupted before it listed the calls.
func TestRepeatedUnwrapOfACopyListsTheUnknownCalls(t *testing.T) {
	t.Parallel()
	w := unpackWrapped(t)
	copied := filepath.Join(t.TempDir(), ".mcp.json")
	writeFileInDir(t, filepath.Dir(copied), ".mcp.json", strings.Replace(readFile(t, w.file), `"mcp",`, `"mcp", "--verbose",`, 1))
	w.do(t, "unwrap", copied).want(t, 0).wantStdout(t, "Restored notes", "notes/args were not carried over", "step lost")
	w.do(t, "unwrap", copied).want(t, 0).wantStdout(t, "nothing was changed", "step lost")
	w.run(t, "unwrap", copied, "--data", t.TempDir()).want(t, 0).wantStdout(t, "no unknown calls are listed", "pass --data")
}

func TestUnwrapLosesNoEdit(t *testing.T) {
	t.Parallel()
	w := unpackWrapped(t)
	editFile(t, w.file, func(text string) string {
		return strings.Replace(text, `"command"`, `"timeout": 5, "env": {"NEW": "renewed"}, "cwd": "mine", "command"`, 1)
	})
	edited := readFile(t, w.file)
	w.run(t, "unwrap", w.file, "--data", newLedgerDir(t)).want(t, 1).wantStderr(t, "does not have the original of notes")
	// Only the lists need the log.
	if err := os.RemoveAll(filepath.Join(w.ledger, "nats")); err != nil {
		t.Fatal(err)
	}
	r := w.run(t, "unwrap", w.file).want(t, 0).wantStdout(t, "Kept your edits of notes/timeout, notes/env", "notes/cwd were not carried over", "cannot list the unknown calls")
	toolResult{text: readFile(t, w.file)}.wantText(t, `"timeout": 5`, `"NEW": "renewed"`, "the-secret-of-the-notes")
	if got := readFile(t, regexp.MustCompile(`\S+wrap-edited\S+`).FindString(r.out)); got != edited {
		t.Errorf("the copy = %s, want %s", got, edited)
	}
}

func TestUpgradeRetiresWrappedOperations(t *testing.T) {
	t.Parallel()
	w := unpackWrapped(t)
	// The fixture's servers are not where its operation files expect them.
	checkFiles := func() {
		t.Helper()
		w.do(t, "policy", "check").want(t, 0).wantNoStdout(t, "continues to work")
		w.do(t, "policy", "apply", "--yes").want(t, 0)
		w.do(t, "doctor").wantStdout(t, "13 wrapped tools").wantNoStdout(t, "continues to work", "no operation files", "WRAP_", "server.sh")
	}
	checkFiles()
	node := serve(t, w.ledger)
	checkFiles()
	wantAllRetired(t, w.ledger, 14)
	w.do(t, "submit", "-t", "agent-shop", "-o", "notes_delete_note", "--run-id", "r", "--step", "s", `{"text":"x"}`, "--as", "agent-shop").want(t, 1).wantStderr(t, "operation_retired")

	get := func(step string) wire.Effect {
		return decodeJSON[wire.Effect](t, w.do(t, "get", "--json", "--run-id", "agent-shop.notes", "--step", step))
	}
	w.do(t, "resume", "--operation", "notes_write_note").want(t, 0)
	wantUnsent := ""
	for _, step := range []events.CausalID{"unapproved", "approved"} {
		var x wire.Effect
		eventually(t, "the waiting call ends", func() bool { x = get(string(step)); return x.State.Terminal() })
		if x.Reason == events.ReasonOperationRetired {
			wantUnsent += " " + string(step)
		} else if x.Reason != events.ReasonExpired || time.Since(x.CreatedAt.Time()) < 30*24*time.Hour {
			t.Errorf("step %s ended as %s, want operation_retired", step, x.Reason)
		}
		w.do(t, "history", string(x.EffectID), "--json").want(t, 0).wantNoStdout(t, `"type":"dispatched"`)
	}
	if unknown, unsent := w.unwrap(t); unknown != " lost" || !strings.Contains(unsent, wantUnsent) {
		t.Errorf("unknown, unsent = %q, %q, want lost, and %q", unknown, unsent, wantUnsent)
	}
	lost := string(get("lost").EffectID)
	w.do(t, "list", "--attention").wantStdout(t, lost)
	w.do(t, "settle", lost, "--outcome", "no_effect", "--evidence", `{"source":"the notes lack it"}`, "--yes").want(t, 0)
	if unknown, _ := w.unwrap(t); unknown != "" {
		t.Errorf("after the settlement, unknown = %q, want none", unknown)
	}
	checkFiles()

	file := filepath.Join(w.ledger, "operations", "notes_delete_note.yaml")
	original := readFile(t, file)
	editFile(t, file, func(text string) string { return strings.Replace(text, "\nversion: 1", "\nversion: 2", 1) })
	w.do(t, "policy", "apply", "--yes").want(t, 1).wantStderr(t, "notes_delete_note.yaml", "effectd unwrap", "effectd guard")
	editFile(t, file, func(string) string { return original })
	stopNode(t, node)
	w.do(t, "verify").want(t, 0)
	serve(t, w.ledger)
	wantAllRetired(t, w.ledger, 14)
}

func TestWrapFailsWithTheWayToGuard(t *testing.T) {
	t.Parallel()
	w := unpackWrapped(t)
	commands := func(file string) []string {
		return []string{"effectd unwrap " + file + " --data " + w.ledger + "\n", "effectd guard " + file + " --data " + w.ledger + " --write\n"}
	}
	w.run(t, "wrap", "--read-only", "a,b", ".mcp.json", "--write").want(t, 1).wantStderr(t, commands(".mcp.json")...)
	w.run(t, "wrap", "--help").want(t, 1).wantStderr(t, "effectd unwrap FILE\n", "effectd guard FILE --write\n")
	w.run(t, w.entry(t)...).want(t, 1).wantStderr(t, commands(w.file)...)
	invocation{dir: t.TempDir()}.run(t, w.entry(t)...).want(t, 1).wantStderr(t, commands(w.file)...)
	clone := invocation{dir: t.TempDir()}
	writeFileInDir(t, clone.dir, ".mcp.json", readFile(t, w.file))
	clone.run(t, w.entry(t)...).want(t, 1).wantStderr(t, commands(filepath.Join(clone.dir, ".mcp.json"))...)

	_, err := sdk.NewClient(&sdk.Implementation{Name: "test"}, nil).Connect(t.Context(), &sdk.CommandTransport{Command: exec.Command(testProgram(), w.entry(t)...)}, nil)
	if err == nil || !strings.Contains(err.Error(), commands(w.file)[0]) {
		t.Errorf("the client's error = %v, want the commands", err)
	}
	for _, args := range [][]string{{"--help", "--all"}, {"man"}, {"mcp", "--help", "--all"}, {"complete", ""}, {"complete", "mcp", "--"}} {
		if line := regexp.MustCompile(`.*(\bwrap\b|-entry\b).*`).FindString(w.run(t, args...).want(t, 0).out); line != "" {
			t.Errorf("effectd %v prints %q, want no mention of wrap", args, line)
		}
	}
}

func TestPrintedCommandsLeadFromWrapToGuard(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w := unpackWrapped(t)
	t.Cleanup(func() { exec.Command(testProgram(), "stop", "--data", w.ledger).Run() })
	for _, line := range regexp.MustCompile(`effectd (unwrap|guard) .*`).FindAllString(w.run(t, w.entry(t)...).err, -1) {
		cmd := exec.Command(testProgram(), strings.Fields(line)[1:]...)
		cmd.Env = []string{"HOME=" + w.env["HOME"], "PATH=" + os.Getenv("PATH")}
		if out, err := cmd.CombinedOutput(); err != nil || bytes.Contains(out, []byte("cannot list")) {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	args := w.entry(t)
	p := guardedProject{dir: w.dir, data: w.ledger, env: []string{"HOME=" + w.env["HOME"]}}
	p.startProgram(t, append([]string{args[0], "--allow", "write_note"}, args[1:]...)...).call("write_note", "first", "guarded", "saved")
	w.do(t, "list").wantStdout(t, "first", "lost")
	wantAllRetired(t, w.ledger, 14)
}

// The earlier node would send the approved call after a resume, and a guard the same step again.
func TestGuardRefusesANodeThatCanSendWrappedCalls(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w := unpackWrapped(t)
	t.Cleanup(func() { exec.Command(testProgram(), "stop", "--data", w.ledger).Run() })
	old := startChildProcess(t, exec.Command(release10.build(t), serveArgs(w.ledger, nil)...)).wantReady(t)
	w.do(t, "unwrap", w.file).want(t, 0)
	unwrapped := readFile(t, w.file)
	guard := func() (string, error) {
		cmd := exec.Command(testProgram(), "guard", w.file, "--data", w.ledger, "--write")
		cmd.Env = []string{"HOME=" + w.env["HOME"], "PATH=" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := guard(); err == nil || !strings.Contains(out, "effectd stop --data "+w.ledger) || readFile(t, w.file) != unwrapped {
		t.Fatalf("guard = %v, %s, want a refusal that names effectd stop, and an unchanged file", err, out)
	}
	stopNode(t, old)
	if out, err := guard(); err != nil {
		t.Fatalf("after the stop, guard = %v, %s, want success", err, out)
	}
	wantAllRetired(t, w.ledger, 14)
}
