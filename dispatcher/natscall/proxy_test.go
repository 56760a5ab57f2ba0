package natscall

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// A stallingProxy forwards one connection to the server, using a small receive buffer. When the
// request arrives, the proxy stops reading until `open` is called, and then forwards whatever data
// is still readable.
type stallingProxy struct {
	url     string
	stalled atomic.Bool // set when the proxy stops reading
	open    func()
	done    chan struct{} // closed when the proxy has finished forwarding
}

func newStallingProxy(t *testing.T, server string) *stallingProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	opened := make(chan struct{})
	d := &stallingProxy{url: "nats://" + l.Addr().String(), open: sync.OnceFunc(func() { close(opened) }), done: make(chan struct{})}
	go func() {
		defer close(d.done)
		d.serve(l, server, opened)
	}()
	t.Cleanup(func() {
		d.open()
		_ = l.Close()
		<-d.done
	})
	return d
}

func (p *stallingProxy) serve(l net.Listener, server string, opened <-chan struct{}) {
	client, err := l.Accept()
	if err != nil {
		return
	}
	defer client.Close()
	if err := client.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
		return
	}
	up, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	defer up.Close()
	go forward(client, up)
	for buf, seen := make([]byte, 64<<10), []byte(nil); ; {
		n, err := client.Read(buf)
		if err != nil {
			return
		}
		if _, err := up.Write(buf[:n]); err != nil {
			return
		}
		seen = append(seen, buf[:n]...)
		if _, after, found := bytes.Cut(seen, []byte("SUB ")); found && bytes.Contains(after, []byte("PING")) {
			break // the client has subscribed, and will publish its request next
		}
	}
	first := make([]byte, 1)
	if _, err := client.Read(first); err != nil {
		return
	}
	p.stalled.Store(true)
	<-opened
	if _, err := up.Write(first); err == nil {
		forward(up, client)
	}
}

func forward(to, from net.Conn) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}
