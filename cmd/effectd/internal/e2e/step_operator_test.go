package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestRetrySkipsAStepThatHasChangedDuringItsQuestion(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	const stale = "has changed since it was reviewed"
	k.answer(100, http.StatusTooManyRequests, http.StatusCreated)
	throttled, declined := k.request("throttled", 100, "--wait", "terminal"), k.decline("declined", 200)
	var meanwhile cmdResult
	k.confirmAfter(func() { meanwhile = k.do("revoke", throttled) }, "retry", "--cause", "not_retried").want(t, 1).wantStdout(t, stale, throttled)
	meanwhile.want(t, 0)
	k.confirmAfter(func() { meanwhile = k.do("dismiss", declined, "--reason", "paid by hand", "--yes") },
		"retry", "--replace", "--cause", "failed").want(t, 1).wantStdout(t, stale, declined)
	meanwhile.want(t, 0).wantStderr(t, "done by hand needs effectd revoke")
	k.do("retry", "--replace", "-o", "pay", "--yes").want(t, 0).wantStdout(t, "0 steps")
	k.wantPaid()
}

func TestRevokeClosesAStepPermanently(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	declined := k.decline("a", 900)
	k.do("revoke", declined).want(t, 0).wantFate(t, "not done through the ledger, and decided against").wantStderr(t, "closed permanently")
	k.submitAmount("a", "a", 600, "--replace").want(t, 1)
	k.do("retry", "--replace", declined, "--yes").want(t, 1).wantStdout(t, "an operator has revoked it")

	k.answer(800, http.StatusTooManyRequests, http.StatusCreated)
	flying, release := k.requestAndHold("b", 800)
	k.do("revoke", flying).want(t, 1).wantStderr(t, "too_late", "closed permanently", "cannot be recalled")
	release()
	k.do("get", flying, "--wait", "terminal").want(t, 1)
	k.submitAmount("b", "b", 800, "--retry", "--wait", "terminal").want(t, 1)
	k.wantPaid()
}

func TestRevokeReservesTheBusinessKey(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, uniqueInvoice)
	revoked := k.decline("a", 700)
	release := revoked + " --release-key"
	k.do("revoke", revoked).want(t, 0).wantStderr(t, "the business key is reserved", release)
	for range 2 { // the second refusal is the stored one
		if r := k.submitAmount("again", "a", 800, "--wait", "terminal").want(t, 1).wantStderr(t, "duplicate_effect"); strings.Count(r.err, release) != 1 {
			t.Errorf("the refusal names %q %d times, want once:\n%s", release, strings.Count(r.err, release), r.err)
		}
	}
	k.do("attention").wantStdout(t, "a revoked step held the business key", release)
	k.do("list", "--attention", "--cause", "key_reserved").want(t, 0).wantStdout(t, "again")
	k.do("revoke", revoked, "--release-key", "--reason", "the check bounced").want(t, 0)
	k.do("history", revoked).want(t, 0).wantStdout(t, "key-reserved", "key-released", "the check bounced")
	k.submitAmount("once-more", "a", 900, "--wait", "terminal").want(t, 0)
	k.do("attention").want(t, 0)
	k.do("revoke", "--run-id", "r", "--step", "again").wantStderr(t, "another effect holds or awaits it")
	k.wantPaid(900)
}

const forbidLargePayments = `forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 500 };`

func TestWorkThatAMistakenPolicyEndsIsShownAndCanContinue(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 999)
	k.request("a", 600)
	k.request("b", 700)
	k.request("small", 100)
	policy := filepath.Join(k.dir, "policy.cedar")
	editFile(t, policy, func(text string) string { return text + forbidLargePayments })
	k.do("policy", "apply").want(t, 0).wantStderr(t, "2 steps for USD 13.00", "r/a", "r/b", "sending continues", "--attention --cause policy_denied")
	release()
	k.awaitOutput("2 policy_denied", "attention")
	k.do("get", "--run-id", "r", "--step", "a").wantStderr(t, "advice for the producer: do not", "an operator can request it again")
	retry := []string{"retry", "--replace", "--cause", "policy_denied", "--yes"}
	k.do(retry...).want(t, 1).wantStderr(t, "only once the policy allows it again")

	editFile(t, policy, strings.NewReplacer(forbidLargePayments, "").Replace)
	k.do("policy", "apply").want(t, 0)
	k.do(retry...).want(t, 0).wantStdout(t, "2 steps for USD 13.00").wantStderr(t, "final answer")
	k.awaitSuccess("a", "b", "small")
	k.wantPaid(100, 600, 700, 999)
}

func TestOperatorFinishesWorkWithoutItsProducer(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	k.answer(100, http.StatusInternalServerError, http.StatusCreated)
	lost := k.request("lost", 100, "--wait", "terminal")
	k.do(withEvidence("1", "settle", lost, "--outcome", "no_effect", "--yes")...).want(t, 0).wantStderr(t, "effectd retry "+lost+" --replace")
	k.decline("declined", 200)
	k.do("retry", "-o", "pay", "--yes").want(t, 1).wantStdout(t, "0 steps", k.hint("retry", "--replace"))
	k.do("retry", "--replace", "-o", "pay", "--yes").want(t, 0).wantStdout(t, "2 steps").wantStderr(t, "2 steps for USD 3.00: the producer may have been given a final answer")
	k.awaitSuccess("lost", "declined")

	late := k.decline("late", 300)
	k.do("task", "amend", "shop", "--expires", "1s", "--yes").want(t, 0)
	k.do("task", "open", "next", "-b", "USD=10", "--holder", "producer").want(t, 0)
	eventually(t, "the task has expired", func() bool { return strings.Contains(k.do("get", late).err, "--replace --to-task TASK") })
	k.do("retry", late, "--to-task", "next").want(t, 2).wantStderr(t, "requires --replace")
	k.do("retry", "--replace", "-o", "pay", "--yes").want(t, 1).wantStdout(t, "with --to-task")
	k.do("retry", "--replace", "-o", "pay", "--to-task", "next", "--yes").want(t, 0)
	k.do("get", "--run-id", "r", "--step", "late", "--wait", "terminal").want(t, 0).wantStdout(t, "next")
	k.wantPaid(100, 200, 300)
}

func TestRetryReplaceMovesAWaitingAttemptOnlyIfItChanges(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "rate: 1/h\n")
	k.request("first", 1, "--wait", "terminal")
	waiting, larger := k.request("a", 100), k.request("b", 200)
	k.do("retry", "--replace", waiting, "--yes").want(t, 1).wantStdout(t, "0 steps", waiting)
	k.do("task", "open", "next", "-b", "USD=10", "--holder", "producer").want(t, 0)
	k.do("retry", "--replace", waiting, "--to-task", "next", "--yes").want(t, 0).wantStdout(t, "1 step")

	// Only the larger payment would cost more under version 2.
	writeFileInDir(t, k.dir, "operations/pay2.yaml", strings.NewReplacer("version: 1", "version: 2", "rate: 1/h\n", "",
		"cost: {usd_cents: payload.amount}", `cost: {usd_cents: "payload.amount > 100 ? payload.amount + 1 : payload.amount"}`).Replace(k.file))
	k.do("policy", "apply").want(t, 0)
	k.do("retry", "--replace", string(k.get(waiting).LatestAttempt), "--yes").want(t, 0).wantStderr(t, "takes version 2 of pay")
	k.do("retry", "--replace", larger, "--to-task", "next", "--yes").want(t, 0).wantStderr(t, "has kept version 1, because version 2 gives the request another maximum cost")
}

// listedRemedies returns the commands that the hints in text name, without their arguments.
func listedRemedies(text string) (all []string) {
	for _, found := range regexp.MustCompile(`(?:effectd|:) (retry|submit|dismiss|revoke)\b[^\n;]*`).FindAllStringSubmatch(text, -1) {
		all = append(all, found[1]+regexp.MustCompile(` --(retry|replace)\b`).FindString(found[0]))
	}
	return all
}

func TestEveryViewHasTheSameRemediesForAnExpiredPrepare(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	k := openScriptedBank(t, "")
	want := []string{"submit --retry", "submit --replace", "dismiss", "revoke"}
	for _, remedy := range want {
		step := strings.ReplaceAll(remedy, " ", "")
		k.do(append([]string{"prepare"}, payArgs(step, step, "--expires", "1s")[1:]...)...).want(t, 0)
	}
	k.awaitOutput("4 expired", "attention")
	attention := k.do("attention")
	for _, remedy := range listedRemedies(attention.out) {
		if !slices.Contains(want, remedy) {
			t.Errorf("attention advises %q, want only %q", remedy, want)
		}
	}
	for _, args := range [][]string{{"get", "--run-id", "r", "--step", "revoke"}, {"list", "--not-done"}, {"list", "--attention"}} {
		if got := listedRemedies(k.do(args...).wantStderr(t, "close it permanently").err); !slices.Equal(got, want) {
			t.Errorf("%v advises %q, want %q", args, got, want)
		}
	}
	k.do(payArgs("submit--retry", "submit--retry", "--retry", "--wait", "terminal")...).want(t, 0)
	k.do(payArgs("submit--replace", "submit--replace", "--replace", "--wait", "terminal")...).want(t, 0)
	k.do("revoke", "--run-id", "r", "--step", "revoke").want(t, 0)
	k.do("dismiss", "--cause", "expired", "--reason", "not needed", "--yes").want(t, 0).wantStdout(t, "1 step")
	k.wantPaid(5000, 5000)
}

func TestReleaseKeyReopensAStepWithoutABusinessKey(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	id := k.request("a", 900, "--wait", "terminal")
	k.do(withEvidence("returned", "correct", id, "--cost", "USD=0", "--release-key", "--yes")...).want(t, 0).wantFate(t, "undone").
		wantStderr(t, "does not stand", "effectd retry "+id+" --replace")
	k.do("retry", "--replace", id, "--yes").want(t, 0)
	k.awaitSuccess("a")
	k.wantPaid(900, 900)
}

func TestReleaseKeyReopensAKeyOfOnce(t *testing.T) {
	t.Parallel()
	data, _ := startOnceLedger(t)
	once := func() cmdResult {
		return effectd(t, "once", "--data", data, "job", "a", "--", "echo", "ran").want(t, 0)
	}
	once().wantStdout(t, "ran")
	once().wantStderr(t, "already ran")
	effectd(t, withEvidence("a 429", "correct", "--data", data, "--run-id", "once:job", "--step", "a", "--release-key", "--yes")...).want(t, 0).
		wantStderr(t, "call the function again with the same key")
	once().wantStdout(t, "ran")
}

func TestRetryReplaceOnlyFreesTheKeyOfACallFromBeforeAGap(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	data, node := startOnceLedger(t)
	in := invocation{dir: t.TempDir()}
	once := func() cmdResult {
		return in.run(t, "once", "--data", data, "job", "a", "--nothing-done", "75", "--", "sh", "-c", "test -f ready || exit 75; echo ran")
	}
	once().want(t, 75)
	stopNode(t, node)
	effectd(t, "history", "--data", data, "--run-id", "once:job", "--step", "a").want(t, 0).wantFate(t, "not done")
	moved := filepath.Join(t.TempDir(), "moved")
	if err := os.Rename(data, moved); err != nil {
		t.Fatal(err)
	}
	data = moved
	effectd(t, "ledger", "confirm-place", "--data", data, "--allow", "job").want(t, 0)
	serve(t, data)
	writeFileInDir(t, in.dir, "ready", "")
	if r := once(); r.code == 0 {
		t.Fatalf("output = %q, want no run before an operator has freed the key", r.out)
	}
	effectd(t, "retry", "--data", data, "--replace", "-o", "job", "--yes").want(t, 0).wantStderr(t, "nothing is sent", "may hold a correction", "the key is free")
	once().want(t, 0).wantStdout(t, "ran")
}

func TestRemovedTokenEndsTheNodesRetries(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, keepTrying)
	token := strings.TrimSpace(k.do("user", "token", "producer").want(t, 0).out)
	file := writeFileInDir(t, t.TempDir(), "token", token)
	k.answer(900, http.StatusTooManyRequests, http.StatusCreated)
	id, release := k.requestAndHold("a", 900, "--api-url", k.api, "--api-token-file", file)
	list := "effectd list --token " + k.get(id).TokenID
	k.do("user", "remove-token", "producer", token).want(t, 0).wantStderr(t, "note: the node makes no further attempts", list)
	k.do(strings.Fields(list)[1:]...).wantStdout(t, id)
	release()
	k.awaitOutput("1 token_removed", "attention")
	k.do("get", id).wantStderr(t, "has been removed", "will not retry an operator's attempt")
	k.do("retry", "--cause", "token_removed").want(t, 1).wantStderr(t, "has been removed", "nothing was changed")
	k.wantPaid()
}

// The first retry of such a backlog ends its hold, so the node ends the other attempts before their turn.
func TestRetryContinuesAnAttemptThatTheNodeEndedForItsOldCredential(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	writeFileInDir(t, k.dir, "secrets/TOKEN", "the-old-token")
	writeFileInDir(t, k.dir, "operations/pay2.yaml", strings.NewReplacer("version: 1", "version: 2", "[HOOK]", "[HOOK, TOKEN]",
		"POST,", `POST, headers: {Authorization: "${secret.TOKEN}"},`).Replace(k.file)+"concurrency: 1\n")
	k.do("policy", "apply").want(t, 0)
	_, release := k.requestAndHold("first", 1)
	id := k.request("a", 900)
	writeFileInDir(t, k.dir, "secrets/TOKEN", "the-new-token")
	k.confirmAfter(func() {
		release()
		eventually(t, "the attempt has ended", func() bool { return k.get(id).State == wire.StateSettled })
	}, "retry", "--cause", "credential_changed").want(t, 0).wantStdout(t, "retried  1 step")
	k.awaitSuccess("a")
	k.wantPaid(1, 900)
}
