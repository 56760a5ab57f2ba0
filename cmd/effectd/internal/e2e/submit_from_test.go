package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// saveInvoices writes a file, and returns the command that submits it.
func (b *books) saveInvoices(rows string, more ...string) []string {
	writeFileInDir(b.t, b.dir, "invoices.csv", "Invoice;Betrag;Clerk\n"+rows)
	return append([]string{"submit", "--from", filepath.Join(b.dir, "invoices.csv"), "-t", "shop", "-o", "pay", "--run-id", "r",
		"--step-column", "invoice", "--column", "amount=Betrag", "--money", "amount=USD"}, more...)
}

func TestSubmitFrom(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk+`forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 10000 };`)
	submit := func(rows string, more ...string) cmdResult { return b.do(b.saveInvoices(rows, more...)...) }
	finish := func(rows string, more ...string) cmdResult {
		return submit(rows, append(more, "--yes", "--wait", "terminal", "--timeout", waitTimeout.String())...)
	}
	const rows = "A1;12,50;Ann\nA2;1,00;Ann\n"
	submit(rows, "--dry-run").want(t, 0).wantStdout(t, "2 new", "USD 13.50", "USD 1,000.00", "Clerk")
	submit(rows).want(t, 2).wantStderr(t, "--yes")
	finish(rows+"Total;13,50;\n").want(t, 1).wantStderr(t, "line 4", "nothing was submitted")
	finish(rows, "--out", filepath.Join(b.dir, "invoices.csv")).want(t, 2).wantStderr(t, "overwrite")
	finish(rows, "--out", filepath.Join(b.dir, "missing", "out.csv")).want(t, 1).wantStderr(t, "nothing was submitted")
	b.do(payArgs("A1", "A1", "--dry-run")...).want(t, 2).wantStderr(t, "require --from")
	b.do("pause", "--reason", "audit").want(t, 0)
	finish(rows).want(t, 1).wantStdout(t, "not_submitted").wantStderr(t, "paused")
	b.do("resume").want(t, 0)
	finish(rows, "--json").want(t, 0).wantStdout(t, `"new":2`, `"counts":{"done":2}`, `"sums":{"done":{"usd_cents":1350}}`)

	b.do("user", "add", "bob", "--role", "producer").want(t, 0)
	b.do("task", "open", "bobs", "-b", "USD=100", "--holder", "bob").want(t, 0)
	foreign := finish(rows, "--as", "bob", "-t", "bobs").want(t, 1).wantStderr(t, "ask an operator to check that first", "--run-id bob-r")
	if strings.Contains(foreign.err, "--as producer") {
		t.Errorf("want no advice to act as the run's owner: %s", foreign.err)
	}
	finish(rows, "--as", "bob", "-t", "bobs", "--run-id", "other").want(t, 1).wantStderr(t, `already exists in the run "r" of producer; remove the row`)

	submit("B1;200;Ann\n", "--yes").want(t, 0).wantStderr(t, "1 row is waiting for approval")
	submit("B1;200;Ann\n", "--yes", "--wait", "terminal", "--timeout", "10ms").want(t, 3)
	b.status.Store(http.StatusBadGateway)
	for range 2 {
		finish(rows+"C1;5;Ann\n", "--retry").want(t, 3).wantStdout(t, `line 4, step "C1": ask_operator`)
	}
	if got := b.requests.Load(); got != 3 {
		t.Errorf("the service received %d requests, want 3", got)
	}
}

func TestSubmitFromInSeveralRunsAtOnce(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	args := b.saveInvoices("A1;1,00;Ann\n", "--yes", "--wait", "terminal", "--timeout", waitTimeout.String())
	var commands sync.WaitGroup
	for i := range 4 {
		commands.Go(func() { b.do(append(slices.Clone(args), "--run-id", fmt.Sprint("r", i))...) })
	}
	commands.Wait()
	if got := b.requests.Load(); got != 1 {
		t.Errorf("the service received %d requests, want 1", got)
	}
}

func TestSubmitFromContinuesAfterKill(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b, rows := openBooks(t, "", ""), make([]string, 1000)
	for i := range rows {
		rows[i] = fmt.Sprintf("INV-%d;0,10;Ann\n", i)
	}
	cmd := exec.CommandContext(t.Context(), testkit.Effectd(t), b.saveInvoices(strings.Join(rows, ""), "--yes", "--data", b.dir)...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the first invoice is paid", func() bool { return b.paid.Load() > 0 })
	cmd.Process.Kill()
	cmd.Wait()
	slices.Reverse(rows)
	t.Log(b.do(b.saveInvoices(strings.Join(rows, ""), "--yes", "--wait", "terminal", "--timeout", waitTimeout.String())...).want(t, 0).out)
	if got := b.paid.Load(); got != int64(len(rows)) {
		t.Errorf("the service made %d payments, want %d", got, len(rows))
	}
}
