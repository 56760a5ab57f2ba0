package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func (b *books) submitAmount(step, invoice string, cents int, more ...string) cmdResult {
	b.t.Helper()
	return b.do(append([]string{"submit", "-t", "shop", "-o", "pay", "--run-id", "r", "--step", step,
		fmt.Sprintf(`{"invoice":%q,"amount":%d}`, invoice, cents)}, more...)...)
}

func TestSubmitReplaceCorrectsStepInPlace(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	byStep := func(args ...string) cmdResult { return b.do(append(args, "--run-id", "r", "--step", "a")...) }
	first := b.pay("a", "A", http.StatusPaymentRequired, "--replace")
	byStep("get").wantStderr(t, "--replace --run-id r --step a")
	b.do("list", "--not-done").wantStderr(t, "--replace")
	b.submitAmount("a", "A", 600).want(t, 1).wantStderr(t, "with --replace")

	b.status.Store(http.StatusPaymentRequired)
	second := string(decodeJSON[wire.Effect](t, b.submitAmount("a", "A", 600, "--replace", "--wait", "terminal", "--json").want(t, 1)).EffectID)
	b.submitAmount("a", "A", 5000, "--replace").want(t, 1).wantStderr(t, "out of date")
	byStep("response").want(t, 0).wantStdout(t, second)
	third := b.pay("a", "A", http.StatusCreated, "--replaces", second)
	b.submitAmount("a", "A", 700, "--replace").want(t, 1).wantStderr(t, "the action has happened")
	if got := b.requests.Load(); got != 3 {
		t.Errorf("the service received %d requests, want 3", got)
	}

	if line, _, _ := strings.Cut(byStep("get").want(t, 0).out, "\n"); !strings.Contains(line, third) {
		t.Errorf("get begins with %q, want the latest attempt %s", line, third)
	}
	if got := decodeJSON[wire.Effect](t, byStep("get", "--json")).EffectID; string(got) != first {
		t.Errorf("get --json returned %s, want the first attempt %s", got, first)
	}
	byStep("history").want(t, 0).wantStdout(t, first, second, third, "succeeded")
	byStep("payload", "shred", "--yes").wantStdout(t, first, second)
	byStep(withEvidence("return", "correct", "--cost", "USD=0", "--release-key", "--yes")...).want(t, 0).wantStdout(t, third).wantStderr(t, "--replace")
	b.submitAmount("a", "A", 700, "--replace", "--queue").want(t, 0)
	byStep("get", "--as", "producer", "--wait", "terminal").want(t, 0).wantStdout(t, "a#4")
	b.wantSpent(700)
	b.close(2)
}

func TestApproverSeesReplacementsAndRivals(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, producersMayAsk+`forbid (principal, action == Action::"commit", resource);`)
	ask := func(step, invoice string, cents int) string {
		return string(decodeJSON[wire.Effect](t, b.submitAmount(step, invoice, cents, "--replace", "--wait", "none", "--json").want(t, 0)).EffectID)
	}
	replaced := ask("a", "A", 900)
	b.submitAmount("a", "A", 0, "--replace").want(t, 1).wantStderr(t, "effectd withdraw "+replaced)
	corrected, older, newer := ask("a", "A", 600), ask("b", "B", 800), ask("c", "B", 700)
	const change = "amount USD 9.00 → USD 6.00"
	b.do("pending").want(t, 0).wantStdout(t, change, "amount is USD 7.00 there, and USD 8.00 here")
	b.do("approve", "--yes", corrected, older, newer).want(t, 1).wantStderr(t, change, older+" was skipped", newer+" was skipped")
	b.do("approve", "--yes", newer).want(t, 0)
	for _, id := range []string{corrected, newer} {
		b.do("get", id, "--wait", "terminal").want(t, 0)
	}
	b.wantSpent(1300)
}

func TestOldEvidenceDoesNotReachTheReplacement(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	byStep := func(reference, command string) cmdResult {
		return b.do(withEvidence(reference, append(strings.Fields(command), "--run-id", "r", "--step", "a", "--yes")...)...)
	}
	const decline, release = "settle --outcome failed --cost USD=0", "correct --cost USD=0 --release-key"
	b.pay("a", "A", http.StatusInternalServerError)
	byStep("declined", decline).want(t, 0)
	second := b.pay("a", "A", http.StatusInternalServerError, "--replace")
	byStep("declined", decline).want(t, 1).wantStderr(t, "effect ID "+second)
	byStep("paid", "settle --outcome succeeded").want(t, 0)
	byStep("returned", "correct --cost USD=0").want(t, 0).wantStderr(t, "--release-key")
	byStep("returned", release).want(t, 0)
	third := b.pay("a", "A", http.StatusCreated, "--replace")
	byStep("returned", release).want(t, 1).wantStderr(t, "effect ID "+third)
	b.wantSpent(5000)
}

func TestWaitingSubmitFailsWhenItsAttemptIsReplaced(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, producersMayAsk+`forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 1000 };`)
	result := make(chan cmdResult, 1)
	go func() { result <- b.submitAmount("a", "A", 9000, "--wait", "terminal", "--timeout", "60s") }()
	eventually(t, "the request", func() bool { return b.do("get", "--run-id", "r", "--step", "a").code == 0 })
	b.submitAmount("a", "A", 900, "--replace", "--wait", "terminal").want(t, 0)
	if r := (<-result).want(t, 1); strings.Contains(r.out+r.err, "has happened") {
		t.Errorf("output = %q, want no report of a success", r.out+r.err)
	}
}
