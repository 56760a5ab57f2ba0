package e2e

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/effects"
	"github.com/effectd/effectd/events/wire"
)

// An answerAfter answers yes to a question, after something else has happened.
type answerAfter func()

func (f answerAfter) Read(p []byte) (int, error) {
	f()
	return copy(p, "y\n"), io.EOF
}

func (b *books) confirmAfter(meanwhile func(), args ...string) cmdResult {
	var out, errs bytes.Buffer
	code := invocation{}.execute(b.t.Context(), answerAfter(meanwhile), &out, &errs, append(args, "--data", b.dir))
	return cmdResult{code: code, out: out.String(), err: errs.String()}
}

func (b *books) awaitSuccess(steps ...string) {
	b.t.Helper()
	for _, step := range steps {
		b.do("get", "--run-id", "r", "--step", step, "--wait", "terminal").want(b.t, 0)
	}
}

func TestRetryAndDismissActOnWhatTheyShowed(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	b.do("attention").want(t, 0).wantStdout(t, "nothing needs attention")
	declined, throttled := b.pay("a", "A", http.StatusPaymentRequired), b.pay("b", "B", http.StatusTooManyRequests)
	b.do("attention").want(t, 1).wantStdout(t, "1 failed, USD 50.00")
	b.do("list", "--cause", "failed").want(t, 0).wantStdout(t, declined)
	b.do("list", "--cause", "denied").want(t, 0).wantStderr(t, "effectd denials --data")
	b.do("retry", "--cause", "faild").want(t, 2).wantStderr(t, "the current causes are: failed")
	b.do("retry", "--cause", "expired").want(t, 0).wantStdout(t, "0 steps")
	b.do("retry", "-o", "pay").want(t, 1).wantStderr(t, "1 step for USD 50.00", "nothing was changed")

	var newer string
	b.confirmAfter(func() { newer = b.pay("c", "C", http.StatusTooManyRequests) }, "retry", "-o", "pay").want(t, 0).wantStdout(t, declined, b.hint("retry", "--replace"))
	b.awaitSuccess("b")
	b.do("retry", throttled, "--yes").want(t, 0).wantStderr(t, "no new one was made")
	b.do("retry", "--step", "c").want(t, 2).wantStderr(t, "--step needs --run-id")
	b.do("retry", "--run-id", "r", "--step", "c").want(t, 1).wantStderr(t, "1 step for", "nothing was changed")
	b.do("history", "--run-id", "r", "--step", "b").wantStdout(t, "retried by main/operator")
	b.do("get", newer).wantStderr(t, "effectd retry")

	changed := b.pay("d", "D", http.StatusPaymentRequired)
	b.confirmAfter(func() {
		b.pay("e", "E", http.StatusPaymentRequired)
		b.do(withEvidence("fee", "correct", changed, "--cost", "USD=1", "--yes")...)
	}, "dismiss", "--cause", "failed", "--reason", "paid by hand").want(t, 1).wantStdout(t, "dismissed  1 step", changed)
	b.do("get", declined).wantStdout(t, "by main/operator: paid by hand")
	b.do("dismiss", declined, "--reason", "again").wantStderr(t, "was dismissed by main/operator: paid by hand")
	b.do("dismiss", "--run-id", "r", "--step", "a", "--reason", "again").wantStderr(t, "was dismissed by main/operator: paid by hand")
	b.do("task", "close", "shop").want(t, 0).wantStderr(t, "3 steps", "r/c", "r/d", "r/e")
	b.close(1)
}

func TestRetryAdmitsBacklogInOrder(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.do("task", "amend", "shop", "--budget", "USD=1", "--yes").want(t, 0)
	for _, step := range []string{"a", "b", "c"} {
		b.do(payArgs(step, step)...).want(t, 1)
	}
	if r := b.do("attention"); strings.Contains(r.out, "nothing") || !strings.Contains(r.out+r.err, "did not fit in the task's budget") {
		t.Errorf("attention = %+v, want the refusals at once", r)
	}
	b.do("task", "amend", "shop", "--budget", "USD=100", "--yes").want(t, 0)
	r := decodeJSON[effects.BacklogResult](t, b.do("retry", "--cause", "budget_exceeded", "--yes", "--json").want(t, 1))
	if r.Count != 2 || len(r.Skipped) != 1 || r.Skipped[0].Step != "c" || r.Skipped[0].Error.Code != wire.BudgetExceeded {
		t.Errorf("result = %+v, want two retries, and no budget for the last step", r)
	}
	b.awaitSuccess("a", "b")
	b.close(2)
}

func TestRetryReachesBacklogAsSoonAsCredentialChanges(t *testing.T) {
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("keep_trying: true\nexpires: 1h\nrate: 1/h\n", "")
	editFile(t, b.dir+"/operations/pay.yaml", strings.NewReplacer("[HOOK]", "[HOOK, TOKEN]", "POST,", `POST, headers: {Authorization: "${secret.TOKEN}"},`).Replace)
	writeFileInDir(t, b.dir, "secrets/TOKEN", "the-old-token")
	serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "USD=1000", "--holder", "producer").want(t, 0)
	b.pay("a", "A", http.StatusCreated)
	b.do(payArgs("b", "B")...).want(t, 0)
	b.do(payArgs("c", "C")...).want(t, 0)
	retry := func() cmdResult { return b.do("retry", "--cause", "credential_changed", "--yes").want(t, 0) }
	retry().wantStdout(t, "0 steps")
	writeFileInDir(t, b.dir, "secrets/TOKEN", "the-new-token")
	retry().wantStdout(t, "2 steps for USD 100.00")
	retry().wantStdout(t, "0 steps")
}

func TestPolicyTestDecidesRetryAndDismissLikeTheLedger(t *testing.T) {
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("", `forbid (principal, action == Action::"dismiss", resource);`)
	writeFileInDir(t, b.dir, "examples.yaml", strings.ReplaceAll(`
- {name: a, principal: operator, action: retry, expect: allow, REQUEST}
- {name: b, principal: operator, action: dismiss, expect: deny, REQUEST}
- {name: c, principal: auditor, action: retry, expect: deny, REQUEST}`, "REQUEST", "operation: pay, payload: {invoice: A, amount: 1}"))
	b.do("policy", "test", b.dir+"/examples.yaml").want(t, 0)
}

func TestFailureThatKeepsItsKeyNamesTheWayOut(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	id := b.pay("a", "A", http.StatusInternalServerError)
	b.do(withEvidence("1", "settle", id, "--outcome", "failed", "--cost", "USD=50", "--yes")...).want(t, 0)
	b.do("attention").wantStdout(t, "1 charged", "--release-key")
	b.do(withEvidence("2", "correct", id, "--cost", "USD=0", "--yes")...).want(t, 0)
	b.do("attention").wantStdout(t, "1 failed", "--release-key")

	file := writeFileInDir(t, t.TempDir(), "rows.csv", "step,invoice,amount\na,A2,50.00\n")
	replace := []string{"submit", "--from", file, "-t", "shop", "-o", "pay", "--run-id", "r", "--step-column", "step",
		"--money", "amount=USD", "--replace", "--wait", "terminal", "--yes"}
	b.do(replace...).want(t, 1).wantStdout(t, "not_replaced", "until an operator releases it")
	b.do(withEvidence("3", "correct", id, "--release-key", "--yes")...).want(t, 0)
	b.do(replace...).want(t, 0)
	b.close(1)
}

func TestRetryLeavesWorkThatItsProducerHasTakenUp(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	moved, corrected := b.pay("a", "A", http.StatusTooManyRequests), b.pay("b", "B", http.StatusTooManyRequests)
	b.pay("c", "C", http.StatusTooManyRequests)
	b.pay("a", "A", http.StatusCreated, "--run-id", "other")
	b.pay("c", "another invoice", http.StatusCreated, "--run-id", "other")
	b.do(payArgs("b", "B2", "--queue")...).want(t, 0)
	b.do("get", "--as", "main/producer", "--run-id", "r", "--step", "b", "--wait", "terminal").want(t, 1)

	b.do("retry", "-o", "pay", "--yes").want(t, 1).wantStdout(t, "retried  1 step", moved, "a later step", corrected, b.hint("dismiss", "--cause denied"))
	b.do("dismiss", "--cause", "denied", "--reason", "a typo", "--yes").want(t, 0)
	b.do("retry", corrected, "--yes").want(t, 0).wantStderr(t, "without a business key")
	b.do("get", corrected, "--wait", "terminal").want(t, 0)
	b.awaitSuccess("c")
	b.close(4)
}

func TestAttentionShowsTheDuplicateOfACorrectedStep(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	original := b.pay("a", "A", http.StatusBadGateway)
	b.do(payArgs("b", "A")...).want(t, 1)
	b.do(withEvidence("1", "settle", original, "--outcome", "no_effect", "--yes")...).want(t, 0)
	b.do("attention").want(t, 1) // the duplicate's rows are now written
	b.pay("a", "B", http.StatusCreated, "--replace")
	b.do("attention").want(t, 1).wantStdout(t, "1 duplicate_effect")
	b.pay("c", "A", http.StatusCreated)
	b.do("attention").want(t, 0)
	b.close(2)
}
