package embedded_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// grantProgram knows what to do by its input.
const grantProgram = `#!/bin/sh
case "$(cat)" in
*ok*) echo "{\"id\": \"g-$EFFECTD_EFFECT_ID\"}" ;;
*denied*) echo "not allowed" >&2; exit 3 ;;
*odd*) exit 9 ;;
*left*) setsid sh -c 'echo $$ >PIDFILE.new; mv PIDFILE.new PIDFILE; exec sleep 100' & while [ ! -e PIDFILE ]; do sleep 0.01; done; echo '{"id": "g"}' ;;
*killed*) kill -9 $$ ;;
*stays*) setsid sh -c 'echo $$ >PIDFILE.new; mv PIDFILE.new PIDFILE; exec sleep 100' & exec sleep 100 ;;
*long*) echo $$ >PIDFILE.new; mv PIDFILE.new PIDFILE; exec sleep 100 ;;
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

// grants is a node with an operation that a program does; running is where that
// says who it is, if it takes long.
func grants(t *testing.T) (r *rig, program, running string) {
	t.Helper()
	dir := t.TempDir()
	program, running = filepath.Join(dir, "grant"), filepath.Join(dir, "running")
	text := strings.ReplaceAll(grantProgram, "PIDFILE", running)
	if err := os.WriteFile(program, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	r = newRig(t, newService(t))
	r.opts.ShutdownBudget = 100 * time.Millisecond
	r.write("operations/grant.yaml", strings.NewReplacer("PROGRAM", program, "SUM", string(events.DigestBytes([]byte(text)))).Replace(grantContract))
	r.start()
	r.openTask("shop", 1)
	return r, program, running
}

func (r *rig) grant(to string, wait string) wire.Effect {
	r.Helper()
	e, err := r.as("producer").Submit(r.Context(), wire.SubmitRequest{Wait: wait, TimeoutMS: patience.Milliseconds(),
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "grant", Payload: events.Raw(`{"to":"` + to + `"}`), SealedContext: sealed("r", to)}})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// What a program's end proves is what the contract says of its exit code.
func TestProgramAnswers(t *testing.T) {
	t.Parallel()
	r, program, _ := grants(t)
	done := r.grant("ok", wire.WaitTerminal)
	settledAs(t, done, events.OutcomeSucceeded)
	if done.ProviderRef != "g-"+string(done.EffectID) {
		t.Fatal(show(done))
	}
	denied := r.grant("denied", wire.WaitTerminal)
	settledAs(t, denied, events.OutcomeNoEffect)
	if denied.Evidence.Status != 3 || denied.Evidence.Rule != "outcomes[1]" {
		t.Fatal(show(denied))
	}
	unknownFor(t, r.grant("odd", wire.WaitTerminal), events.ReasonUnclassified)
	unknownFor(t, r.grant("killed", wire.WaitTerminal), events.ReasonAdapterError)
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho '{\"id\": \"x\"}'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	other := r.grant("another program", wire.WaitTerminal)
	settledAs(t, other, events.OutcomeNoEffect)
	if other.Reason != events.ReasonNotSent || !strings.Contains(other.Evidence.Detail, "SHA-256") {
		t.Fatal(show(other))
	}
}

// A program whose exit code proves nothing more has taken the job; a query tells what became of
// it. Nobody whom it has started acts after its answer, and the log says so.
func TestProgramsAnswerIsAccepted(t *testing.T) {
	t.Parallel()
	r, _, running := grants(t)
	e := r.grant("left", wire.WaitTerminal)
	settledAs(t, e, events.OutcomeSucceeded)
	if c := e.Evidence.Cleanup; e.Means != events.MeansAccepted || c == nil || !c.Over || c.Killed != 1 {
		t.Fatal(show(e))
	}
	pid, err := os.ReadFile(running)
	if err != nil {
		t.Fatal(err)
	}
	if stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat"); err == nil && !strings.Contains(string(stat), ") Z ") {
		t.Fatalf("it lives: %s", stat)
	}
	if c := r.grant("ok", wire.WaitTerminal).Evidence.Cleanup; c == nil || !c.Over || c.Killed != 0 {
		t.Fatal(c)
	}
	r.stop()
	r.verify(r.stored())
}

// A node that stops ends the programs that it runs.
func TestStopEndsPrograms(t *testing.T) {
	t.Parallel()
	r, _, running := grants(t)
	e := r.grant("long", wire.WaitNone)
	var pid []byte
	eventually(t, "the program runs", func() bool { pid, _ = os.ReadFile(running); return len(pid) > 0 })
	r.restart()
	unknownFor(t, r.ended(e.EffectID), events.ReasonShutdown)
	eventually(t, "it is dead", func() bool {
		_, err := os.Stat("/proc/" + strings.TrimSpace(string(pid)))
		return os.IsNotExist(err)
	})
}

// What a program has started in another session ends with a killed node, or when that
// starts again.
func TestNothingIsLeftOfKilledNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, _, running := grants(t)
	r.stop()
	p := r.serve()
	if _, err := p.as(t, r, "producer").Submit(t.Context(), wire.SubmitRequest{Wait: wire.WaitAdmitted,
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "grant", Payload: events.Raw(`{"to":"stays"}`), SealedContext: sealed("r", "stays")}}); err != nil {
		t.Fatal(err)
	}
	var pid []byte
	eventually(t, "it runs", func() bool { pid, _ = os.ReadFile(running); return len(pid) > 0 })
	p.kill()
	r.start()
	eventually(t, "it is dead", func() bool {
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
}

// A node that is killed takes the program with it, and nothing runs it again.
func TestKilledNodeEndsPrograms(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, _, running := grants(t)
	r.stop()
	p := r.serve()
	e, err := p.as(t, r, "producer").Submit(t.Context(), wire.SubmitRequest{Wait: wire.WaitAdmitted,
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "grant", Payload: events.Raw(`{"to":"long"}`), SealedContext: sealed("r", "long")}})
	if err != nil {
		t.Fatal(err)
	}
	var pid []byte
	eventually(t, "the program runs", func() bool { pid, _ = os.ReadFile(running); return len(pid) > 0 })
	p.kill()
	eventually(t, "it is dead", func() bool {
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ") // its new parent has not looked yet
	})
	if err := os.Remove(running); err != nil {
		t.Fatal(err)
	}
	r.start()
	unknownFor(t, r.ended(e.EffectID), events.ReasonDispatcherLost)
	if _, err := os.Stat(running); !os.IsNotExist(err) {
		t.Fatal("it ran again")
	}
}
