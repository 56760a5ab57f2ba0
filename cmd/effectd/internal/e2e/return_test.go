package e2e

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// These tests follow a payment that comes back through the commands.

const returnRules = `    - {when: request.json.type == "bounced", outcome: returned, provider_ref: request.json.id, cost: {usd_cents: "300"}}
    - {when: request.json.type == "unclear", outcome: returned, provider_ref: request.json.id, cost: {usd_cents: "5000"}}
`

// openReturningBooks is like [openBooks], for a service whose webhook "bounced" returns a payment less USD 3.
// The operations "refund" and "mail" rely on a payment, and the second is a notice.
func openReturningBooks(t *testing.T, more string) *books {
	t.Helper()
	b := openBooks(t, uniqueInvoice, "")
	b.addReturnRules(more)
	return b
}

func (b *books) addReturnRules(more string) {
	b.t.Helper()
	b.writeVersion("2", returnRules+more+uniqueInvoice)
	adapter := regexp.MustCompile(`adapter: .*\n`).FindString(b.source)
	for name, setting := range map[string]string{"refund": `cost: {usd_cents: "700"}`, "mail": "cost: {}\nnotice: true"} {
		writeFileInDir(b.t, b.dir, "operations/"+name+".yaml", "name: "+name+`
version: 1
payload: plain
input: {type: object, required: [payment], additionalProperties: false, properties: {payment: {type: string, format: effect-ref}}}
resource: payment/${payload.payment}
exposes: [payment]
conditions: [{when: references.payment.outcome == "succeeded"}]
outcomes: [{when: response.status == 201, outcome: succeeded}]
`+adapter+setting+"\n")
	}
	b.do("policy", "apply").want(b.t, 0)
}

func (b *books) submitAbout(operation, payment string, more ...string) cmdResult {
	b.t.Helper()
	return b.do(append([]string{"submit", "-t", "shop", "-o", operation, "--run-id", "r", "--step", operation, `{"payment":"` + payment + `"}`}, more...)...)
}

// wantUnsaid checks that neither output has any of the strings.
func (r cmdResult) wantUnsaid(t *testing.T, texts ...string) cmdResult {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(r.out+r.err, text) {
			t.Errorf("the output has %q, want none:\n%s%s", text, r.out, r.err)
		}
	}
	return r
}

func (b *books) submitInvoices(rows string, more ...string) cmdResult {
	b.t.Helper()
	file := writeFileInDir(b.t, b.t.TempDir(), "rows.csv", "invoice,amount\n"+rows)
	return b.do(append([]string{"submit", "--from", file, "-t", "shop", "-o", "pay", "--run-id", "r", "--step-column", "invoice",
		"--money", "amount=USD", "--wait", "terminal", "--yes"}, more...)...)
}

func TestReturnIsShownAndPaidAgainOnlyWithReplace(t *testing.T) {
	t.Parallel()
	b := openReturningBooks(t, "")
	id := b.pay("A", "A", http.StatusCreated)
	b.notify(id, "bounced", "ch_1", "recorded")
	b.wantSpent(300)

	byOperator := []string{"an operator has", "by an operator", "according to an operator", "may have happened"}
	for _, view := range [][]string{{"get", id}, {"history", id}, {"receipt", id}, {"list"}, {"list", "--not-done"}} {
		b.do(view...).want(t, 0).wantStdout(t, "return").wantUnsaid(t, byOperator...)
	}
	b.do("get", id).wantFate(t, "undone").wantStdout(t, "reported by the service, by webhook", "USD 3.00, a fee", "first settled at USD 50.00")
	b.do("watch", "--from", "1", "--type", "returned", "-n", "1").want(t, 0).wantStdout(t, id, "by webhook", "USD 3.00")
	b.do("get", id, "--wait", "terminal").want(t, 1)
	b.do(payArgs("A", "A", "--wait", "terminal")...).want(t, 1).wantStderr(t, "the service has reported", "--replace").wantUnsaid(t, byOperator...)

	for _, flags := range [][]string{nil, {"--retry"}} {
		b.submitInvoices("A,50.00\n", flags...).want(t, 1).wantStdout(t, "new_step (undone): not paid", "a fee of USD 3.00", "with --replace")
	}
	b.match("Text,Amount\nA,-50.00\nA,47.00\n").want(t, 0)
	b.submitInvoices("A,50.00\n", "--replace").want(t, 0).wantStdout(t, "sent again", id)
	b.submitInvoices("A,50.00\n", "--replace").want(t, 0).wantStdout(t, "already done")
	b.match("Text,Amount\nA,-50.00\nA,50.00\nA,-3.00\nA,-50.00\n").want(t, 0)
	b.match("Text,Amount\nA,-50.00\nA,50.00\nA,-50.00\n").want(t, 1).wantStdout(t, "recorded with a fee of USD 3.00")

	// A clerk who finds the return on the statement must not release the payment that has followed it.
	b.do(withEvidence("line 3", "correct", "--run-id", "r", "--step", "A", "--release-key", "--yes")...).want(t, 1).wantStderr(t, "earlier attempt "+id)
	b.wantSpent(5300)
	b.close(2)
}

func TestOperatorRecordsAReturnWithItsFee(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	for i, status := range []int{http.StatusCreated, http.StatusBadGateway} {
		invoice := []string{"paid", "lost"}[i]
		id := b.pay(invoice, invoice, status)
		correct := func(cost string) []string {
			return withEvidence("return", "correct", id, "--cost", cost, "--release-key", "--data", b.dir)
		}
		effectdWithStdin(t, "yes\n", correct("USD=50")...).want(t, 1).wantStderr(t, "less than its charge", "--cost for any fee").wantUnsaid(t, "effectd settle")
		r := effectdWithStdin(t, "no\n", correct("USD=3")...).want(t, 1).wantStderr(t, "USD 50.00 → USD 3.00", "a fee", invoice+" is released")
		if isUnknown := status != http.StatusCreated; strings.Contains(r.err, "records that the action succeeded") != isUnknown {
			t.Errorf("prompt = %s, want a success in it only for an unknown effect", r.err)
		}
		effectdWithStdin(t, "yes\n", correct("USD=3")...).want(t, 0).wantFate(t, "undone").wantStderr(t, "an operator has recorded")
		effectd(t, correct("USD=3")...).want(t, 0).wantStdout(t, "repeat")
		b.do("retry", "--replace", id, "--yes").want(t, 0)
		b.do("get", "--run-id", "r", "--step", invoice, "--wait", "terminal").wantFate(t, "done")
	}
	b.wantSpent(10600)
	b.close(3)
}

func TestDeferredReturnIsReviewedAlone(t *testing.T) {
	t.Parallel()
	b := openReturningBooks(t, "")
	id := b.pay("a", "A", http.StatusBadGateway)
	b.notify(id, "unclear", "ch_1", "recorded")
	const deferred = "returned by webhook"
	b.do("get", id).want(t, 3).wantStdout(t, deferred, "USD 50.00").wantStderr(t, "--release-key")
	effectdWithStdin(t, "no\n", withEvidence("1", "settle", id, "--outcome", "no_effect", "--data", b.dir)...).want(t, 1).wantStderr(t, deferred)

	list := writeFileInDir(t, t.TempDir(), "unknown.csv", b.do("list", "--state", "unknown", "--csv").out)
	b.do(withEvidence("1", "settle", "--from", list, "--outcome", "succeeded", "--yes")...).want(t, 1).wantStdout(t, "skipped "+id, "has reported a return")
	b.match("Text,Amount\nA,-50.00\n", "--settle", "--yes").want(t, 1).wantStdout(t, "not settled", "has reported a return")
	b.wantSpent(0)

	b.do(withEvidence("1", "correct", id, "--release-key", "--yes")...).want(t, 0).wantStderr(t, deferred).wantFate(t, "undone")
	b.wantSpent(0)
	b.close(0)
}

func TestReturnWithoutARuleLeadsToACorrection(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	id := b.pay("a", "A", http.StatusCreated)
	b.addReturnRules("")
	b.notify(id, "bounced", "ch_1", "recorded")
	r := b.do("get", id).wantStdout(t, "no usable rule").wantStderr(t, "may have come back")
	effectd(t, append(fillHint(t, r, "correct"), "--yes")...).want(t, 0).wantStderr(t, "acknowledge the warning")
	b.do("acknowledge", id, "--reason", "recorded").want(t, 0).wantFate(t, "undone")
	b.pay("a", "A", http.StatusCreated, "--replace")
	b.wantSpent(5000)
	b.close(2)
}

// fillHint returns the first suggested command with the given name, with a text for its placeholders.
func fillHint(t *testing.T, r cmdResult, name string) []string {
	t.Helper()
	return strings.Fields(strings.ReplaceAll(strings.Join(findHint(t, r, `: effectd (`+name+` [^;\n]*)`), " "), "TEXT", "bank"))
}

func TestRetryShowsTheEffectsThatRelyOnAReturnedStep(t *testing.T) {
	t.Parallel()
	b := openReturningBooks(t, "")
	id := b.pay("A", "A", http.StatusCreated)
	refund := string(decodeJSON[wire.Effect](t, b.submitAbout("refund", id, "--wait", "terminal", "--json").want(t, 0)).EffectID)
	b.notify(id, "bounced", "ch_1", "recorded")

	b.do("get", id).wantFate(t, "undone").wantStdout(t, refund).wantStderr(t, "effectd retry", "--replace").wantUnsaid(t, "may have happened", "submit the request again")
	b.submitInvoices("A,50.00\n", "--replace").want(t, 1).wantStdout(t, "ask_operator (undone)", "an operator can").wantUnsaid(t, "may have happened")
	b.do("retry", "--replace", "--operation", "pay", "--yes").want(t, 1).wantStdout(t, id, "relies on it", "--replace EFFECT")
	relying := refund + ", refund, USD 7.00, settled: succeeded"
	if r := effectdWithStdin(t, "no\n", "retry", "--replace", id, "--data", b.dir).want(t, 1); !containsInOrder(r.err, relying, "Retry them?") {
		t.Errorf("prompt = %s, want %q before the question", r.err, relying)
	}
	b.do("retry", "--replace", id, "--yes").want(t, 0).wantStderr(t, relying).wantUnsaid(t, "reopened")
	b.do("get", "--run-id", "r", "--step", "A", "--wait", "terminal").wantFate(t, "done")
	b.close(3)
}

func TestRetryOnlyReopensAStepWhosePayloadIsGone(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	b.source = strings.Replace(b.source, "payload: plain", "payload: protected", 1)
	b.addReturnRules("")
	id := b.pay("a", "A", http.StatusCreated)
	b.submitAbout("refund", id, "--wait", "terminal").want(t, 0)
	b.notify(id, "bounced", "ch_1", "recorded")
	b.do("payload", "shred", id, "--yes").want(t, 0)
	b.do("retry", "--replace", id, "--yes").want(t, 0).wantStdout(t, "0 steps", "reopened", "nothing was sent")
	b.pay("a", "A", http.StatusCreated, "--replace")
	b.close(3)
}

func TestOvertakenNoticeGetsOnlyHintsThatWork(t *testing.T) {
	t.Parallel()
	b := openReturningBooks(t, "")
	id := b.pay("a", "A", http.StatusCreated)
	prepare := []string{"prepare", "-t", "shop", "-o", "mail", "--run-id", "r", "--step", "mail", `{"payment":"` + id + `"}`}
	b.do(prepare...).want(t, 0)
	b.notify(id, "bounced", "ch_1", "recorded")

	b.submitAbout("mail", id, "--wait", "terminal").want(t, 1).wantStderr(t, "condition_unmet", "taken its place").wantUnsaid(t, "effectd retry", "--retry")
	b.do("get", "--run-id", "r", "--step", "mail").wantStderr(t, "taken its place", "--replace").wantUnsaid(t, "effectd retry", "--retry")
	again := b.pay("a", "A", http.StatusCreated, "--replace")
	b.submitAbout("mail", again, "--replace", "--wait", "terminal").want(t, 0)
	b.close(3)
}

func TestEffectThatIsBeingQueriedMayHaveHappened(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	url := regexp.MustCompile(`url: (\S+)/payments`).FindStringSubmatch(b.source)[1]
	b.source = strings.Replace(b.source, "reconcile: {resubmit_same_key: true}", `reconcile:
  auto: true
  settling_window: 1h
  query: {url: "`+url+`/payments/${idempotency_key}"}
  rules: [{when: response.status == 200, outcome: succeeded}]`, 1)
	b.addReturnRules("")
	id := b.pay("A", "A", http.StatusBadGateway)
	b.status.Store(http.StatusBadGateway)
	if x := b.get(id); !x.IsBeingQueried() {
		t.Fatalf("advice = %s, fate = %s, want wait and unknown", x.Advice, x.Fate)
	}
	for _, command := range [][]string{{"get", id}, payArgs("A", "A", "--wait", "terminal")} {
		b.do(command...).want(t, 3).wantStderr(t, "may have happened", "still asking the service", "wait for the")
	}
	b.do("list").want(t, 0).wantStderr(t, "may have happened", "still asking")
	b.submitInvoices("A,50.00\n").want(t, 3).wantStdout(t, `step "A": wait (unknown)`, "may have happened").wantUnsaid(t, "in progress")
	b.submitInvoices("A,60.00\n").wantStderr(t, "restore or remove the row").wantUnsaid(t, "--replace")
	b.submitInvoices("A,60.00\n", "--replace", "--dry-run").wantStdout(t, "may have happened", "the correction is only recorded")
	b.close(0)
}
