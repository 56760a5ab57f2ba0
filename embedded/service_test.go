package embedded_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/go-json-experiment/json"
)

// A fakePaymentService is a test HTTP server that records its requests. It charges once per
// idempotency key, regardless of the response that it sends.
type fakePaymentService struct {
	*httptest.Server
	mu       sync.Mutex
	requests map[string]int   // number of requests for each idempotency key
	amounts  map[string]int64 // amount charged for each idempotency key
	headers  []http.Header    // request headers of the sends, in order
	handler  http.HandlerFunc // writes the response to a charge; if nil, respondOK is used
	query    http.HandlerFunc // handles reconciliation queries; if nil, lookUp is used
}

func newService(t testing.TB) *fakePaymentService {
	s := &fakePaymentService{requests: map[string]int{}, amounts: map[string]int64{}}
	s.Server = httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(s.Close)
	return s
}

func (s *fakePaymentService) serve(w http.ResponseWriter, r *http.Request) {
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
	s.mu.Lock()
	s.requests[key]++
	s.amounts[key] = charge.Amount
	s.headers = append(s.headers, r.Header.Clone())
	answer := s.handler
	s.mu.Unlock()
	if answer == nil {
		answer = s.respondOK
	}
	answer(w, r)
}

// respondOK writes a response that reports a successful charge.
func (s *fakePaymentService) respondOK(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Idempotency-Key")
	s.mu.Lock()
	amount := s.amounts[key]
	s.mu.Unlock()
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"id":"ch_%s","amount":%d}`, key, amount)
}

func (s *fakePaymentService) serveQuery(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	query := s.query
	s.mu.Unlock()
	if query != nil {
		query(w, r)
		return
	}
	s.lookUpCharge(w, r.URL.Query().Get("key"))
}

// makeQueriesHang makes the service accept queries but never respond to them. The returned channel
// receives a value each time a query arrives.
func (s *fakePaymentService) makeQueriesHang() (observed chan struct{}) {
	observed = make(chan struct{}, 64)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.query = func(_ http.ResponseWriter, r *http.Request) {
		observed <- struct{}{}
		<-r.Context().Done()
	}
	return observed
}

// hideCharges makes the service respond "not found" to every query.
func (s *fakePaymentService) hideCharges() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.query = func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"items":[]}`) }
}

// lookUpCharge responds to a reconciliation query.
func (s *fakePaymentService) lookUpCharge(w http.ResponseWriter, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests[key] == 0 {
		fmt.Fprint(w, `{"items":[]}`)
		return
	}
	fmt.Fprintf(w, `{"items":[{"id":"ch_%s","amount":%d}]}`, key, s.amounts[key])
}

// setHandler sets the handler that responds to subsequent charges. If f is nil, they succeed.
func (s *fakePaymentService) setHandler(f http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handler = f
}

// dropConnection closes the connection without a response.
func dropConnection(w http.ResponseWriter, _ *http.Request) {
	if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
		_ = conn.Close()
	}
}

// holdResponses makes the service withhold its responses until `unblock` is closed. The key of each
// request is sent on the `arrived` channel.
func (s *fakePaymentService) holdResponses() (arrived chan string, unblock chan struct{}) {
	arrived, unblock = make(chan string, 4096), make(chan struct{})
	s.setHandler(func(w http.ResponseWriter, r *http.Request) {
		arrived <- r.Header.Get("Idempotency-Key")
		select {
		case <-unblock:
			s.respondOK(w, r)
		case <-r.Context().Done():
		}
	})
	return arrived, unblock
}

// sendStats returns the number of sends, and the keys that were sent more than once.
func (s *fakePaymentService) sendStats() (n int, twice []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, count := range s.requests {
		n += count
		if count > 1 {
			twice = append(twice, key)
		}
	}
	return n, twice
}

// totalCharged returns the total amount that was charged.
func (s *fakePaymentService) totalCharged() (total int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, amount := range s.amounts {
		total += amount
	}
	return total
}

// checkSends fails the test unless the service has received exactly `want` sends, each with a
// different idempotency key.
func (s *fakePaymentService) checkSends(t testing.TB, want int) {
	t.Helper()
	if n, twice := s.sendStats(); n != want || len(twice) > 0 {
		t.Fatalf("%d sends at the service, want %d; more than once: %v", n, want, twice)
	}
}
