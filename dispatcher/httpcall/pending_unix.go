//go:build unix

package httpcall

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// readPending reads bytes that have already arrived. If there are none, it returns
// [os.ErrDeadlineExceeded], after which a TLS connection remains usable.
func readPending(conn net.Conn, b []byte) (n int, err error) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return 0, err
	}
	if err := raw.Read(func(fd uintptr) bool { n, err = syscall.Read(int(fd), b); return true }); err != nil {
		return 0, err
	}
	switch {
	case errors.Is(err, syscall.EAGAIN):
		return 0, os.ErrDeadlineExceeded
	case err != nil:
		return 0, err
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}
