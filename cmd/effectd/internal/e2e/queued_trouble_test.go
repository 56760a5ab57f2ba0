package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func (k *scriptedBank) setQuota(n int) {
	k.t.Helper()
	editFile(k.t, filepath.Join(k.dir, "effectd.yaml"), func(text string) string {
		return strings.Replace(text, "\nlimits:\n", fmt.Sprintf("\nlimits:\n  prepared_per_principal: %d\n", n), 1)
	})
	k.do("policy", "apply").want(k.t, 0)
}

// freeQuota runs the remedy of the item for a full quota, whose message must contain the text.
func (k *scriptedBank) freeQuota(text string) cmdResult {
	k.t.Helper()
	a := decodeJSON[wire.Attention](k.t, k.awaitOutput("prepared_per_principal", "attention", "--json"))
	for _, item := range a.Items {
		if strings.Contains(item.Summary, "prepared_per_principal") && strings.Contains(item.Message, text) {
			return k.do(strings.Fields(item.Remedy)[1:]...).want(k.t, 0)
		}
	}
	k.t.Fatalf("items = %+v, want a full quota with %q", a.Items, text)
	return cmdResult{}
}

func TestLoopPastOneResourcesLimitDoesNotStopTheQueue(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, keepTrying)
	k.setQuota(4)
	k.do("task", "amend", "shop", "--limit", "usd_cents=10/24h/resource").want(t, 0)
	k.submitAmount("large", "large", 11, "--queue").want(t, 0)
	for n := range 6 {
		k.submitAmount(fmt.Sprint(n), "loop", 10, "--queue").want(t, 0)
	}
	k.submitAmount("healthy", "healthy", 1, "--queue").want(t, 0)
	k.awaitOutput("succeeded", "get", "--run-id", "r", "--step", "healthy")
	k.awaitSuccess("0")
	k.submitAmount("direct", "loop", 10).want(t, 1).wantStderr(t, "limit_exceeded", "no effect was created")
	k.do("attention").want(t, 1).wantStdout(t, "2 denied", "the quota has 3 effects")

	for _, flags := range [][]string{{"--state", "permitted"}, {"--state", "admitted", "-t", "shop"}, {"--dropped", "--resource", "a"},
		{"--state", "permitted", "-t", "shop", "--resource", ""}} {
		k.do(append([]string{"revoke"}, flags...)...).want(t, 2)
	}
	k.freeQuota("resource invoice/loop in task shop").wantStdout(t, "3 permitted steps revoked")
	k.do("list", "--state", "permitted").wantStdout(t, "large")
	k.wantPaid(1, 10)
}

func TestFullQuotaKeepsARequestOverTheBudgetInTheQueue(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, keepTrying)
	k.setQuota(2)
	for _, step := range []string{"a", "b", "c"} {
		k.submitAmount(step, step, 100_001, "--queue").want(t, 0)
	}
	k.submitAmount("behind", "behind", 2, "--queue").want(t, 0)
	k.awaitOutput("quota_exceeded", "attention")
	k.request("direct", 1, "--wait", "terminal")
	k.wantPaid(1)
	k.freeQuota("2 effects of task shop").wantStdout(t, "2 permitted steps revoked")
	k.awaitOutput("succeeded", "get", "--run-id", "r", "--step", "behind")
	k.do("list", "--state", "permitted").wantStdout(t, "invoice/c")
	k.wantPaid(1, 2)
}

func (k *scriptedBank) awaitPaused(step string) {
	k.t.Helper()
	k.awaitOutput("is paused", "get", "--run-id", "r", "--step", step)
}

func TestQueuedRequestCanBeCorrectedUnderThePauseOfItsOperation(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, keepTrying)
	k.do("pause", "--reason", "a runaway").want(t, 0).wantStderr(t, "pause its operation, and then lift the wider pause")
	k.submitAmount("wrong", "wrong", 900, "--queue").want(t, 0)
	k.submitAmount("unwanted", "unwanted", 800, "--queue").want(t, 0)
	k.do("pause", "-o", "pay", "--reason", "amounts are checked").want(t, 0).wantStderr(t, "revoked only with keep_trying")
	k.do("resume").want(t, 0)
	k.awaitPaused("unwanted")
	k.submitAmount("direct", "direct", 1).want(t, 1).wantStderr(t, "paused")
	k.submitAmount("wrong", "wrong", 600, "--replace").want(t, 0)
	k.do("revoke", "--run-id", "r", "--step", "unwanted").want(t, 0)
	k.do("history", "--run-id", "r", "--step", "unwanted").wantStdout(t, "amounts are checked")
	k.do("resume", "-o", "pay").want(t, 0)
	k.awaitSuccess("wrong")
	k.wantPaid(600)
}

func TestResumeWarnsOfAnOlderVersionOrSecret(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, keepTrying)
	k.do("pause", "-t", "shop", "--reason", "check").want(t, 0)
	k.submitAmount("a", "a", 900, "--queue").want(t, 0)
	k.awaitPaused("a")
	// The task stays paused, so the effect can still be moved after this warning.
	resumeOperation := func() cmdResult { return k.do("resume", "-o", "pay").want(t, 0) }
	wantNoWarning := func() {
		t.Helper()
		if r := resumeOperation(); strings.Contains(r.err, "warning") {
			t.Errorf("stderr = %q, want no warning", r.err)
		}
	}
	wantNoWarning()
	writeFileInDir(t, k.dir, "secrets/TOKEN", "the-old-token")
	writeFileInDir(t, k.dir, "operations/pay2.yaml", strings.NewReplacer("version: 1", "version: 2", "[HOOK]", "[HOOK, TOKEN]",
		"POST,", `POST, headers: {Authorization: "${secret.TOKEN}"},`).Replace(k.file))
	k.do("policy", "apply").want(t, 0)
	resumeOperation().wantStderr(t, "older version", "--replace --operation pay", "--cause paused")
	k.do("retry", "--replace", "--operation", "pay", "--cause", "paused", "--yes").want(t, 0).wantStdout(t, "retried  1 step")
	k.awaitOutput("a#2", "get", "--run-id", "r", "--step", "a")
	wantNoWarning()

	writeFileInDir(t, k.dir, "secrets/TOKEN", "the-new-token")
	k.do("resume", "-t", "shop").want(t, 0).wantStderr(t, "older secret", "--operation pay --cause credential_changed")
	k.do("retry", "--operation", "pay", "--cause", "credential_changed", "--yes").want(t, 0)
	k.awaitSuccess("a")
	k.wantPaid(900)
}
