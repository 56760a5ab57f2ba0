package demo

import (
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"
)

// A mailer is a fake email service that does not detect duplicates. It refuses every request until
// [mailer.resume] is called.
type mailer struct {
	url     string
	server  *http.Server
	refused chan struct{} // receives a value after the first refusal

	mu        sync.Mutex
	isUp      bool
	delivered map[string]int // the number of emails for each recipient
}

const receiptContract = `name: send_receipt
version: 1
description: Email a receipt to a customer.
input: {type: object, required: [to], properties: {to: {type: string}}}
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

func startMailer() (*mailer, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("demo: start the email service: %w", err)
	}
	m := &mailer{url: "http://" + listener.Addr().String(), refused: make(chan struct{}, 1), delivered: map[string]int{}}
	routes := http.NewServeMux()
	routes.HandleFunc("POST /receipts/{to}", m.handleReceipt)
	m.server = &http.Server{Handler: routes, ReadHeaderTimeout: 5 * time.Second}
	go func() { _ = m.server.Serve(listener) }() // returns when the server is closed
	return m, nil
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
