package eventlog

import (
	"bytes"
	"net"
	"sync"
	"testing"
)

// A proxy forwards traffic between a client and the server. After `arm` is called, the proxy waits
// until the client next publishes to the log. It then drops either all replies or all requests
// until disconnectAll is called.
type proxy struct {
	listener net.Listener
	server   string
	wg       sync.WaitGroup

	mu     sync.Mutex
	armed  lossMode
	lost   lossMode
	conns  []net.Conn
	passed chan struct{} // signaled when a publish makes the proxy start dropping traffic
}

type lossMode int

const (
	dropNothing lossMode = iota
	dropReplies
	dropRequests
)

func startProxy(t *testing.T, server string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{listener: l, server: server, passed: make(chan struct{}, 1)}
	p.wg.Go(p.accept)
	t.Cleanup(func() {
		l.Close()
		p.disconnectAll()
		p.wg.Wait()
	})
	return p
}

func (p *proxy) url() string { return "nats://" + p.listener.Addr().String() }

func (p *proxy) arm(l lossMode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.armed = l
}

// disconnectAll closes all connections and stops dropping traffic.
func (p *proxy) disconnectAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.Close()
	}
	p.conns, p.armed, p.lost = nil, dropNothing, dropNothing
}

func (p *proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", p.server)
		if err != nil {
			client.Close()
			continue
		}
		p.mu.Lock()
		p.conns = append(p.conns, client, server)
		p.mu.Unlock()
		p.wg.Go(func() { p.forward(server, client, p.filterRequest) })
		p.wg.Go(func() { p.forward(client, server, p.filterReply) })
	}
}

func (p *proxy) forward(to, from net.Conn, filter func([]byte) []byte) {
	defer to.Close()
	defer from.Close()
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			if _, err := to.Write(filter(buf[:n])); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

func (p *proxy) filterRequest(b []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.armed != dropNothing && bytes.Contains(b, []byte("HPUB effects.log ")) {
		p.armed, p.lost = dropNothing, p.armed
		p.passed <- struct{}{}
	}
	return p.dropIf(dropRequests, b)
}

func (p *proxy) filterReply(b []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dropIf(dropReplies, b)
}

func (p *proxy) dropIf(l lossMode, b []byte) []byte {
	if p.lost == l {
		return nil
	}
	return b
}
