package demo

import (
	"net/http"
	"slices"
	"sync"
)

// A refunder is a fake refund service that does not detect duplicates. It loses its first request.
type refunder struct {
	fakeServer

	mu       sync.Mutex
	requests int
	paid     []string // the idempotency key of each refund
}

// The window is short because the service shows a refund as soon as it has the request.
const refundContract = `name: refund
version: 1
description: Refund a customer.
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer, minimum: 1}}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
expires: 12h
keep_trying: true
adapter: {kind: http, method: POST, url: "SERVICE/refunds", body: payload}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
reconcile:
  auto: true
  settling_window: 50ms
  query: {url: "SERVICE/refunds/${idempotency_key}"}
  rules:
    - {when: response.status == 200 && response.json.key == idempotency_key, outcome: succeeded}
    - {when: response.status == 404 && response.json.code == "no_such_refund", outcome: no_effect, retry: true}
`

func (f *refunder) start() error {
	routes := http.NewServeMux()
	routes.HandleFunc("POST /refunds", f.handleRefund)
	routes.HandleFunc("GET /refunds/{key}", f.handleLookup)
	return f.listen("refund service", routes)
}

func (f *refunder) handleRefund(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests++
	if f.requests == 1 {
		panic(http.ErrAbortHandler) // closes the connection without a response
	}
	f.paid = append(f.paid, r.Header.Get("Idempotency-Key"))
	respond(w, r, http.StatusOK, `{}`)
}

func (f *refunder) handleLookup(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.paid, r.PathValue("key")) {
		respond(w, r, http.StatusOK, `{"key": "`+r.PathValue("key")+`"}`)
		return
	}
	respond(w, r, http.StatusNotFound, `{"code": "no_such_refund"}`)
}

// countRefunds returns the number of requests, and the number of refunds that were paid.
func (f *refunder) countRefunds() (requests, refunds int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests, len(f.paid)
}
