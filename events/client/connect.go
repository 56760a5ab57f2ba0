package client

import (
	"errors"
	"net"
	"strings"

	"github.com/nats-io/nats.go"
)

// maxConnectAttempts is the maximum number of times to try connecting when the handshake keeps
// timing out. Retries are needed because the client and the server each allow only two seconds for
// the handshake, and a busy machine can stall for longer than that.
const maxConnectAttempts = 5

// Connect calls `try` to establish a NATS connection, and retries if the client or the server times
// out during the handshake. Any other error, such as a rejected key or a refused connection, is
// returned immediately.
func Connect(try func() (*nats.Conn, error)) (nc *nats.Conn, err error) {
	for range maxConnectAttempts {
		if nc, err = try(); err == nil || !isHandshakeTimeout(err) {
			break
		}
	}
	return nc, err
}

// isHandshakeTimeout reports whether the client or the server timed out waiting for the other.
func isHandshakeTimeout(err error) bool {
	var bounded net.Error
	return errors.As(err, &bounded) && bounded.Timeout() || errors.Is(err, nats.ErrTimeout) ||
		// The server reports its own handshake timeout with this message.
		strings.Contains(strings.ToLower(err.Error()), "authentication timeout") ||
		// The client fails with this message if the server's first PING arrives during a slow
		// handshake.
		strings.Contains(err.Error(), "got 'PING'")
}
