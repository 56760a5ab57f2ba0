package effecttest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// grantProgram is a script whose behavior depends on its input. It writes PIDs with a shell builtin,
// because a separate command could still be running when the leftover processes are counted.
const grantProgram = `#!/bin/sh
case "$(cat)" in
*ok*) echo "{\"id\": \"g-$EFFECTD_EFFECT_ID\"}" ;;
*denied*) echo "not allowed" >&2; exit 3 ;;
*odd*) exit 9 ;;
*left*) setsid sh -c 'echo $$ >PIDFILE; exec sleep 100' & while [ ! -s PIDFILE ]; do sleep 0.01; done; echo '{"id": "g"}' ;;
*killed*) kill -9 $$ ;;
*stays*) setsid sh -c 'echo $$ >PIDFILE; exec sleep 100' & exec sleep 100 ;;
*long*) echo $$ >PIDFILE; exec sleep 100 ;;
esac
`

const grantContract = `
name: grant
version: 1
input: {type: object, required: [to], additionalProperties: false, properties: {to: {type: string}}}
resource: user/${payload.to}
exposes: [to]
timeout: 30s
adapter: {kind: exec, argv: [PROGRAM, "--"], sha256: SUM}
outcomes:
  - {when: response.status == 0, outcome: succeeded, provider_ref: response.json.id}
  - {when: 'response.status == 3 && response.headers["stderr"].contains("not allowed")', outcome: no_effect}
`

// newExecFixture returns a node with an operation that runs grantProgram, along with two paths: the
// program's own path, and the path of the file to which the program writes the PID of any
// long-running process.
func newExecFixture(t *testing.T) (r *testnode.Fixture, program, running string) {
	t.Helper()
	dir := t.TempDir()
	program, running = filepath.Join(dir, "grant"), filepath.Join(dir, "running")
	text := strings.ReplaceAll(grantProgram, "PIDFILE", running)
	if err := os.WriteFile(program, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	r = testnode.New(t, testnode.NewService(t))
	r.Opts.ShutdownBudget = 100 * time.Millisecond
	r.WriteFile("operations/grant.yaml", strings.NewReplacer("PROGRAM", program, "SUM", string(events.DigestBytes([]byte(text)))).Replace(grantContract))
	r.Start()
	r.OpenTask("shop", 1)
	return r, program, running
}

func submitGrant(r *testnode.Fixture, to string, wait string) wire.Effect {
	r.Helper()
	e, err := r.UserClient("producer").Submit(r.Context(), wire.SubmitRequest{Wait: wait, TimeoutMS: testnode.WaitTimeout.Milliseconds(),
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "grant", Payload: events.Raw(`{"to":"` + to + `"}`), SealedContext: testnode.NewSealedContext("r", to)}})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// A program's outcome is determined by the contract's exit code rules.
func TestProgramExitCodeDeterminesOutcome(t *testing.T) {
	t.Parallel()
	r, program, _ := newExecFixture(t)
	done := submitGrant(r, "ok", wire.WaitTerminal)
	testnode.WantSettled(t, done, events.OutcomeSucceeded)
	if done.ProviderRef != "g-"+string(done.EffectID) {
		t.Fatal(testnode.FormatEffect(done))
	}
	denied := submitGrant(r, "denied", wire.WaitTerminal)
	testnode.WantSettled(t, denied, events.OutcomeNoEffect)
	if denied.Evidence.Status != 3 || denied.Evidence.Rule != "outcomes[1]" {
		t.Fatal(testnode.FormatEffect(denied))
	}
	testnode.WantUnknown(t, submitGrant(r, "odd", wire.WaitTerminal), events.ReasonUnclassified)
	testnode.WantUnknown(t, submitGrant(r, "killed", wire.WaitTerminal), events.ReasonAdapterError)
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho '{\"id\": \"x\"}'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	other := submitGrant(r, "another program", wire.WaitTerminal)
	testnode.WantSettled(t, other, events.OutcomeNoEffect)
	if other.Reason != events.ReasonNotSent || !strings.Contains(other.Evidence.Detail, "SHA-256") {
		t.Fatal(testnode.FormatEffect(other))
	}
}

// By default, a successful exit means only that the job was accepted. Any child processes that are
// still running when the program exits are killed, and the evidence records that they were killed.
func TestProgramChildrenAreKilled(t *testing.T) {
	t.Parallel()
	r, _, running := newExecFixture(t)
	e := submitGrant(r, "left", wire.WaitTerminal)
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if c := e.Evidence.Cleanup; e.Means != events.MeansAccepted || c == nil || !c.Over || c.Killed != 1 {
		t.Fatalf("effect = %s, want it accepted, with all processes ended and 1 killed", testnode.FormatEffect(e))
	}
	pid, err := os.ReadFile(running)
	if err != nil {
		t.Fatal(err)
	}
	if stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat"); err == nil && !strings.Contains(string(stat), ") Z ") {
		t.Fatalf("the child process is still running: %s", stat)
	}
	if c := submitGrant(r, "ok", wire.WaitTerminal).Evidence.Cleanup; c == nil || !c.Over || c.Killed != 0 {
		t.Fatalf("cleanup = %+v, want all processes ended and none killed", c)
	}
	r.Stop()
	r.Verify(r.ReadStoredLog())
}

// When a node shuts down, it kills any programs that it is still running.
func TestShutdownKillsRunningPrograms(t *testing.T) {
	t.Parallel()
	r, _, running := newExecFixture(t)
	e := submitGrant(r, "long", wire.WaitNone)
	var pid []byte
	testnode.Eventually(t, "the program runs", func() bool { pid, _ = os.ReadFile(running); return len(pid) > 0 })
	r.Restart()
	testnode.WantUnknown(t, r.AwaitOutcome(e.EffectID), events.ReasonShutdown)
	testnode.Eventually(t, "the process has exited", func() bool {
		_, err := os.Stat("/proc/" + strings.TrimSpace(string(pid)))
		return os.IsNotExist(err)
	})
}

// If a node is killed, a child process that has moved to its own session is killed too, either
// immediately or the next time the node starts.
func TestKilledNodeLeavesNoProcesses(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, _, running := newExecFixture(t)
	r.Stop()
	p := r.Serve()
	if _, err := p.ConnectAsUser(t, r, "producer").Submit(t.Context(), wire.SubmitRequest{Wait: wire.WaitAdmitted,
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "grant", Payload: events.Raw(`{"to":"stays"}`), SealedContext: testnode.NewSealedContext("r", "stays")}}); err != nil {
		t.Fatal(err)
	}
	var pid []byte
	testnode.Eventually(t, "the child process runs", func() bool { pid, _ = os.ReadFile(running); return len(pid) > 0 })
	p.Kill()
	r.Start()
	testnode.Eventually(t, "the process has exited", func() bool {
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
}

// Killing a node also kills the program that it is running, and the program is not run again after
// a restart.
func TestKillingNodeKillsItsPrograms(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, _, running := newExecFixture(t)
	r.Stop()
	p := r.Serve()
	e, err := p.ConnectAsUser(t, r, "producer").Submit(t.Context(), wire.SubmitRequest{Wait: wire.WaitAdmitted,
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "grant", Payload: events.Raw(`{"to":"long"}`), SealedContext: testnode.NewSealedContext("r", "long")}})
	if err != nil {
		t.Fatal(err)
	}
	var pid []byte
	testnode.Eventually(t, "the program runs", func() bool { pid, _ = os.ReadFile(running); return len(pid) > 0 })
	p.Kill()
	testnode.Eventually(t, "the process has exited", func() bool {
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
		// Accept a zombie that has not been reaped yet.
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
	if err := os.Remove(running); err != nil {
		t.Fatal(err)
	}
	r.Start()
	testnode.WantUnknown(t, r.AwaitOutcome(e.EffectID), events.ReasonDispatcherLost)
	if _, err := os.Stat(running); !os.IsNotExist(err) {
		t.Fatal("the program ran again")
	}
}
