package e2e

import (
	"crypto/sha256"
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// match compares the books with a statement that has the columns Text and Amount.
func (b *books) match(statement string, more ...string) cmdResult {
	b.t.Helper()
	dir := b.t.TempDir()
	writeFileInDir(b.t, dir, "statement.csv", statement)
	return b.do(append([]string{"match", filepath.Join(dir, "statement.csv"), "-o", "pay", "--by", "business-key", "--key-column", "Text",
		"--amount-column", "Amount", "--json"}, more...)...)
}

// wantLastCounts checks the counts in the last line of JSON. Those that want omits must be zero.
func (r cmdResult) wantLastCounts(t *testing.T, want map[string]int) cmdResult {
	t.Helper()
	last := r.out[strings.LastIndex(strings.TrimSpace(r.out), "\n")+1:]
	got := map[string]int{}
	counts, _ := decodeJSON[map[string]any](t, cmdResult{out: last})["counts"].(map[string]any)
	for name, n := range counts {
		if n != 0.0 {
			got[name] = int(n.(float64))
		}
	}
	if !maps.Equal(got, want) {
		t.Fatalf("counts = %v, want %v\n%s%s", got, want, r.out, r.err)
	}
	return r
}

func TestMatchSettlesOnlyWhatTheStatementProves(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	b.pay("paid", "INV-10", http.StatusCreated)
	b.pay("declined", "INV-4", http.StatusPaymentRequired)
	b.pay("lost", "INV-2", http.StatusTooManyRequests)
	lost := b.pay("lost", "INV-2", http.StatusBadGateway, "--retry")
	missing, changed := b.pay("missing", "INV-1", http.StatusBadGateway), b.pay("changed", "INV-3", http.StatusBadGateway)
	const statement = "Text,Amount,Payee\nSEPA INV-10,-50.00,Acme\nSEPA INV-2,-50.00,Acme\n"

	b.match(statement, "--settle").want(t, 1).wantStderr(t, "USD 50.00", "--yes", "Payee: Acme")
	b.match(statement, "--by", "field:memo").want(t, 2).wantStderr(t, "does not expose")
	b.match(statement, "--settle", "--yes", "--amount-column=").want(t, 2).wantStderr(t, "costs money")
	b.match(statement, "--settle", "--yes", "--unit", "EUR").want(t, 2).wantStderr(t, "usd_cents")
	b.match(statement, "--settle", "--yes", "--key-column", "Payee").want(t, 1).wantStderr(t, "no row names an effect")
	b.match(statement+"SEPA INV", "--settle", "--yes").want(t, 1).wantStderr(t, "line 4")
	b.match("", "--settle", "--yes").want(t, 1).wantStderr(t, "empty")
	b.match(statement, "--as", "auditor").want(t, 1).wantLastCounts(t, map[string]int{"agrees": 1, "resolvable": 1, "still_unknown": 2})

	unknown := filepath.Join(t.TempDir(), "unknown.csv")
	b.match(statement, "--settle", "--yes", "--write-unknown", unknown).want(t, 1).wantLastCounts(t, map[string]int{"agrees": 2, "still_unknown": 2})
	b.do("get", lost, "--json").want(t, 0).wantStdout(t, fmt.Sprintf("%x", sha256.Sum256([]byte(statement))), "line 3")

	settle := []string{"settle", "--from", unknown, "--outcome", "no_effect", "--json"}
	b.do(settle...).want(t, 1).wantStderr(t, "2 unknown effects", "USD 100.00", "nothing was settled")
	b.do(append(settle, missing)...).want(t, 2)
	b.do("acknowledge", changed, "--reason", "the bank is still looking")
	b.do(append(settle, "--yes")...).want(t, 1).wantLastCounts(t, map[string]int{"settled": 1, "skipped": 1})
	b.do(append(settle, "--yes")...).want(t, 1).wantLastCounts(t, map[string]int{"already_settled": 1, "skipped": 1})
	if outcome, state := b.get(missing).Outcome, b.get(changed).State; outcome != events.OutcomeNoEffect || state != wire.StateUnknown {
		t.Errorf("the listed effects are %s and %s, want no_effect and unknown", outcome, state)
	}
	b.match(statement+"INV-3,-50.00,Acme\n", "--settle", "--yes").want(t, 0).wantLastCounts(t, map[string]int{"agrees": 3})
	b.match(statement+"INV-3,-50.00,Declined\n").want(t, 1).wantStdout(t, "Declined").wantLastCounts(t, map[string]int{"agrees": 2, "differs": 1})
	b.wantSpent(15000)
	b.close(1)
}

func TestMatchDoesNotSettleWhileThePolicyHidesEffects(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, `forbid (principal, action == Action::"observe", resource) when { context.task == "salaries" };`)
	b.pay("lost", "INV-1", http.StatusBadGateway)
	b.match("Text,Amount\nINV-1,50.00\n", "--settle", "--yes").want(t, 1).wantStderr(t, "nothing was settled", "policy may hide")
	b.wantSpent(0)
}

func TestMatchWarnsThatAPaidStepCanStillBeSent(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	id := b.pay("a", "INV-1", http.StatusTooManyRequests)
	b.match("Text,Amount\nINV-1,-50.00\n").want(t, 1).wantStdout(t, "effectd revoke "+id, "correct effect "+id)
	b.do("revoke", id).want(t, 0)
	b.do(withEvidence("1", "correct", id, "--cost", "USD=50", "--yes")...).want(t, 0)
}

func TestMatchLeadsToRecordingAFee(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	returned := b.pay("a", "INV-1", http.StatusCreated)
	b.do(withEvidence("return", "correct", returned, "--cost", "USD=0", "--release-key", "--yes")...).want(t, 0)
	b.pay("b", "INV-1", http.StatusCreated)
	b.pay("c", "INV-2", http.StatusCreated)
	const statement, feeHint = "Text,Amount\nINV-1,-50.00\nINV-1,45.00\nINV-1,-50.00\n", "record that fee"

	b.match(statement+"INV-2,-60.00\n", "--json=false").want(t, 1).wantStderr(t, feeHint, "changes a cost")
	r := b.match(statement+"INV-2,-50.00\n", "--json=false").want(t, 1).wantStdout(t, "USD 5.00").wantStderr(t, feeHint).wantUnsaid(t, "changes a cost", "whole action came back")
	effectd(t, append(fillHint(t, r, "correct"), "--yes")...).want(t, 0).wantStdout(t, returned)
	b.match(statement+"INV-2,-50.00\n").want(t, 0)
	b.wantSpent(10500)
}

// A statementBank books every request, even a repeated one. It loses the first response for every
// sixth invoice, five of which it has not booked, and returns the first payments of two others.
type statementBank struct {
	mu        sync.Mutex
	requests  map[int]int
	balances  map[int]int64
	statement string
	// reached is closed by the first request, and no request proceeds until resume is closed.
	reached, resume chan struct{}
	once            sync.Once
}

func (k *statementBank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	k.once.Do(func() { close(k.reached) })
	<-k.resume
	var p struct {
		Invoice string `json:"invoice"`
		Amount  int64  `json:"amount"`
	}
	json.UnmarshalRead(r.Body, &p)
	var n int
	fmt.Sscanf(p.Invoice, "INV-%d", &n)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requests[n]++
	isFirst := k.requests[n] == 1
	book := func(cents int64) {
		k.balances[n] += cents
		k.statement += fmt.Sprintf("SEPA %s Acme,%.2f\n", p.Invoice, float64(-cents)/100)
	}
	if !isFirst || n%60 != 0 {
		book(p.Amount)
	}
	if isFirst && n%150 == 7 {
		book(-p.Amount)
	}
	if isFirst && n%6 == 0 {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"id":"tr_%d_%d"}`, n, k.requests[n])
}

func (k *statementBank) export() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return "Text,Amount\n" + k.statement
}

// Of 300 invoices, 40 need approval, 50 lose their response and 2 are returned. The submission is
// killed, and repeated in another order.
func TestPaymentRunEndsWithMatchingBooks(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	bank := &statementBank{requests: map[int]int{}, balances: map[int]int64{}, reached: make(chan struct{}), resume: make(chan struct{})}
	service := testkit.StartService(t, bank.ServeHTTP)
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("", producersMayAsk+`forbid (principal, action == Action::"commit", resource == Operation::"pay") when { context.payload.amount > 26260 };`)
	writeFileInDir(t, b.dir, "operations/pay.yaml", strings.Replace(invoiceContract, "URL/payments", service.URL+", body: payload", 1)+uniqueInvoice)
	serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "USD=50000", "--holder", "producer").want(t, 0)

	files := t.TempDir()
	submit := func(run string, invoices []int, more ...string) []string {
		text := "invoice,amount\n"
		for _, n := range invoices {
			text += fmt.Sprintf("INV-%d,%.2f\n", n, float64(101*n)/100)
		}
		writeFileInDir(t, files, "invoices.csv", text)
		return append([]string{"submit", "--from", filepath.Join(files, "invoices.csv"), "-t", "shop", "-o", "pay", "--run-id", run,
			"--step-column", "invoice", "--money", "amount=USD", "--yes"}, more...)
	}
	list := func(state string) (ids []string) {
		for _, x := range decodeJSON[wire.List[wire.Effect]](t, b.do("list", "--state", state, "--limit", "500", "--json").want(t, 0)).Items {
			ids = append(ids, string(x.EffectID))
		}
		return ids
	}
	approveAndWait := func(want int) {
		waiting := list("prepared")
		if len(waiting) != want {
			t.Fatalf("%d payments need approval, want %d", len(waiting), want)
		}
		b.do(append([]string{"approve", "--yes"}, waiting...)...).want(t, 0)
		eventually(t, "every payment has been sent", func() bool { return len(list("permitted"))+len(list("admitted"))+len(list("dispatched")) == 0 })
	}
	var invoices []int
	for n := range 300 {
		invoices = append(invoices, n+1)
	}

	killed := exec.Command(testkit.Effectd(t), submit("march", invoices, "--wait", "terminal", "--data", b.dir)...)
	var output syncBuffer
	killed.Stderr = &output
	if err := killed.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- killed.Wait() }()
	select {
	case <-bank.reached:
		killed.Process.Kill()
		<-ended
	case err := <-ended:
		t.Errorf("submit ended with %v, want it to wait for the bank\n%s", err, output.String())
	}
	close(bank.resume)
	slices.Reverse(invoices)
	b.do(submit("march", invoices, "--wait", "none")...) // the exit code depends on whether a response is lost yet
	approveAndWait(40)

	unknown := filepath.Join(files, "unknown.csv")
	b.match(bank.export()).want(t, 1).wantLastCounts(t, map[string]int{"agrees": 248, "resolvable": 45, "still_unknown": 5, "differs": 2})
	b.match(bank.export(), "--settle", "--yes", "--write-unknown", unknown).want(t, 1)
	b.do(withEvidence("ticket 1", "settle", "--from", unknown, "--outcome", "no_effect", "--yes")...).want(t, 0)
	for _, step := range []string{"INV-7", "INV-157"} {
		b.do(withEvidence("return", "correct", "--run-id", "march", "--step", step, "--cost", "USD=0", "--release-key", "--yes")...).want(t, 0)
	}
	b.do(submit("again", []int{7, 157, 60, 120, 180, 240, 300}, "--again", "--wait", "none")...).want(t, 0)
	approveAndWait(1)

	b.match(bank.export()).want(t, 0).wantLastCounts(t, map[string]int{"agrees": 300})
	var total int64
	for _, n := range invoices {
		total += bank.balances[n]
		if bank.balances[n] != int64(101*n) {
			t.Errorf("the bank paid %d for INV-%d, want %d", bank.balances[n], n, 101*n)
		}
	}
	b.wantSpent(total)
	b.do("verify").want(t, 0)
}
