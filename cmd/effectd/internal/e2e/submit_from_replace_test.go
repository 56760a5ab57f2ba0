package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func (k *scriptedBank) submitSheet(rows string, more ...string) cmdResult {
	k.t.Helper()
	return k.submitRows(writeFileInDir(k.t, k.t.TempDir(), "rows.csv", "invoice,amount,memo\n"+rows), more...)
}

// runOffered runs the first command that r offers with the given name, exactly as it is printed.
func (r cmdResult) runOffered(t *testing.T, name string) cmdResult {
	t.Helper()
	found := regexp.MustCompile(`run: effectd (` + name + ` .*)`).FindStringSubmatch(r.out + r.err)
	if found == nil {
		t.Fatalf("want the command %s in:\n%s%s", name, r.out, r.err)
	}
	return effectd(t, splitLikeShell(t, found[1])...)
}

func TestReturnNamesTheAmountAndTheWayBack(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	const row = "row,6.00,it's  a\u00a0b\u200b \\ $HOME; effectd get\n"
	k.submitSheet(row).want(t, 0)
	k.submitSheet("row,9.00,\n").want(t, 0)
	k.submitSheet(row).want(t, 1).wantStdout(t, "USD 9.00, will be paid").runOffered(t, "submit").want(t, 0)
	k.submitSheet(row).want(t, 0)

	k.request("single", 601)
	k.request("single", 901, "--replace")
	k.submitAmount("single", "single", 601, "--replace", "--max-cost", "USD=7", "--expires", "1h").want(t, 1).
		wantStderr(t, "USD 9.01, will be paid", "--expires=1h").runOffered(t, "submit").want(t, 0)

	k.request("queued", 602)
	k.request("queued", 902, "--replace")
	k.submitAmount("queued", "queued", 602, "--replace", "--queue").want(t, 1).wantStderr(t, "USD 9.02, will be paid")
	k.queueWithoutRevert("queued", 602)
	r := k.awaitOutput("denied", "get", "--as", "producer", "--run-id", "r", "--step", "queued")
	k.submitAmount("queued", "queued", 602, findHint(t, r, `submit it with (--queue --replaces \w+)`)...).want(t, 0)
	k.awaitOutput("queued#3", "get", "--run-id", "r", "--step", "queued")
	release()
	k.awaitSuccess("row", "single", "queued")
	k.wantPaid(1, 600, 601, 602)
	if got := k.do("denials", "--json").want(t, 0).wantStdout(t, "effect.submit").out; strings.Contains(got, "effect.prepare") {
		t.Errorf("denials = %s, want no comparison", got)
	}
}

func TestRowTakesBackALateCorrection(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	k.submitSheet("a,6.00,\n", "--wait", "terminal").want(t, 0)
	k.submitSheet("a,9.00,\n").want(t, 1)
	k.submitSheet("a,6.00,\n").want(t, 1).wantStdout(t, "USD 6.00, is done").runOffered(t, "submit").want(t, 0)
	k.do("attention").want(t, 0)
	k.submitSheet("a,6.00,\n").want(t, 0)
	k.submitSheet("a,9.00,\n").want(t, 1).wantStdout(t, "stay refused")
	k.wantPaid(600)
}

func TestMistypedRowStopsItsStepOrSaysThatItHasNot(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	a := k.request("a", 900)
	k.request("b", 800)
	k.request("c", 700)
	k.submitSheet("a,6.0O,\n").want(t, 1).wantStderr(t, "line 2", "nothing was stopped")
	k.submitSheet("a,6.00,\nnew,0.00,\n").want(t, 1).wantStderr(t, "line 3", "nothing was stopped")
	k.submitSheet("a,0.00,\n", "--dry-run").want(t, 1).wantStdout(t, "will be refused")
	k.do("get", a).wantFate(t, "underway")
	k.submitSheet("a,0.00,\nb,5.00,\nb-2,0.02,\n").want(t, 1).wantStdout(t, "the correction is recorded")
	k.do("get", a).wantFate(t, "not done, and stopped").wantStderr(t, "--replaces "+a)
	k.submitSheet("a,9.00,\n").want(t, 1).wantStdout(t, "nothing will be paid")
	k.submitSheet("a,9.00,\n", "--revert").want(t, 0)
	k.do("submit", "-t", "shop", "-o", "pay", "--run-id", "r", "--step", "c", "--replace", `{"amount":6OO}`).
		wantStderr(t, "nothing was stopped").runOffered(t, "withdraw").want(t, 0)
	release()
	k.awaitSuccess("a", "b", "b-2")
	k.wantPaid(1, 2, 500, 900)
}

func TestRenamedRowIsNamedBeforeItIsAdded(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	k.request("paid", 2, "--wait", "terminal")
	_, release := k.requestAndHold("first", 1)
	k.request("INV-117", 900)
	k.submitSheet("INV-171,9.00,\n", "--dry-run").want(t, 0).wantStdout(t, `"INV-117"`, `"paid"`, "paid twice").runOffered(t, "withdraw").want(t, 0)
	release()
	k.submitSheet("INV-171,9.00,\n", "--wait", "terminal").want(t, 0)
	k.wantPaid(1, 2, 900)
}

func TestDryRunFindsTheRowsThatTheLedgerRefuses(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, uniqueInvoice+"\nconditions: [{when: payload.amount < 1000, message: too much}]\n")
	k.submitAmount("old", "PAID", 1, "--wait", "terminal").want(t, 0)
	submit := func(row string, more ...string) cmdResult {
		file := writeFileInDir(t, t.TempDir(), "rows.csv", "id,invoice,amount\none,A,1.00\n"+row+"\n")
		return k.submitRows(file, append(more, "--step-column", "id", "--replace=false")...).want(t, 1)
	}
	for row, want := range map[string]string{"two,B\u200b1,2.00": "invisible", "two,..,2.00": "resource"} {
		submit(row, "--dry-run").wantStderr(t, "line 3", want)
		submit(row).wantStderr(t, "line 3", "nothing was submitted")
	}
	for row, want := range map[string]string{"two,B,10.00": "too much", "two,a,2.00": "line 2 has the same", "two,paid,2.00": `"old"`, "old,C,0.01": "do not match"} {
		submit(row, "--dry-run").wantStdout(t, "will be refused", "line 3", want)
	}
	submit("two,B,10.00", "--wait", "terminal").wantStdout(t, "condition_unmet")
	k.wantPaid(1, 100)
}

func TestRowThatAMistakenPolicyDeniedIsFinished(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, uniqueInvoice)
	policy := filepath.Join(k.dir, "policy.cedar")
	editFile(t, policy, func(text string) string { return text + forbidLargePayments })
	k.do("policy", "apply").want(t, 0)
	flags := findHint(t, k.submitSheet("a,9.00,\n", "--replace=false").want(t, 1), "once the policy allows it again, "+rerunHint)
	k.submitSheet("a,9.00,\nb,1.00,\n", flags...).want(t, 1).wantStdout(t, `line 2, step "a": refused (policy_denied)`)
	editFile(t, policy, func(text string) string { return strings.Replace(text, forbidLargePayments, "", 1) })
	k.do("policy", "apply").want(t, 0)
	k.submitSheet("a,9.00,\nb,1.00,\n", append(flags, "--wait", "terminal")...).want(t, 0)
	k.wantPaid(100, 900)
}
