package demo

import (
	"net/http"
	"sync"
)

// A mailer is a fake email service that does not detect duplicates. It refuses every request until
// [mailer.resume] is called.
type mailer struct {
	fakeServer
	refused chan struct{} // receives a value after the first refusal

	mu        sync.Mutex
	isUp      bool
	delivered map[string]int // the number of emails for each recipient
}

const receiptContract = `name: send_receipt
version: 1
description: Email a receipt to a customer.
input: {type: object, required: [to], additionalProperties: false, properties: {to: {type: string}}}
resource: mailbox/${payload.to}
exposes: [to]
expires: 12h
keep_trying: true
concurrency: 2
adapter: {kind: http, method: POST, url: "SERVICE/receipts/${payload.to}", body: payload}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: response.status == 429, outcome: no_effect, retry: true}
`

func (m *mailer) start() error {
	m.refused, m.delivered = make(chan struct{}, 1), map[string]int{}
	routes := http.NewServeMux()
	routes.HandleFunc("POST /receipts/{to}", m.handleReceipt)
	return m.listen("email service", routes)
}

func (m *mailer) resume() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isUp = true
}

func (m *mailer) handleReceipt(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isUp {
		m.delivered[r.PathValue("to")]++
		respond(w, r, http.StatusOK, `{}`)
		return
	}
	w.Header().Set("Retry-After", "1")
	respond(w, r, http.StatusTooManyRequests, `{"error": "overloaded"}`)
	select {
	case m.refused <- struct{}{}:
	default:
	}
}

// countDeliveries returns the number of delivered emails, and the number of their recipients.
func (m *mailer) countDeliveries() (emails, recipients int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.delivered {
		emails += n
	}
	return emails, len(m.delivered)
}
