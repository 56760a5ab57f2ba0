package testnode

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// A tcpProxy forwards TCP connections to a target address. Tests can cut the proxy to simulate a
// network failure.
type tcpProxy struct {
	listener net.Listener
	to       string
	serving  sync.WaitGroup
	delay    time.Duration // in each direction

	mu     sync.Mutex
	broken bool
	open   map[net.Conn]struct{}
}

func NewTCPProxy(t testing.TB, to string, delay time.Duration) *tcpProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w := &tcpProxy{listener: l, to: to, delay: delay, open: map[net.Conn]struct{}{}}
	w.serving.Go(func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			w.serving.Go(func() { w.forward(from) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		w.Cut()
		w.serving.Wait()
	})
	return w
}

func (p *tcpProxy) Address() string { return p.listener.Addr().String() }

func (p *tcpProxy) forward(from net.Conn) {
	defer from.Close()
	if !p.track(from) {
		return
	}
	to, err := net.Dial("tcp", p.to)
	if err != nil {
		return
	}
	defer to.Close()
	if !p.track(to) {
		return
	}
	back := make(chan struct{})
	go func() {
		defer close(back)
		p.copy(from, to)
		from.Close()
	}()
	p.copy(to, from)
	to.Close()
	<-back
}

// copy forwards one direction of a connection. The delay does not limit its bandwidth.
func (p *tcpProxy) copy(to, from net.Conn) {
	if p.delay == 0 {
		_, _ = io.Copy(to, from)
		return
	}
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, 4096)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 64<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- packet{bytes.Clone(buffer[:n]), time.Now().Add(p.delay)}
		}
	}()
	for next := range inFlight {
		time.Sleep(time.Until(next.due))
		_, _ = to.Write(next.data) // the other direction notices a closed connection
	}
}

// track registers a connection so that [tcpProxy.cut] can close it. It returns false if the proxy
// is currently cut.
func (p *tcpProxy) track(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.broken {
		p.open[c] = struct{}{}
	}
	return !p.broken
}

// Cut closes every connection and rejects new connections.
func (p *tcpProxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.broken = true
	for c := range p.open {
		c.Close()
	}
	clear(p.open)
}

func (p *tcpProxy) Restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.broken = false
}
