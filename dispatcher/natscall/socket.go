package natscall

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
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
func (l *socket) install(o *nats.Options) error {
	if o.InProcessServer != nil {
		l.server, o.InProcessServer = o.InProcessServer, l
		return nil
	}
	l.dialer = o.CustomDialer
	if l.dialer == nil {
		l.dialer = &net.Dialer{Timeout: o.Timeout}
	}
	o.CustomDialer = l
	return nil
}

// InProcessConn implements [nats.InProcessConnProvider].
func (l *socket) InProcessConn() (net.Conn, error) { return l.track(l.server.InProcessConn()) }

// Dial implements [nats.CustomDialer].
func (l *socket) Dial(network, address string) (net.Conn, error) {
	return l.track(l.dialer.Dial(network, address))
}

func (l *socket) track(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.aborted {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	l.raw = c
	return &countingConn{Conn: c, written: &l.written}, nil
}

// abort closes the socket and discards the bytes that the kernel has buffered (N5).
func (l *socket) abort() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.aborted = true
	if l.raw == nil {
		return
	}
	if tcp, ok := l.raw.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = l.raw.SetDeadline(time.Unix(1, 0))
	_ = l.raw.Close()
}

// A countingConn counts the bytes that the kernel accepted.
type countingConn struct {
	net.Conn
	written *atomic.Int64
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.written.Add(int64(n))
	return n, err
}
