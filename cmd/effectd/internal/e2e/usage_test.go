package e2e

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events/wire"
)

// If the command line is invalid, effectd prints a hint and exits with code 2 (cli's invariant M1).
func TestInvalidCommandLineIsUsageError(t *testing.T) {
	t.Parallel()
	for name, args := range map[string]string{
		"no command":             "",
		"unknown command":        "frobnicate",
		"unknown flag":           "list --frobnicate",
		"missing flag":           "submit {}",
		"missing argument":       "admit",
		"effect specified twice": "history x --run-id a --causal-id b",
		"no evidence":            "settle x --outcome failed",
		"incomplete evidence":    "settle x --outcome failed --source books",
		"nothing to correct":     "correct x --source books --reference 1",
		"unproven correction":    "correct x --cost usd=0",
		"approvers, no limit":    "task open x --limit usd=1/day --approvers finance",
		"approvals, no limit":    "task amend x --approvals 2",
		"no approvals":           "task open x --approve-above usd=1/day --approvals 0",
		"empty group":            "task open x --approve-above usd=1/day --approvers=",
		"empty token":            "list --token=",
		"bad amount":             "task open x --budget usd=many",
		"bad state":              "list --state lost",
		"bad wait":               "get x --wait long",
		"bad time":               "task open x --expires soon",
		"no effect specified":    "get",
		"run without step":       "get --run-id x",
		"url without key":        "get x --nats nats://127.0.0.1:1",
		"unknown role":           "user add x --role king",
		"unknown event":          "watch --type happened",
		"unknown schema":         "schema event.happened",
		"serve: url without key": "serve --nats nats://127.0.0.1:1",
		"init: key without url":  "init --nkey /dev/null",
	} {
		t.Run(name, func(t *testing.T) {
			r := effectd(t, strings.Fields(args)...).want(t, 2).wantStderr(t, "effectd: ", "→ ")
			if r.out != "" {
				t.Errorf("stdout: %s", r.out)
			}
		})
	}
}

// A command fails if it cannot write its output.
func TestOutputWriteErrorFailsCommand(t *testing.T) {
	t.Parallel()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip("no /dev/full here")
	}
	defer full.Close()
	if code := (invocation{}).execute(t.Context(), nil, full, io.Discard, []string{"version"}); code != 1 {
		t.Errorf("exit code %d", code)
	}
}

func TestOverviewFitsOneScreen(t *testing.T) {
	t.Parallel()
	screen := effectd(t).want(t, 2).wantStderr(t, "effectd --help").err
	lines := strings.Split(screen, "\n") // the last line is left for the shell's prompt
	if len(lines) > 24 {
		t.Errorf("the overview needs %d lines, want at most 24", len(lines))
	}
	for _, line := range lines {
		if width := utf8.RuneCountInString(line); width > 80 {
			t.Errorf("%q has %d columns, want at most 80", line, width)
		}
	}
	rows := regexp.MustCompile(`(?m)^  ([a-z].*?)  `).FindAllStringSubmatch(screen, -1)
	if len(rows) != 14 {
		t.Errorf("the overview has %d commands, want 14", len(rows))
	}
	for _, row := range rows {
		effectd(t, append(strings.Fields(row[1]), "--help")...).want(t, 0).wantStdout(t, "Usage: effectd "+row[1], "Examples:")
	}
}

func TestHelpFlagPrintsUsage(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"--help"}, {"submit", "--help"}, {"task", "open", "--help"}} {
		if r := effectd(t, args...).want(t, 0); !strings.Contains(r.out, "Usage: effectd") || r.err != "" {
			t.Errorf("%v: %s %s", args, r.out, r.err)
		}
	}
}

// If a directory does not contain a ledger, the path was probably mistyped, so commands suggest
// checking the path before they suggest running `init`. The exception is `serve`, which suggests
// `init` first.
func TestMissingLedgerSuggestsCheckingPath(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "none")
	arguments := map[string]string{
		"submit": "-t x -o x {}", "prepare": "-t x -o x {}", "admit": "x", "withdraw": "x", "get": "x", "history": "x", "receipt": "x", "response": "x",
		"approve": "x", "deny": "x", "revoke": "x --reason x", "reconcile": "x", "settle": "x --outcome failed --source x --reference x", "acknowledge": "x --reason x",
		"retry": "x", "dismiss": "x --reason x",
		"match":   "x -o x --by key --key-column x",
		"correct": "x --cost usd_cents=0 --source x --reference x",
		"run get": "x", "run cancel": "x", "run finish": "x succeeded", "mcp": "--task x", "diff": "1", "payload shred": "x",
		"task open": "x", "task get": "x", "task close": "x", "operation retire": "x 1", "policy test": "usage_test.go",
		"user add": "x --role producer", "user rotate": "x", "user remove": "x", "user invite": "x", "user remove-passkey": "x x",
		"keys rotate": "heads", "ledger forget-mark": "backup", "recover": "--export usage_test.go", "move": "--to x",
		"task amend": "x --budget usd_cents=1", "pause": "--reason x", "user token": "x", "user remove-token": "x x",
	}
	for _, leaf := range parser.Model.Leaves(true) {
		name := strings.TrimPrefix(leaf.FullPath(), "effectd ")
		if !slices.ContainsFunc(leaf.Flags, func(f *kong.Flag) bool { return f.Name == "data" }) || slices.Contains([]string{"init", "dev", "once", "join", "nats-config", "demo", "witness", "operation check", "operation render", "operation probe", "operation import", "guard", "unwrap"}, name) {
			continue // these commands either do not need a ledger or fail earlier on a missing file
		}
		args := append(strings.Fields(name+" "+arguments[name]), "--data", dir, "--json")
		r := effectd(t, args...).want(t, 1)
		said := r.out + r.err
		dataAt, initAt := strings.Index(said, "--data DIR or EFFECTD_DATA"), strings.Index(said, "effectd init")
		if !strings.Contains(said, dir+": the directory does not exist") || dataAt < 0 || (initAt >= 0 && initAt < dataAt) != (name == "serve") ||
			initAt >= 0 && name != "serve" && name != "doctor" {
			t.Errorf("%s: %s", name, said)
		}
		if name == "doctor" { // `doctor` prints its findings instead of a JSON error
			continue
		}
		if reply := decodeJSON[wire.ErrorReply](t, r); reply.Error == nil || reply.Error.Message == "" {
			t.Errorf("%s: no error body", name)
		}
	}
	if exists(dir) {
		t.Error("a command created the directory")
	}
}

// If the ledger exists but no node is running, every client command exits with code 4.
func TestClientCommandsFailWithoutNode(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	for _, args := range [][]string{{"get", "x"}, {"list"}, {"watch"}, {"ledger", "status"}, {"task", "get", "x"}, {"submit", "-t", "x", "-o", "x", "{}"}} {
		effectd(t, append(args, "--data", dir)...).want(t, 4).wantStderr(t, "effectd serve")
	}
	if r := decodeJSON[wire.ErrorReply](t, effectd(t, "get", "x", "--data", dir, "--json").want(t, 4)); r.Error.Code != wire.LedgerUnavailable {
		t.Errorf("code %s", r.Error.Code)
	}
	effectd(t, "get", "x", "--nats", "nats://127.0.0.1:1", "--nkey", filepath.Join(dir, "keys", "operator.nk")).want(t, 4)
	effectd(t, "submit", "-t", "x", "-o", "x", `{"a":1,"a":2}`, "--data", dir).want(t, 1).wantStderr(t, "invalid_payload", "payload")
}

func TestInitCreatesLedgerAndUsers(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	made := decodeJSON[struct {
		LedgerID string   `json:"ledger_id"`
		Data     string   `json:"data"`
		Keys     []string `json:"keys"`
	}](t, effectd(t, "init", "--data", dir, "--json").want(t, 0))
	if made.LedgerID == "" || made.Data != dir || len(made.Keys) != 5 {
		t.Errorf("init returned %+v", made)
	}
	effectd(t, "init", "--data", dir).want(t, 0).wantStdout(t, "already exists", made.LedgerID)
	effectd(t, "init", "--data", dir, "--nats", "nats://127.0.0.1:1").want(t, 1).wantStderr(t, "already exists", "embedded")
	if r := effectd(t, "user", "list", "--data", dir).want(t, 0); strings.Count(r.out, "main/") != 5 {
		t.Errorf("users: %s", r.out)
	}
	if r := effectd(t, "nats-config", "--data", dir).want(t, 0); !strings.Contains(r.out, "EFFECTD_USERS") {
		t.Errorf("configuration: %s", r.out)
	}
	if r := effectd(t, "nats-config", "--stream", "--data", dir).want(t, 0); !strings.Contains(r.out, `"deny_delete": true`) {
		t.Errorf("stream: %s", r.out)
	}
}

// A command uses the working directory and the environment variables of its `invocation`, rather
// than those of the test process.
func TestCommandUsesInvocationDirAndEnv(t *testing.T) {
	t.Parallel()
	here := invocation{dir: t.TempDir()}
	here.run(t, "init").want(t, 0).wantStdout(t, filepath.Join(here.dir, cli.DefaultDataDir))
	writeFileInDir(t, here.dir, "note.yaml", plainNoteContract)
	writeFileInDir(t, here.dir, "twice.json", `{"a":1,"a":2}`)
	here.run(t, "operation", "check", "note.yaml").wantStdout(t, filepath.Join(here.dir, "note.yaml"))
	here.run(t, "submit", "-t", "x", "-o", "x", "@twice.json").want(t, 1).wantStderr(t, "invalid_payload")

	here.env = map[string]string{"EFFECTD_DATA": "other"}
	here.run(t, "user", "list").want(t, 1).wantStderr(t, filepath.Join(here.dir, "other"))
	here.run(t, "user", "list", "--data", cli.DefaultDataDir).want(t, 0)
}

// A parser that is restricted to one command contains only that command.
func TestRestrictToCommand(t *testing.T) {
	t.Parallel()
	all, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range all.Model.Children {
		one, err := root.NewParser(root.RestrictToCommand(command.Name))
		if err != nil || len(one.Model.Children) != 1 || one.Model.Children[0].Name != command.Name {
			t.Errorf("%s: %v", command.Name, err)
		}
	}
}

func TestMissingLedgerHintNamesTheLedgerOfGuard(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	here := invocation{dir: t.TempDir(), env: map[string]string{"XDG_STATE_HOME": state}}
	here.run(t, "pending").want(t, 1).wantStderr(t, "effectd init")
	here.run(t, "init", "--data", filepath.Join(state, "effectd")).want(t, 0)
	here.run(t, "report").want(t, 1).wantStderr(t, "the ledger of effectd guard, pass --data "+filepath.Join(state, "effectd"))
}

func TestStopNamesTheLedgerInThisFolder(t *testing.T) {
	t.Parallel()
	here := invocation{dir: t.TempDir(), env: map[string]string{"XDG_STATE_HOME": t.TempDir()}}
	here.run(t, "stop").want(t, 1).wantStderr(t, "pass --data DIR")
	here.run(t, "init").want(t, 0)
	here.run(t, "stop").want(t, 1).wantStderr(t, "effectd stop --data effectd-data")
	here.run(t, "stop", "--data", "effectd-data").want(t, 0)
}
