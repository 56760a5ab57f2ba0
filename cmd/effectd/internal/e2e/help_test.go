package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// briefRowPattern matches a row of `effectd --help`: the group's label, the command and its summary.
var briefRowPattern = regexp.MustCompile(`(?m)^([A-Z][a-z ]+:)?  +([a-z][a-z -]*?)(?:  +(.*))?$`)

func TestBriefHelpDescribesCommonCommandsOnOneScreen(t *testing.T) {
	t.Parallel()
	help := effectd(t, "--help").want(t, 0).wantStdout(t, `"effectd --help --all"`).out
	lines := strings.Split(help, "\n") // the last line is left for the shell's prompt
	if len(lines) > 24 || slices.ContainsFunc(lines, func(l string) bool { return utf8.RuneCountInString(l) > 80 }) {
		t.Errorf("want at most 24 lines of 80 columns:\n%s", help)
	}
	rows := briefRowPattern.FindAllStringSubmatch(help, -1)
	if len(rows) < 18 {
		t.Errorf("the help has %d commands, want about 20", len(rows))
	}
	var groups []string
	for _, row := range rows {
		label, path, summary := row[1], row[2], row[3]
		if label != "" {
			groups = append(groups, label+" "+path)
		}
		if command, _ := root.ParseCommand("effectd " + path); command == nil || command.Hidden || command.Path() != path {
			t.Errorf("the help lists %q, want only commands that exist", path)
		}
		if summary == "" {
			t.Errorf("%s has no summary, want one in briefhelp.go", path)
		}
	}
	if want := []string{"Start here: demo", "Producers: submit", "Auditors: watch", "Operators: replay", "Tools: once"}; !slices.Equal(groups, want) {
		t.Errorf("groups and their first commands = %q, want %q", groups, want)
	}
}

func TestFullHelpDescribesAndShellCompletesEveryCommand(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	help := effectd(t, "--help", "--all").want(t, 0)
	unwrapped := strings.Join(strings.Fields(help.out), " ")
	for _, command := range parser.Model.Leaves(false) {
		path := command.Path()
		if path == "complete" || path == "launch" { // only programs run these
			continue
		}
		help.wantStdout(t, "\n  "+path+" ")
		if command.Help == "" || !strings.Contains(unwrapped, " "+path+" "+command.Help) {
			t.Errorf("%s has the description %q, want one that --help --all shows", path, command.Help)
		}
		offered := root.Completions(parser.Model.Node, strings.Fields(path))
		if !slices.ContainsFunc(offered, func(s root.Suggestion) bool { return s.Word == command.Name }) {
			t.Errorf("completions of %q = %v, want the command", path, offered)
		}
	}
}

func TestWaysToAskForHelpAgree(t *testing.T) {
	t.Parallel()
	here := invocation{dir: t.TempDir()}
	for usual, others := range map[string][]string{
		"--help":           {"-h", "help", "--json --help", "help --help"},
		"--help --all":     {"help --all", "--all --help", "--all -h", "-h --all"},
		"task --help":      {"task --help --all", "help task"},
		"list --help":      {"list --all --help", "list --help --all", "help list --all"},
		"reconcile --help": {"reconcile --all -h"},
		"guard --help":     {"guard --all --help"},
		"once --help":      {"help once job key -- true"},
	} {
		want := here.run(t, strings.Fields(usual)...).want(t, 0).out
		for _, typed := range others {
			if got := here.run(t, strings.Fields(typed)...).want(t, 0).out; got != want {
				t.Errorf("effectd %s prints\n%s\nwant\n%s", typed, got, want)
			}
		}
	}
	effectd(t, "list", "--all", "--help").want(t, 0).wantStdout(t, "Usage: effectd list", "Show all pages.")
	effectd(t, "task", "--help", "--all").want(t, 0).wantStdout(t, "task amend")
	effectd(t, "--all").want(t, 2)
}

func TestSubmitHelpOpensWithFlagsForOneRequest(t *testing.T) {
	t.Parallel()
	help := effectd(t, "submit", "--help").want(t, 0).out
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^(.*[Ff]lags.*:)$|^ {2,6}(?:-., )?(--[a-z-]+)`).FindAllStringSubmatch(help, -1) {
		got = append(got, m[1]+m[2])
	}
	const want = "Flags: --help --json --task --operation --run-id --step --version --precondition --max-cost --expires --require --wait --timeout --queue " +
		"Context flags: --service --session --process --host-binding --subject " +
		"Flags for retries and corrections: --retry --retry-of --replace --replaces " +
		"Flags for files: --from --step-column --column --money --decimal --encoding --again --revert --dry-run --yes --out " +
		"Connection flags: --data"
	if got := strings.Join(got, " "); !strings.HasPrefix(got, want) {
		t.Errorf("headings and flags = %s, want them to begin with %s", got, want)
	}
}

var shellWordPattern = regexp.MustCompile(`'[^']*'|"[^"]*"|[^ ]+`)

// arguments returns the words that follow "effectd", without their quotes.
func arguments(x root.HelpExample) []string {
	args := shellWordPattern.FindAllString(x.Command, -1)[1:]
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
	"user list", "keys show", "archive status", "schema", "completion", "man", "version",
}

func TestCommandsThatChangeSomethingHaveExamples(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range parser.Model.Leaves(true) {
		if len(root.ExamplesOf(command)) == 0 && !slices.Contains(readOnlyCommands, command.Path()) {
			t.Errorf("%s has no example, want one in examples.go or an entry in readOnlyCommands", command.Path())
		}
	}
	for _, name := range readOnlyCommands {
		if command, _ := root.ParseCommand("effectd " + name); command == nil {
			t.Errorf("readOnlyCommands has %q, want only commands that exist", name)
		}
	}
}

func TestHelpExamplesParseAndAreShown(t *testing.T) {
	t.Parallel()
	e := &cli.Env{Process: testProcess(nil), Dir: t.TempDir()}
	// The parser checks that some files exist.
	for _, name := range []string{".mcp.json", "effectd-data/operations/note.yaml", "ledger.nk", "log.jsonl.zst", "openapi.json", "pay.yaml", "sent.txt"} {
		if err := os.MkdirAll(filepath.Join(e.Dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		writeFileInDir(t, e.Dir, name, "")
	}
	for _, x := range root.HelpExamples() {
		args := arguments(x)
		parser, err := root.NewParser(root.RestrictToCommand(args[0]), append(e.ParserOptions(), node.ExampleOption(bundledFiles))...)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := parser.Parse(args)
		if err != nil {
			t.Errorf("%s: error = %v, want none", x.Command, err)
			continue
		}
		effectd(t, append(strings.Fields(parsed.Selected().Path()), "--help")...).want(t, 0).wantStdout(t, "Examples:", "  "+x.Command+"\n")
	}
}

func TestHelpExamplesRun(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	here := invocation{stdin: "yes\n", dir: t.TempDir(), env: map[string]string{"EFFECTD_LISTEN": "127.0.0.1:0", "EFFECTD_CONSOLE": "127.0.0.1:0"}}
	b := &books{t: t, dir: filepath.Join(here.dir, cli.DefaultDataDir)}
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
	for _, x := range root.WalkthroughExamples {
		command, _ := root.ParseCommand(x.Command)
		if command == nil {
			t.Fatalf("%s: no such command", x.Command)
		}
		if prepare := before[command.Path()]; prepare != nil {
			prepare()
		}
		args := arguments(x)
		if command.Path() == "serve" {
			here.start(t, args...)
		} else if r := here.run(t, args...); r.code != 0 {
			t.Fatalf("%s: exit code %d, want 0\n%s%s", x.Command, r.code, r.out, r.err)
		}
	}
	if _, err := os.Stat(filepath.Join(b.dir, "notes", "hi.txt")); err != nil || b.paid.Load() != 2 {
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
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	for typed, want := range root.ExactSuggestions {
		if got, _ := root.GuessCommand(parser.Model.Node, strings.Fields(typed)); got == nil || got.Path() != want {
			t.Errorf("guess for %q = %v, want the command %q", typed, got, want)
		}
	}
}

// The manual page contains every command, flag and exit code.
func TestManPageListsAllCommandsFlagsAndExitCodes(t *testing.T) {
	t.Parallel()
	page := effectd(t, "man").want(t, 0).out
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	// section returns the text between a heading and the next one.
	section := func(heading string) string {
		_, text, _ := strings.Cut(page, heading)
		text, _, _ = strings.Cut(text, "\n.S")
		return text
	}
	for _, command := range parser.Model.Leaves(true) {
		own := section(`.SS "` + root.EscapeRoff(strings.TrimPrefix(command.Summary(), "effectd ")) + `"`)
		if !strings.Contains(own, root.EscapeRoff(command.Help)) {
			t.Errorf("the page has no section for %s with its help text", command.Path())
		}
		for _, flag := range command.Flags {
			text, item := own, `.B "`+root.EscapeRoff(flag.String())+"\"\n"+`\&`+root.EscapeRoff(flag.Help)
			if flag.Group != nil && flag.Group.Key == cli.ConnectionGroup {
				text, item = section(`.SH "COMMON FLAGS"`), `.B "`+root.EscapeRoff(flag.String())+`"`
			}
			if !strings.Contains(text, item) {
				t.Errorf("the page does not describe --%s for %s", flag.Name, command.Path())
			}
		}
	}
	for code, means := range cli.ExitDescriptions {
		if !strings.Contains(section(`.SH "EXIT STATUS"`), fmt.Sprintf(".B \"%d\"\n\\&%s", code, root.EscapeRoff(means))) {
			t.Errorf("exit code %d is missing, want %q", code, means)
		}
	}
}

// groff formats the manual page without warnings.
func TestManualRendersWithoutWarnings(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	page := effectd(t, "man").want(t, 0).out
	groff, err := exec.LookPath("groff")
	skipUnless(t, err == nil, "groff")
	cmd := exec.Command(groff, "-man", "-ww", "-z")
	cmd.Stdin = strings.NewReader(page)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestCompletionSuggestsExpectedWords(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		words []string
		want  string
	}{
		{[]string{"li"}, "list"},
		{[]string{"help", "set"}, "settle"},
		{[]string{"task", "cl"}, "close"},
		{[]string{"--json", "task", "cl"}, "close"},
		{[]string{"task", "open", "--parent", "list", "--hol"}, "--holder"},
		{[]string{"list", "--sta"}, "--state"},
		{[]string{"list", "--state", "un"}, "unknown"},
		{[]string{"list", "--state=settled", "--sta"}, ""},
		{[]string{"run", "finish", "run-7", "can"}, "cancelled"},
		{[]string{"completion", ""}, "bash zsh fish"},
		{[]string{"receipt", "--nkey", ""}, ":files"},
		{[]string{"compl"}, "completion"}, // the hidden `complete` command is not suggested
		{[]string{"nothing", "of", "this"}, ""},
	} {
		var got []string
		for _, s := range root.Completions(parser.Model.Node, c.words) {
			got = append(got, s.Word)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%q: %q, want %q", c.words, got, c.want)
		}
	}
}

// Each shell's completion script calls effectd and offers the returned candidates.
func TestShellCompletionScripts(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := t.TempDir()
	writeFileInDir(t, dir, "a file", "")
	for _, c := range []struct{ shell, ask, files string }{
		{"bash", `source <(effectd completion bash); COMP_WORDS=(effectd task cl); COMP_CWORD=2; _effectd; printf '%s\n' "${COMPREPLY[@]}"`,
			`source <(effectd completion bash); COMP_WORDS=(effectd get --nkey "a "); COMP_CWORD=3; _effectd; printf '%s\n' "${COMPREPLY[@]}"`},
		{"fish", `effectd completion fish | source; complete -C "effectd task cl"`, `effectd completion fish | source; complete -C "effectd get --nkey a"`},
		{"zsh", `autoload -U compinit; compinit -u -D; source <(effectd completion zsh); _describe() { print -l "${(@P)2}" }; words=(effectd task cl); CURRENT=3; _effectd`,
			`autoload -U compinit; compinit -u -D; source <(effectd completion zsh); _files() { print -l a* }; words=(effectd get --nkey a); CURRENT=4; _effectd`},
	} {
		t.Run(c.shell, func(t *testing.T) {
			shell, err := exec.LookPath(c.shell)
			skipUnless(t, err == nil, c.shell)
			for ask, want := range map[string]string{c.ask: "close", c.files: "a file"} {
				cmd := exec.Command(shell, "-c", ask)
				cmd.Dir = dir
				cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(testkit.Effectd(t))+":"+os.Getenv("PATH"), "HOME="+dir)
				out, err := cmd.CombinedOutput()
				if lines := strings.Split(string(out), "\n"); err != nil || !slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(strings.ReplaceAll(l, `\`, ""), want) }) || len(lines) != 2 {
					t.Errorf("%v\n%s\n%s", err, ask, out)
				}
			}
		})
	}
}

// The output of `effectd version` includes whatever build information is available.
func TestVersionIncludesBuildInfo(t *testing.T) {
	t.Parallel()
	settings := []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}, {Key: "vcs.time", Value: "2026-03-17T12:00:00Z"}, {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		info *debug.BuildInfo
		want string
	}{
		{nil, ", "},
		{&debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, ", "},
		{&debug.BuildInfo{Main: debug.Module{Version: "v0.2.0"}}, " (v0.2.0), "},
		{&debug.BuildInfo{Main: debug.Module{Version: "v0.2.0+dirty"}, Settings: settings}, " (commit abc, 2026-03-17T12:00:00Z, modified), "},
	} {
		b := cli.NewBuildInfo(c.info)
		if want := "effectd " + b.Version + c.want + b.Go + ", " + b.Platform; b.String() != want {
			t.Errorf("%s, want %s", b, want)
		}
	}
	said := decodeJSON[cli.BuildInfo](t, effectd(t, "--version", "--json").want(t, 0))
	if said.Version == "" || said.Go == "" || said.Platform == "" {
		t.Errorf("%+v", said)
	}
}
