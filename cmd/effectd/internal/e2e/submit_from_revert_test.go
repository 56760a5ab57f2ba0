package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestGoodFileAfterABadOneNeedsOneCommand(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n"+uniqueInvoice)
	k.submitSheet("paid,1.00,\n", "--wait", "terminal").want(t, 0)
	k.decline("declined", 200)
	_, release := k.requestAndHold("first", 1)
	const good = "invoice,amount,memo\npaid,1.00,\ndeclined,2.00,\na,3.00,DE89 it's\nb,4.00,\n"
	k.submitSheet("a,3.00,DE89 it's\nb,4.00,\n").want(t, 0)
	k.do("pause", "--reason", "wrong file").want(t, 0)
	release()
	k.submitSheet("paid,0.00,\ndeclined,0.00,\na,0.00,\nb,0.00,\n").want(t, 1)

	file := writeFileInDir(t, t.TempDir(), "it's good.csv", good)
	r := k.submitRows(file).want(t, 1).wantStderr(t, "4 rows have", "--replace --revert")
	if n := strings.Count(r.out+r.err, "effectd submit"); n != 1 {
		t.Errorf("got %d commands, want one:\n%s%s", n, r.out, r.err)
	}
	k.submitRows(file, "--dry-run", "--json").want(t, 0).wantStdout(t, `"revertible":4`).wantStderr(t, "--revert")
	r.runOffered(t, "submit").want(t, 2).wantStdout(t, "USD 3.00", "DE89 it's", "nothing is sent", "USD 9.00").wantStderr(t, "--yes")
	k.submitRows(file, "--revert", "--dry-run", "--json").want(t, 0).wantStdout(t, `"reverted":[`, `"memo":"DE89 it's"`)
	k.do("get", "--run-id", "r", "--step", "a").wantFate(t, "not done, and stopped")

	// The pause refuses the declined row, but holds the others.
	offered := splitLikeShell(t, regexp.MustCompile(`run: effectd (submit .*)`).FindStringSubmatch(r.err)[1])
	effectd(t, append(offered, "--yes")...).want(t, 1).wantStdout(t, "paused")
	k.do("get", "--run-id", "r", "--step", "b").wantFate(t, "underway")
	k.do("resume", "--yes").want(t, 0)
	for range 2 {
		effectd(t, append(offered, "--yes", "--wait", "terminal")...).want(t, 0)
	}
	k.do("attention").want(t, 0)
	k.wantPaid(1, 100, 200, 300, 400)
}

func TestRevertedRowNeedsANewApproval(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	editFile(t, filepath.Join(k.dir, "policy.cedar"), func(text string) string { return text + producersMayAsk })
	k.do("policy", "apply").want(t, 0)
	k.do("task", "amend", "shop", "--approve-above", "USD=5/day", "--yes").want(t, 0)
	k.submitSheet("a,9.00,\n").want(t, 0).wantStderr(t, "waiting for approval")
	k.do("approve", "--run-id", "r", "--step", "a", "--yes").want(t, 0)
	k.submitSheet("a,0.00,\n").want(t, 1)
	k.submitSheet("a,9.00,\n", "--revert").want(t, 0).wantStderr(t, "waiting for approval")
	k.do("approve", "--run-id", "r", "--step", "a", "--yes").want(t, 0)
	release()
	k.awaitSuccess("a")
	k.wantPaid(1, 900)
}

func TestRevertWaitsForAQueuedCorrection(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	k.request("a", 900)
	k.do("pause", "--reason", "wrong amounts").want(t, 0)
	k.submitAmount("new", "new", 2, "--queue").want(t, 0) // the correction is behind it
	k.submitAmount("a", "a", 600, "--replace", "--queue").want(t, 0)
	k.awaitOutput("stopped by a correction", "get", "--run-id", "r", "--step", "a")
	k.submitSheet("a,9.00,\n", "--revert").want(t, 1).wantStdout(t, "still in the queue")
	k.do("resume", "--yes").want(t, 0)
	k.awaitOutput("a#2", "get", "--run-id", "r", "--step", "a")
	k.submitSheet("a,9.00,\n", "--revert").want(t, 1).wantStdout(t, "USD 6.00, will be paid")
	release()
	k.awaitSuccess("a", "new")
	k.wantPaid(1, 2, 600)
}

func TestRevertNeedsAFileAndReplace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := writeFileInDir(t, t.TempDir(), "rows.csv", "invoice\na\n")
	submit := func(more ...string) cmdResult {
		return effectd(t, append([]string{"submit", "--data", dir, "-t", "shop", "-o", "pay", "--run-id", "r", "--revert"}, more...)...)
	}
	submit("--replace", "--step", "a", "{}").want(t, 2).wantStderr(t, "--replaces")
	submit("--from", file, "--step-column", "invoice").want(t, 2).wantStderr(t, "requires --replace")
	submit("--from", file, "--step-column", "invoice", "--replace", "--queue").want(t, 2)
}
