package testkit

import (
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"testing"
)

// A Service is an HTTP server that keeps the true record against which a test judges the ledger. It
// records each send before its handler runs, whatever happens to the response, and never deduplicates.
type Service struct {
	*httptest.Server

	mu     sync.Mutex
	sends  []Send
	byPath map[string]int
	byKey  map[string]int
}

// A Send is a request with any method but GET and HEAD.
type Send struct {
	Path   string
	Key    string // the Idempotency-Key header
	Body   string // truncated if the sender died
	Header http.Header
}

// StartService starts a service. The handler gets every request, and can read its body. If the handler
// is nil, each response has status 200 and no body.
func StartService(t testing.TB, handler http.HandlerFunc) *Service {
	s := &Service{byPath: map[string]int{}, byKey: map[string]int{}}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			s.record(Send{r.URL.Path, r.Header.Get("Idempotency-Key"), string(body), r.Header.Clone()})
		}
		if handler != nil {
			handler(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *Service) record(send Send) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sends = append(s.sends, send)
	s.byPath[send.Path]++
	s.byKey[send.Key]++
}

// Sends returns the sends so far, in the order of arrival. The caller must not modify them.
func (s *Service) Sends() []Send {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clip(s.sends)
}

// CountPath returns the number of sends to a path.
func (s *Service) CountPath(path string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byPath[path]
}

// CountKey returns the number of sends with an idempotency key.
func (s *Service) CountKey(key string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[key]
}

// NewForwarder returns a handler that forwards requests to the host of the URL base. It preserves the
// Host header, which request signatures cover. It never reuses a connection, so the HTTP transport
// never retries a request.
func NewForwarder(t testing.TB, base string, config *tls.Config) *httputil.ReverseProxy {
	t.Helper()
	target, err := url.Parse(base)
	if err != nil {
		t.Fatal(err)
	}
	return &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host },
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true, TLSClientConfig: config},
	}
}
