package chaos

import (
	"net"
	"sync"
)

// A tcpServer accepts connections on loopback and can close all of them at once.
type crossing struct {
	listener net.Listener
	serving  sync.WaitGroup

	mu     sync.Mutex
	open   map[net.Conn]struct{}
	closed bool
}

// listen serves connections on a free port until the server is closed. Each connection is closed
// when serve returns.
func listen(serve func(net.Conn)) (*crossing, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	x := &crossing{listener: l, open: map[net.Conn]struct{}{}}
	x.serving.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if !x.enter(conn) {
				_ = conn.Close()
				continue
			}
			x.serving.Go(func() {
				defer x.leave(conn)
				serve(conn)
			})
		}
	})
	return x, nil
}

func (x *crossing) address() string { return x.listener.Addr().String() }

// track registers conn so that cut closes it. It returns false if the server is closed.
func (x *crossing) enter(conn net.Conn) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return false
	}
	x.open[conn] = struct{}{}
	return true
}

func (x *crossing) leave(conn net.Conn) {
	_ = conn.Close()
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.open, conn)
}

// cut closes all open connections. The server still accepts new ones.
func (x *crossing) cut() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for conn := range x.open {
		_ = conn.Close()
	}
}

func (x *crossing) close() {
	x.mu.Lock()
	x.closed = true
	x.mu.Unlock()
	_ = x.listener.Close()
	x.cut()
	x.serving.Wait()
}
