package testnode

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
)

// A Service is a test HTTP server that records its requests. It charges once per
// idempotency key, regardless of the response that it sends.
type Service struct {
	*httptest.Server
	Mu       sync.Mutex
	Requests map[string]int   // number of requests for each idempotency key
	amounts  map[string]int64 // amount charged for each idempotency key
	Headers  []http.Header    // request headers of the sends, in order
	Handler  http.HandlerFunc // writes the response to a charge; if nil, RespondOK is used
	Query    http.HandlerFunc // handles reconciliation queries; if nil, lookUp is used
}

func NewService(t testing.TB) *Service {
	s := &Service{Requests: map[string]int{}, amounts: map[string]int64{}}
	s.Server = httptest.NewServer(http.HandlerFunc(s.Serve))
	t.Cleanup(s.Close)
	return s
}

func (s *Service) Serve(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		s.serveQuery(w, r)
		return
	}
	key := r.Header.Get("Idempotency-Key")
	body, _ := io.ReadAll(r.Body)
	var charge struct {
		Amount int64 `json:"amount"`
	}
	_ = json.Unmarshal(body, &charge)
	r.Header.Set("Test-Body", string(body)) // pass the body on to the response handler
	s.Mu.Lock()
	s.Requests[key]++
	s.amounts[key] = charge.Amount
	s.Headers = append(s.Headers, r.Header.Clone())
	answer := s.Handler
	s.Mu.Unlock()
	if answer == nil {
		answer = s.RespondOK
	}
	answer(w, r)
}

// RespondOK writes a response that reports a successful charge.
func (s *Service) RespondOK(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Idempotency-Key")
	s.Mu.Lock()
	amount := s.amounts[key]
	s.Mu.Unlock()
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"id":"ch_%s","amount":%d}`, key, amount)
}

func (s *Service) serveQuery(w http.ResponseWriter, r *http.Request) {
	s.Mu.Lock()
	query := s.Query
	s.Mu.Unlock()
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
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Query = func(_ http.ResponseWriter, r *http.Request) {
		observed <- struct{}{}
		<-r.Context().Done()
	}
	return observed
}

// HideCharges makes the service respond "not found" to every query.
func (s *Service) HideCharges() {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Query = func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"items":[]}`) }
}

// lookUpCharge responds to a reconciliation query.
func (s *Service) lookUpCharge(w http.ResponseWriter, key string) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if s.Requests[key] == 0 {
		fmt.Fprint(w, `{"items":[]}`)
		return
	}
	fmt.Fprintf(w, `{"items":[{"id":"ch_%s","amount":%d}]}`, key, s.amounts[key])
}

// SetHandler sets the handler that responds to subsequent charges. If f is nil, they succeed.
func (s *Service) SetHandler(f http.HandlerFunc) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Handler = f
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

// SendStats returns the number of sends, and the keys that were sent more than once.
func (s *Service) SendStats() (n int, twice []string) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for key, count := range s.Requests {
		n += count
		if count > 1 {
			twice = append(twice, key)
		}
	}
	return n, twice
}

// TotalCharged returns the total amount that was charged.
func (s *Service) TotalCharged() (total int64) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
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
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Requests[string(key)]
}
