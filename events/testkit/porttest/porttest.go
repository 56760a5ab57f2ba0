// Package porttest reserves ports for tests that restart their servers.
package porttest

import (
	"syscall"
	"testing"
)

// Free reserves a port on 127.0.0.1 until the test ends. The kernel does not assign the port to any
// other socket, but servers can bind it explicitly any number of times. Connections are refused
// while no server is listening.
func Free(t testing.TB) int {
	t.Helper()
	port, err := reserve(t)
	if err != nil {
		t.Fatal("cannot find a free port: ", err)
	}
	return port
}

// reserve binds a socket with SO_REUSEADDR and never listens on it. The kernel then skips the port
// for ephemeral binds, but allows explicit ones.
func reserve(t testing.TB) (port int, err error) {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return 0, err
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return 0, err
	}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return 0, err
	}
	at, err := syscall.Getsockname(fd)
	if err != nil {
		return 0, err
	}
	return at.(*syscall.SockaddrInet4).Port, nil
}
