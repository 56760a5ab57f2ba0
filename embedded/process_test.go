package embedded_test

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	"go.uber.org/goleak"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
)

// binDir is the directory that contains the built binaries. It is empty until a test needs a
// binary.
var binDir string

func TestMain(m *testing.M) {
	cleanup := tiertest.Tune()
	code := m.Run()
	os.RemoveAll(binDir)
	cleanup()
	if code == 0 {
		if err := findLeaks(
			// Pebble leaks these goroutines when it fails to open a store.
			goleak.IgnoreAnyFunction("github.com/cockroachdb/pebble/v2.(*ConcurrencyLimitScheduler).periodicGranter"),
			goleak.IgnoreAnyFunction("github.com/cockroachdb/pebble/v2.(*cleanupManager).mainLoop"),
			// A NATS server leaks these goroutines if a stream is created during shutdown.
			goleak.IgnoreAnyFunction("github.com/nats-io/nats-server/v2/server.(*fileStore).flushStreamStateLoop"),
			goleak.IgnoreAnyFunction("github.com/nats-io/nats-server/v2/server.(*msgBlock).flushLoop"),
			goleak.IgnoreAnyFunction("github.com/nats-io/nats-server/v2/server.(*consumerFileStore).flushLoop"),
			// If a stream is created during shutdown, its file store also leaks the goroutine that
			// updates the NATS server's shared clock.
			goleak.IgnoreAnyFunction("github.com/nats-io/nats-server/v2/server/ats.Register.func1"),
		); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// findLeaks reports leaked goroutines. It retries, because goroutines exit slowly on a busy
// machine.
func findLeaks(ignored ...goleak.Option) (err error) {
	for deadline := time.Now().Add(waitTimeout / 4); ; {
		if err = goleak.Find(ignored...); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// buildEffectdOnce builds effectd once and returns its path.
var buildEffectdOnce = sync.OnceValues(func() (string, error) {
	if err := createBinDir(); err != nil {
		return "", err
	}
	file := filepath.Join(binDir, "effectd")
	if out, err := exec.Command("go", "build", "-o", file, "../cmd/effectd").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build: %w\n%s", err, out)
	}
	return file, nil
})

var createBinDir = sync.OnceValue(func() (err error) {
	if tiertest.Pick(true, false, false) {
		return errors.New("a test that runs the program must call tiertest.System first")
	}
	binDir, err = os.MkdirTemp("", "embedded-test-")
	return err
})

// A process is one run of "effectd serve".
type process struct {
	*exec.Cmd
	firstLine chan string // receives the first line of output, then is closed
	exited    chan struct{}
	stderr    *bytes.Buffer // complete once the process has exited
	ready     embedded.Ready
}

// launch starts "effectd serve" on the test's data directory, without waiting for it to become
// ready.
func (r *fixture) launch(args ...string) *process {
	r.Helper()
	file, err := buildEffectdOnce()
	if err != nil {
		r.Fatal(err)
	}
	return r.launchCommand(append([]string{file, "serve", "--data", r.dir, "--listen", "127.0.0.1:0", "--json"}, args...))
}

func (r *fixture) launchCommand(argv []string) *process {
	r.Helper()
	p := &process{Cmd: exec.Command(argv[0], argv[1:]...),
		firstLine: make(chan string, 1), exited: make(chan struct{}), stderr: &bytes.Buffer{}}
	p.Stderr = p.stderr
	out, err := p.StdoutPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		r.Fatal(err)
	}
	go func() {
		defer close(p.exited)
		lines := bufio.NewScanner(out)
		if lines.Scan() {
			p.firstLine <- lines.Text()
		}
		close(p.firstLine)
		for lines.Scan() {
		}
		_ = p.Wait()
	}()
	r.Cleanup(p.kill)
	return p
}

// serve starts the program and waits until it is ready to serve requests.
func (r *fixture) serve(args ...string) *process {
	r.Helper()
	return r.awaitReady(r.launch(args...))
}

func (r *fixture) awaitReady(p *process) *process {
	r.Helper()
	line := receive(r, "the program serves", p.firstLine)
	if line == "" {
		<-p.exited
		r.Fatalf("the process exited before it was ready\n%s", p.stderr)
	}
	if err := json.Unmarshal([]byte(line), &p.ready); err != nil || !p.ready.Ready {
		r.Fatalf("%s: %v", line, err)
	}
	return p
}

// kill kills the process with SIGKILL.
func (p *process) kill() {
	_ = p.Process.Kill()
	<-p.exited
}

// terminate stops the process gracefully.
func (p *process) terminate(t testing.TB) {
	t.Helper()
	if err := p.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	select {
	case <-p.exited:
	case <-time.After(waitTimeout):
		t.Fatal("the process did not stop")
	}
	if code := p.ProcessState.ExitCode(); code != 0 {
		t.Fatalf("exit code %d\n%s", code, p.stderr)
	}
}

// connectAsUser connects as a user in the "main" tenant.
func (p *process) connectAsUser(t testing.TB, r *fixture, who string) *client.Client {
	t.Helper()
	return dial(t, p.ready.NATSURL, r.dir, who)
}

// runEffectd runs an effectd command to completion.
func (r *fixture) runEffectd(args ...string) (out string, code int) {
	r.Helper()
	file, err := buildEffectdOnce()
	if err != nil {
		r.Fatal(err)
	}
	cmd := exec.CommandContext(r.Context(), file, args...)
	b, _ := cmd.CombinedOutput()
	return string(b), cmd.ProcessState.ExitCode()
}

// verify audits the entries. In the system and soak tiers, it also runs "effectd verify" on the
// data directory.
func (r *fixture) verify(entries []events.Stored) {
	r.Helper()
	mustAudit(r, entries)
	if tiertest.Pick(true, false, false) {
		return
	}
	if out, code := r.runEffectd("verify", "--data", r.dir); code != 0 {
		r.Fatalf("verify: exit code %d\n%s", code, out)
	}
}
