package natscall

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	tcp "github.com/effectd/effectd/dispatcher/socket"
)

// A socket is the network connection underneath a call's NATS client. It counts the bytes written,
// and can be aborted so that nothing more is sent.
type socket struct {
	dialer  nats.CustomDialer
	server  nats.InProcessConnProvider
	written atomic.Int64

	mu      sync.Mutex
	raw     net.Conn
	aborted bool
}

// install is a nats.Option that routes the client's in-process or network connection through the
// socket.
func (s *socket) install(o *nats.Options) error {
	if o.InProcessServer != nil {
		s.server, o.InProcessServer = o.InProcessServer, s
		return nil
	}
	s.dialer = o.CustomDialer
	if s.dialer == nil {
		s.dialer = &net.Dialer{Timeout: o.Timeout}
	}
	o.CustomDialer = s
	return nil
}

// InProcessConn implements [nats.InProcessConnProvider].
func (s *socket) InProcessConn() (net.Conn, error) { return s.trackConn(s.server.InProcessConn()) }

// Dial implements [nats.CustomDialer].
func (s *socket) Dial(network, address string) (net.Conn, error) {
	return s.trackConn(s.dialer.Dial(network, address))
}

func (s *socket) trackConn(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.aborted {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	if err := tcp.ResetOnClose(c); err != nil { // this process may be killed (invariant N5)
		_ = c.Close()
		return nil, err
	}
	s.raw = c
	return &countingConn{Conn: c, written: &s.written}, nil
}

// giveUpAfter limits how long the kernel retransmits if this process hangs.
func (s *socket) giveUpAfter(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tcp.GiveUpAfter(s.raw, d)
}

// abort closes the socket and discards any unsent data that the kernel has buffered (invariant N5).
func (s *socket) abort() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.aborted = true
	if s.raw == nil {
		return
	}
	_ = s.raw.SetDeadline(time.Unix(1, 0))
	_ = s.raw.Close()
}

// A countingConn is a [net.Conn] that counts the bytes that are successfully written to it.
type countingConn struct {
	net.Conn
	written *atomic.Int64
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.written.Add(int64(n))
	return n, err
}
