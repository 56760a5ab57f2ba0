package main

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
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
	b.match(statement+"INV-3,-50.00,Declined\n").want(t, 0).wantStderr(t, "warning: line 4", `Payee is "Declined"`)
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
