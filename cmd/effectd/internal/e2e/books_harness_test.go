package e2e

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

const (
	invoiceSecret   = "a-secret-that-signs-webhooks"
	invoiceContract = `name: pay
version: 1
payload: plain
input:
  type: object
  required: [invoice, amount]
  additionalProperties: false
  properties: {invoice: {type: string}, amount: {type: integer, minimum: 1}, memo: {type: string}}
resource: invoice/${payload.invoice}
exposes: [invoice, amount]
cost: {usd_cents: payload.amount}
adapter: {kind: http, method: POST, url: URL/payments}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 201, outcome: succeeded, means: completed, provider_ref: response.json.id}
  - {when: response.status == 202, outcome: succeeded, means: accepted, provider_ref: response.json.id}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 429, outcome: no_effect, retry: true}
reconcile: {resubmit_same_key: true}
secrets: [HOOK]
webhook:
  verify: {scheme: hmac_sha256, secret: HOOK, header: X-Signature}
  key: request.json.key
  rules:
    - {when: request.json.type == "paid", outcome: succeeded, provider_ref: request.json.id}
    - {when: request.json.type == "returned", outcome: failed, final: true, cost: {usd_cents: "0"}}
`
	uniqueInvoice     = `unique: {key: "${payload.invoice}"}`
	approvableInvoice = `unique: {key: "${payload.invoice}", duplicate: approval}`
	producersMayAsk   = `permit (principal in Role::"producer", action == Action::"request_approval", resource);`
)

// A books is a node with the task "shop" and the operation "pay", together with the payment service
// that the operation calls.
type books struct {
	t                *testing.T
	dir, api, source string
	status           atomic.Int64 // the status with which the service responds
	requests, paid   atomic.Int64 // what the service received, and how many it answered with 201
}

// openBooks starts the node and the service. `unique` is appended to the operation file, and
// `policy` to the default policy.
func openBooks(t *testing.T, unique, policy string) *books {
	t.Helper()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService(unique, policy)
	b.api = decodeJSON[embedded.Ready](t, cmdResult{out: serve(t, b.dir).first + "\n"}).APIURL
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	return b
}

// addService starts the service, and writes the files that the node needs to call it.
func (b *books) addService(unique, policy string) {
	t := b.t
	t.Helper()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) {
		status := int(b.status.Load())
		if status == http.StatusCreated {
			b.paid.Add(1)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `{"id":"ch_%d"}`, b.requests.Add(1))
	})
	b.status.Store(http.StatusCreated)
	b.source = strings.Replace(invoiceContract, "URL", service.URL, 1)
	if strings.Contains(unique, "payload: protected") {
		b.source = strings.Replace(b.source, "payload: plain\n", "", 1)
	}
	if err := os.MkdirAll(filepath.Join(b.dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, b.dir, "secrets/HOOK", invoiceSecret)
	writeFileInDir(t, b.dir, "operations/pay.yaml", b.source+unique)
	editFile(t, filepath.Join(b.dir, "policy.cedar"), func(text string) string { return text + policy })
}

func (b *books) do(args ...string) cmdResult {
	b.t.Helper()
	return effectd(b.t, append(args, "--data", b.dir)...)
}

// hint returns a command as it is suggested after [books.do].
func (b *books) hint(command string, args ...string) string {
	return "effectd " + command + " --data " + hint.Quote(b.dir) + " " + strings.Join(args, " ")
}

// payArgs returns the arguments that request a payment of 5000 cents for an invoice.
func payArgs(step, invoice string, more ...string) []string {
	return append([]string{"submit", "-t", "shop", "-o", "pay", "--run-id", "r", "--step", step, `{"invoice":"` + invoice + `","amount":5000}`}, more...)
}

// pay requests a payment to which the service responds with the given status, and returns the
// effect's ID once the effect has a result.
func (b *books) pay(step, invoice string, status int, more ...string) string {
	b.t.Helper()
	b.status.Store(int64(status))
	defer b.status.Store(http.StatusCreated)
	r := b.do(payArgs(step, invoice, append(more, "--wait", "terminal", "--json")...)...)
	id := decodeJSON[wire.Effect](b.t, r).EffectID
	if id == "" {
		b.t.Fatalf("step %s was refused, want it to be sent: %s", step, r.out)
	}
	return string(id)
}

// ask requests a payment that must wait for approval, and returns the effect's ID.
func (b *books) ask(step, invoice string) string {
	b.t.Helper()
	x := decodeJSON[wire.Effect](b.t, b.do(payArgs(step, invoice, "--wait", "none", "--json")...).want(b.t, 0))
	if x.State != wire.StatePrepared {
		b.t.Fatalf("step %s is %s, want it to wait for approval", step, x.State)
	}
	return string(x.EffectID)
}

func (b *books) get(id string) wire.Effect {
	b.t.Helper()
	return decodeJSON[wire.Effect](b.t, b.do("get", id, "--json"))
}

// notify delivers a webhook about an effect, and checks the node's result.
func (b *books) notify(id, kind, reference, want string) {
	b.t.Helper()
	body := fmt.Sprintf(`{"type":%q,"id":%q,"key":%q}`, kind, reference, b.get(id).IdempotencyKey)
	mac := hmac.New(sha256.New, []byte(invoiceSecret))
	mac.Write([]byte(body))
	request, err := http.NewRequestWithContext(b.t.Context(), http.MethodPost, b.api+"/hooks/pay", strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	request.Header.Set("X-Signature", hex.EncodeToString(mac.Sum(nil)))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		b.t.Fatal(err)
	}
	defer response.Body.Close()
	if got, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(got), `"`+want+`"`) {
		b.t.Fatalf("webhook %s: response = %s, %v, want the result %q", body, got, err, want)
	}
}

// wantSpent checks that the task's budget and the report agree on the given total.
func (b *books) wantSpent(want int64) {
	b.t.Helper()
	if got := decodeJSON[wire.Task](b.t, b.do("task", "get", "shop", "--json").want(b.t, 0)).Budgets["usd_cents"].Spent; got != want {
		b.t.Errorf("the task has spent %d, want %d", got, want)
	}
	var got int64
	for _, total := range decodeJSON[wire.Report](b.t, b.do("report", "--json").want(b.t, 0)).Totals {
		if total.Unit == "usd_cents" {
			got = total.Spent
		}
	}
	if got != want {
		b.t.Errorf("the report has %d, want %d", got, want)
	}
}

// close checks how many payments the service made, and verifies the log.
func (b *books) close(paid int64) {
	b.t.Helper()
	if got := b.paid.Load(); got != paid {
		b.t.Errorf("the service made %d payments, want %d", got, paid)
	}
	b.do("verify").want(b.t, 0)
}

// withEvidence returns the arguments of `settle` or `correct`, with the given reference.
func withEvidence(reference string, args ...string) []string {
	return append(args, "--source", "the bank", "--reference", reference)
}
