package httpcall

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Client specifies how connections are opened, and caches TLS sessions and idle connections for
// later calls to reuse. Use a separate Client for each combination of credentials and CAs
// (invariant H10).
//
// The zero Client connects without a proxy and resumes TLS sessions. A Client is safe for
// concurrent use, but its fields must not be modified after the first call.
type Client struct {
	// RootCAs is used to verify the service. If nil, [Options.RootCAs] is used.
	RootCAs *x509.CertPool
	// Certificate is presented if the service requests a client certificate.
	Certificate *tls.Certificate
	// Proxy is the http URL of a proxy that tunnels every connection with CONNECT.
	Proxy *url.URL
	// ProxyAuth is "user:password" for the proxy. If empty, no credentials are sent.
	ProxyAuth string
	// KeepAlive is how long a connection can stay idle and still be reused (invariant H9). If it is
	// zero, each call opens a new connection.
	KeepAlive time.Duration

	mu      sync.Mutex
	origins map[origin]*originState
}

// maxIdleConns is the maximum number of idle connections per origin. It equals the maximum
// concurrency that an operation can have.
const maxIdleConns = 1024

// maxConnectionAge is how long a connection is used, however busy it is, so that a change in DNS is
// followed (invariant H9).
const maxConnectionAge = time.Minute

// originState holds a Client's state for one origin.
type originState struct {
	sessions tls.ClientSessionCache
	// certificateAccepted is set while the service is known to accept the client's certificate.
	certificateAccepted atomic.Bool

	mu   sync.Mutex
	idle []*connection // ordered from least to most recently used
}

func (c *Client) getOriginState(o origin) *originState {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.origins[o]
	if state == nil {
		if c.origins == nil {
			c.origins = map[origin]*originState{}
		}
		state = &originState{sessions: tls.NewLRUClientSessionCache(1)}
		c.origins[o] = state
	}
	return state
}

// takeIdle removes and returns a usable idle connection, or nil if there is none.
func (s *originState) takeIdle(opts Options) *connection {
	for {
		s.mu.Lock()
		last := len(s.idle) - 1
		if last < 0 {
			s.mu.Unlock()
			return nil
		}
		conn := s.idle[last]
		s.idle = slices.Delete(s.idle, last, last+1)
		s.mu.Unlock()
		conn.expiry.Stop()
		if conn.isUsable(opts) {
			return conn
		}
		conn.close(true)
	}
}

// putIdle adds a connection to the idle pool after a request has completed cleanly. The connection
// is closed if it is still idle after keepAlive, or once it is too old.
func (s *originState) putIdle(conn *connection, now time.Time, keepAlive time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	keepAlive = min(keepAlive, conn.retiresAt.Sub(now))
	if len(s.idle) >= maxIdleConns || keepAlive <= 0 {
		conn.close(true)
		return
	}
	conn.idleUntil = now.Add(keepAlive)
	conn.expiry = time.AfterFunc(keepAlive, func() { s.evict(conn) })
	s.idle = append(s.idle, conn)
}

func (s *originState) evict(conn *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.idle, conn); i >= 0 {
		s.idle = slices.Delete(s.idle, i, i+1)
		conn.close(true)
	}
}
