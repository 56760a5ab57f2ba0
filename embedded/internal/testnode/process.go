package testnode

import (
	"bufio"
	"bytes"
	"encoding/json/v2"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Main runs the tests of a package, and fails if they leak goroutines. Call it from TestMain.
func Main(m *testing.M) {
	cleanup := tiertest.Tune()
	code := m.Run()
	testkit.RemoveBinaries()
	cleanup()
	if code == 0 {
		if err := FindLeaks(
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

// FindLeaks reports leaked goroutines. It retries, because goroutines exit slowly on a busy
// machine.
func FindLeaks(ignored ...goleak.Option) (err error) {
	for deadline := time.Now().Add(WaitTimeout / 4); ; {
		if err = goleak.Find(ignored...); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// A Process is one run of "effectd serve".
type Process struct {
	*exec.Cmd
	firstLine   chan string // receives the first line of output, then is closed
	exited      chan struct{}
	ErrorOutput *bytes.Buffer // complete once the process has exited
	Ready       embedded.Ready
}

// Launch starts "effectd serve" on the test's data directory, without waiting for it to become
// ready.
func (r *Fixture) Launch(args ...string) *Process {
	r.Helper()
	return r.LaunchCommand(append([]string{testkit.Effectd(r), "serve", "--data", r.Dir, "--listen", "127.0.0.1:0", "--json"}, args...))
}

func (r *Fixture) LaunchCommand(argv []string) *Process {
	r.Helper()
	p := &Process{Cmd: exec.Command(argv[0], argv[1:]...),
		firstLine: make(chan string, 1), exited: make(chan struct{}), ErrorOutput: &bytes.Buffer{}}
	p.Stderr = p.ErrorOutput
	out, err := p.StdoutPipe()
	if err == nil {
		err = p.Start()
	}
	Must(r, err)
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
	r.Cleanup(p.Kill)
	return p
}

// Serve starts the program and waits until it is ready to serve requests.
func (r *Fixture) Serve(args ...string) *Process {
	r.Helper()
	return r.AwaitReady(r.Launch(args...))
}

func (r *Fixture) AwaitReady(p *Process) *Process {
	r.Helper()
	line := Receive(r, "the program serves", p.firstLine)
	if line == "" {
		<-p.exited
		r.Fatalf("the process exited before it was ready\n%s", p.ErrorOutput)
	}
	if err := json.Unmarshal([]byte(line), &p.Ready); err != nil || !p.Ready.Ready {
		r.Fatalf("%s: %v", line, err)
	}
	return p
}

// Kill kills the process with SIGKILL.
func (p *Process) Kill() {
	_ = p.Process.Kill()
	<-p.exited
}

// Terminate stops the process gracefully.
func (p *Process) Terminate(t testing.TB) {
	t.Helper()
	Must(t, p.Process.Signal(syscall.SIGTERM))
	select {
	case <-p.exited:
	case <-time.After(WaitTimeout):
		t.Fatal("the process did not stop")
	}
	if code := p.ProcessState.ExitCode(); code != 0 {
		t.Fatalf("exit code %d\n%s", code, p.ErrorOutput)
	}
}

// ConnectAsUser connects as a user in the "main" tenant.
func (p *Process) ConnectAsUser(t testing.TB, r *Fixture, who string) *client.Client {
	t.Helper()
	return Dial(t, p.Ready.NATSURL, r.Dir, who)
}

// RunEffectd runs an effectd command to completion.
func (r *Fixture) RunEffectd(args ...string) (out string, code int) {
	r.Helper()
	cmd := exec.CommandContext(r.Context(), testkit.Effectd(r), args...)
	b, _ := cmd.CombinedOutput()
	return string(b), cmd.ProcessState.ExitCode()
}

// Verify audits the entries. In the system and soak tiers, it also runs "effectd verify" on the
// data directory.
func (r *Fixture) Verify(entries []events.Stored) {
	r.Helper()
	MustAudit(r, entries)
	if tiertest.Pick(true, false, false) {
		return
	}
	if out, code := r.RunEffectd("verify", "--data", r.Dir); code != 0 {
		r.Fatalf("verify: exit code %d\n%s", code, out)
	}
}
