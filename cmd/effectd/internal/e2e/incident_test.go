package e2e

import (
	"encoding/csv"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// column returns the values of one column of a command's CSV.
func (in *incident) column(name string, args ...string) (values []string) {
	in.t.Helper()
	rows := mustGet(csv.NewReader(strings.NewReader(strings.TrimPrefix(in.must(append(args, "--csv")...), "\ufeff"))).ReadAll())(in.t)
	i := slices.Index(rows[0], name)
	if i < 0 {
		in.t.Fatalf("%v has the columns %v, want %s", args, rows[0], name)
	}
	for _, row := range rows[1:] {
		values = append(values, row[i])
	}
	return values
}

// One command answers each question about an incident. [TestDuckDBRecipeTotalsEachRecipient] has the last one.
func TestIncidentIsAnsweredByOneCommandEach(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	in := stageIncident(t)
	wantPaid := func(question string, matches func(transfer) bool, filter ...string) {
		t.Helper()
		got := in.column("field_invoice", append([]string{"list", "--outcome", "succeeded", "--show-field", "invoice"}, filter...)...)
		if want := in.paidInvoices(matches); len(want) == 0 || !slices.Equal(slices.Sorted(slices.Values(got)), want) {
			t.Errorf("%s: got %v, want the service's %v", question, got, want)
		}
	}
	wantAnswer := func(question, answer string, parts ...string) {
		t.Helper()
		if !containsInOrder(answer, parts...) {
			t.Errorf("%s: want %q in this order:\n%s", question, parts, answer)
		}
	}
	for _, tenant := range []string{"main", "eu"} {
		wantPaid("everything for one customer", func(x transfer) bool { return x.Tenant == tenant && x.Customer == "cus_42" },
			"--field", "customer=cus_42", "--as", operatorOf[tenant])
	}
	wantPaid("one invoice", func(x transfer) bool { return x.Invoice == "inv-2" }, "--field", "invoice=inv-2")
	wantPaid("what the token paid", func(x transfer) bool { return x.Customer == "cus_666" }, "--token", in.tokenID)
	wantAnswer("why it was allowed", in.must("history", in.approved), "policy revision 3", "large-needs-two (2 approvals)", "main/approver", "main/ben", "may-ask")

	changes := in.must("history", "--changes")
	wantAnswer("what changed", changes, "+ main/omar", "- forbid", "> 9000", "+ forbid", "> 4000", "- budget USD 1,000.00", "+ budget USD 2,000.00")
	wantAnswer("who changed it", changes, "policy-changed", "ana", "ticket 7", "token-added", "mallory", "token-removed", "ana", "misused")
	wantAnswer("whether that is authenticated", changes, "policy-changed", "stated, not authenticated")
	wantAnswer("whether a restart was a crash", changes, "token-removed", "node-stopped", "ledger-opened", "payload-shredded", "ledger-opened", "no clean stop")

	byHand := []string{"paused", "resumed", "resumed", "corrected", "task-amended", "payload-shredded"}
	if got := in.column("type", "history", "--actor", "omar"); !slices.Equal(got, byHand) {
		t.Errorf("what an operator did by hand: got %v, want %v", got, byHand)
	}
	wantAnswer("why it waited", in.must("history", in.approved), "held by a pause", "main/omar", "checking a report")
	wantAnswer("when the hold began and ended", in.nodeLog, "a hold has begun", "operation=pay", "status=429", "a hold has ended", "operation=pay", "duration=")
	in.must("verify")
}
