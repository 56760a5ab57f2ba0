// Package payments implements a fake HTTP payment service for demos and fault injection. The
// service records every charge that it makes, even if the response is never delivered, so its
// records show what really happened.
package payments

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// A charge is one recorded payment.
type charge struct {
	ID      string `json:"id"`
	Account string `json:"account"`
	Amount  int64  `json:"amount"`
	Key     string `json:"key"`
}

// Service is a fake payment service that charges once per idempotency key. It is safe for
// concurrent use.
type Service struct {
	URL    string // POST to this URL to create a charge, or GET it with ?key= to look one up
	token  string
	server *http.Server
	ended  chan error

	mu      sync.Mutex
	charges map[string]charge // by idempotency key
	posts   map[string]int    // charge requests per idempotency key
	lookups int               // number of lookups
	toDrop  int               // number of responses still to drop
	held    chan struct{}     // set by HoldNext for the next charge
}

// Open starts the service on a free loopback port. Charge requests must present the given token.
func Open(token string) (*Service, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("payment service: %w", err)
	}
	s := &Service{URL: "http://" + listener.Addr().String() + "/charges", token: token, charges: map[string]charge{},
		posts: map[string]int{}, ended: make(chan error, 1)}
	routes := http.NewServeMux()
	routes.HandleFunc("POST /charges", s.handleCreateCharge)
	routes.HandleFunc("GET /charges", s.handleLookup)
	s.server = &http.Server{Handler: routes, ReadHeaderTimeout: 5 * time.Second}
	go func() { s.ended <- s.server.Serve(listener) }()
	return s, nil
}

// Close stops the service.
func (s *Service) Close(ctx context.Context) error {
	err := s.server.Shutdown(ctx)
	if served := <-s.ended; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	return err
}

// LoseNext makes the service record the next charge and then close the connection without
// responding.
func (s *Service) LoseNext() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.toDrop++
}

// HoldNext makes the service record the next charge and then withhold the response until the client
// disconnects. The returned channel is closed once the charge is recorded.
func (s *Service) HoldNext() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = make(chan struct{})
	return s.held
}

// Charged returns the number and total amount of an account's charges.
func (s *Service) Charged(account string) (n int, sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.charges {
		if c.Account == account {
			n, sum = n+1, sum+c.Amount
		}
	}
	return n, sum
}

// Booked reports whether a charge with the given key was recorded.
func (s *Service) Booked(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, isBooked := s.charges[key]
	return isBooked
}

// Sent returns the number of charge requests with the given key.
func (s *Service) Sent(key string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.posts[key]
}

// Charges returns the number of recorded charges, and the number of keys that were sent more than
// once.
func (s *Service) Charges() (all, sentAgain int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.posts {
		if n > 1 {
			sentAgain++
		}
	}
	return len(s.charges), sentAgain
}

// Questions returns the number of lookup requests that the service has received.
func (s *Service) Questions() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lookups
}

func (s *Service) handleCreateCharge(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") != "Bearer "+s.token {
		http.Error(w, "invalid or missing bearer token", http.StatusUnauthorized)
		return
	}
	var wanted charge
	err := json.UnmarshalRead(r.Body, &wanted)
	wanted.Key = r.Header.Get("Idempotency-Key")
	if err != nil || wanted.Key == "" || wanted.Account == "" || wanted.Amount <= 0 {
		http.Error(w, "invalid charge request", http.StatusBadRequest)
		return
	}
	done, status, lose := s.charge(wanted)
	if held := s.takeHoldChannel(); held != nil {
		close(held)
		<-r.Context().Done() // wait for the client to disconnect
		lose = true
	}
	if lose {
		panic(http.ErrAbortHandler) // closes the connection without a response
	}
	writeJSON(w, status, done)
}

// takeHoldChannel returns and clears the channel that [Service.HoldNext] set.
func (s *Service) takeHoldChannel() (held chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held, s.held = s.held, nil
	return held
}

// charge records a charge, at most once per key.
func (s *Service) charge(wanted charge) (done charge, status int, lose bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.posts[wanted.Key]++
	if c, isBooked := s.charges[wanted.Key]; isBooked {
		if c.Account != wanted.Account || c.Amount != wanted.Amount {
			return charge{}, http.StatusUnprocessableEntity, false
		}
		return c, http.StatusOK, false
	}
	wanted.ID = fmt.Sprintf("ch_%d", len(s.charges)+1)
	s.charges[wanted.Key] = wanted
	if s.toDrop > 0 {
		s.toDrop--
		lose = true
	}
	return wanted, http.StatusCreated, lose
}

// handleLookup handles a lookup request by listing the charges that have the requested idempotency
// key.
func (s *Service) handleLookup(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.lookups++
	found := struct {
		Items []charge `json:"items"`
	}{[]charge{}}
	if c, isBooked := s.charges[r.URL.Query().Get("key")]; isBooked {
		found.Items = append(found.Items, c)
	}
	s.mu.Unlock()
	writeJSON(w, http.StatusOK, found)
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.MarshalWrite(w, body)
}

// Token is the name of the secret that holds the service's bearer token. The operation returned by
// [Contract] sends this token with its requests.
const Token = "EFFECTD_DEMO_TOKEN"

// Contract returns the contract of the "charge" operation for a service at url.
func Contract(url string) string { return strings.ReplaceAll(chargeContractYAML, "SERVICE", url) }

const chargeContractYAML = `name: charge
version: 1
description: Charge a card account.
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer, minimum: 1}}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
expires: 10m
timeout: 30s
concurrency: 32
payload: plain
adapter:
  kind: http
  method: POST
  url: SERVICE
  headers: {Content-Type: application/json, Authorization: "Bearer ${secret.EFFECTD_DEMO_TOKEN}"}
  body: payload
secrets: [EFFECTD_DEMO_TOKEN]
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: "response.status in [200, 201]", outcome: succeeded, means: completed, provider_ref: response.json.id, cost: {usd_cents: response.json.amount}}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 400, outcome: no_effect}
reconcile:
  query: {method: GET, url: "SERVICE?key=${idempotency_key}"}
  rules:
    - when: response.status == 200 && response.json.items.exists(c, c.key == idempotency_key)
      outcome: succeeded
      provider_ref: response.json.items.filter(c, c.key == idempotency_key)[0].id
    - {when: "response.status == 200 && response.json.items.all(c, c.key != idempotency_key)", not_found: true}
  not_found_is_conclusive: false
  settling_window: 5s
`
