package main

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var shellWordPattern = regexp.MustCompile(`'[^']*'|"[^"]*"|[^ ]+`)

// arguments returns the words that follow "effectd", without their quotes.
func (x helpExample) arguments() []string {
	args := shellWordPattern.FindAllString(x.command, -1)[1:]
	for i, word := range args {
		if word[0] == '\'' || word[0] == '"' {
			args[i] = word[1 : len(word)-1]
		}
	}
	return args
}

// readOnlyCommands change no ledger, file or service, so they need no example.
var readOnlyCommands = []string{
	"response", "run get", "denials", "ledger usage", "operation render", "policy show", "policy check", "policy test",
	"user list", "watch", "replay", "diff", "keys show", "archive status", "schema", "completion", "man", "version",
}

func TestCommandsThatChangeSomethingHaveExamples(t *testing.T) {
	t.Parallel()
	parser, err := newParser(&cli{})
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range parser.Model.Leaves(true) {
		if len(examplesOf(command)) == 0 && !slices.Contains(readOnlyCommands, command.Path()) {
			t.Errorf("%s has no example, want one in examples.go or an entry in readOnlyCommands", command.Path())
		}
	}
	for _, name := range readOnlyCommands {
		if command, _ := parseCommand("effectd " + name); command == nil {
			t.Errorf("readOnlyCommands has %q, want only commands that exist", name)
		}
	}
}

func TestHelpExamplesParseAndAreShown(t *testing.T) {
	t.Parallel()
	e := &env{process: testProcess(nil), dir: t.TempDir()}
	// The parser checks that some files exist.
	for _, name := range []string{".mcp.json", "effectd-data/operations/note.yaml", "ledger.nk", "log.jsonl.zst", "openapi.json", "pay.yaml", "sent.txt"} {
		if err := os.MkdirAll(filepath.Join(e.dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		writeFileInDir(t, e.dir, name, "")
	}
	for _, x := range helpExamples() {
		args := x.arguments()
		parser, err := newParser(restrictToCommand(args[0]), e.parserOptions()...)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := parser.Parse(args)
		if err != nil {
			t.Errorf("%s: error = %v, want none", x.command, err)
			continue
		}
		effectd(t, append(strings.Fields(parsed.Selected().Path()), "--help")...).want(t, 0).wantStdout(t, "Examples:", "  "+x.command+"\n")
	}
}

func TestHelpExamplesRun(t *testing.T) {
	t.Parallel()
	here := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_LISTEN": "127.0.0.1:0", "EFFECTD_CONSOLE": "127.0.0.1:0"}}
	b := &books{t: t, dir: filepath.Join(here.dir, defaultDataDir)}
	request := func(step, wait string, amount string, status int) cmdResult {
		b.status.Store(int64(status))
		defer b.status.Store(http.StatusCreated)
		return b.do("submit", "-t", "other", "-o", "pay", "--run-id", "march", "--step", step, "--wait", wait, `{"invoice":"`+step+`","amount":`+amount+`}`)
	}
	prepareNote := func(step string) {
		b.do("prepare", "-t", "press", "-o", "note", "--run-id", "r3", "--step", step, `{"name":"`+step+`","text":"x"}`).want(t, 0)
	}
	// These create the files and effects that an example refers to.
	before := map[string]func(){
		"serve":  func() { b.addService("", producersMayAsk) },
		"submit": func() { writeFileInDir(t, here.dir, "invoices.csv", "invoice,amount\nR-4,12.50\n") },
		"guard": func() {
			here.env = map[string]string{"HOME": here.dir}
			os.WriteFile(filepath.Join(here.dir, ".mcp.json"), []byte(`{"mcpServers": {"files": {"command": "files"}}}`), 0o600)
		},
		"withdraw": func() { prepareNote("draft") },
		"revoke":   func() { prepareNote("rumor") },
		"deny": func() {
			b.do("task", "open", "other", "-b", "USD=100", "--approve-above", "USD=50/day", "--holder", "producer").want(t, 0)
			request("sofa", "none", "6000", http.StatusCreated).want(t, 0)
		},
		"match": func() { writeFileInDir(t, here.dir, "statement.csv", "Reference,Amount\nrent,-1400.00\n") },
		"reconcile": func() {
			editFile(t, filepath.Join(b.dir, "policy.cedar"), func(text string) string { return text + operatorsMayResubmit })
			b.do("policy", "apply").want(t, 0)
			// The service must have answered the approved payment before it starts to fail.
			b.do("get", "--run-id", "march", "--step", "rent", "--wait", "terminal", "--timeout", "1m").want(t, 0)
			request("water", "terminal", "100", http.StatusBadGateway).want(t, 3)
			request("power", "terminal", "100", http.StatusBadGateway).want(t, 3)
		},
	}
	for _, x := range walkthroughExamples {
		command, _ := parseCommand(x.command)
		if command == nil {
			t.Fatalf("%s: no such command", x.command)
		}
		if prepare := before[command.Path()]; prepare != nil {
			prepare()
		}
		args := x.arguments()
		if command.Path() == "serve" {
			here.start(t, args...)
		} else if r := here.run(t, args...); r.code != 0 {
			t.Fatalf("%s: exit code %d, want 0\n%s%s", x.command, r.code, r.out, r.err)
		}
	}
	if _, err := os.Stat(filepath.Join(b.dir, "notes", "hello.txt")); err != nil || b.paid.Load() != 2 {
		t.Errorf("the examples made %d payments and the note %v, want 2 payments and the note", b.paid.Load(), err)
	}
}

const operatorsMayResubmit = `permit (principal in Role::"operator", action == Action::"resubmit", resource);`

func TestNaturalCommandNameLeadsToTheRightOne(t *testing.T) {
	t.Parallel()
	for typed, want := range map[string]string{
		"status": "ledger status", "task list": "task tree", "task create x -b a=1": "task open", "user delete ann": "user remove", "login": "console",
		"tasks": "task tree", "users": "user list", "list users": "user list", "create task x": "task open", "effect show x": "get", "ls": "list",
		"--json policy reload": "policy apply", "help task ls": "task tree", "amend x": "task amend", "reject x": "deny", "operation rm x": "operation retire",
	} {
		effectd(t, strings.Fields(typed)...).want(t, 2).wantStderr(t, "did you mean effectd "+want+"?")
	}
	for _, typed := range []string{"task", "task open", "list --state lost", "frobnicate", "task frobnicate"} {
		if r := effectd(t, strings.Fields(typed)...).want(t, 2); strings.Contains(r.err, "did you mean effectd") {
			t.Errorf("%s: error = %q, want no guess", typed, r.err)
		}
	}
	parser, err := newParser(&cli{})
	if err != nil {
		t.Fatal(err)
	}
	for typed, want := range exactSuggestions {
		if got, _ := guessCommand(parser.Model.Node, strings.Fields(typed)); got == nil || got.Path() != want {
			t.Errorf("guess for %q = %v, want the command %q", typed, got, want)
		}
	}
}
