package main

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
)

const (
	returnFee     = 300 // in cents
	webhookSecret = "example-secret"
)

type payout struct {
	ID      string `json:"id"`
	Key     string `json:"key"`
	Account string `json:"account"`
	Cents   int    `json:"cents"`
}

// A payoutService makes every payout, and returns one when it is asked to.
type payoutService struct {
	webhookURL string

	mu      sync.Mutex
	payouts []payout
}

func (s *payoutService) create(w http.ResponseWriter, r *http.Request) {
	var p payout
	if err := json.NewDecoder(r.Body).Decode(&p); err != nil {
		http.Error(w, `{"code": "invalid_request"}`, http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.ID, p.Key = fmt.Sprint("po_", len(s.payouts)+1), r.Header.Get("Idempotency-Key")
	s.payouts = append(s.payouts, p)
	_ = json.NewEncoder(w).Encode(p)
}

// lookUp finds the payout whose ID or key is in the path. If there is none, it responds with 404.
func (s *payoutService) lookUp(w http.ResponseWriter, r *http.Request) (payout, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := r.PathValue("name")
	i := slices.IndexFunc(s.payouts, func(p payout) bool { return p.ID == name || p.Key == name })
	if i < 0 {
		http.Error(w, `{"code": "no_such_payout"}`, http.StatusNotFound)
		return payout{}, false
	}
	return s.payouts[i], true
}

func (s *payoutService) find(w http.ResponseWriter, r *http.Request) {
	if p, ok := s.lookUp(w, r); ok {
		_ = json.NewEncoder(w).Encode(p)
	}
}

// sendBack reports a return in a signed webhook, and responds with the receiver's response.
func (s *payoutService) sendBack(w http.ResponseWriter, r *http.Request) {
	p, ok := s.lookUp(w, r)
	if !ok {
		return
	}
	// A fee as high as the payout would not show that anything came back.
	body, _ := json.Marshal(map[string]any{"type": "returned", "id": p.ID, "key": p.Key, "fee": min(returnFee, p.Cents/2)})
	response, err := s.deliver(body)
	if err != nil {
		http.Error(w, "cannot deliver the webhook to the URL in -webhook: "+err.Error(), http.StatusBadGateway)
		return
	}
	defer func() { _ = response.Body.Close() }()
	w.WriteHeader(response.StatusCode)
	_, _ = io.Copy(w, response.Body)
}

func (s *payoutService) deliver(body []byte) (*http.Response, error) {
	request, err := http.NewRequest(http.MethodPost, s.webhookURL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, []byte(webhookSecret))
	mac.Write(body)
	request.Header.Set("X-Signature", hex.EncodeToString(mac.Sum(nil)))
	return http.DefaultClient.Do(request)
}
