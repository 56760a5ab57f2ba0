//go:build !unix

package httpcall

import (
	"net"
	"time"
)

// readPending reads bytes that arrive within a millisecond, because there is no portable
// non-blocking read. It changes the read deadline.
func readPending(conn net.Conn, b []byte) (int, error) {
	interrupted := make(chan struct{})
	timer := time.AfterFunc(time.Millisecond, func() {
		_ = conn.SetReadDeadline(pastDeadline)
		close(interrupted)
	})
	n, err := conn.Read(b)
	if !timer.Stop() {
		<-interrupted
	}
	return n, err
}
