package httpcall

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/effectd/effectd/dispatcher/internal/sent"
)

// A Conn is a connection that was opened in advance for a call. It is not safe for concurrent use.
type Conn struct {
	to     origin
	client *Client
	conn   *connection // nil after Do or Close
}

// Connect opens a connection to the origin of url, or takes an idle connection from the client. It
// does not send any part of a request. Call [Conn.Do] or [Conn.Close] afterwards.
func Connect(ctx context.Context, url string, opts Options) (*Conn, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	opts = opts.withDefaults()
	_, to, err := parseTarget(url)
	if err != nil {
		return nil, fmt.Errorf("url: %w", err)
	}
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	began := opts.Now()
	conn, err := connect(ctx, to, opts, began)
	if err == nil {
		err = conn.awaitCertificateAlert(ctx, 2*opts.Now().Sub(began), opts)
	}
	if err != nil {
		return nil, errors.New(sent.Detail(err.Error()))
	}
	return &Conn{to: to, client: opts.Client, conn: conn}, nil
}

// Do is like the package-level [Do] function, but uses the connection that is already open. If the
// peer has closed that connection in the meantime, Do opens a new one, which is safe because no
// part of the request has been written. If c is nil, Do always opens a connection.
func (c *Conn) Do(ctx context.Context, call Call, opts Options) Answer {
	if c != nil {
		defer c.Close()
		opts.Client = c.client
	}
	return send(ctx, c, call, opts)
}

// Close closes the connection unless Do has used it. It does nothing if c is nil.
func (c *Conn) Close() {
	if c != nil && c.conn != nil {
		c.conn.close(true)
		c.conn = nil
	}
}

// take returns the open connection if it is still usable for a request to the origin, and nil
// otherwise.
func (c *Conn) take(to origin, opts Options) *connection {
	if c == nil || c.conn == nil || c.to != to || !c.conn.isUsable(opts) {
		return nil
	}
	conn := c.conn
	c.conn = nil
	return conn
}

// connect returns one of the client's idle connections, or opens a new connection.
func connect(ctx context.Context, to origin, opts Options, now time.Time) (*connection, error) {
	if conn := opts.Client.getOriginState(to).takeIdle(opts); conn != nil {
		return conn, nil
	}
	conn, err := dial(ctx, to, opts)
	if err == nil {
		conn.retiresAt = now.Add(maxConnectionAge)
		conn.idleUntil = conn.retiresAt
	}
	return conn, err
}

// minAlertWait is the minimum time to wait for a server to reject a client certificate.
const minAlertWait = 250 * time.Millisecond

// awaitCertificateAlert gives the server time to reject the client's certificate. The wait is
// needed because, in TLS 1.3, a rejection arrives only after the client has finished its side of
// the handshake.
//
// It returns immediately if the server is already known to accept the certificate. If it returns an
// error, it also closes the connection.
func (c *connection) awaitCertificateAlert(ctx context.Context, wait time.Duration, opts Options) error {
	if !c.certificateRequested || c.origin.certificateAccepted.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, max(wait, minAlertWait))
	defer cancel()
	interrupted := make(chan struct{})
	context.AfterFunc(ctx, func() { c.interrupt(); close(interrupted) })
	_, err := c.stream.Read(make([]byte, 1))
	cancel()
	<-interrupted
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	c.close(false)
	if isCertificateRejection(noResponseError{err}) {
		return newClientCertificateError(opts.Client)
	}
	return errClosedEarly
}
