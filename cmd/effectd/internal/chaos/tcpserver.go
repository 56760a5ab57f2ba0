package chaos

import (
	"net"
	"sync"
)

// A tcpServer accepts connections on the loopback interface and can close all of them at once.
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

func (s *tcpServer) address() string { return s.listener.Addr().String() }

// track registers conn so that [tcpServer.close] can close it. It returns false if the
// server is already closed.
func (s *tcpServer) track(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.open[conn] = struct{}{}
	return true
}

func (s *tcpServer) untrack(conn net.Conn) {
	_ = conn.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, conn)
}

func (s *tcpServer) close() {
	s.mu.Lock()
	s.closed = true
	for conn := range s.open {
		_ = conn.Close()
	}
	s.mu.Unlock()
	_ = s.listener.Close()
	s.serving.Wait()
}
