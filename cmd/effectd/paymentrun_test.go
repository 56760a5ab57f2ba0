package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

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
	service := httptest.NewServer(bank)
	t.Cleanup(service.Close)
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

	killed := exec.Command(effectdBinaryPath(t), submit("march", invoices, "--wait", "terminal", "--data", b.dir)...)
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
		if total += bank.balances[n]; bank.balances[n] != int64(101*n) {
			t.Errorf("the bank paid %d for INV-%d, want %d", bank.balances[n], n, 101*n)
		}
	}
	b.wantSpent(total)
	b.do("verify").want(t, 0)
}
