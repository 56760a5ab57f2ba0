package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A docShellBlock is a shell code block in the documentation, together with the HTML comment that
// precedes it. The comment tells the test how to run the block:
//
//   - `<!-- test: skip REASON -->` skips the block.
//   - `<!-- test: background -->` runs the block in the background. If the comment also contains
//     `until: TEXT`, the test waits for the block to print TEXT.
//   - `with nats` means that the block needs the nats CLI, and exits without being sent a signal.
//   - `after COMMAND` runs a command that only the test needs, and then runs the block. It may follow
//     another mark.
//   - `python` installs the Python client into .venv without using the network, instead of running
//     the block.
//   - `clone` continues in a Git clone of the directory, instead of running the block.
//
// A text block that follows it with the comment `<!-- test: output -->` shows what it prints. One with
// `<!-- test: helper output -->` shows what the page's helpers print, and the test waits for that.
type docShellBlock struct {
	mark, text, output string
	helperOutput       *syncBuffer // shared by the blocks of a page
}

var fencedBlockPattern = regexp.MustCompile("(?m)(?:^<!-- test: ([^>]*) -->\n)?^```sh\n((?s:.*?))^```$" +
	"(?:\n\n<!-- test: output -->\n```text\n((?s:.*?))^```$)?" +
	"|^<!-- test: helper output -->\n```text\n((?s:.*?))^```$")

// continuesMarkPattern matches the HTML comment which declares that a page's commands continue
// where another page's commands left off.
var continuesMarkPattern = regexp.MustCompile(`(?m)^<!-- test: continues (\S+) -->$`)

// tutorialServiceAddr is the address of the guides' HTTP services. Tests use a free port instead.
const tutorialServiceAddr = "127.0.0.1:8099"

// runExampleBank starts that service. It works only in a checkout, so tests build the program instead.
const runExampleBank = "go run ./docs/bank"

func buildExampleBank(t *testing.T) string {
	t.Helper()
	return testkit.BuildOnce(t, "bank", func(file string) { testkit.Build(t, repoDir+"/docs/bank", file) })
}

// defaultAPIURL is the default URL of the HTTP API. When a test runs the commands on a
// documentation page, it replaces this URL with that of the node that the page started.
const defaultAPIURL = "http://127.0.0.1:8222"

func parseShellBlocks(text string) (out []docShellBlock) {
	helperOutput := &syncBuffer{}
	for _, m := range fencedBlockPattern.FindAllStringSubmatch(text, -1) {
		b := docShellBlock{mark: m[1], text: m[2], output: m[3], helperOutput: helperOutput}
		if m[4] != "" {
			b.mark, b.output = "helper output", m[4]
		}
		out = append(out, b)
	}
	return out
}

// Every command in the documentation works as written when each page's commands are run in order,
// starting from an empty directory.
func TestDocumentedCommandsRun(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	files := listDocPages(t)
	for _, file := range append([]string{repoDir + "/README.md"}, files...) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			if m := continuesMarkPattern.FindSubmatch(text); m != nil {
				text = append([]byte(readDocPage(t, string(m[1]))), text...)
			}
			if bytes.Contains(text, []byte(runExampleBank)) {
				text = bytes.ReplaceAll(text, []byte(runExampleBank), []byte(buildExampleBank(t)+" -listen "+tutorialServiceAddr))
			}
			text = bytes.ReplaceAll(text, []byte("go -C ~/effectd "), []byte(`go -C "$EFFECTD_SOURCE" `))
			if bytes.Contains(text, []byte(tutorialServiceAddr)) {
				// Replace the port number wherever it appears, not just in the full address,
				// because the programs on the page may specify the port separately from the host.
				_, port, _ := strings.Cut(tutorialServiceAddr, ":")
				text = bytes.ReplaceAll(text, []byte(port), []byte(strconv.Itoa(porttest.Free(t))))
			}
			if strings.Contains(string(text), "\nnats-server ") {
				requireNATSServer(t) // built next to the effectd binary
			}
			if strings.Contains(string(text), "\nnats-server ") || strings.Contains(string(text), "--listen 127.0.0.1:4222") {
				text = bytes.ReplaceAll(text, []byte("4222"), []byte(strconv.Itoa(porttest.Free(t))))
			}
			if strings.HasSuffix(file, "production.md") {
				text = []byte(localizeProductionPage(t, string(text)))
			}
			dir := t.TempDir()
			var listeners []func()
			for _, b := range parseShellBlocks(string(text)) {
				if b.mark == "clone" {
					dir = cloneProject(t, dir)
					continue
				}
				if heard := b.run(t, dir); heard != nil {
					listeners = append(listeners, heard)
				}
			}
			for _, heard := range listeners {
				heard()
			}
			if file == repoDir+"/README.md" {
				checkReadmeProducer(t, dir, string(text))
			}
			if filepath.Base(file) == "quickstart.md" {
				checkNATSCLIRequest(t, dir, string(text))
			}
			if filepath.Base(file) == "clients.md" {
				checkClientGuidePayments(t, dir)
			}
		})
	}
}

// run executes the code block. If the block starts the nats CLI in the background, run returns a
// function that waits for the CLI to exit.
func (b docShellBlock) run(t *testing.T, dir string) (heard func()) {
	t.Helper()
	if reason, skip := strings.CutPrefix(b.mark, "skip"); skip {
		t.Logf("not run, %s: %s", strings.TrimSpace(reason), strings.TrimSpace(b.text))
		return nil
	}
	if b.mark == "helper output" {
		b.awaitHelperOutput(t)
		return nil
	}
	if b.mark == "python" {
		installPythonClient(t, dir)
		return nil
	}
	if mark, before, ok := strings.Cut(b.mark, "after "); ok {
		b.mark, b.text = strings.TrimSpace(mark), before+"\n"+b.text
	}
	// another page's node may be using the default port
	if strings.Contains(b.text, defaultAPIURL) {
		node, err := nodefile.Read(filepath.Join(dir, "effectd-data"))
		if err != nil {
			t.Fatal(err)
		}
		b.text = strings.ReplaceAll(b.text, defaultAPIURL, node.APIURL)
	}
	lengthenFailoverTimeout(t, dir, b.text)
	source, err := filepath.Abs(repoDir)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Dir(testkit.Effectd(t)) + ":" + filepath.Join(dir, ".venv/bin") + ":" + os.Getenv("PATH")
	kind, words, merged := strings.Cut(b.mark, " until: ")
	kind, client := strings.CutSuffix(" "+kind, " with nats")
	found := findNATSCLI()
	skipUnless(t, found != "" || !client, "the nats command")
	if found != "" {
		path += ":" + filepath.Dir(found)
	}
	cmd := exec.Command("sh", "-eu", "-c", b.text)
	helper := strings.TrimSpace(kind) == "helper"
	background := helper || strings.TrimSpace(kind) == "background"
	if background {
		cmd = exec.Command("sh", "-eu", "-c", "exec "+strings.TrimSuffix(b.text, " &\n"))
	}
	if merged { // the expected text may appear on standard error
		cmd.Args[3] = "exec 2>&1; " + cmd.Args[3]
	}
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PATH="+path, "EFFECTD_BACKUP_KEYS=", "EFFECTD_LISTEN=127.0.0.1:0", "EFFECTD_SOURCE="+source)
	if client {
		var node nodefile.Info
		readJSON(t, filepath.Join(dir, "effectd-data", "node.json"), &node)
		cmd.Env = append(cmd.Env, "NATS_URL="+node.NATSURL, "NATS_TIMEOUT="+waitTimeout.String(), "XDG_CONFIG_HOME="+dir)
		awaitFeed(t, dir)
	}
	if helper && b.helperOutput != nil {
		cmd.Stdout = b.helperOutput
	}
	if background {
		s := startAndWaitForOutput(t, cmd, words)
		if client {
			return func() { s.awaitSubscriber(t, dir) }
		}
		t.Cleanup(func() {
			if code := s.signalAndWait(t, syscall.SIGTERM); code != 0 && !helper {
				t.Errorf("%s: exit code %d\n%s", b.text, code, s.errs)
			}
		})
		return nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	stopped := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	defer stopped()
	out, err := cmd.CombinedOutput()
	t.Logf("$ %s%s", b.text, out)
	want := "0"
	if code, ok := strings.CutPrefix(b.mark, "exit "); ok {
		want = code
	}
	if got := strconv.Itoa(cmd.ProcessState.ExitCode()); got != want {
		t.Fatalf("exit code %s, want %s: %v\n%s\n%s", got, want, err, b.text, out)
	}
	if line := findMissingLine(b.output, string(out)); line != "" {
		t.Errorf("the page shows the line %q, want it in the output of\n%s", line, b.text)
	}
	return nil
}

func (b docShellBlock) awaitHelperOutput(t *testing.T) {
	t.Helper()
	defer func() { t.Logf("the helpers printed:\n%s", b.helperOutput) }()
	eventually(t, "a helper prints "+b.output, func() bool { return findMissingLine(b.output, b.helperOutput.String()) == "" })
}

var dataFlagPattern = regexp.MustCompile(`--data (\S+)`)

// lengthenFailoverTimeout changes the settings of the node that a command starts on an external
// server, if it has any yet. With the default timeout, a stall of a few seconds fails a request.
func lengthenFailoverTimeout(t *testing.T, dir, command string) {
	t.Helper()
	if !strings.Contains(command, "effectd serve ") || !strings.Contains(command, " --nats ") {
		return
	}
	data := cli.DefaultDataDir
	if m := dataFlagPattern.FindStringSubmatch(command); m != nil {
		data = m[1]
	}
	if file := filepath.Join(dir, data, "effectd.yaml"); exists(file) && !strings.Contains(readFile(t, file), longFailoverTimeoutConfig) {
		appendToFile(t, file, "\n"+longFailoverTimeoutConfig)
	}
}

// awaitFeed waits until the feed has caught up with the log. This is necessary because the test
// runs the documented commands much faster than a person would type them.
func awaitFeed(t *testing.T, dir string) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(20 * time.Millisecond) {
		s := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", filepath.Join(dir, "effectd-data")).want(t, 0))
		if s.Feed.Last > 0 && s.Feed.Behind == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%+v", s.Feed)
		}
	}
}

// awaitSubscriber waits for a subscriber to exit. It keeps generating events in the meantime,
// because the nats CLI prints that it is listening before it has actually subscribed.
func (c *backgroundCmd) awaitSubscriber(t *testing.T, dir string) {
	t.Helper()
	for n, late := 0, time.After(waitTimeout); ; n++ {
		select {
		case <-c.done:
			if c.code != 0 {
				t.Errorf("%s: exit code %d", c.first, c.code)
			}
			return
		case <-late:
			t.Errorf("%s did not exit", c.first)
			return
		case <-time.After(time.Second):
			effectd(t, "task", "open", fmt.Sprint("more-", n), "--data", filepath.Join(dir, "effectd-data")).want(t, 0)
		}
	}
}

// findNATSCLI returns the path of the nats CLI, or "" if it is not installed.
func findNATSCLI() string {
	if path, err := exec.LookPath("nats"); err == nil {
		return path
	}
	if path, err := filepath.Abs(repoDir + "/bin/nats"); err == nil && exists(path) {
		return path
	}
	return ""
}

var natsCLIRequestPattern = regexp.MustCompile(`(?m)^nats --nkey (\S+) --inbox-prefix (\S+) req (\S+) '(.*)'$`)

// checkNATSCLIRequest extracts the request from a nats CLI command in the documentation, and checks
// that it works by sending it with the Go client.
func checkNATSCLIRequest(t *testing.T, dir, text string) {
	t.Helper()
	m := natsCLIRequestPattern.FindStringSubmatch(text)
	if m == nil {
		t.Fatal("no line for the stock client")
	}
	var node nodefile.Info
	readJSON(t, filepath.Join(dir, "effectd-data", "node.json"), &node)
	key, err := nats.NkeyOptionFromSeed(filepath.Join(dir, m[1]))
	if err != nil {
		t.Fatal(err)
	}
	nc, err := nats.Connect(node.NATSURL, key, nats.CustomInboxPrefix(m[2]), nats.Timeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	reply, err := nc.Request(m[3], []byte(m[4]), waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(reply.Data, []byte(`"repeat":true`)) {
		t.Errorf("reply: %s", reply.Data)
	}
}

// Every operation file shown in the documentation compiles, and the reference pages describe every
// valid key. The test obtains the list of valid keys from the error that the compiler returns for
// an unknown key.
func TestOperationFileDocsAreValidAndComplete(t *testing.T) {
	t.Parallel()
	page := readDocPage(t, "operation-files.md") + readDocPage(t, "operation-outcomes.md") + readDocPage(t, "operation-auth.md")
	contracts := extractCodeBlocks(readDocPage(t, "writing-operations.md")+page, "yaml")
	if len(contracts) < 2 {
		t.Fatalf("%d contracts", len(contracts))
	}
	for i, text := range append(contracts, extractCodeBlocks(readDocPage(t, "adapters.md"), "yaml")...) {
		if _, err := operation.Compile("contract.yaml", []byte(text)); err != nil {
			t.Errorf("contract %d: %v", i, err)
		}
	}
	charge, file := contracts[0], contracts[1]
	program := strings.Replace(file, "  kind: file\n", "  kind: exec\n  frobnicate: 1\n", 1)
	for _, wrong := range []string{
		charge + "frobnicate: 1\n",
		strings.Replace(charge, "  kind: http\n", "  kind: http\n  frobnicate: 1\n", 1),
		strings.Replace(file, "  kind: file\n", "  kind: file\n  frobnicate: 1\n", 1),
		program,
		strings.Replace(charge, "    outcome: succeeded\n", "    outcome: succeeded\n    frobnicate: 1\n", 1),
		strings.Replace(charge, "  settling_window:", "  frobnicate: 1\n  settling_window:", 1),
		strings.Replace(charge, "precondition: {", "precondition: {frobnicate: 1, ", 1),
		strings.Replace(charge, "idempotency: {", "idempotency: {frobnicate: 1, ", 1),
		strings.Replace(charge, "preview: ", "preview:\n  frobnicate: 1 ", 1),
	} {
		_, err := operation.Compile("contract.yaml", []byte(wrong))
		if err == nil {
			t.Fatalf("compiles:\n%s", wrong)
		}
		_, known, found := strings.Cut(err.Error(), "unknown key; expected one of ")
		if !found {
			t.Fatalf("%v:\n%s", err, wrong)
		}
		known, _, _ = strings.Cut(known, "\n")
		for key := range strings.SplitSeq(known, ", ") {
			if !strings.Contains(page, "`"+key+"`") && !strings.Contains(page, "`reconcile."+key+"`") {
				t.Errorf("the page does not say what %s is", key)
			}
		}
	}
}

// The README begins with commands that need only a checkout and Go, and that CI runs as written.
func TestReadmeBeginsWithCommandsThatCIRuns(t *testing.T) {
	t.Parallel()
	var got []string
	for line := range strings.Lines(parseShellBlocks(readFile(t, repoDir+"/README.md"))[0].text) {
		command, _, _ := strings.Cut(line, "#")
		got = append(got, strings.TrimSpace(command))
	}
	if want := []string{"GOTOOLCHAIN=go1.27.3 go run ./cmd/effectd demo", "GOTOOLCHAIN=go1.27.3 go test ./..."}; !slices.Equal(got, want) {
		t.Errorf("the README's first commands = %q, want %q", got, want)
	}
	var ci []string
	for line := range strings.Lines(readFile(t, repoDir+"/.ci/run")) {
		ci = append(ci, strings.TrimSpace(line))
	}
	for _, command := range got {
		if !slices.Contains(ci, command) {
			t.Errorf(".ci/run does not run %q", command)
		}
	}
}

// The guides show the programs that the tests run, in full or as excerpts.
func TestGuidesShowTestedPrograms(t *testing.T) {
	t.Parallel()
	recipes, err := filepath.Glob(pythonClientDir + "/recipes/*.py")
	if err != nil || len(recipes) == 0 {
		t.Fatalf("recipes = %v, %v, want at least one", recipes, err)
	}
	const docs = repoDir + "/docs/"
	if !slices.Contains(extractCodeBlocks(readDocPage(t, "clients.md"), "go"), readFile(t, docs+"payroll/main.go")) {
		t.Error("clients.md does not show the current docs/payroll/main.go in full")
	}
	for page, programs := range map[string][]string{
		"engines.md":        append(recipes, docs+"engines/payment/payment.go", docs+"engines/dbos/workflow.go", docs+"engines/river/worker.go"),
		"reference/once.md": {repoDir + "/embedded/once_example_test.go"},
		"testing.md":        {repoDir + "/embedded/effectdtest/example_test.go"},
		"plain-nats.md":     {docs + "nats/follow/main.go", docs + "nats/follow.mjs", docs + "nats/feed.mjs", docs + "nats/orders.mjs"},
	} {
		shown := extractCodeBlocks(readDocPage(t, page), "(?:go|js|python)")
		for _, program := range programs {
			source := readFile(t, program)
			if !slices.ContainsFunc(shown, func(block string) bool { return isExcerptOf(source, block) }) {
				t.Errorf("%s shows no excerpt of the current %s", page, program)
			}
		}
	}
}

// isExcerptOf reports whether block is a part of source, apart from indentation.
func isExcerptOf(source, block string) bool {
	indentation := regexp.MustCompile(`(?m)^[ \t]+`)
	return strings.Contains(indentation.ReplaceAllString(source, ""), indentation.ReplaceAllString(block, ""))
}

// The quick start shows the operation that "init --example" creates.
func TestQuickStartShowsExampleOperation(t *testing.T) {
	t.Parallel()
	text := readDocPage(t, "quickstart.md")
	if want := strings.Replace(node.NoteContract, "ROOT", "/…/effectd-data/notes", 1); !slices.Contains(extractCodeBlocks(text, "yaml"), want) {
		t.Errorf("the quick start does not show\n%s", want)
	}
}

// The page about lost requests stays short, and shows the request that its producer publishes.
func TestLostRequestsPageIsShortAndShowsItsRequest(t *testing.T) {
	t.Parallel()
	page := readDocPage(t, "lost-requests.md")
	if words := len(strings.Fields(page)); words > 900 {
		t.Errorf("the page has %d words, want at most 900", words)
	}
	script := strings.Join(extractCodeBlocks(page, "sh"), "")
	script = regexp.MustCompile(`(?s)<<'YAML'.*?\nYAML`).ReplaceAllString(script, "")
	if strings.Count(script, "\n") > 8 {
		t.Errorf("the page's commands are:\n%swant at most 8", script)
	}
	request := strings.TrimSpace(extractCodeBlocks(page, "json")[0])
	if !isExcerptOf(strings.ReplaceAll(readFile(t, repoDir+"/docs/nats/pay/main.go"), "%d", "1"), request) {
		t.Errorf("the page shows %s, want the first request of docs/nats/pay", request)
	}
}

// Every relative link in the repository's Markdown leads to an existing file and heading.
func TestDocsHaveNoBrokenLinks(t *testing.T) {
	t.Parallel()
	files := listDocPages(t)
	for _, pattern := range []string{
		"*.md", ".github/*.md",
		"events/client/*/README.md", "events/client/testdata/*/README.md",
	} {
		matches, err := filepath.Glob(filepath.Join(repoDir, pattern))
		if err != nil || len(matches) == 0 {
			t.Fatalf("files that match %s = %v, %v, want some", pattern, matches, err)
		}
		files = append(files, matches...)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`).FindAllStringSubmatch(string(text), -1) {
			target := file
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(file), m[1])
			}
			if !exists(target) || m[2] != "" && !slices.Contains(headingAnchors(readFile(t, target)), m[2]) {
				t.Errorf("%s: %s leads nowhere", filepath.Base(file), m[0])
			}
		}
	}
}

// headingAnchors returns the anchor of each heading in a Markdown page, in the form that is used
// after "#" in a link. A comment in a code block is not a heading.
func headingAnchors(page string) (out []string) {
	page = regexp.MustCompile("(?ms)^```.*?^```$").ReplaceAllString(page, "")
	for _, m := range regexp.MustCompile("(?m)^#+ (.*)$").FindAllStringSubmatch(page, -1) {
		name := strings.ReplaceAll(strings.ToLower(m[1]), " ", "-")
		out = append(out, regexp.MustCompile("[^a-z0-9_-]").ReplaceAllString(name, ""))
	}
	return out
}

// listDocPages returns the paths of all pages of the manual.
func listDocPages(t *testing.T) (paths []string) {
	t.Helper()
	for _, pattern := range []string{repoDir + "/docs/*.md", repoDir + "/docs/*/*.md"} {
		matches, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, matches...)
	}
	return paths
}

// readDocPage returns the text of the documentation page whose path ends in name, such as
// "commands.md". It fails the test unless exactly one page matches.
func readDocPage(t *testing.T, name string) string {
	t.Helper()
	paths := slices.DeleteFunc(listDocPages(t), func(path string) bool {
		return !strings.HasSuffix(path, "/"+name)
	})
	if len(paths) != 1 {
		t.Fatalf("pages named %s: %v, want exactly one", name, paths)
	}
	return readFile(t, paths[0])
}

// extractCodeBlocks returns the fenced code blocks in the given language.
func extractCodeBlocks(text, language string) (out []string) {
	for _, m := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(text, -1) {
		out = append(out, m[1])
	}
	return out
}
