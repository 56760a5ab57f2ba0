//go:build !unix

package httpcall

import (
	"net"
	"time"
)

// readPending reads any data that is waiting on conn. There is no portable way to read without
// blocking, so it waits for up to a millisecond. As a side effect, it changes the read deadline of
// conn.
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
