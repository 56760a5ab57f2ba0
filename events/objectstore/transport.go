package objectstore

import (
	"net/http"
	"sync"
	"time"
)

// maxConnectionAge is how long connections are reused. A busy connection is never idle for long enough to be
// closed, so it would outlast a change of the store's address in DNS.
const maxConnectionAge = time.Minute

// A renewingTransport replaces its connection pool after [maxConnectionAge]. Requests in flight are not affected.
type renewingTransport struct {
	mu       sync.Mutex
	pool     *http.Transport
	renewsAt time.Time
}

// RoundTrip implements [http.RoundTripper].
func (t *renewingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.poolAt(now()).RoundTrip(r)
}

func (t *renewingTransport) poolAt(at time.Time) *http.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !at.Before(t.renewsAt) {
		old := t.pool
		t.pool, t.renewsAt = old.Clone(), at.Add(maxConnectionAge)
		old.CloseIdleConnections()
	}
	return t.pool
}
