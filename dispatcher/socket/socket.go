// Package socket keeps the kernel from delivering a request after its send has ended.
//
// After a normal close, the kernel retransmits unacknowledged bytes for minutes, and the death of a
// process is a normal close. The ledger may meanwhile prove that the request is absent, and send it
// again. A killed process runs no code, so its socket must be prepared before the first byte:
//
//	ResetOnClose ── write ── answer ── AwaitDelivery ── CloseNormally
//
// Every function ignores a connection that is not a [net.TCPConn], such as an in-process one.
package socket

import (
	"context"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

// ResetOnClose makes any close of c discard its unacknowledged bytes, and reset the connection.
func ResetOnClose(c net.Conn) error {
	if tcp, ok := c.(*net.TCPConn); ok {
		if err := tcp.SetLinger(0); err != nil {
			return fmt.Errorf("prepare the socket to discard unsent bytes: %w", err)
		}
	}
	return nil
}

// CloseNormally undoes [ResetOnClose]. It does not close c.
func CloseNormally(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetLinger(-1) // fails only if the connection has ended
	}
}

// giveUpMargin lets a process that is running reach its deadline before the kernel gives up.
const giveUpMargin = time.Second

// GiveUpAfter makes Linux drop the connection once bytes have been unacknowledged for slightly
// longer than d. That ends the retransmissions of a process that is stopped or hangs.
func GiveUpAfter(c net.Conn, d time.Duration) {
	control(c, func(fd int) { setUserTimeout(fd, d+giveUpMargin) })
}

// IsDelivered reports whether the peer has acknowledged everything that was written to c.
func IsDelivered(c net.Conn) bool {
	pending := 0
	control(c, func(fd int) { pending = countUnacknowledged(fd) })
	return pending == 0
}

// AwaitDelivery waits until [IsDelivered]. It returns [os.ErrDeadlineExceeded] if ctx is done first,
// and [net.ErrClosed] if the peer resets the connection.
func AwaitDelivery(ctx context.Context, c net.Conn) error {
	// The kernel has no event for an empty queue.
	for pause := time.Millisecond; !IsDelivered(c); pause = min(2*pause, 50*time.Millisecond) {
		if !wait.For(ctx, pause) {
			return os.ErrDeadlineExceeded
		}
		isOpen := false
		control(c, func(fd int) {
			_, err := syscall.Getpeername(fd)
			isOpen = err == nil
		})
		if !isOpen {
			return net.ErrClosed
		}
	}
	return nil
}

// control calls f with the descriptor of c, unless c is closed.
func control(c net.Conn, f func(fd int)) {
	if tcp, ok := c.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}
