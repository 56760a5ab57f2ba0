package httpcall

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/dispatcher/socket"
)

var errDeadline = errors.New("the deadline passed before the first byte was sent")

// pastDeadline is a time in the distant past. Setting it as a connection's deadline makes pending
// and future I/O fail immediately.
var pastDeadline = time.Unix(1, 0)

// A countingConn wraps a [net.Conn] and counts the bytes that have been successfully written to the
// kernel.
type countingConn struct {
	net.Conn
	written atomic.Int64
	// If polling is true, Read returns a timeout error instead of blocking when no data is
	// available.
	polling bool
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.written.Add(int64(n))
	return n, err
}

func (c *countingConn) Read(b []byte) (int, error) {
	if c.polling {
		return readPending(c.Conn, b)
	}
	return c.Conn.Read(b)
}

// A connection is an HTTP/1.1 connection that carries one request at a time.
type connection struct {
	tcp           *countingConn
	stream        net.Conn // the TCP connection, or a TLS connection on top of it
	origin        *originState
	writtenBefore int64       // number of bytes written to the connection before the current request
	isSending     atomic.Bool // the current request has passed its last check
	// certificateRequested is true if a TLS 1.3 server has requested a client certificate and has
	// not yet responded to a request on this connection.
	certificateRequested bool

	retiresAt time.Time   // no request begins on the connection from this time on
	idleUntil time.Time   // the end of the current idle period, which is not later than that
	expiry    *time.Timer // closes the connection if it stays idle for too long
}

// isUsable reports whether an idle connection can carry a request: the keep-alive time has not
// expired, the peer has not closed the connection, and there is no unread data. As a side effect,
// it sets the connection's deadline.
func (c *connection) isUsable(opts Options) bool {
	if !opts.Now().Before(c.idleUntil) {
		return false
	}
	if c.stream.SetDeadline(opts.Deadline) != nil {
		return false
	}
	// Read through the TLS layer rather than from the socket, because the TLS layer consumes
	// session tickets and may already have buffered a record.
	c.tcp.polling = true
	n, err := c.stream.Read(make([]byte, 1))
	c.tcp.polling = false
	return n == 0 && errors.Is(err, os.ErrDeadlineExceeded) && c.stream.SetDeadline(opts.Deadline) == nil
}

// send writes the request once. It checks the deadline and the client certificate immediately before
// writing the first byte (invariants H2 and H11).
func (c *connection) send(ctx context.Context, wire []byte, opts Options) error {
	c.writtenBefore = c.tcp.written.Load()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	now := opts.Now()
	if !now.Before(opts.Deadline) {
		return errDeadline
	}
	if cert := opts.Client.Certificate; cert != nil && cert.Leaf != nil && !now.Before(cert.Leaf.NotAfter) {
		return errors.New("the client certificate in tls.cert expired at " + cert.Leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	if err := socket.ResetOnClose(c.tcp.Conn); err != nil { // this process may be killed (invariant H5)
		return err
	}
	socket.GiveUpAfter(c.tcp.Conn, opts.Deadline.Sub(now))
	c.isSending.Store(true)
	_, err := c.stream.Write(wire)
	return err
}

// hasStartedWriting reports whether the kernel accepted any bytes of the request. Call it only
// after `send` has returned.
func (c *connection) hasStartedWriting() bool { return c.tcp.written.Load() > c.writtenBefore }

func (c *connection) interrupt()      { _ = c.tcp.SetDeadline(pastDeadline) }
func (c *connection) interruptWrite() { _ = c.tcp.SetWriteDeadline(pastDeadline) }

// close closes the connection. If the exchange is incomplete, it resets the connection, because a
// normal close would still deliver the bytes that the kernel has buffered (invariant H5). It does
// not send a TLS close_notify alert, because doing so could block.
func (c *connection) close(complete bool) {
	if !complete {
		_ = socket.ResetOnClose(c.tcp.Conn) // fails only if the connection has ended
	}
	_ = c.tcp.Close()
}
