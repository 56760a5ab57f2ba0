package testnode

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
)

// A Service is a payment service. It charges once per idempotency key, regardless of the response
// that it sends.
type Service struct {
	*testkit.Service
	mu      sync.Mutex
	amounts map[string]int64 // amount charged for each idempotency key
	handler http.HandlerFunc // writes the response to a charge; if nil, RespondOK is used
	query   http.HandlerFunc // handles reconciliation queries; if nil, they find every charge
}

// NewService starts a service, which runs until the test ends.
func NewService(t testing.TB) *Service {
	s := &Service{amounts: map[string]int64{}}
	s.Service = testkit.StartService(t, s.serve)
	return s
}

// PeekBody returns the body of a request, and leaves it readable.
func PeekBody(r *http.Request) string {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return string(body)
}

func (s *Service) serve(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		s.serveQuery(w, r)
		return
	}
	key := r.Header.Get("Idempotency-Key")
	var charge struct {
		Amount int64 `json:"amount"`
	}
	_ = json.Unmarshal([]byte(PeekBody(r)), &charge)
	s.mu.Lock()
	s.amounts[key] = charge.Amount
	answer := s.handler
	s.mu.Unlock()
	if answer == nil {
		answer = s.RespondOK
	}
	answer(w, r)
}

// RespondOK writes a response that reports a successful charge.
func (s *Service) RespondOK(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Idempotency-Key")
	s.mu.Lock()
	amount := s.amounts[key]
	s.mu.Unlock()
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"id":"ch_%s","amount":%d}`, key, amount)
}

func (s *Service) serveQuery(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	query := s.query
	s.mu.Unlock()
	if query != nil {
		query(w, r)
		return
	}
	s.lookUpCharge(w, r.URL.Query().Get("key"))
}

// MakeQueriesHang makes the service accept queries but never respond to them. The returned channel
// receives a value each time a query arrives.
func (s *Service) MakeQueriesHang() (observed chan struct{}) {
	observed = make(chan struct{}, 64)
	s.SetQueryHandler(func(_ http.ResponseWriter, r *http.Request) {
		observed <- struct{}{}
		<-r.Context().Done()
	})
	return observed
}

// HideCharges makes the service respond "not found" to every query.
func (s *Service) HideCharges() {
	s.SetQueryHandler(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"items":[]}`) })
}

// lookUpCharge responds to a reconciliation query.
func (s *Service) lookUpCharge(w http.ResponseWriter, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, isCharged := s.amounts[key]; !isCharged {
		fmt.Fprint(w, `{"items":[]}`)
		return
	}
	fmt.Fprintf(w, `{"items":[{"id":"ch_%s","key":%q,"amount":%d}]}`, key, key, s.amounts[key])
}

// SetHandler sets the handler that responds to subsequent charges. If f is nil, they succeed.
func (s *Service) SetHandler(f http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handler = f
}

// SetQueryHandler sets the handler of subsequent queries. If f is nil, they find every charge.
func (s *Service) SetQueryHandler(f http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.query = f
}

// DropCharge is a handler that neither charges nor responds.
func (s *Service) DropCharge(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	delete(s.amounts, r.Header.Get("Idempotency-Key"))
	s.mu.Unlock()
	DropConnection(w, r)
}

// DropConnection closes the connection without a response.
func DropConnection(w http.ResponseWriter, _ *http.Request) {
	if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
		_ = conn.Close()
	}
}

// HoldResponses makes the service withhold its responses until `unblock` is closed. The key of each
// request is sent on the `arrived` channel.
func (s *Service) HoldResponses() (arrived chan string, unblock chan struct{}) {
	arrived, unblock = make(chan string, 4096), make(chan struct{})
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		arrived <- r.Header.Get("Idempotency-Key")
		select {
		case <-unblock:
			s.RespondOK(w, r)
		case <-r.Context().Done():
		}
	})
	return arrived, unblock
}

// CountByKey returns the number of sends with each idempotency key.
func (s *Service) CountByKey() map[string]int {
	counts := map[string]int{}
	for _, send := range s.Sends() {
		counts[send.Key]++
	}
	return counts
}

// SendStats returns the number of sends, and the keys that were sent more than once.
func (s *Service) SendStats() (n int, twice []string) {
	for key, count := range s.CountByKey() {
		n += count
		if count > 1 {
			twice = append(twice, key)
		}
	}
	return n, twice
}

// TotalCharged returns the total amount that was charged.
func (s *Service) TotalCharged() (total int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, amount := range s.amounts {
		total += amount
	}
	return total
}

// CheckSends fails the test unless the service has received exactly `want` sends, each with a
// different idempotency key.
func (s *Service) CheckSends(t testing.TB, want int) {
	t.Helper()
	if n, twice := s.SendStats(); n != want || len(twice) > 0 {
		t.Fatalf("%d sends at the service, want %d; more than once: %v", n, want, twice)
	}
}

// RequestCount returns the number of requests that the service has received with the given
// idempotency key.
func (s *Service) RequestCount(key events.IdempotencyKey) int {
	return s.CountKey(string(key))
}
