package e2e

import (
	"bytes"
	"encoding/json/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// startOnceLedger serves a ledger with the operation "job", and returns its data directory.
func startOnceLedger(t *testing.T) (string, *backgroundCmd) {
	data := filepath.Join(t.TempDir(), cli.DefaultDataDir)
	effectd(t, "init", "--data", data).want(t, 0)
	writeFileInDir(t, data, "operations/job.yaml", "{name: job, version: 1, payload: plain, timeout: 1h, adapter: {kind: caller}}")
	node := serve(t, data)
	effectd(t, "task", "open", "default", "-b", "effects=100", "--holder", "producer", "--data", data).want(t, 0)
	return data, node
}

func TestOnceCommand(t *testing.T) {
	t.Parallel()
	data, node := startOnceLedger(t)
	in := invocation{dir: filepath.Join(filepath.Dir(data), "below"), stdin: "input "}
	if err := os.Mkdir(in.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	once := func(key, script string) cmdResult {
		t.Helper()
		return in.run(t, "once", "job", key, "--nothing-done", "75", "--", "sh", "-c", "printf "+key+" >>runs; "+script, "hunter2")
	}
	const echo = `cat; echo "$EFFECTD_IDEMPOTENCY_KEY"`
	first := once("a", echo).want(t, 0)
	x := decodeJSON[wire.Effect](t, effectd(t, "get", "--json", "--run-id", "once:job", "--step", "a", "--data", data))
	if want := "input " + string(x.IdempotencyKey) + "\n"; first.out != want || first.err != "" {
		t.Errorf("output = %q and %q, want only %q", first.out, first.err, want)
	}
	once("a", echo).want(t, 0).wantStderr(t, "already ran at 2")
	once("a", "true").want(t, 1).wantStderr(t, "another command line")

	writeFileInDir(t, data, "token", effectd(t, "user", "token", "producer", "--data", data).want(t, 0).out)
	once("b", "exit 9").want(t, 9).wantStderr(t, "unknown", "effectd settle", "--outcome OUTCOME --source TEXT --reference TEXT")
	once("b", "exit 9").want(t, 3).wantStderr(t, "do not use another key")
	once("c", "exit 75").want(t, 75).wantStderr(t, "nothing was done")
	once("c", "exit 75").want(t, 75)
	ambiguous := []string{"--data", data, "--run-id", "once:job", "--step", "c#2"}
	effectd(t, append([]string{"get"}, ambiguous...)...).want(t, 0)
	in.run(t, "once", "job", "c#2", "--", "sh", "-c", `echo "$EFFECTD_DATA"; exit 9`).want(t, 9).wantStdout(t, data)
	for _, command := range [][]string{{"get"}, {"revoke"}, withEvidence("r", "settle", "--outcome", "succeeded")} {
		effectd(t, append(command, ambiguous...)...).want(t, 1).wantStderr(t, "ambiguous", "pass the effect ID")
	}
	for _, command := range []string{"true --wait 5s", "true -h"} {
		in.run(t, strings.Fields("once job e "+command)...).want(t, 2).wantStderr(t, "put -- before")
	}
	for command, text := range map[string]string{
		"job -- sh send.sh": "may be unset", "job -- true": "may be unset", "-- sh -c true": "may be unset", "job -- sh -h": "may be unset",
		"--task job e -- sh send.sh": "may be unset", "job e true -- x": "quote a key", "job e --": "command", "job e --wait=-1s -- true": "--wait",
		"job e --declined 256 -- true": "--declined", "job e --declined 7 --nothing-done 6,7 -- true": "both list 7",
	} {
		in.run(t, strings.Fields("once "+command)...).want(t, 2).wantStderr(t, text)
	}
	for _, args := range [][]string{{"", "e", "--", "true"}, {"job", " ", "--", "true"}, {"job", "e", "--", ""}} {
		in.run(t, append([]string{"once"}, args...)...).want(t, 2).wantStderr(t, "is empty")
	}
	in.run(t, "once", "job", "--", "-5", "true").want(t, 0)
	in.run(t, "once", "--wait", "1s", "job", "dashes", "--", "true", "--", "-h").want(t, 0)
	decline := func() string {
		return in.run(t, "once", "job", "card", "--declined", "76", "--", "sh", "-c", echo+"; exit 76").want(t, 76).wantStderr(t, "declined", "use the same key").out
	}
	if first, second := decline(), decline(); first == second {
		t.Errorf("output = %q after a decline, want a new idempotency key", second)
	}
	in.run(t, "once", "absent", "e", "--", "true").want(t, 1).wantStderr(t, "\nname: absent\nversion: 1\n")
	in.run(t, "once", "job", "d", "--", "./hunter2").want(t, 127).wantStderr(t, "nothing was done")
	once("d", "true").want(t, 0)
	once("", "true").want(t, 2).wantStderr(t, "key")
	in.run(t, "once", "job", "e", "--nothing-done", "0", "--", "true").want(t, 2)
	in.run(t, "once", "job", "e", "--task", "absent", "--", "true").want(t, 1).wantStderr(t, "unknown_task")
	if log := effectd(t, "export", "--data", data).want(t, 0).wantStdout(t, "pbkdf2:").out; strings.Contains(log, "hunter2") {
		t.Error("the log contains a command line, want only digests")
	}

	stopNode(t, node)
	effectd(t, append([]string{"history"}, ambiguous...)...).want(t, 1).wantStderr(t, "ambiguous")
	once("f", "true").want(t, 4).wantStderr(t, "effectd dev")
	effectd(t, "once", "--data", in.dir, "job", "f", "--", "true").want(t, 4).wantStderr(t, "EFFECTD_DATA", "effectd dev")
	if got := readFile(t, filepath.Join(in.dir, "runs")); got != "abccd" {
		t.Errorf("runs = %q, want abccd", got)
	}
}

func TestOnceCommandWaitsForLocalNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	data, node := startOnceLedger(t)
	stopNode(t, node)
	once := func(wait string) cmdResult {
		return runChildProgram(t, "env", "EFFECTD_NODE_WAIT="+wait, testkit.Effectd(t), "once", "--data", data, "job", "k", "--", "true")
	}
	once("0").want(t, 4)
	start := time.Now()
	once("2s").want(t, 4)
	if waited := time.Since(start); waited < 2*time.Second {
		t.Errorf("waited %v, want at least 2s", waited)
	}
	serve(t, data)
	once("soon").want(t, 2).wantStderr(t, "EFFECTD_NODE_WAIT")
	once("0").want(t, 0)
}

func TestOnceCommandAcrossProcesses(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	binary := testkit.Effectd(t)
	data, node := startOnceLedger(t)
	args := func(key string, command ...string) []string {
		return append([]string{"once", "--data", data, "--nothing-done", "75,143", "--wait", "0s", "job", key, "--"}, command...)
	}
	nested := func(outer, inner string) []string {
		return append(args(outer, binary), args(inner, "sh", "-c", "exit 75")...)
	}
	runBinary(t, nested("outer", "inner")...).want(t, 75).wantStderr(t, "a nested call may have acted")
	runBinary(t, nested("outer", "inner")...).want(t, 3)
	runBinary(t, nested("self", "self")...).want(t, 3).wantStderr(t, "called itself")
	hints := runBinary(t, args("parent", binary, "once", "job", "child", "--", "false")...).want(t, 1).err
	if got := strings.Count(hints, "effectd settle --data "+data); got != 2 {
		t.Errorf("%d hints have --data, want those of both commands:\n%s", got, hints)
	}

	sleeper := args("signal", "sh", "-c", "echo started; exec sleep 600")
	running := startChildProcess(t, exec.Command(binary, sleeper...))
	stopNode(t, node)
	serve(t, data) // on another port
	runBinary(t, sleeper...).want(t, 3).wantStderr(t, "in progress", "its deadline, 2")
	if code := running.signalAndWait(t, syscall.SIGTERM); code != 143 {
		t.Errorf("exit code = %d, want 143\n%s", code, running.errs)
	}
	runBinary(t, sleeper...).want(t, 3).wantStderr(t, "the outcome is unknown")
}

func TestOperatorIsToldOnlyWhatWorksForACall(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	writeFileInDir(t, b.dir, "operations/own.yaml", "{name: own, version: 1, payload: protected, adapter: {kind: caller}}")
	b.do("policy", "apply").want(t, 0)
	token := decodeJSON[map[string]any](t, b.do("user", "token", "producer", "--json"))["token"].(string)
	post := func(verb wire.Verb, body any) (x wire.Effect) {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, b.api+"/v1/"+string(verb), bytes.NewReader(events.CanonicalOf(body)))
		r.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
		reply, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer reply.Body.Close()
		if err := json.UnmarshalRead(reply.Body, &x); err != nil || reply.StatusCode != http.StatusOK {
			t.Fatalf("%s: status %d and error %v, want an effect", verb, reply.StatusCode, err)
		}
		return x
	}
	perform := func(o events.Outcome) string {
		claim := string(events.DigestOf(o))
		x := post(wire.EffectBegin, wire.BeginRequest{Operation: "own", Key: string(o), Payload: events.Raw("{}"), Claim: claim, TaskID: "shop"})
		return string(post(wire.EffectFinish, wire.FinishRequest{EffectID: x.EffectID, Claim: claim, Outcome: o, Error: "card 4242 failed"}).EffectID)
	}

	for _, args := range [][]string{{"get", perform(events.OutcomeFailed)}, {"get", perform(events.OutcomeNoEffect)}, {"attention"}, {"list", "--not-done"}} {
		r := b.do(args...)
		text := r.out + r.err
		if !strings.Contains(text, "again with the same key") || strings.Contains(text, "submit") || strings.Contains(text, "effectd retry") {
			t.Errorf("%v printed:\n%s\nwant another call as the only remedy", args, text)
		}
	}
	b.do(withEvidence("returned", "correct", perform(events.OutcomeSucceeded), "--release-key", "--yes")...).wantStderr(t, "call the function again")
	running := post(wire.EffectBegin, wire.BeginRequest{Operation: "own", Key: "k", Payload: events.Raw("{}"), Claim: string(events.DigestOf("k")), TaskID: "shop"})
	b.do("get", string(running.EffectID)).want(t, 0).wantStdout(t, "deadline").wantStderr(t, "becomes unknown", "--outcome OUTCOME")
	unknown := perform(wire.FinishUnknown)
	b.do("response", unknown).want(t, 0).wantStdout(t, "card 4242 failed")
	if log := b.do("history", unknown, "--json").want(t, 0).out; strings.Contains(log, "card 4242") {
		t.Errorf("history = %s, want it without the error's text", log)
	}
	for _, outcome := range []string{"no_effect", "failed"} {
		b.do(withEvidence("none", "settle", unknown, "--outcome", outcome)...).want(t, 1).wantStderr(t, "only if its process and all its children have ended")
	}
}
