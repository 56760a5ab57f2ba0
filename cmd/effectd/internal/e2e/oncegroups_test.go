package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const refusedText = "ConnectionRefusedError: [Errno 111] Connection refused"

// A callOutage is a ledger whose operation "job" has unknown calls.
type callOutage struct {
	t        *testing.T
	data     string
	producer *client.Client
	node     *backgroundCmd
}

func newCallOutage(t *testing.T) *callOutage {
	data, node := startOnceLedger(t)
	producer := mustGet(client.Dial(mustGet(nodefile.Read(data))(t).NATSURL, filepath.Join(data, "keys", "producer.nk"), "main", "producer"))(t)
	t.Cleanup(func() { producer.Close() })
	return &callOutage{t, data, producer, node}
}

func (o *callOutage) do(args ...string) cmdResult {
	o.t.Helper()
	return effectd(o.t, append(args, "--data", o.data)...)
}

// fail leaves a call unknown, and returns its ID.
func (o *callOutage) fail(key, text string, ending events.Ending) string {
	o.t.Helper()
	claim := string(events.DigestBytes([]byte(key)))
	x := mustGet(client.Call[wire.BeginRequest, wire.Effect](o.t.Context(), o.producer, wire.EffectBegin,
		wire.BeginRequest{Operation: "job", Key: key, Payload: events.Raw(`{}`), Claim: claim, TaskID: "default"}))(o.t)
	mustGet(client.Call[wire.FinishRequest, wire.Effect](o.t.Context(), o.producer, wire.EffectFinish,
		wire.FinishRequest{EffectID: x.EffectID, Claim: claim, Outcome: wire.FinishUnknown, Ending: ending, Error: text}))(o.t)
	return string(x.EffectID)
}

func TestOperatorClearsAGroupWithTwoCommands(t *testing.T) {
	t.Parallel()
	o := newCallOutage(t)
	o.fail("57", "ConnectionRefusedError+sent: the retry was refused", events.EndingComplete)
	o.fail("58", "", events.EndingAbandoned)
	for i := range 57 {
		o.fail(fmt.Sprint(i), refusedText, events.EndingComplete)
	}
	shown := o.do("attention").want(t, 1).wantStdout(t, "57 ConnectionRefusedError ", "1 ConnectionRefusedError+sent", "1 untyped").out
	o.do("attention", "--json").wantStdout(t, `{"operation":"job","type":"ConnectionRefusedError","count":57}`)
	o.do("list").want(t, 0).wantStdout(t, "EXCEPTION", "ConnectionRefusedError")
	o.do("list", "--attention").want(t, 0).wantStdout(t, "ConnectionRefusedError")
	sent := decodeJSON[wire.List[wire.Effect]](t, o.do("list", "--exception", "ConnectionRefusedError+sent", "--limit", "1", "--json"))
	if len(sent.Items) != 1 || sent.Cursor != "" || len(sent.MayOmit) > 0 {
		t.Errorf("the group with a send = %+v, want one call on one complete page", sent)
	}
	for command, code := range map[string]int{"attention --as auditor": 1, "list --as auditor": 0, "export": 0, "ledger status --json": 1} {
		if r := o.do(strings.Fields(command)...).want(t, code); strings.Contains(r.out+r.err, "ConnectionRefused") {
			t.Errorf("%s shows an exception, want none:\n%s", command, r.out)
		}
	}
	o.do("list", "--exception", "untyped", "--as", "auditor").wantStderr(t, "requires the operator role")
	for _, flags := range []string{"--exception=", "--exception x --as-of 1", "--exception x --state settled"} {
		o.do(strings.Fields("list "+flags)...).want(t, 2)
	}

	list := regexp.MustCompile(`effectd (list .*) > unknown.csv`).FindStringSubmatch(shown)[1]
	file := writeFileInDir(t, t.TempDir(), "unknown.csv", effectd(t, strings.Fields(list)...).want(t, 0).out)
	settle := regexp.MustCompile(`effectd (settle .*--from .*)`).FindStringSubmatch(shown)[1]
	settle = strings.NewReplacer("unknown.csv", file, "OUTCOME", "no_effect", "TEXT", "mail.log").Replace(settle)
	r := effectdWithStdin(t, "y\n", strings.Fields(settle)...).want(t, 0).wantStdout(t, "57 settled as no_effect")
	r.wantStderr(t, "a group proves nothing", "job: 57 ConnectionRefusedError", "line 2 and 56 more")

	for i := range 59 {
		hasRun := false
		_, err := client.Once(t.Context(), "job", fmt.Sprint(i), nil, func(context.Context) (int, error) { hasRun = true; return 0, nil },
			client.WithClient(o.producer), client.WithWait(0))
		if want := i < 57; hasRun != want || (err == nil) != want {
			t.Errorf("key %d: has run = %v with the error %v, want %v", i, hasRun, err, want)
		}
	}
	o.do("verify").want(t, 0)
}

func TestOperatorTellsStatusesApart(t *testing.T) {
	t.Parallel()
	o := newCallOutage(t)
	for i, status := range []string{"HTTP 429", "HTTP 502", "HTTP 502", "HTTP 503", "from an older library"} {
		o.fail(fmt.Sprint(i), "HTTPError+sent: "+status+": failed", events.EndingComplete)
	}
	o.do("attention", "--json").wantStdout(t, `"type":"HTTPError+sent","count":5,"statuses":[{"status":502,"count":2},`)
	o.do("list").wantStdout(t, "HTTPError+sent/429")
	effectd(t, "once", "job", "curl", "--data", o.data, "--", "sh", "-c", "exit 7").want(t, 7)
	shown := o.do("attention").out
	countRows := func(r cmdResult) int { return strings.Count(r.want(t, 0).out, "\n") - 1 }
	for name, want := range map[string]int{"HTTPError+sent/429": 1, "HTTPError+sent/502": 2, "HTTPError+sent/503": 1, "HTTPError+sent/none": 1, "once.ExitError/7": 1} {
		list := regexp.MustCompile(`effectd (list .*` + regexp.QuoteMeta(name) + `.*) > unknown.csv`).FindStringSubmatch(shown)
		if list == nil || !strings.Contains(shown, fmt.Sprint(want, " ", name)) {
			t.Fatalf("attention printed:\n%s\nwant %d %s, and their export", shown, want, name)
		}
		if got := countRows(effectd(t, strings.Fields(list[1])...)); got != want {
			t.Errorf("the file of %s has %d calls, want %d", name, got, want)
		}
	}
	for name, want := range map[string]int{"HTTPError+sent": 5, "HTTPError": 0, "HTTPError/502": 0, "HTTPError+sent/50": 0, "once.ExitError": 1} {
		if got := countRows(o.do("list", "--exception", name, "--csv")); got != want {
			t.Errorf("--exception %s selects %d calls, want %d", name, got, want)
		}
	}
}

func TestSingleUnknownCallNeedsNoFile(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"": "look each up", refusedText: "1 ConnectionRefusedError"} {
		o := newCallOutage(t)
		o.fail("1", text, events.EndingAbandoned)
		if out := o.do("attention").wantStdout(t, want).out; strings.Contains(out, "unknown.csv") || strings.Contains(out, "untyped") {
			t.Errorf("attention printed:\n%s\nwant no file and no untyped group", out)
		}
	}
}

func TestSettleFromListSkipsChangedAndRunningCalls(t *testing.T) {
	t.Parallel()
	for outcome, settled := range map[string]int{"no_effect": 1, "failed": 1, "succeeded": 2} {
		t.Run(outcome, func(t *testing.T) {
			t.Parallel()
			o := newCallOutage(t)
			o.fail("ended", refusedText, events.EndingComplete)
			running, changed := o.fail("running", refusedText, events.EndingAbandoned), o.fail("changed", refusedText, events.EndingComplete)
			o.do(withEvidence("r", "settle", o.fail("settled", "", events.EndingComplete), "--outcome", "partial", "--yes")...)
			settle := []string{"settle", "--outcome", outcome, "--yes", "--json", "--from", writeFileInDir(t, t.TempDir(), "all.csv", o.do("list", "--csv").out)}
			o.do("acknowledge", changed, "--reason", "still looking")
			o.do(settle...).want(t, 2).wantStderr(t, "no evidence")
			o.do(withEvidence("r", settle...)...).want(t, 1).wantStdout(t, changed, "was not unknown").
				wantLastCounts(t, map[string]int{"settled": settled, "skipped": 4 - settled})
			if got, want := strings.Contains(o.do("list", "--state", "unknown").out, running), outcome != "succeeded"; got != want {
				t.Errorf("the running call is unknown = %v, want %v", got, want)
			}
		})
	}
}

func TestAttentionReadsABoundedNumberOfExceptions(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	o := newCallOutage(t)
	o.do("task", "amend", "default", "--budget", "effects=600", "--yes").want(t, 0)
	for i := range 503 {
		o.fail(fmt.Sprint(i), refusedText, events.EndingComplete)
	}
	o.do("attention").wantStdout(t, "500 ConnectionRefusedError", "of 3 more were not read")
	if got := strings.Count(o.do("list", "--exception", "ConnectionRefusedError", "--csv").want(t, 0).out, "\n") - 1; got != 503 {
		t.Errorf("the file has %d calls, want all 503", got)
	}
}

func TestPlaceholdersAreNotRecorded(t *testing.T) {
	t.Parallel()
	o := newCallOutage(t)
	settle := "settle " + o.fail("k", refusedText, events.EndingComplete) + " --outcome succeeded "
	for _, command := range []string{
		settle + "--source … --reference r", settle + "--source s --reference TEXT", settle + "--source s --reference r --provider-ref …",
		settle + "--source s --reference r --audit a=...", settle + `--evidence {"who":"w","source":"…","reference":"r"}`,
		"correct --run-id once:job --step k --release-key --source … --reference …", "acknowledge --run-id once:job --step k --reason TEXT",
	} {
		o.do(strings.Fields(command)...).want(t, 2).wantStderr(t, "is a placeholder")
	}
	o.do("pause", "--operation", "job", "--reason", "TEXT").want(t, 0)
}

func TestAdviceForUnknownCallsFitsItsReader(t *testing.T) {
	t.Parallel()
	o := newCallOutage(t)
	id := o.fail("1", refusedText, events.EndingComplete)
	o.fail("2", refusedText, events.EndingComplete)
	o.do("attention", "--as", "auditor").wantStdout(t, "→ look each up")
	o.do("attention", "--json").wantStdout(t, "in a worker that keeps running")
	o.do("list", "--attention", "--as", "auditor").wantStderr(t, "EFFECT --outcome OUTCOME --source TEXT --reference TEXT")
	o.do("get", id, "--as", "auditor")
	o.do(withEvidence("r", "settle", id, "--outcome", "no_effect", "--yes")...).wantStderr(t, "in a worker that keeps running")
	o.do("attention").wantStdout(t, "settled as not done")
	o.do("list", "--attention").wantStdout(t, "settled as not done")
	o.node.signalAndWait(t, syscall.SIGTERM)
	if log := o.node.errs.String(); strings.Contains(log, "Violation") {
		t.Errorf("the node's log has a violation, want none:\n%s", log)
	}
}
