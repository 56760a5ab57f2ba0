package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These tests cover an agent whose server has no --run-id, and moves from one task to the next.

// agentOn opens a task, and connects an agent to a server for it.
func (b *books) agentOn(task string, taskFlags ...string) *testAgent {
	b.t.Helper()
	b.do(append([]string{"task", "open", task, "-b", "USD=10", "--holder", "producer"}, taskFlags...)...).want(b.t, 0)
	return b.connectAgent(task)
}

func (b *books) connectAgent(task string, flags ...string) *testAgent {
	b.t.Helper()
	stdin, requests := io.Pipe()
	responses, stdout := io.Pipe()
	invocation{}.startInBackground(b.t, stdin, stdout, append([]string{"mcp", "--data", b.dir, "--task", task, "--profile", "ordinary"}, flags...)...)
	return connectAgentOverTransport(b.t, &sdk.IOTransport{Reader: responses, Writer: requests})
}

// payInvoice calls the tool "pay". more has the names and values of further arguments.
func (a *testAgent) payInvoice(t *testing.T, step string, cents int, more ...any) toolResult {
	t.Helper()
	arguments := map[string]any{"step": step, "payload": map[string]any{"invoice": step, "amount": cents}}
	for i := 0; i < len(more); i += 2 {
		arguments[more[i].(string)] = more[i+1]
	}
	return a.call(t, "pay", arguments)
}

// wantEarlier checks that the call was not performed, and reports the given effect as the earlier one.
func (r toolResult) wantEarlier(t *testing.T, id events.EffectID, words ...string) {
	t.Helper()
	if r.isError || r.EffectID != "" || r.Earlier == nil || r.Earlier.EffectID != id {
		t.Fatalf("result = %s, want only the earlier effect %s, and no error", r.text, id)
	}
	r.wantText(t, words...)
}

func TestAgentOnItsNextTaskRepeatsNoStep(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	k.answer(2, http.StatusInternalServerError, http.StatusCreated)
	first := k.agentOn("jan")
	paid, unknown := first.payInvoice(t, "paid", 1), first.payInvoice(t, "unknown", 2)

	k.do("task", "open", "feb", "-b", "USD=10", "--holder", "producer").want(t, 0)
	url := startMCPHTTPServer(t, k.dir, "--open-loopback", "--task", "feb", "--profile", "ordinary")
	agents := []*testAgent{k.connectAgent("feb"), connectAgentOverTransport(t, &sdk.StreamableClientTransport{Endpoint: url})}
	k.do("user", "add", "other", "--role", "producer").want(t, 0)
	for _, change := range [][]string{{"get", "jan"}, {"amend", "jan", "--holder", "other"}, {"close", "jan"}} {
		k.do(append([]string{"task"}, change...)...).want(t, 0)
		for _, a := range agents {
			a.payInvoice(t, "paid", 1).wantEarlier(t, paid.EffectID, "nothing was sent", `the task "jan"`, "succeeded")
			a.payInvoice(t, "paid", 3).wantEarlier(t, paid.EffectID, "other arguments")
			a.payInvoice(t, "unknown", 2).wantEarlier(t, unknown.EffectID, "may have happened")
			a.payInvoice(t, "paid", 1, "retry", true).wantText(t, string(paid.EffectID), `the task "jan"`)
			a.payInvoice(t, "unknown", 2, "retry", true).wantText(t, string(unknown.EffectID))
			a.call(t, "effect_status", map[string]any{"step": "paid"}).wantText(t, "succeeded", `the task "jan"`)
			a.call(t, "effect_status", map[string]any{"effect_id": unknown.EffectID}).wantText(t, "may have happened")
			a.call(t, "effect_status", nil).wantText(t, `"paid"`, `"unknown"`)
		}
	}
	agents[0].payInvoice(t, "new", 4).wantText(t, "succeeded")
	k.do("get", "--run-id", "mcp-producer-feb", "--step", "new").want(t, 0)
	k.wantPaid(1, 4)
}

func TestAgentFinishesOnItsNextTaskWhatDidNotHappen(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	k.answer(1, http.StatusPaymentRequired, http.StatusCreated)
	k.answer(2, http.StatusTooManyRequests, http.StatusCreated)
	jan, feb := k.agentOn("jan"), k.agentOn("feb")
	k.do("task", "amend", "feb", "--budget", "USD=100").want(t, 0)
	declined, throttled := jan.payInvoice(t, "declined", 1), jan.payInvoice(t, "throttled", 2)
	tooLarge, closed := jan.payInvoice(t, "too large", 1001), jan.payInvoice(t, "closed", 1002)
	follow := func(step string, cents int, id events.EffectID, argument string, value any) {
		t.Helper()
		r := feb.payInvoice(t, step, cents)
		r.wantEarlier(t, id, fmt.Sprintf("%q: ", argument))
		if strings.Contains(r.text, "unchanged") || strings.Contains(r.text, "another open task") {
			t.Errorf("result = %s, want no advice that needs the earlier task", r.text)
		}
		for range 2 {
			feb.payInvoice(t, step, cents, argument, value).wantText(t, "succeeded")
		}
		jan.payInvoice(t, step, cents)
	}
	follow("too large", 1001, tooLarge.EffectID, "replaces", tooLarge.EffectID)
	follow("throttled", 2, throttled.EffectID, "retry", true)
	k.do("task", "close", "jan").want(t, 0)
	k.awaitOutput("refused", "get", string(closed.EffectID))
	feb.call(t, "effect_status", map[string]any{"step": "closed"}).wantText(t, `"replaces"`)
	follow("closed", 1002, closed.EffectID, "replaces", closed.EffectID)
	follow("declined", 1, declined.EffectID, "replaces", declined.EffectID)
	k.wantPaid(1, 2, 1001, 1002)
	k.do("task", "get", "feb").wantStdout(t, "20.06")
}

// Version 0.10.0 could leave one step in several default runs.
func TestStepOfSeveralDefaultRunsIsNotPaidAgain(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	agents := []*testAgent{k.agentOn("a"), k.agentOn("b"), k.agentOn("c"), k.agentOn("d")}
	k.answer(1, http.StatusTooManyRequests, http.StatusCreated, http.StatusTooManyRequests, http.StatusCreated)
	var ids []string
	for _, task := range []string{"a", "b", "c"} {
		ids = append(ids, k.request("s", 1, "--task", task, "--run-id", "mcp-producer-"+task, "--wait", "terminal"))
	}
	for _, a := range agents {
		a.payInvoice(t, "s", 1, "retry", true).wantText(t, ids[1], "succeeded")
		a.payInvoice(t, "s", 1, "replaces", ids[2])
	}
	k.wantPaid(1)
}

func TestOnlyDefaultRunsShareTheirSteps(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	k.do("user", "add", "producer-x", "--role", "producer").want(t, 0)
	k.do("task", "open", "y", "-b", "USD=10", "--holder", "producer-x").want(t, 0)
	k.do("task", "open", "x-y", "-b", "USD=10", "--holder", "producer").want(t, 0)
	k.connectAgent("y", "--as", "producer-x").payInvoice(t, "s", 1)
	named := k.connectAgent("shop", "--run-id", "mcp-producer-second").payInvoice(t, "s", 2)
	own := k.connectAgent("shop")
	own.payInvoice(t, "s", 3)
	k.connectAgent("shop", "--run-id", "third").payInvoice(t, "s", 4)
	k.wantPaid(1, 2, 3, 4)
	own.call(t, "effect_status", map[string]any{"effect_id": named.EffectID}).wantText(t, "unknown_effect")
	k.do("mcp", "--task", "shop", "--run-id", "").want(t, 2).wantStderr(t, "--run-id is empty")
}

func TestServersOnTwoTasksPayAStepOnce(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	agents := []*testAgent{k.agentOn("a"), k.agentOn("b"), k.agentOn("c")}
	var want []int
	var calls sync.WaitGroup
	for cents := 1; cents <= 20; cents++ {
		want = append(want, cents)
		for _, a := range agents {
			calls.Go(func() {
				step := fmt.Sprint("s", cents)
				if r := a.payInvoice(t, step, cents); r.EffectID == "" && r.Earlier == nil {
					t.Errorf("result = %s, want an effect of the step", r.text)
				}
				a.call(t, "effect_status", map[string]any{"step": step})
			})
		}
	}
	calls.Wait()
	k.wantPaid(want...)
}

func TestCollectedStepOfAnExpiredTaskIsNotPaidAgain(t *testing.T) {
	t.Parallel()
	k := openScriptedBankWith(t, "", func(dir string) *backgroundCmd {
		editFile(t, filepath.Join(dir, "operations/pay.yaml"), strings.NewReplacer("retention: 24h", "retention: 5s", "reconcile: {resubmit_same_key: true}\n", "", "timeout: 10m", "timeout: 2s").Replace)
		writeFileInDir(t, dir, "effectd.yaml", "limits: {profile: local, effect_records: 1}\n")
		return serve(t, dir)
	})
	first := k.agentOn("jan")
	k.do("task", "amend", "jan", "--expires", "5s").want(t, 0)
	paid := first.payInvoice(t, "paid", 1)
	eventually(t, "the effect is collected", func() bool {
		return decodeJSON[wire.Effect](t, k.do("get", string(paid.EffectID), "--json")).Collected
	})
	k.agentOn("feb").payInvoice(t, "paid", 1).wantEarlier(t, paid.EffectID, "earlier task", "succeeded")
	k.wantPaid(1)
}

func TestStepThatARestoreLostIsNotPaidOnTheNextTask(t *testing.T) {
	t.Parallel()
	var node *backgroundCmd
	k := openScriptedBankWith(t, "", func(dir string) *backgroundCmd { node = serve(t, dir); return node })
	stopNode(t, node)
	old := filepath.Join(t.TempDir(), "old")
	if err := os.CopyFS(old, os.DirFS(k.dir)); err != nil {
		t.Fatal(err)
	}
	node = serve(t, k.dir)
	id := k.request("lost", 1, "--run-id", "mcp-producer-shop", "--wait", "terminal")
	key := decodeJSON[wire.Effect](t, k.do("get", id, "--json")).IdempotencyKey
	stopNode(t, node)
	k.dir = old
	k.do("recover", "--accept-loss").want(t, 0)
	k.listAsSent(string(key))
	serve(t, k.dir)
	k.agentOn("feb").payInvoice(t, "lost", 1).wantText(t, "the action may have happened", "Do not do it again")
	k.wantPaid(1)
}
