package chaos

import (
	"net"
	"sync"
)

// A tcpServer accepts connections on loopback and can close all of them at once.
type tcpServer struct {
	listener net.Listener
	serving  sync.WaitGroup

	mu     sync.Mutex
	open   map[net.Conn]struct{}
	closed bool
}

// listen serves connections on a free port until the server is closed. Each connection is closed
// when the `serve` callback returns.
func listen(serve func(net.Conn)) (*tcpServer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	x := &tcpServer{listener: l, open: map[net.Conn]struct{}{}}
	x.serving.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if !x.track(conn) {
				_ = conn.Close()
				continue
			}
			x.serving.Go(func() {
				defer x.untrack(conn)
				serve(conn)
			})
		}
	})
	return x, nil
}

func (x *tcpServer) address() string { return x.listener.Addr().String() }

// track registers conn so that [tcpServer.cut] can close it. It returns false if the server is
// already closed.
func (x *tcpServer) track(conn net.Conn) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return false
	}
	x.open[conn] = struct{}{}
	return true
}

func (x *tcpServer) untrack(conn net.Conn) {
	_ = conn.Close()
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.open, conn)
}

// cut closes all open connections. The server still accepts new ones.
func (x *tcpServer) cut() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for conn := range x.open {
		_ = conn.Close()
	}
}

func (x *tcpServer) close() {
	x.mu.Lock()
	x.closed = true
	x.mu.Unlock()
	_ = x.listener.Close()
	x.cut()
	x.serving.Wait()
}
