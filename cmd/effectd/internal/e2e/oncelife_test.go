package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func openProducer(t *testing.T, data string) client.OnceOption {
	c, err := client.Open(t.Context(), client.Config{Data: data, User: "producer"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return client.WithClient(c)
}

func TestEveryViewNamesTheProcessOfALivingCall(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	data, _ := startOnceLedger(t)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", data)...) }
	writeFileInDir(t, data, "operations/slow.yaml", "{name: slow, version: 1, timeout: 1s, adapter: {kind: caller}, payload: protected, exposes: [cents]}")
	do("policy", "apply").want(t, 0)
	producer, payload := openProducer(t, data), map[string]any{"cents": 1400, "card": "hidden"}
	var x wire.Effect
	_, err := client.Once(t.Context(), "slow", "k", payload, func(ctx context.Context) (string, error) {
		id, where := string(x.EffectID), fmt.Sprintf("may still be running in process %d on ", os.Getpid())
		do("get", id).wantStdout(t, where).wantStderr(t, where, "its process and all its children have ended")
		eventually(t, "the call is unknown", func() bool { return do("get", id).code == 3 })
		statement := filepath.Join(t.TempDir(), "sent.csv")
		writeFileInDir(t, filepath.Dir(statement), "sent.csv", "key\nother\n")
		for _, args := range [][]string{{"get", id}, {"list"}, {"list", "--attention"}, {"history", id}, {"attention"},
			withEvidence("none", "settle", id, "--outcome", "no_effect"), {"match", statement, "--operation", "slow", "--by", "step", "--key-column", "key"}} {
			r := do(args...)
			if text := r.out + r.err; !strings.Contains(text, where) || !strings.Contains(text, "its process and all its children have ended") {
				t.Errorf("%v printed:\n%s\nwant the process, and the condition for settling", args, text)
			}
		}
		eventually(t, "a repeat waits for the function", func() bool {
			_, err := client.Once(t.Context(), "slow", "k", payload, func(context.Context) (string, error) { panic("a second run") }, producer, client.WithWait(0))
			return errors.Is(err, client.ErrInProgress) && strings.Contains(err.Error(), where)
		})
		return "", errors.New("no answer\nfrom the bank")
	}, producer, client.WithSnapshot(&x))
	if x.State != wire.StateUnknown {
		t.Fatalf("state = %s (%v), want unknown", x.State, err)
	}

	id := string(x.EffectID)
	if r := do("get", id).wantStdout(t, "cents 1400", "no answer", "from the bank"); strings.Contains(r.out+r.err, "still be running") {
		t.Errorf("get printed:\n%s%s\nwant no running function after its report", r.out, r.err)
	}
	do("get", id, "--json").wantStdout(t, `"arguments":{"cents":1400}`, `"exception":"errors.errorString: no answer\nfrom the bank"`, `"state":"unknown"`)
	if r := do("get", id, "--as", "auditor").want(t, 3); strings.Contains(r.out+r.err, "no answer") || strings.Contains(r.err, "warning") {
		t.Errorf("an auditor got:\n%s%s\nwant neither the exception nor a warning", r.out, r.err)
	}
}

func TestConclusiveCheckRunsACallAgain(t *testing.T) {
	t.Parallel()
	data, _ := startOnceLedger(t)
	writeFileInDir(t, data, "operations/pay.yaml",
		"{name: pay, version: 1, payload: plain, adapter: {kind: caller}, reconcile: {by_caller: true, not_found_is_conclusive: true, settling_window: 1s}}")
	effectd(t, "policy", "apply", "--data", data).want(t, 0)
	producer := openProducer(t, data)
	var keys []string
	call := func(key string, result error) error {
		_, err := client.Once(t.Context(), "pay", key, nil, func(ctx context.Context) (int64, error) {
			keys = append(keys, client.IdempotencyKey(ctx))
			return 1 << 60, result
		}, producer, client.WithCheck(func(context.Context) (int64, bool, error) { return 0, false, client.ErrNotFound }))
		return err
	}
	call("canceled", context.Canceled)
	call("timed out", context.DeadlineExceeded)
	var err error
	eventually(t, "the settling window has passed", func() bool {
		err = call("timed out", nil)
		return !errors.Is(err, client.ErrTryLater)
	})
	if err := errors.Join(err, call("timed out", nil)); err != nil || len(keys) != 3 || keys[1] != keys[2] {
		t.Errorf("idempotency keys = %v with error %v, want one more run with the same key", keys, err)
	}
	if err := call("canceled", nil); !errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, client.ErrTryLater) {
		t.Errorf("error = %v, want a canceled call to stay unknown", err)
	}
}

func TestOwedCallRunsAfterARestore(t *testing.T) {
	t.Parallel()
	original, node := startOnceLedger(t)
	once := func(data, key string) cmdResult {
		return invocation{stdin: map[bool]string{true: "75", false: "0"}[data == original] + "\n"}.run(t,
			"once", "--data", data, "--nothing-done", "75", "job", key, "--", "sh", "-c", "read code; echo ran; exit $code")
	}
	once(original, "owed").want(t, 75)
	once(original, "also owed").want(t, 75)
	once(original, "paid in the gap").want(t, 75)
	stopNode(t, node)
	data := filepath.Join(t.TempDir(), "restored")
	if err := os.CopyFS(data, os.DirFS(original)); err != nil {
		t.Fatal(err)
	}
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", data)...) }
	do("ledger", "confirm-place", "--allow", "job").want(t, 0)
	serve(t, data)

	do("list", "--search", "begun").wantStderr(t, "history was lost")
	do("diff", "1").wantStdout(t, "was lost")
	do("list", "--until", "1h").wantStdout(t, "no effects")
	id := string(decodeJSON[wire.Effect](t, do("get", "--json", "--run-id", "once:job", "--step", "owed")).EffectID)
	remedy := id + " --replace"
	once(data, "owed").want(t, 3).wantStderr(t, remedy)
	do("get", id).wantStderr(t, remedy)
	do("attention").wantStdout(t, "free each key", "--replace --operation job")
	do("retry", id, "--replace", "--yes").want(t, 0)
	once(data, "owed").want(t, 0).wantStdout(t, "ran")

	// A list stops the calls that it has, and clears the others.
	writeFileInDir(t, original, "sent", "paid in the gap\nbegun in the gap\n")
	do("ledger", "confirm-place", "--allow", "job", "--already-sent", filepath.Join(original, "sent")).want(t, 0)
	for _, key := range []string{"paid in the gap", "begun in the gap"} {
		once(data, key).want(t, 1).wantStderr(t, "already done", "already sent")
		do("get", "--run-id", "once:job", "--step", key).wantStderr(t, "already sent")
	}
	once(data, "also owed").want(t, 0).wantStdout(t, "ran")
}

// A node that rejects signs of life and a report's ending still records the call, which runs once.
func TestOnceIsSafeWithAnOldNode(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	released, data := release6.build(t), filepath.Join(t.TempDir(), "data")
	runChildProgram(t, released, "init", "--data", data).want(t, 0)
	writeFileInDir(t, data, "operations/job.yaml", "{name: job, version: 1, payload: plain, adapter: {kind: caller}, reconcile: {by_caller: true}}")
	startChildProcess(t, exec.Command(released, "serve", "--json", "--data", data, "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0")).wantReady(t)
	runChildProgram(t, released, "task", "open", "default", "-b", "effects=100", "--holder", "producer", "--data", data).want(t, 0)
	producer := openProducer(t, data)
	var x wire.Effect
	call := func() error {
		_, err := client.Once(t.Context(), "job", "k", map[string]int64{"id": 1 << 60}, func(context.Context) (int, error) { return 0, errors.New("boom") },
			producer, client.WithSnapshot(&x), client.WithCheck(func(context.Context) (int, bool, error) { return 0, false, client.ErrNotFound }))
		return err
	}
	call()
	if err := call(); !errors.Is(err, client.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "upgrade it") {
		t.Errorf("error = %v, want an unknown outcome that asks for an upgrade", err)
	}
	runChildProgram(t, released, "get", string(x.EffectID), "--data", data).want(t, 3).wantStdout(t, "unknown", "1152921504606846976")
	effectd(t, "get", string(x.EffectID), "--data", data).want(t, 1).wantStderr(t, "effectd/0.6.0", "upgrade the node")
}
