//go:build system || soak

package servicetest

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"sync"
	"testing"
)

const (
	cardServiceURL    = "https://payments.example"
	cardServiceAPIKey = "card-service-key"
	cardPayload       = `{"customer":"erin","amount":5000}`
)

// cardService is a fake payment service that implements the API described by the card-payment
// contract. Tests run it behind nginx, tinyproxy or OAuth authentication. It ignores idempotency
// keys, so a repeated request creates a second charge. It also ignores query filters and always
// lists all charges.
type cardService struct {
	mu      sync.Mutex
	charges []charge
}

type charge struct {
	ID       string            `json:"id"`
	Status   string            `json:"status"`
	Amount   int64             `json:"amount"`
	Metadata map[string]string `json:"metadata"`
}

func (c *cardService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Method == http.MethodGet {
		json.MarshalWrite(w, map[string]any{"data": c.charges})
		return
	}
	created := charge{ID: fmt.Sprintf("ch_%d", len(c.charges)+1), Status: "succeeded"}
	if err := json.UnmarshalRead(r.Body, &created); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	c.charges = append(c.charges, created)
	json.MarshalWrite(w, created)
}

func (c *cardService) chargeCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.charges)
}

func (c *cardService) lastCharge() charge {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.charges[len(c.charges)-1]
}

// checkChargesWithNetworkFaults submits three charges and checks their outcomes. The first charge
// succeeds normally. The response to the second is lost, so the contract's query has to find that
// charge. The third request never reaches the service, and the query must not mistake another
// charge for it.
func checkChargesWithNetworkFaults(t *testing.T, n *testNode, r *relay, service *cardService) {
	t.Helper()
	n.submit("card-payment", `{"customer":"dana","amount":7}`).wantSummary("completed").wantRef("ch_1")

	r.injectFault(loseResponse)
	e := n.reconcile(n.submit("card-payment", cardPayload).wantResponseLost()).wantSummary("completed").wantRef("ch_2")
	if e.Cost["usd_cents"] != 5000 {
		t.Errorf("cost %v, want 5000", e.Cost)
	}

	r.injectFault(loseRequest)
	n.reconcile(n.submit("card-payment", cardPayload).wantResponseLost()).wantSummary("unknown")
	if writes, reads := r.counts(); service.chargeCount() != 2 || writes != 3 || reads != 2 {
		t.Errorf("%d charges, %d writes and %d reads; want 2, 3 and 2", service.chargeCount(), writes, reads)
	}
}
