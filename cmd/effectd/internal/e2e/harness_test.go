package e2e

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(agentEnv); dir != "" {
		if err := payBills(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if len(os.Args) > 1 && os.Args[1] == guardedServerCommand {
		serveGuardedTools()
	}
	if len(os.Args) > 1 && os.Args[1] == onceWorkerCommand {
		runOnceWorker(actionRecord(os.Args[2]), os.Args[3])
	}
	// The `demo`, `chaos` and `bench` commands start a node by re-executing the current program.
	// When those commands run in process, the current program is this test binary.
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		os.Exit(root.Main(bundledFiles))
	}
	os.Unsetenv("EFFECTD_DATA")
	os.Setenv("EFFECTD_BACKUP_KEYS", "false") // most tests of a backup need no root key
	restore := tiertest.Tune()
	code := m.Run()
	testkit.RemoveBinaries()
	restore()
	os.Exit(code)
}

const (
	repoDir    = "../../../.."
	programDir = "../.." // the directory of package main
)

// bundledFiles has the files that the program embeds.
var bundledFiles = os.DirFS(programDir)

// waitTimeout bounds every wait in these tests. It is meant to detect hangs, not to measure speed.
const waitTimeout = 5 * time.Minute

// eventually polls until ok returns true, and fails the test after [waitTimeout].
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// testProcess implements [cli.Process] for a command that runs inside the test binary. The map holds
// all of the command's environment variables.
type testProcess map[string]string

// inProcessNodes maps the data directory of each in-process node to the channel on which that node
// receives reload requests.
var inProcessNodes sync.Map

func (p testProcess) Getenv(name string) string { return p[name] }
func (testProcess) ExitOnNextSignal()           {}
func (testProcess) Notify(string) error         { return nil }
func (testProcess) SetGCPercent(int)            {}
func (testProcess) FreeMemory()                 {}

func (p testProcess) CacheDir() (string, error) {
	if dir := p["XDG_CACHE_HOME"]; dir != "" {
		return dir, nil
	}
	return "", errors.New("XDG_CACHE_HOME is not set")
}

func (testProcess) ReloadRequests(data string) (<-chan os.Signal, func()) {
	requests := make(chan os.Signal, cli.SignalBuffer)
	// don't overwrite: a second node will fail to lock the directory
	inProcessNodes.LoadOrStore(data, requests)
	return requests, func() { inProcessNodes.CompareAndDelete(data, requests) }
}

func (testProcess) SignalNode(node nodefile.Info, sig syscall.Signal) error {
	if node.PID != os.Getpid() {
		return cli.OSProcess{}.SignalNode(node, sig)
	}
	requests, ok := inProcessNodes.Load(node.Data)
	if !ok {
		return fmt.Errorf("no in-process node serves %s", node.Data)
	}
	select {
	case requests.(chan os.Signal) <- sig:
	default: // a reload is already pending, so drop this one, as the OS does with signals
	}
	return nil
}

// An invocation describes the environment of a command that runs in process.
type invocation struct {
	stdin string
	env   map[string]string
	dir   string // the working directory; if empty, the test's working directory is used
}

// execute runs a command and returns its exit code.
func (i invocation) execute(ctx context.Context, in io.Reader, out, errs io.Writer, args []string) int {
	return root.Run(ctx, args, &cli.Env{Process: testProcess(i.env), Bundled: bundledFiles, Dir: i.dir, In: in, Out: out, Err: errs, Now: time.Now})
}

// run runs a command to completion.
func (i invocation) run(t *testing.T, args ...string) cmdResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var out, errs syncBuffer
	code := i.execute(ctx, strings.NewReader(i.stdin), &out, &errs, args)
	if ctx.Err() != nil {
		t.Fatalf("effectd %s: %v\n%s", strings.Join(args, " "), ctx.Err(), &errs)
	}
	return cmdResult{code, out.String(), errs.String()}
}

// startInBackground starts a command in a new goroutine and returns immediately. The command is
// interrupted when the test ends.
func (i invocation) startInBackground(t *testing.T, in io.Reader, out io.WriteCloser, args ...string) *backgroundCmd {
	ctx, interrupt := context.WithCancel(context.Background())
	s := &backgroundCmd{errs: &syncBuffer{}, done: make(chan struct{}), interrupt: interrupt}
	go func() {
		defer close(s.done)
		s.code = i.execute(ctx, in, out, s.errs, args)
		_ = out.Close()
	}()
	t.Cleanup(func() {
		s.signalAndWait(t, syscall.SIGTERM)
		if errs := s.errs.String(); t.Failed() {
			t.Logf("effectd %s exited with %d, and its stderr ends with:\n%s", args[0], s.code, errs[max(0, len(errs)-4000):])
		}
	})
	return s
}

// start starts a command and waits for its first line on standard output.
func (i invocation) start(t *testing.T, args ...string) *backgroundCmd {
	t.Helper()
	out, in := io.Pipe()
	s := i.startInBackground(t, strings.NewReader(i.stdin), in, args...)
	s.awaitLine(t, watchForLine(out, "", func() {}))
	return s
}

// effectd runs an effectd command inside the test process, waits for it to finish, and returns the
// result.
func effectd(t *testing.T, args ...string) cmdResult {
	t.Helper()
	return invocation{}.run(t, args...)
}

// effectdWithStdin is like [effectd], but supplies the given text as the command's standard input.
func effectdWithStdin(t *testing.T, stdin string, args ...string) cmdResult {
	t.Helper()
	return invocation{stdin: stdin}.run(t, args...)
}

// serve starts an in-process node that listens on free ports, and waits until the node is ready.
func serve(t *testing.T, dir string, args ...string) *backgroundCmd {
	t.Helper()
	return invocation{}.start(t, serveArgs(dir, args)...).wantReady(t)
}

func serveArgs(dir string, more []string) []string {
	return append([]string{"serve", "--data", dir, "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", "--json"}, more...)
}

// A backgroundCmd is a command that runs in the background, either inside the test process or as a
// child process.
type backgroundCmd struct {
	cmd       *exec.Cmd          // nil for an in-process command
	interrupt context.CancelFunc // nil for a child process
	// the line of standard output in which the command reported that it was ready
	first string
	errs  *syncBuffer
	done  chan struct{} // closed when the command has exited
	code  int           // the exit code; valid only after done is closed
}

// watchForLine returns a channel that receives the first line containing the given text. Other
// lines are discarded, and atEOF is called at the end of the output. The channel is closed if no
// line matches.
func watchForLine(out io.Reader, words string, atEOF func()) <-chan string {
	line := make(chan string, 1)
	go func() {
		defer atEOF()
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if strings.Contains(lines.Text(), words) {
				line <- lines.Text()
				break
			}
		}
		close(line)
		_, _ = io.Copy(io.Discard, out)
	}()
	return line
}

func (c *backgroundCmd) awaitLine(t *testing.T, line <-chan string) {
	t.Helper()
	select {
	case text, ok := <-line:
		if !ok {
			t.Fatalf("the command exited with code %d before it was ready\n%s", c.wait(t), c.errs)
		}
		c.first = text
	case <-time.After(waitTimeout):
		t.Fatalf("the command did not become ready\n%s", c.errs)
	}
}

func (c *backgroundCmd) wantReady(t *testing.T) *backgroundCmd {
	t.Helper()
	if !strings.Contains(c.first, `"ready":true`) {
		t.Fatalf("the node is not ready: %s\n%s", c.first, c.errs)
	}
	return c
}

// wait waits for the command to exit, and returns its exit code.
func (c *backgroundCmd) wait(t *testing.T) int {
	t.Helper()
	select {
	case <-c.done:
	case <-time.After(waitTimeout):
		t.Fatalf("the command did not exit\n%s", c.errs)
	}
	return c.code
}

// signalAndWait sends a signal, waits for the command to exit, and returns its exit code.
func (c *backgroundCmd) signalAndWait(t *testing.T, sig syscall.Signal) int {
	t.Helper()
	switch {
	case c.cmd != nil:
		if err := c.cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
	case sig == syscall.SIGTERM, sig == syscall.SIGINT:
		c.interrupt()
	default:
		t.Fatalf("cannot send %v to a command that runs in process; use serveInChildProcess", sig)
	}
	return c.wait(t)
}

// syncBuffer collects output that a test may read while it is being written.
type syncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// newLedgerDir creates a ledger and returns its data directory.
func newLedgerDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--data", dir).want(t, 0)
	return dir
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// editFile rewrites a text file by applying the given function to its contents.
func editFile(t *testing.T, file string, change func(string) string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(change(string(text))), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// skipUnless skips a system or soak test if a required third-party program is not installed.
func skipUnless(t *testing.T, installed bool, what string) {
	t.Helper()
	if !installed {
		t.Skipf("needs %s, which .ci/run installs", what)
	}
}

// A cmdResult is the exit code and output of a command.
type cmdResult struct {
	code     int
	out, err string
}

var connectionFlagsPattern = regexp.MustCompile(` --(?:data|config|as|nats|nkey|tls-ca) [^ ;,\n]+`)

// want checks the exit code.
func (r cmdResult) want(t *testing.T, code int) cmdResult {
	t.Helper()
	if r.code != code {
		t.Fatalf("exit code %d, want %d\nstdout: %s\nstderr: %s", r.code, code, r.out, r.err)
	}
	return r
}

// wantStderr checks that standard error contains all the given strings. It ignores the connection
// flags, such as `--data`, that effectd adds to the commands it suggests.
func (r cmdResult) wantStderr(t *testing.T, words ...string) cmdResult {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(r.err, w) && !strings.Contains(connectionFlagsPattern.ReplaceAllString(r.err, ""), w) {
			t.Errorf("stderr lacks %q: %s", w, r.err)
		}
	}
	return r
}

// wantStdout checks that standard output contains all the strings.
func (r cmdResult) wantStdout(t *testing.T, words ...string) cmdResult {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(r.out, w) {
			t.Errorf("stdout lacks %q: %s", w, r.out)
		}
	}
	return r
}

// decodeJSON decodes the single line of JSON on standard output.
func decodeJSON[T any](t *testing.T, r cmdResult) T {
	t.Helper()
	var v T
	if strings.Count(r.out, "\n") != 1 {
		t.Fatalf("want one line, got %q (stderr %s)", r.out, r.err)
	}
	if err := json.Unmarshal([]byte(r.out), &v); err != nil {
		t.Fatalf("%v: %s", err, r.out)
	}
	return v
}
