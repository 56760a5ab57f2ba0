package testkit

import (
	"bytes"
	"net"
	"sync"
	"testing"
	"time"
)

// A Proxy forwards TCP connections, and injects network faults on demand.
type Proxy struct {
	Address string // host and port

	target  func() string
	delay   time.Duration
	ended   chan struct{}
	running sync.WaitGroup

	mu    sync.Mutex
	links []*link
	isCut bool
	trap  *trap // nil unless the proxy is armed
}

// A Fault affects one direction of the traffic through a [Proxy].
type Fault int

const (
	DropRequests Fault = iota // on all connections, beginning with the trigger
	DropReplies               // on all connections; the server receives the trigger
	HoldRequests              // on the trigger's connection, beginning with the trigger
	HoldReplies               // on the trigger's connection; the server receives the trigger
)

// A link is one connection through the proxy.
type link struct {
	client, server net.Conn
	isForgotten    bool
}

type trap struct {
	fault             Fault
	trigger           []byte
	link              *link // nil until a client has sent the trigger
	reached, released chan struct{}
}

// StartProxy starts a proxy to a host and port. The delay applies in each direction, and does not
// limit the bandwidth.
func StartProxy(t testing.TB, target string, delay time.Duration) *Proxy {
	t.Helper()
	return StartProxyFunc(t, func() string { return target }, delay)
}

// StartProxyFunc is like [StartProxy], but looks up the target for each connection.
func StartProxyFunc(t testing.TB, target func() string, delay time.Duration) *Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Address: listener.Addr().String(), target: target, delay: delay, ended: make(chan struct{})}
	p.running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			if !p.connect(client) {
				_ = client.Close()
			}
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		p.Cut()
		close(p.ended)
		p.running.Wait()
	})
	return p
}

// Arm replaces the current fault with one that begins when a client next sends the trigger, which must
// arrive in one read. The returned channel is closed at that moment.
func (p *Proxy) Arm(fault Fault, trigger string) (reached <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disarm()
	p.trap = &trap{fault: fault, trigger: []byte(trigger), reached: make(chan struct{}), released: make(chan struct{})}
	return p.trap.reached
}

// Disconnect closes all connections, and ends the fault. Clients can reconnect at once.
func (p *Proxy) Disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.links {
		_ = l.client.Close()
		_ = l.server.Close()
	}
	p.links = nil
	p.disarm()
}

// Cut is like [Proxy.Disconnect], but also closes new connections until [Proxy.Restore].
func (p *Proxy) Cut() {
	p.mu.Lock()
	p.isCut = true
	p.mu.Unlock()
	p.Disconnect()
}

// Restore ends a cut and the fault. Held data is delivered.
func (p *Proxy) Restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isCut = false
	p.disarm()
}

// Forget stops reading from the current connections without closing them, like a firewall that has
// lost its state. New connections work.
func (p *Proxy) Forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.links {
		l.isForgotten = true
	}
}

func (p *Proxy) disarm() {
	if p.trap != nil {
		close(p.trap.released)
		p.trap = nil
	}
}

// connect dials under the lock, so that no connection survives a concurrent cut.
func (p *Proxy) connect(client net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isCut {
		return false
	}
	server, err := net.Dial("tcp", p.target())
	if err != nil {
		return false
	}
	l := &link{client: client, server: server}
	p.links = append(p.links, l)
	p.running.Go(func() { p.forward(l, server, client) })
	p.running.Go(func() { p.forward(l, client, server) })
	return true
}

// forward copies one direction of a link. Closing the destination ends the other direction.
func (p *Proxy) forward(l *link, to, from net.Conn) {
	if p.delay > 0 {
		to = newDelayedConn(to, p.delay)
	}
	defer func() { _ = to.Close() }()
	for buffer := make([]byte, 64<<10); ; {
		n, readErr := from.Read(buffer)
		data, heldUntil := p.applyFault(l, from == l.client, buffer[:n])
		if heldUntil != nil {
			<-heldUntil
		}
		if _, err := to.Write(data); err != nil || readErr != nil {
			return
		}
	}
}

// applyFault returns the data to forward, and a channel to wait for first, if any.
func (p *Proxy) applyFault(l *link, isRequest bool, data []byte) ([]byte, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.isForgotten {
		return nil, p.ended
	}
	t := p.trap
	if t == nil {
		return data, nil
	}
	if t.link == nil && isRequest && bytes.Contains(data, t.trigger) {
		t.link = l
		close(t.reached)
	}
	drop, hold := DropReplies, HoldReplies
	if isRequest {
		drop, hold = DropRequests, HoldRequests
	}
	switch {
	case t.fault == drop && t.link != nil:
		return nil, nil
	case t.fault == hold && t.link == l:
		return data, t.released
	}
	return data, nil
}

// A delayedConn delivers each write after a delay. Close waits for the writes in flight.
type delayedConn struct {
	net.Conn
	delay    time.Duration
	inFlight chan packet
	writer   sync.WaitGroup
}

type packet struct {
	data []byte
	due  <-chan time.Time
}

func newDelayedConn(conn net.Conn, delay time.Duration) *delayedConn {
	c := &delayedConn{Conn: conn, delay: delay, inFlight: make(chan packet, 4096)}
	c.writer.Go(func() {
		for next := range c.inFlight {
			<-next.due
			_, _ = conn.Write(next.data) // the other direction notices a closed connection
		}
	})
	return c
}

func (c *delayedConn) Write(data []byte) (int, error) {
	c.inFlight <- packet{bytes.Clone(data), time.After(c.delay)}
	return len(data), nil
}

func (c *delayedConn) Close() error {
	close(c.inFlight)
	c.writer.Wait()
	return c.Conn.Close()
}
