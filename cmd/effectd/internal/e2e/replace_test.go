package e2e

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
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
	b.submitAmount("a", "A", 700, "--replace").want(t, 1).wantStderr(t, "performed with its old values")
	if got := b.requests.Load(); got != 3 {
		t.Errorf("the service received %d requests, want 3", got)
	}

	byStep("get").want(t, 0).wantFate(t, "done, but its correction came too late; this is the latest of 3 attempts").wantStdout(t, third)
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
	ask := func(step, invoice string, cents int, more ...string) string {
		return string(decodeJSON[wire.Effect](t, b.submitAmount(step, invoice, cents, append(more, "--wait", "none", "--json")...).want(t, 0)).EffectID)
	}
	replaced := ask("a", "A", 900, "--replace")
	b.submitAmount("a", "A", 0, "--replace").want(t, 1).wantStderr(t, replaced+" was not replaced", "will not be sent")
	corrected, older, newer := ask("a", "A", 600, "--replace"), ask("b", "B", 800), ask("c", "B", 700)
	b.submitAmount("d", "B", 701, "--replace", "--queue").want(t, 1).wantStderr(t, `the step "b"`)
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

// A keyedBank repeats its answer for a key that it has processed. The number of an invoice decides
// what happens to the first request that the balance covers.
type keyedBank struct {
	mu         sync.Mutex
	funds      int // the number of payments that the balance covers
	hasReturns bool
	answers    map[string]int
	seen       map[int]bool
	paid       map[int][]int
	statement  string
}

func (k *keyedBank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var p struct {
		Invoice string `json:"invoice"`
		Amount  int    `json:"amount"`
	}
	json.UnmarshalRead(r.Body, &p)
	var n int
	fmt.Sscanf(p.Invoice, "INV-%d", &n)
	key := r.Header.Get("Idempotency-Key")
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.answers[key] == 0 && k.funds == 0 {
		k.answers[key] = http.StatusPaymentRequired
	}
	if k.answers[key] == 0 {
		k.process(key, n, p.Amount)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(k.answers[key])
	fmt.Fprintf(w, `{"id":%q}`, key)
}

func (k *keyedBank) process(key string, n, cents int) {
	fate := n % 20
	if k.seen[n] {
		fate = 0
	}
	k.seen[n] = true
	switch fate {
	case 1, 2:
		k.answers[key] = http.StatusPaymentRequired
		return
	case 3:
		panic(http.ErrAbortHandler)
	}
	k.answers[key] = http.StatusCreated
	k.funds--
	k.statement += fmt.Sprintf("%s,-%d.00\n", key, cents/100)
	if fate == 4 && k.hasReturns {
		k.statement += fmt.Sprintf("%s,%d.00\n", key, cents/100)
		return
	}
	k.paid[n] = append(k.paid[n], cents)
	if fate == 5 {
		panic(http.ErrAbortHandler)
	}
}

// findHint returns the words of the pattern's group in a command's output. It fails the test if the
// output lacks the hint, or invites another name.
func findHint(t *testing.T, r cmdResult, pattern string) []string {
	t.Helper()
	text := r.out + r.err
	found := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if found == nil || regexp.MustCompile(`--again|new (--)?step`).MatchString(text) {
		t.Fatalf("want a hint that matches %q, and none for another name, in:\n%s", pattern, text)
	}
	return strings.Fields(found[1])
}

const rerunHint = `run the command again with (--\w+)`

func TestFollowingHintsPaysEveryInvoiceOnce(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	t.Run("with unique", func(t *testing.T) { payByHints(t, uniqueInvoice) })
	t.Run("without unique", func(t *testing.T) { payByHints(t, "") })
}

func payByHints(t *testing.T, unique string) {
	bank := &keyedBank{funds: 200, hasReturns: unique != "", answers: map[string]int{}, seen: map[int]bool{}, paid: map[int][]int{}}
	service := testkit.StartService(t, bank.ServeHTTP)
	b, files := &books{t: t, dir: newLedgerDir(t)}, t.TempDir()
	b.addService("", "")
	writeFileInDir(t, b.dir, "operations/pay.yaml", strings.Replace(invoiceContract, "URL/payments", service.URL+", body: payload", 1)+unique)
	serveInChildProcess(t, b.dir)
	b.do("task", "open", "shop", "-b", "USD=500000", "--holder", "producer").want(t, 0)

	dollars := map[int]int{}
	for n := range 400 {
		dollars[n] = 100 + n
	}
	submit := func(more ...string) cmdResult {
		text := "invoice,amount\n"
		for n, amount := range dollars { // in another order each time
			text += fmt.Sprintf("INV-%d,%d.00\n", n, amount)
		}
		writeFileInDir(t, files, "invoices.csv", text)
		return runBinary(t, append([]string{"submit", "--data", b.dir, "--from", filepath.Join(files, "invoices.csv"), "-t", "shop", "-o", "pay",
			"--run-id", "march", "--step-column", "invoice", "--money", "amount=USD", "--wait", "terminal", "--yes"}, more...)...)
	}
	match := func(more ...string) cmdResult {
		bank.mu.Lock()
		defer bank.mu.Unlock()
		writeFileInDir(t, files, "statement.csv", "Key,Amount\n"+bank.statement)
		return runBinary(t, append([]string{"match", "--data", b.dir, filepath.Join(files, "statement.csv"), "--operation", "pay", "--by", "key",
			"--key-column", "Key", "--amount-column", "Amount"}, more...)...)
	}

	findHint(t, submit(), rerunHint)
	bank.mu.Lock()
	bank.funds = 1000
	bank.mu.Unlock()
	for n := 1; n < 400; n += 20 {
		dollars[n] -= 50
	}
	submit(findHint(t, submit().want(t, 1), rerunHint)...).want(t, 3).wantStdout(t, `"INV-1": USD 101.00 → USD 51.00`)

	r := match().want(t, 1)
	r = match(slices.Concat(findHint(t, r, `succeeded, add (\S+)`), findHint(t, r, `service, add (\S+)`), []string{filepath.Join(files, "unknown.csv"), "--yes"})...)
	settle := strings.ReplaceAll(strings.Join(findHint(t, r, `run: effectd (settle .*)`), " "), "TEXT", "bank")
	runBinary(t, append(strings.Fields(settle), "--yes")...).want(t, 0)
	for _, returned := range regexp.MustCompile(`(\w{26}) +a return that`).FindAllStringSubmatch(r.out, -1) {
		hint := strings.NewReplacer("EFFECT", returned[1], "UNIT", "USD", "TEXT", "statement").Replace(strings.Join(findHint(t, r, `run: effectd (correct .*)`), " "))
		runBinary(t, append(strings.Fields(hint), "--yes")...).want(t, 0)
	}
	flags := findHint(t, submit().want(t, 1), rerunHint)
	submit(flags...).want(t, 0)
	submit(flags...).want(t, 0)

	match().want(t, 0)
	var total int64
	for n, amount := range dollars {
		total += int64(100 * amount)
		if !slices.Equal(bank.paid[n], []int{100 * amount}) {
			t.Errorf("the bank paid %v for INV-%d, want %d once", bank.paid[n], n, 100*amount)
		}
	}
	b.wantSpent(total)
	b.do("list", "--not-done").want(t, 0).wantStdout(t, "no effects")
	b.do("verify").want(t, 0)
}

func TestPayoutsContinueAfterBalanceRanOut(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	var mu sync.Mutex
	funds, paid := 10, map[string]int{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/oauth2/token", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"access_token":"a-token-for-tests","token_type":"Bearer","expires_in":3600}`)
	})
	mux.HandleFunc("POST /v1/payments/payouts", func(w http.ResponseWriter, r *http.Request) {
		var body map[string]any
		json.UnmarshalRead(r.Body, &body)
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		if funds == 0 {
			w.WriteHeader(http.StatusUnprocessableEntity)
			fmt.Fprint(w, `{"name":"INSUFFICIENT_FUNDS"}`)
			return
		}
		funds--
		paid[fmt.Sprint(body["items"].([]any)[0].(map[string]any)["receiver"])]++
		fmt.Fprintf(w, `{"batch_header":{"batch_status":"PENDING","payout_batch_id":"B%d"}}`, len(paid))
	})
	service := testkit.StartService(t, mux.ServeHTTP)
	contract, err := os.ReadFile(programDir + "/contracts/paypal-payout.yaml")
	if err != nil {
		t.Fatal(err)
	}
	b, files, text := &books{t: t, dir: newLedgerDir(t)}, t.TempDir(), "id,receiver,amount\n"
	b.addService("", "")
	writeFileInDir(t, b.dir, "secrets/PAYPAL_CLIENT_SECRET", "a-secret-for-tests")
	final := strings.ReplaceAll(string(contract), "    retry: true\n", "") // as for a service that remembers its refusal
	writeFileInDir(t, b.dir, "operations/paypal-payout.yaml", strings.ReplaceAll(final, "https://api-m.sandbox.paypal.com", service.URL))
	serveInChildProcess(t, b.dir)
	b.do("task", "open", "shop", "-b", "USD=5000", "--holder", "producer").want(t, 0)
	for n := range 100 {
		text += fmt.Sprintf("P-%d,user%[1]d@example.com,12.00\n", n)
	}
	writeFileInDir(t, files, "payouts.csv", text)
	submit := func(run string, more ...string) cmdResult {
		return runBinary(t, append([]string{"submit", "--data", b.dir, "--from", filepath.Join(files, "payouts.csv"), "-t", "shop", "-o", "paypal-payout",
			"--run-id", run, "--step-column", "id", "--money", "amount=USD", "--wait", "terminal", "--yes"}, more...)...)
	}

	flags := findHint(t, submit("may").want(t, 1), rerunHint)
	findHint(t, submit("may-2").want(t, 1), `use that --run-id with (--replace)`)
	if got := strings.Count(submit("may-2", "--again", "--dry-run").want(t, 0).out, "ONCE MORE"); got != 10 {
		t.Errorf("--again names %d paid rows, want 10", got)
	}
	mu.Lock()
	funds = 1000
	mu.Unlock()
	submit("may", flags...).want(t, 0)
	mu.Lock()
	defer mu.Unlock()
	if len(paid) != 100 || funds != 910 {
		t.Errorf("%d receivers got %d payouts, want 100 of each", len(paid), 1010-funds)
	}
}
