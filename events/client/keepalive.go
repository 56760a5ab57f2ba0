package client

import (
	"cmp"
	"errors"
	"net"
	"os"
	"time"

	"github.com/nats-io/nats.go"
)

// This file detects a connection that a firewall has forgotten (invariant C11).

const (
	// pingInterval makes nats.go reconnect after at most 15 seconds, when two pings are unanswered.
	pingInterval = 5 * time.Second
	// writeTimeout limits a write to a full socket, during which nats.go sends no pings.
	writeTimeout = 10 * time.Second
)

// closeOnWriteTimeout makes a timed-out write end the connection, which nats.go does only after a
// partial write. Otherwise each waiting request would block for writeTimeout in turn. A caller's own
// dialer is left alone, because it may have further methods.
func closeOnWriteTimeout(o *nats.Options) {
	switch d := o.CustomDialer.(type) {
	case nil:
		o.CustomDialer = closingDialer{cmp.Or(o.Dialer, &net.Dialer{Timeout: cmp.Or(o.Timeout, nats.DefaultTimeout)})} //nolint:staticcheck // a caller may have set it
	case *nodeDialer:
		o.CustomDialer = closingDialer{d}
	}
}

type closingDialer struct{ nats.CustomDialer }

func (d closingDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := d.CustomDialer.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return closingConn{conn}, nil
}

type closingConn struct{ net.Conn }

func (c closingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Close()
	}
	return n, err
}
