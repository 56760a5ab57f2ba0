package testkit

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// An endpoint is the client's or the server's end of a proxied connection.
type endpoint struct {
	net.Conn
	t *testing.T
}

func (e endpoint) send(text string) { io.WriteString(e, text) }

func (e endpoint) want(text string) {
	e.t.Helper()
	e.SetReadDeadline(time.Now().Add(startTimeout))
	got := make([]byte, len(text))
	if _, err := io.ReadFull(e, got); string(got) != text {
		e.t.Fatalf("received %q (%v), want %q", got, err, text)
	}
}

func (e endpoint) wantError(timeout time.Duration, want error) {
	e.t.Helper()
	e.SetReadDeadline(time.Now().Add(timeout))
	if n, err := e.Read(make([]byte, 1)); !errors.Is(err, want) {
		e.t.Fatalf("read %d bytes with the error %v, want %v", n, err, want)
	}
}

func (e endpoint) wantSilence() {
	e.t.Helper()
	e.wantError(20*time.Millisecond, os.ErrDeadlineExceeded)
}
func (e endpoint) wantEOF() { e.t.Helper(); e.wantError(startTimeout, io.EOF) }

func newEndpoint(t *testing.T, conn net.Conn) endpoint {
	t.Cleanup(func() { conn.Close() })
	return endpoint{conn, t}
}

func startProxied(t *testing.T, delay time.Duration) (p *Proxy, connect func() (client, server endpoint)) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	p = StartProxy(t, listener.Addr().String(), delay)
	return p, func() (client, server endpoint) {
		return newEndpoint(t, must(net.Dial("tcp", p.Address))), newEndpoint(t, must(listener.Accept()))
	}
}

func exchange(client, server endpoint, request string) {
	client.t.Helper()
	client.send(request)
	server.want(request)
	server.send("ok")
	client.want("ok")
}

func TestFaultsBeginAtTheTrigger(t *testing.T) {
	for name, fault := range map[string]Fault{"drop requests": DropRequests, "drop replies": DropReplies, "hold requests": HoldRequests, "hold replies": HoldReplies} {
		t.Run(name, func(t *testing.T) {
			p, connect := startProxied(t, 0)
			reached := p.Arm(fault, "pay")
			client, server := connect()
			exchange(client, server, "hello")
			client.send("pay")
			<-reached
			sender, receiver := client, server
			if fault == DropReplies || fault == HoldReplies {
				server.want("pay")
				server.send("pay")
				sender, receiver = server, client
			}
			if fault == DropRequests || fault == DropReplies {
				sender.Close()
				receiver.wantEOF()
				p.Disconnect()
				client, server = connect()
				exchange(client, server, "pay")
				return
			}
			client, server = connect()
			exchange(client, server, "pay")
			receiver.wantSilence()
			p.Restore()
			receiver.want("pay")
		})
	}
}

func TestCutLastsUntilRestore(t *testing.T) {
	p, connect := startProxied(t, 0)
	client, server := connect()
	p.Cut()
	client.wantEOF()
	server.wantEOF()
	newEndpoint(t, must(net.Dial("tcp", p.Address))).wantEOF()
	p.Restore()
	client, server = connect()
	exchange(client, server, "hello")
}

func TestForgottenConnectionHidesEvenItsEnd(t *testing.T) {
	p, connect := startProxied(t, 0)
	client, server := connect()
	p.Forget()
	client.send("hello")
	server.wantSilence()
	server.Close()
	client.wantSilence()
	client, server = connect()
	exchange(client, server, "hello")
}

func TestDelayAppliesInEachDirection(t *testing.T) {
	const delay = 10 * time.Millisecond
	_, connect := startProxied(t, delay)
	client, server := connect()
	began := time.Now()
	exchange(client, server, "hello")
	if got := time.Since(began); got < 2*delay {
		t.Errorf("round trip = %v, want at least %v", got, 2*delay)
	}
	client.send("bye")
	client.Close()
	server.want("bye")
}
