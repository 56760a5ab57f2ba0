//go:build system || soak

package servicetest

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// payablesContract has neither a business key nor an idempotency key, so only the step prevents a second payment.
const payablesContract = `name: pay
version: %d
input: {type: object, required: [invoice, amount], additionalProperties: false, properties: {invoice: {type: integer}, amount: {type: integer, minimum: 1}}}
resource: invoice/${payload.invoice}
exposes: [invoice, amount]
cost: {usd_cents: payload.amount}
expires: 24h
keep_trying: true
timeout: 10s
adapter: {kind: http, method: POST, url: "%s"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed, cost: {usd_cents: payload.amount}}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 429, outcome: no_effect, retry: true}
`

// A payable is the payload of a payment. The invoice's number is also its step.
type payable struct {
	Invoice int   `json:"invoice"`
	Amount  int64 `json:"amount"`
}

// payableOf returns an invoice's payload after the given number of corrections.
func payableOf(invoice, corrections int) payable {
	return payable{invoice, int64(90_000 - 10_000*corrections + invoice)}
}

func (p payable) toRequest(replaces events.EffectID) wire.SubmitRequest {
	return wire.SubmitRequest{Replaces: replaces, PrepareRequest: wire.PrepareRequest{TaskID: "bills", Operation: "pay", Payload: events.CanonicalOf(p),
		SealedContext: wire.SealedContext{RunID: new(events.RunID("run")), CausalID: new(events.CausalID(strconv.Itoa(p.Invoice)))}}}
}

// A tally counts the situations of a run.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *tally) add(situation string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[situation]++
}

func (c *tally) count(situation string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[situation]
}

// A bankAnswer is how the bank treats one request.
type bankAnswer struct {
	status int // the bank pays if it is 200
	delay  time.Duration
	isLost bool
}

// A payablesBank keeps the true record of the payments. It does not deduplicate.
type payablesBank struct {
	t    *testing.T
	url  string
	seen *tally
	// decide is called for one request at a time. n counts the invoice's requests from 1.
	decide func(p payable, n int, random *rand.Rand) bankAnswer

	mu       sync.Mutex
	random   *rand.Rand
	requests map[int]int
	standing map[int]int64 // the amount of each invoice's payment, unless that was returned
	everPaid map[payable]bool
}

func startPayablesBank(t *testing.T, seed uint64, seen *tally, decide func(payable, int, *rand.Rand) bankAnswer) *payablesBank {
	b := &payablesBank{t: t, seen: seen, decide: decide, random: rand.New(rand.NewPCG(seed, 0)),
		requests: map[int]int{}, standing: map[int]int64{}, everPaid: map[payable]bool{}}
	server := httptest.NewServer(b)
	t.Cleanup(server.Close)
	b.url = server.URL + "/payments"
	return b
}

func (b *payablesBank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var p payable
	if r.URL.Path != "/payments" || json.UnmarshalRead(r.Body, &p) != nil {
		b.seen.add("bank: wrong URL")
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	answer := b.process(p)
	select {
	case <-time.After(answer.delay):
	case <-r.Context().Done():
	}
	if answer.isLost {
		b.seen.add("bank: lost response")
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(answer.status)
}

func (b *payablesBank) process(p payable) bankAnswer {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requests[p.Invoice]++
	answer := b.decide(p, b.requests[p.Invoice], b.random)
	b.seen.add(fmt.Sprint("bank: ", answer.status))
	if answer.status != http.StatusOK {
		return answer
	}
	if earlier := b.standing[p.Invoice]; earlier != 0 {
		b.t.Errorf("invoice %d was paid twice, with %d and %d", p.Invoice, earlier, p.Amount)
	}
	b.standing[p.Invoice], b.everPaid[p] = p.Amount, true
	return answer
}

// statement returns the amount of each payment that stands.
func (b *payablesBank) statement() map[int]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.standing)
}

// hasEverPaid also counts a payment that was returned.
func (b *payablesBank) hasEverPaid(p payable) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.everPaid[p]
}

func (b *payablesBank) returnPayment(invoice int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.standing, invoice)
	b.seen.add("bank: returned")
}
