package e2e

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// A transfer is a payment in the service's own record.
type transfer struct {
	Tenant   string `json:"tenant"`
	Customer string `json:"customer"`
	Invoice  string `json:"invoice"`
	Amount   int    `json:"amount"`
	Memo     string `json:"memo"`

	isReturned bool
}

// An incident is a ledger with two tenants, and the service that has its payments.
type incident struct {
	*books
	node    *backgroundCmd
	nodeLog string // of the nodes that have ended

	mu        sync.Mutex
	transfers []transfer

	tokenID, approved, shredded string
}

var (
	producerOf = map[string]string{"main": "producer", "eu": "till"}
	operatorOf = map[string]string{"main": "operator", "eu": "eve"}
)

const incidentPolicy = `
@id("eu-commits") permit (principal in Role::"producer", action == Action::"commit", resource) when { principal in Tenant::"eu" };
@id("may-ask") permit (principal in Role::"producer", action == Action::"request_approval", resource);
@id("large-needs-two") @approvals("2")
forbid (principal, action == Action::"commit", resource) when { context.payload.amount > 9000 };
`

func (in *incident) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var x transfer
	json.UnmarshalRead(r.Body, &x)
	status := int(in.status.Load())
	in.mu.Lock()
	defer in.mu.Unlock()
	if status == http.StatusCreated {
		in.transfers = append(in.transfers, x)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"id":%q}`, x.Invoice)
}

// paidInvoices returns the sorted invoices of the transfers that match.
func (in *incident) paidInvoices(matches func(transfer) bool) (invoices []string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, x := range in.transfers {
		if matches(x) {
			invoices = append(invoices, x.Invoice)
		}
	}
	return slices.Sorted(slices.Values(invoices))
}

func (in *incident) must(args ...string) string {
	in.t.Helper()
	return in.do(args...).want(in.t, 0).out
}

func (in *incident) start() {
	in.t.Helper()
	in.node = serveInChildProcess(in.t, in.dir)
	in.api = decodeJSON[embedded.Ready](in.t, cmdResult{out: in.node.first + "\n"}).APIURL
}

func (in *incident) restart(signal syscall.Signal) {
	in.t.Helper()
	in.node.signalAndWait(in.t, signal)
	in.nodeLog += in.node.errs.String()
	in.start()
}

func (x transfer) submitArgs(operation string, more ...string) []string {
	payload := string(events.CanonicalOf(x))
	return append([]string{"submit", "--json", "-t", "shop", "-o", operation, "--run-id", "r", "--step", x.Invoice, payload}, more...)
}

// submit requests a transfer as its tenant's producer, and returns the effect's ID.
func (in *incident) submit(operation string, x transfer, wait string, more ...string) string {
	in.t.Helper()
	r := in.do(x.submitArgs(operation, append(more, "--as", producerOf[x.Tenant], "--wait", wait)...)...)
	id := decodeJSON[wire.Effect](in.t, r).EffectID
	if id == "" {
		in.t.Fatalf("%s was refused, want an effect: %s", x.Invoice, r.out)
	}
	return string(id)
}

func (in *incident) awaitSettled(id string) {
	in.t.Helper()
	eventually(in.t, "effect "+id+" is settled", func() bool { return in.get(id).State == wire.StateSettled })
}

// openIncident starts the ledger, with the operations "pay" and "payout", whose payload is protected.
func openIncident(t *testing.T) *incident {
	t.Helper()
	in := &incident{books: &books{t: t, dir: newLedgerDir(t)}}
	service := testkit.StartService(t, in.ServeHTTP)
	in.addService("", incidentPolicy)
	contract := strings.NewReplacer("URL/payments", service.URL+", body: payload", "exposes: [", "exposes: [customer, ",
		"memo: {", "tenant: {type: string}, customer: {type: string}, memo: {").Replace(invoiceContract)
	writeFileInDir(t, in.dir, "operations/pay.yaml", contract+"hold_after: 2\n")
	writeFileInDir(t, in.dir, "operations/payout.yaml", strings.NewReplacer("name: pay", "name: payout", "payload: plain", "payload: protected").Replace(contract))
	for _, u := range [][3]string{{"eu", "till", "producer"}, {"eu", "eve", "operator"}, {"main", "omar", "operator"}, {"main", "ben", "approver"}} {
		in.must("user", "add", "--tenant", u[0], u[1], "--role", u[2])
	}
	in.start()
	for _, tenant := range []string{"main", "eu"} {
		in.must("task", "open", "shop", "-b", "USD=1000", "--holder", tenant+"/"+producerOf[tenant], "--as", operatorOf[tenant])
	}
	return in
}

// stageIncident gives the ledger a day on which much went wrong.
func stageIncident(t *testing.T) *incident {
	t.Helper()
	in := openIncident(t)
	of := func(customer, invoice string, cents int) transfer {
		return transfer{Tenant: "main", Customer: customer, Invoice: invoice, Amount: cents}
	}
	returned := in.submit("pay", of("cus_42", "inv-1", 8000), "terminal")
	in.shredded = in.submit("payout", of("cus_42", "inv-2", 200), "terminal")
	in.submit("pay", of("cus_420", "inv-3", 300), "terminal")
	in.submit("payout", transfer{Tenant: "eu", Customer: "cus_42", Invoice: "eu-1", Amount: 400}, "terminal")

	editFile(t, filepath.Join(in.dir, "policy.cedar"), func(text string) string { return strings.Replace(text, "> 9000", "> 4000", 1) })
	in.must("policy", "apply", "--by", "ana", "--reason", "ticket 7")
	in.approved = in.submit("pay", of("cus_7", "inv-4", 5000), "none")
	in.must("approve", in.approved, "--yes")
	in.must("pause", "--operation", "pay", "--reason", "checking a report", "--as", "omar")
	in.must("approve", in.approved, "--yes", "--as", "ben")
	in.must("resume", "--operation", "pay", "--as", "omar")
	in.awaitSettled(in.approved)

	token := strings.TrimSpace(in.must("user", "token", "producer", "--by", "mallory"))
	in.tokenID = events.TokenID(events.DigestBytes([]byte(token)))
	for _, invoice := range []string{"stolen-1", "stolen-2"} {
		thief := invocation{env: map[string]string{"EFFECTD_TOKEN": token}}
		thief.run(t, of("cus_666", invoice, 3999).submitArgs("pay", "--api-url", in.api, "--wait", "terminal")...).want(t, 0)
	}
	in.must("user", "remove-token", "producer", in.tokenID, "--by", "ana", "--reason", "misused")
	in.restart(syscall.SIGTERM)

	// During an outage, two sends fail, which begins a hold. Omar ends it.
	in.status.Store(http.StatusTooManyRequests)
	retried, corrected := of("cus_42", "inv-5", 500), of("cus_7", "inv-6", 600)
	in.submit("pay", retried, "terminal")
	in.submit("pay", corrected, "terminal")
	in.status.Store(http.StatusCreated)
	in.must("resume", "--operation", "pay", "--as", "omar")
	in.submit("pay", retried, "terminal", "--retry")
	corrected.Customer, corrected.Amount = "cus_8", 650
	in.submit("pay", corrected, "terminal", "--replace")

	in.mu.Lock()
	in.transfers[0].isReturned = true
	in.mu.Unlock()
	in.notify(returned, "returned", "inv-1", "recorded")
	in.must(withEvidence("return 1", "correct", returned, "--cost", "usd_cents=0", "--yes", "--as", "omar")...)
	in.must("task", "amend", "shop", "-b", "USD=2000", "--as", "omar")
	in.must("payload", "shred", in.shredded, "--as", "omar", "--reason", "erasure")
	eventually(t, "the erasure is logged", func() bool { return strings.Contains(in.must("history", in.shredded), "erased") })
	in.restart(syscall.SIGKILL)
	return in
}
