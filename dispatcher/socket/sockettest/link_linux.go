// Package sockettest strands requests in the sockets of real processes. It needs Linux, but no
// privileges.
package sockettest

import (
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events/base/wait"
)

const (
	// maxPacket is the size above which a lossy [Link] drops a packet. Handshakes are smaller.
	maxPacket = 3000
	// RequestSize is a size of request that a lossy [Link] drops, and that fits in the sender's socket.
	RequestSize = 16 << 10
	// waitTimeout only ends a test that hangs.
	waitTimeout = 3 * time.Minute
)

// A Link is a TCP relay whose connections can lose their large incoming packets. A socket filter
// drops them before TCP acknowledges them, so the sender's kernel keeps retransmitting.
type Link struct {
	Address string

	t        testing.TB
	listener *net.TCPListener

	mu    sync.Mutex
	flows []*flow
}

// A flow is one connection of a [Link].
type flow struct {
	sender    *net.TCPConn
	delivered atomic.Int64 // bytes from the sender, once ended is closed
	ended     chan struct{}
	isStuck   bool // it has dropped a packet
}

// StartLink relays connections to the target until the test ends. It loses nothing at first.
func StartLink(t testing.TB, target string) *Link {
	t.Helper()
	var config net.ListenConfig
	config.SetMultipathTCP(false) // a multipath socket takes no filter
	listener, err := config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &Link{Address: listener.Addr().String(), t: t, listener: listener.(*net.TCPListener)}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			sender, err := l.listener.AcceptTCP()
			if err != nil {
				return
			}
			f := &flow{sender: sender, ended: make(chan struct{})}
			l.mu.Lock()
			l.flows = append(l.flows, f)
			l.mu.Unlock()
			running.Go(func() { f.relay(t, target) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	return l
}

// Lose makes new connections lose their large packets until [Link.Restore].
func (l *Link) Lose() {
	l.t.Helper()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_LEN},
		{Code: unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K, K: maxPacket, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: math.MaxUint32},
	}
	err := control(l.listener, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	})
	if err != nil {
		l.t.Fatal(err)
	}
}

// SpareNewConnections undoes [Link.Lose] for new connections only.
func (l *Link) SpareNewConnections() { removeFilter(l.listener) }

// AwaitStuck waits until at least n connections have dropped a packet, and returns their number.
func (l *Link) AwaitStuck(n int) int {
	l.t.Helper()
	if !wait.Until(l.t.Context(), waitTimeout, 5*time.Millisecond, func() bool { return l.countStuck() >= n }) {
		l.t.Fatalf("connections that have dropped a packet = %d, want %d", l.countStuck(), n)
	}
	return l.countStuck()
}

func (l *Link) countStuck() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.flows {
		f.isStuck = f.isStuck || hasDropped(f.sender)
		if f.isStuck {
			n++
		}
	}
	return n
}

// Restore ends the loss, and waits until the connections that have dropped a packet have ended. It
// returns how many of them delivered at least [RequestSize] bytes.
func (l *Link) Restore() (delivered int) {
	l.t.Helper()
	l.SpareNewConnections()
	l.countStuck()
	l.mu.Lock()
	flows := slices.Clone(l.flows)
	l.flows = nil
	l.mu.Unlock()
	for _, f := range flows {
		removeFilter(f.sender)
		// A probe finds a sender that has given up without a reset.
		_ = f.sender.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: time.Second})
	}
	for _, f := range slices.DeleteFunc(flows, func(f *flow) bool { return !f.isStuck }) {
		select {
		case <-f.ended:
		case <-time.After(waitTimeout):
			l.t.Fatal("a connection that has dropped a packet is still open")
		}
		if f.delivered.Load() >= RequestSize {
			delivered++
		}
	}
	return delivered
}

// relay copies in both directions until the sender closes the connection or the test ends.
func (f *flow) relay(t testing.TB, target string) {
	defer close(f.ended)
	defer func() { _ = f.sender.Close() }()
	receiver, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		_, _ = io.Copy(f.sender, receiver)
		_ = f.sender.CloseWrite()
	}()
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		n, _ := io.Copy(receiver, f.sender)
		f.delivered.Store(n)
	}()
	select {
	case <-copied:
	case <-t.Context().Done():
	}
	_, _ = receiver.Close(), f.sender.Close()
	<-answered
	<-copied
}

func hasDropped(c *net.TCPConn) bool {
	var info [unix.SK_MEMINFO_VARS]uint32
	size := uint32(unsafe.Sizeof(info))
	_ = control(c, func(fd int) error { // a closed connection has no counters
		_, _, _ = unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
		return nil
	})
	return info[unix.SK_MEMINFO_DROPS] > 0
}

// removeFilter does nothing if the socket is closed, or has no filter.
func removeFilter(c syscall.Conn) {
	_ = control(c, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) })
}

func control(c syscall.Conn, f func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(fd uintptr) { err = f(int(fd)) }); closed != nil {
		return closed
	}
	return err
}
