package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// runPrinted runs the command that r suggests, exactly as it is printed.
func runPrinted(t *testing.T, r cmdResult, command string, more ...string) cmdResult {
	t.Helper()
	return effectd(t, append(findHint(t, r, `: effectd (`+command+` .*)`), more...)...).want(t, 0)
}

func TestLimitNamesTheAdmittedWorkAndHowToHoldIt(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	small, large := k.request("a", 400), k.request("b", 700)
	var r cmdResult
	for _, c := range []struct {
		flags       string
		wantWarning bool
	}{{"--budget USD=2000", false}, {"--budget USD=20", true}, {"--exposure USD=9", true}, {"--exposure USD=90", false},
		{"--approve-above USD=1/day", true}, {"--limit notes=1/day", false}, {"--limit effects=1/day --json", true},
		{"--limit USD=6/day", true}, {"--limit USD=7/day", false}, {"--limit USD=5/day", true}} {
		r = k.do(strings.Fields("task amend shop "+c.flags)...).want(t, 0)
		if got := strings.Contains(r.err, "already admitted, so 2 waiting effects for USD 11.00 can"); got != c.wantWarning {
			t.Fatalf("%s: warned = %t, want %t:\n%s", c.flags, got, c.wantWarning, r.err)
		}
	}
	runPrinted(t, r, "pause")
	release()
	k.awaitSuccess("first")
	runPrinted(t, r, "list").wantStdout(t, small, large)

	// The guide's way to send only what fits a limit.
	k.do("task", "open", "next", "-b", "USD=20", "--limit", "USD=5/day", "--holder", "producer").want(t, 0)
	k.do("retry", "--replace", "--to-task", "next", small, large, "--yes").want(t, 1).wantStdout(t, "1 step for USD 4.00")
	k.awaitSuccess("a")
	k.do("revoke", large).want(t, 0)
	k.do("resume", "--task", "shop").want(t, 0)
	k.wantPaid(1, 400)
}

const longLivedInOrder = "concurrency: 1\nexpires: 12h\n"

// extendWithWaitingWork extends the task while the steps a and b wait, and leaves them paused.
func (k *scriptedBank) extendWithWaitingWork(t *testing.T) cmdResult {
	t.Helper()
	_, release := k.requestAndHold("first", 1)
	k.do("task", "amend", "shop", "--expires", "25m").want(t, 0)
	k.request("a", 400)
	k.request("b", 700)
	k.do("ledger", "status").wantStdout(t, "does not extend work that is already waiting")
	r := k.do("task", "amend", "shop", "--expires", "24h").want(t, 0)
	k.do("pause", "--operation", "pay", "--reason", "test").want(t, 0)
	release()
	k.awaitSuccess("first")
	return r
}

func TestExtensionNamesTheWorkThatStillExpires(t *testing.T) {
	t.Parallel()
	openScriptedBank(t, longLivedInOrder).extendWithWaitingWork(t).wantStderr(t, "2 waiting effects for USD 11.00 will still expire")
}

func TestListDoesNotAdviseWaitingForExpiry(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "rate: 1/h\nexpires: 30m\n")
	for _, step := range []string{"a", "b", "c"} {
		k.request(step, 1)
	}
	k.awaitOutput("see attention", "list", "--cause", "expiring").wantStderr(t, "run: effectd attention")
}

// The commands are those of the advice on concurrency. Three sends of the old version are in flight throughout.
func TestBacklogMovesToHigherConcurrencyBesideSendsInFlight(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 3\nexpires: 1h\n")
	steps := strings.Fields("a b c d e f g h")
	var gates []*gate
	for i, step := range steps {
		gates = append(gates, k.hold(i+1))
		if k.request(step, i+1); i < 3 {
			<-gates[i].reached
		}
	}
	editFile(t, filepath.Join(k.dir, "operations/pay.yaml"), strings.NewReplacer("version: 1", "version: 2", "concurrency: 3", "concurrency: 8").Replace)
	k.do("policy", "apply").want(t, 0)
	k.do("pause", "--operation", "pay", "--reason", "TEXT").want(t, 0)
	k.do("retry", "--replace", "--operation", "pay", "--cause", "paused", "--yes").want(t, 0).wantStdout(t, "5 steps")
	k.do("resume", "--operation", "pay").want(t, 0)
	eventually(t, "all eight are in flight", func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return len(k.gates) == 0
	})
	for _, g := range gates {
		close(g.opened)
	}
	k.awaitSuccess(steps...)
	k.wantPaid(1, 2, 3, 4, 5, 6, 7, 8)
	k.do("attention").want(t, 0)
}

func TestPolicyApplyCountsWhatTheOutgoingRevisionDenied(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	apply := func(rule string) cmdResult {
		editFile(t, filepath.Join(k.dir, "policy.cedar"), func(text string) string { return text + "\n" + rule })
		return k.do("policy", "apply").want(t, 0)
	}
	_, release := k.requestAndHold("first", 1)
	defer release()
	accepted := k.request("accepted", 900)
	apply(forbidLargePayments).wantStderr(t, "revision 1 denied no requests")
	k.awaitOutput("1 policy_denied", "attention")
	k.submitAmount("a", "a", 600).want(t, 1)
	r := apply("// third").wantStderr(t, "revision 2 denied 1 request;", "revision 2 ended 1 accepted request;")
	runPrinted(t, r, "list.*--cause").wantStdout(t, accepted)
	for _, step := range []string{"b", "c", "c"} {
		k.submitAmount(step, step, 700).want(t, 1)
	}
	r = apply("// fourth").wantStderr(t, "revision 3 denied 2 requests;")
	k.submitAmount("d", "d", 800).want(t, 1)
	if got := decodeJSON[wire.List[wire.Effect]](t, runPrinted(t, r, "list", "--json")).Items; len(got) != 2 || got[0].CausalID != "c" || got[1].CausalID != "b" {
		t.Errorf("the printed command lists %+v, want steps c and b", got)
	}
}

func TestDenySaysBeforehandThatItIsPermanent(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	editFile(t, filepath.Join(k.dir, "policy.cedar"), func(text string) string { return text + forbidLargePayments + producersMayAsk })
	k.do("policy", "apply").want(t, 0)
	typo := k.request("a", 4000, "--wait", "none")
	invocation{stdin: "n\n"}.run(t, "deny", typo, "--data", k.dir).want(t, 1).wantStderr(t, "a denial is permanent", "correct it instead")
	k.request("a", 400, "--replace", "--wait", "terminal")
	k.do("deny", k.request("b", 600, "--wait", "none"), "--yes", "--json").wantStderr(t, "a denial is permanent")
	k.submitAmount("b", "b", 60, "--replace").want(t, 1)
	k.wantPaid(400)
}
