//go:build system || soak

package servicetest

import (
	"cmp"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
)

// A networkFault is a network fault that a relay injects into one write request.
type networkFault int

const (
	noLoss       networkFault = iota
	loseRequest               // The connection is closed, and the server never gets the request.
	loseResponse              // The connection is closed after the server has responded.
)

// A relay is a proxy directly in front of a server. It counts the write requests for each
// idempotency key, and drops requests or responses on demand.
type relay struct {
	url     string
	handler http.Handler

	mu   sync.Mutex
	next networkFault
	// If non-nil, onLoss is called just before an injected fault closes the connection.
	onLoss func()
	writes map[string]int
	reads  int
}

// newRelay starts a relay in front of handler. The relay uses TLS if config is not nil. It fails
// the test if it receives two write requests with the same idempotency key.
func newRelay(t *testing.T, handler http.Handler, config *tls.Config) *relay {
	r := &relay{handler: handler, writes: map[string]int{}}
	server := httptest.NewUnstartedServer(r)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = config
	if config != nil {
		server.StartTLS()
	} else {
		server.Start()
	}
	r.url = server.URL
	t.Cleanup(func() {
		server.Close()
		for key, n := range r.writes {
			if n > 1 {
				t.Errorf("the server got %d requests with the key %q", n, key)
			}
		}
	})
	return r
}

// injectFault injects a fault into the next write request.
func (r *relay) injectFault(l networkFault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next = l
}

// counts returns the number of write and read requests so far.
func (r *relay) counts() (writes, reads int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.writes {
		writes += n
	}
	return writes, r.reads
}

// resetWriteCount resets the request count for an idempotency key. Tests call it when they send the
// same key twice on purpose.
func (r *relay) resetWriteCount(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.writes, key)
}

func (r *relay) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	fault := noLoss
	r.mu.Lock()
	if request.Method == http.MethodGet || request.Method == http.MethodHead {
		r.reads++
	} else {
		// A request without a body may have no key, and is then counted by its path.
		r.writes[cmp.Or(request.Header.Get("Idempotency-Key"), request.Header.Get("PayPal-Request-Id"), request.URL.Path)]++
		fault, r.next = r.next, noLoss
	}
	onLoss := r.onLoss
	r.mu.Unlock()

	switch fault {
	case noLoss:
		r.handler.ServeHTTP(w, request)
		return
	case loseRequest:
		io.Copy(io.Discard, request.Body)
	case loseResponse:
		r.handler.ServeHTTP(httptest.NewRecorder(), request)
	}
	if onLoss != nil {
		onLoss()
	}
	panic(http.ErrAbortHandler)
}
